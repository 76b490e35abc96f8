//! A client's TLS settings, which follow their files.

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::authorities::Authorities;
use super::certificates::{self, provider};
use super::{ConnectorSettings, IdentitySettings, TlsError};

/// How long a certificate and a key that do not fit may be in the middle of their replacement, and how often they are read then.
const REPLACEMENT_TIME_MAX: Duration = Duration::from_secs(2);
const REREAD_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a certificate that the program makes itself. It is called for each connection.
pub type DerivedIdentity = Box<dyn Fn() -> Option<Arc<CertifiedKey>> + Send + Sync>;

pub(super) struct ReloadedConfig {
    derived: Option<DerivedIdentity>,
    settings: ConnectorSettings,
    loaded: Mutex<Loaded>,
}

struct Loaded {
    authorities: Arc<Authorities>,
    shown: Option<Arc<CertifiedKey>>,
    config: ClientConfig,
}

impl ReloadedConfig {
    pub(super) fn new(
        settings: &ConnectorSettings,
        ca_pem: Option<&[u8]>,
        derived: Option<DerivedIdentity>,
    ) -> Result<Self, TlsError> {
        let authorities = match (&settings.ca, ca_pem) {
            (Some(path), _) => read_authorities(path)?,
            (None, Some(pem)) => Arc::new(Authorities::of_file(Path::new("the release's CA"), pem)?),
            (None, None) => Arc::new(Authorities::of_machine()?),
        };
        let shown = match &settings.identity {
            Some(files) => Some(read_identity(files)?),
            None => derived.as_ref().and_then(|derive| derive()),
        };
        let loaded = Loaded::new(authorities, shown)?;
        // The program may change its directory.
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let identity = settings.identity.as_ref();
        let settings = ConnectorSettings {
            ca: settings.ca.as_ref().map(absolute),
            identity: identity
                .map(|files| IdentitySettings { cert: absolute(&files.cert), key: absolute(&files.key) }),
            server_name: None,
        };
        Ok(Self { derived, settings, loaded: Mutex::new(loaded) })
    }

    #[cfg(feature = "fuzzing")]
    pub(super) fn without_files(&self) -> Self {
        let loaded = self.loaded.lock();
        let loaded = Loaded::new(Arc::clone(&loaded.authorities), loaded.shown.clone());
        Self {
            derived: None,
            settings: ConnectorSettings::default(),
            loaded: Mutex::new(loaded.expect("it was loaded before")),
        }
    }

    /// Returns the settings for a connection now. What cannot be read stays as it was.
    pub(super) async fn current(&self) -> ClientConfig {
        let give_up_at = Instant::now() + REPLACEMENT_TIME_MAX;
        loop {
            let (config, is_identity_current) = self.reload();
            // The certificate of the last connection may have expired long ago, and a refusal of it would end a watch for good.
            if is_identity_current || !self.has_identity_just_changed() || Instant::now() >= give_up_at {
                return config;
            }
            sleep(REREAD_INTERVAL).await;
        }
    }

    fn has_identity_just_changed(&self) -> bool {
        let age =
            |path: &PathBuf| path.metadata().ok().filter(Metadata::is_file)?.modified().ok()?.elapsed().ok();
        let mut paths = self.settings.identity.iter().flat_map(|files| [&files.cert, &files.key]);
        paths.any(|path| age(path).is_some_and(|age| age < REPLACEMENT_TIME_MAX))
    }

    /// Returns the settings, and whether their certificate is that of the files.
    fn reload(&self) -> (ClientConfig, bool) {
        let ConnectorSettings { ca, identity, .. } = &self.settings;
        // A pipe has been read to its end, and opening one may wait for a writer.
        let authorities =
            ca.as_deref().filter(|path| path.is_file()).and_then(|path| read_authorities(path).ok());
        let shown = match identity {
            Some(files) if files.cert.is_file() && files.key.is_file() => read_identity(files).ok(),
            Some(_) => None,
            None => self.derived.as_ref().and_then(|derive| derive()),
        };
        let is_identity_current = shown.is_some();

        let mut loaded = self.loaded.lock();
        if authorities.is_some() || shown.is_some() {
            let authorities = authorities.unwrap_or_else(|| Arc::clone(&loaded.authorities));
            if let Ok(renewed) = Loaded::new(authorities, shown.or_else(|| loaded.shown.clone())) {
                *loaded = renewed;
            }
        }
        (loaded.config.clone(), is_identity_current)
    }
}

impl Loaded {
    fn new(authorities: Arc<Authorities>, shown: Option<Arc<CertifiedKey>>) -> Result<Self, TlsError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(authorities.clone());
        let mut config = match shown.clone() {
            Some(shown) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(shown))),
            None => builder.with_no_client_auth(),
        };
        // A resumed session shows no certificate, so it would outlive the server's and its CA's.
        config.resumption = Resumption::disabled();
        Ok(Self { authorities, shown, config })
    }
}

fn read_authorities(path: &Path) -> Result<Arc<Authorities>, TlsError> {
    Authorities::of_file(path, &certificates::read(path)?).map(Arc::new)
}

fn read_identity(files: &IdentitySettings) -> Result<Arc<CertifiedKey>, TlsError> {
    let cert = certificates::read(&files.cert)?;
    Ok(certificates::identity(files, &cert, &certificates::read(&files.key)?)?.key)
}
