//! Opens connections to endpoints.

use std::borrow::Cow;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::{fmt, io};

use kuberaft_types::internal::split_scheme;
use tokio::io::{AsyncRead, AsyncWrite};

use super::policy::Policy;
use super::{Addresses, Link, LinkSettings, locked};
use crate::client::{Client, ClientError, Credentials};
use crate::resolver::host_of;

/// Anything that carries bytes both ways.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// A connection under way.
pub type Dialing<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Transport>>> + Send + 'a>>;

/// Reaches members by other means than TCP.
pub trait Dial: Send + Sync {
    /// Connects to the address with this place among those of all endpoints.
    fn dial(&self, endpoint: usize) -> Dialing<'_>;

    /// Returns how many addresses each endpoint has.
    fn addresses(&self) -> usize {
        1
    }
}

impl fmt::Debug for dyn Dial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dial")
    }
}

/// A node's client port.
#[derive(Clone, Debug)]
pub(super) struct EndpointAddress {
    /// `host:port`
    pub(super) address: String,
    pub(super) is_tls: bool,
    resolved: Arc<Addresses>,
}

/// One address of one endpoint, by their places in their lists.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Target {
    pub(super) endpoint: usize,
    address: usize,
}

impl LinkSettings {
    pub(super) fn policy(&self) -> Policy {
        let targets: usize = (0..self.endpoints.len()).map(|endpoint| self.addresses_of(endpoint)).sum();
        let has_token = self.credentials.as_ref().is_some_and(Credentials::is_token);
        Policy { endpoints: u32::try_from(targets).unwrap_or(u32::MAX), has_token, ..self.policy }
    }

    fn addresses_of(&self, endpoint: usize) -> usize {
        let count =
            self.dial.as_ref().map(|dial| dial.addresses()).or(self.endpoints[endpoint].resolved.count());
        self.policy.rules.addresses_in_turn(count.unwrap_or(1))
    }

    /// Returns where the next attempt goes.
    pub(super) fn after(&self, Target { endpoint, address }: Target) -> Target {
        if address + 1 < self.addresses_of(endpoint) {
            Target { endpoint, address: address + 1 }
        } else {
            Target { endpoint: (endpoint + 1) % self.endpoints.len(), address: 0 }
        }
    }

    /// Names a target for people, and among the silent ones.
    pub(super) fn label(&self, target: Target) -> Cow<'_, str> {
        let EndpointAddress { address, resolved, .. } = &self.endpoints[target.endpoint];
        resolved
            .among_several(target.address)
            .map_or(address.into(), |one| format!("{address} at {}", one.ip()).into())
    }

    /// Returns the first lookup of a lone endpoint, if that is still to be done. Without it, one attempt would get the whole timeout.
    pub(super) fn first_lookup(&self) -> Option<impl Future<Output = io::Result<()>>> {
        let [EndpointAddress { address, resolved, .. }] = &self.endpoints[..] else { return None };
        (self.dial.is_none() && resolved.count().is_none()).then(|| resolved.look_up(address))
    }

    /// Returns `None` if the endpoint is there, but TLS has failed for a connection that `is_http2`. One for HTTP/1.1 then
    /// works, or has the better error.
    pub(super) async fn open(
        &self,
        target: Target,
        is_http2: bool,
    ) -> Result<Option<Box<dyn Transport>>, ClientError> {
        let EndpointAddress { address, is_tls, resolved } = &self.endpoints[target.endpoint];
        let failed = |source| ClientError::Connect { endpoint: address.clone(), source };
        if let Some(dial) = &self.dial {
            return dial
                .dial(target.endpoint * dial.addresses() + target.address)
                .await
                .map(Some)
                .map_err(failed);
        }
        // With a slow name server, each endpoint would otherwise spend its share of the timeout on a lookup of its own.
        for other in &self.endpoints {
            other.resolved.prefetch(&other.address);
        }
        if *is_tls && self.tls.is_none() {
            return Err(failed(io::Error::other("no trusted CA certificates are configured")));
        }
        let tcp = resolved.connect(address, target.address).await.map_err(failed)?;
        let wire = match self.tls.as_ref().filter(|_| *is_tls) {
            None => return Ok(Some(Box::new(tcp))),
            Some(tls) if is_http2 => tls.with_http2().connect(host_of(address), tcp).await.ok(),
            Some(tls) => Some(tls.connect(host_of(address), tcp).await.map_err(failed)?),
        };
        Ok(wire.map(|wire| Box::new(wire) as _))
    }

    pub(super) async fn open_http1(&self, target: Target) -> Result<Client, ClientError> {
        let stream = self.open(target, false).await?.expect("only HTTP/2 can be declined");
        let client = Client::over(stream, &self.endpoints[target.endpoint].address).await?;
        Ok(client.with_credentials(self.credentials.clone()))
    }
}

impl Link {
    /// A connection to another node, at `address`, that the one in use has told of.
    pub(crate) async fn connect_to(&self, address: &str) -> Result<Client, ClientError> {
        let known = &self.settings.endpoints[locked(&self.current).target.endpoint];
        let Some(tls) = self.settings.tls.as_ref().filter(|_| known.is_tls) else {
            return Client::connect(address).await;
        };
        let is_ip = |address: &str| host_of(address).parse::<IpAddr>().is_ok();
        // A pod's address is in no certificate; the name that all pods are reached by is.
        let expecting = if is_ip(address) && !is_ip(&known.address) { &known.address } else { address };
        let failed =
            |error| ClientError::Connect { endpoint: address.into(), source: io::Error::other(error) };
        let tls = tls.expecting(host_of(expecting)).map_err(failed)?;
        Client::connect_with(address, Some(&tls)).await
    }
}

/// `host:port`, with or without `http://` or `https://` before and `/` behind.
pub(super) fn parse_endpoint(text: &str) -> Result<EndpointAddress, ClientError> {
    let (is_tls, endpoint) = split_scheme(text);
    let is_tls = is_tls == Some(true);
    let is_valid = endpoint.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if is_valid {
        Ok(EndpointAddress { address: endpoint.into(), is_tls, resolved: Arc::default() })
    } else {
        Err(ClientError::Endpoint(text.into()))
    }
}
