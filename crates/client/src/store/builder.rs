//! Connects a [`Store`].

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;

use super::{Error, ErrorKind, Store};
use crate::client::wire::AuthReport;
use crate::client::{ClusterClient, Credentials};
use crate::link::policy::RequestKind;
use crate::link::{Dial, Link};
use crate::tls::{Connector, ConnectorSettings};

/// It leaves time for a member that hangs, and for the election after that.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of a [`Store`].
#[derive(Clone, Debug)]
#[must_use]
pub struct StoreBuilder {
    endpoints: Vec<String>,
    timeout: Duration,
    tls: Option<Connector>,
    credentials: Option<Credentials>,
    multiplexes: bool,
}

impl Store {
    /// Connects with the default settings. See [`Store::builder`].
    pub async fn connect<S: AsRef<str>>(endpoints: impl IntoIterator<Item = S>) -> Result<Self, Error> {
        Self::builder(endpoints).connect().await
    }

    /// Takes the endpoints, the CA and the credentials from the directory at which the pod mounts its application's Secret,
    /// usually `/var/run/kuberaft`. The store follows a rotation of the password, the token or the CA.
    pub fn builder_from_secret(directory: impl AsRef<Path>) -> Result<StoreBuilder, Error> {
        let file = |name: &str| directory.as_ref().join(name);
        let unusable = |name: &str, error: std::io::Error| {
            Error::new(ErrorKind::InvalidInput, format!("cannot use {}: {error}", file(name).display()))
        };
        let read = |name: &str| std::fs::read_to_string(file(name)).map_err(|error| unusable(name, error));
        let endpoints = read("endpoints")?;
        // A service account's Secret names the audience, and the pod projects a token for it into the same directory.
        let credentials = if file("audience").exists() {
            Credentials::token_file(file("token")).map_err(|error| unusable("token", error))?
        } else {
            Credentials::password_file(read("username")?.trim(), file("password"))
                .map_err(|error| unusable("password", error))?
        };
        let builder = Self::builder(endpoints.split(',')).credentials(credentials);
        if !endpoints.starts_with("https://") {
            return Ok(builder);
        }
        let tls =
            Connector::new(&ConnectorSettings { ca: Some(file("ca.crt")), ..ConnectorSettings::default() });
        Ok(builder.tls(tls.map_err(|error| Error::new(ErrorKind::Tls, error.to_string()))?))
    }

    /// Each endpoint is `host:port`, `http://host:port` or `https://host:port`. Name all members, or one address that leads
    /// to any of them, such as a Kubernetes Service.
    pub fn builder<S: AsRef<str>>(endpoints: impl IntoIterator<Item = S>) -> StoreBuilder {
        let endpoints = endpoints.into_iter().map(|endpoint| endpoint.as_ref().trim().to_owned()).collect();
        StoreBuilder { endpoints, timeout: DEFAULT_TIMEOUT, tls: None, credentials: None, multiplexes: true }
    }
}

impl StoreBuilder {
    /// Limits each call, including its retries. For a watch, a cache or a lock, it limits the first contact. The default is 10 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets the CAs and the client certificate. All endpoints must then be `https://`. The default is the system's CAs.
    pub fn tls(self, tls: Connector) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Authenticates with a password, a token or a token file.
    pub fn credentials(self, credentials: Credentials) -> Self {
        Self { credentials: Some(credentials), ..self }
    }

    /// Does not try HTTP/2, and uses a connection for each concurrent call and watch.
    pub fn http1_only(self) -> Self {
        Self { multiplexes: false, ..self }
    }

    /// Waits until a member responds and accepts the credentials.
    pub async fn connect(self) -> Result<Store, Error> {
        let store = self.connect_lazily()?;
        store.link.ask::<AuthReport>(RequestKind::Read, Method::GET, "/v1/auth").await?;
        Ok(store)
    }

    /// Only checks the settings, for a program that must start while the cluster is down. The first call connects.
    pub fn connect_lazily(self) -> Result<Store, Error> {
        let invalid = |what: &str| Error::new(ErrorKind::InvalidInput, what);
        let secured = self.endpoints.iter().filter(|endpoint| endpoint.starts_with("https://")).count();
        let tls = match self.tls {
            _ if self.endpoints.is_empty() => return Err(invalid("the list of endpoints is empty")),
            _ if self.timeout.is_zero() => return Err(invalid("the timeout must be greater than zero")),
            Some(_) if secured < self.endpoints.len() => {
                return Err(invalid("TLS is configured, so each endpoint must start with https://"));
            }
            None if secured > 0 => {
                let system = Connector::new(&ConnectorSettings::default());
                Some(system.map_err(|error| Error::new(ErrorKind::Tls, error.to_string()))?)
            }
            tls => tls,
        };
        let link = Link::new(&self.endpoints, self.timeout)?.with(|settings| {
            (settings.tls, settings.credentials) = (tls, self.credentials);
            settings.policy.multiplexes = self.multiplexes;
            settings.policy.waits_for_space = false;
        });
        Ok(Store { link })
    }
}

/// Returns a store with the settings of `cluster`.
#[must_use]
pub fn store_of(cluster: &ClusterClient) -> Store {
    Store { link: cluster.link.with(|settings| settings.policy.multiplexes = true) }
}

/// Returns a store that makes its connections with `dial`.
#[must_use]
pub fn dialing(store: &Store, dial: Arc<dyn Dial>) -> Store {
    Store { link: store.link.with(|settings| settings.dial = Some(dial)) }
}

/// Returns a store that follows a wrong rule.
#[cfg(feature = "fuzzing")]
#[must_use]
pub fn with_bug(store: &Store, bug: Option<crate::link::planted::ClientBug>) -> Store {
    Store { link: store.link.with(|settings| settings.policy.rules.bug = bug) }
}
