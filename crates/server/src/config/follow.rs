//! The settings of a cluster that follows another one.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kuberaft_client::client::Endpoint;
use kuberaft_client::tls::{ConnectorSettings, IdentitySettings};
use kuberaft_core::kv::follow::FOLLOW_LEVEL;
use kuberaft_node::source::SourceSettings;
use kuberaft_platform::tls::PeerSecrets;
use kuberaft_types::internal::split_scheme;
use kuberaft_types::{Address, AddressError, Password};

use super::error::{SettingError, SettingProblem};
use super::settings::NodeSettings;
use super::table::Setting;

#[derive(Clone, Debug, Default)]
pub(super) struct GivenSource {
    pub(super) endpoints: Vec<GivenEndpoint>,
    pub(super) tls: ConnectorSettings,
    pub(super) secret_file: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) user: Option<String>,
    pub(super) password_file: Option<PathBuf>,
    pub(super) verify_interval: Option<Duration>,
}

/// Without a scheme, it uses TLS if a TLS flag is set.
#[derive(Clone, Debug)]
pub(super) struct GivenEndpoint {
    address: Address,
    is_tls: Option<bool>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum EndpointError {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("a URL cannot hold a user or a password: pass --follow-user and --follow-password-file")]
    Credentials,
}

pub(super) fn endpoints(text: &str) -> Result<Vec<GivenEndpoint>, EndpointError> {
    if text.contains('@') {
        return Err(EndpointError::Credentials);
    }
    let endpoint = |text: &str| {
        let (is_tls, address) = split_scheme(text);
        Ok(GivenEndpoint { address: Address::parse_dial(address)?, is_tls })
    };
    text.trim().trim_end_matches(',').split(',').map(str::trim).map(endpoint).collect()
}

pub(crate) fn read_password(path: &Path) -> Result<Password, String> {
    crate::declared::password_file(path).map_err(|error| error.to_string())
}

impl GivenSource {
    pub(super) fn complete(&self, node: &NodeSettings) -> Result<Option<SourceSettings>, SettingError> {
        use Setting as S;
        use SettingProblem::{BelowASecond, Needs, OnlyWith, Source};
        let for_tls = [
            (self.tls.ca.is_some(), S::FollowTlsCa),
            (self.cert.is_some(), S::FollowTlsCert),
            (self.key.is_some(), S::FollowTlsKey),
            (self.tls.server_name.is_some(), S::FollowTlsServerName),
        ];
        let others = [
            (self.user.is_some(), S::FollowUser),
            (self.password_file.is_some(), S::FollowPasswordFile),
            (self.secret_file.is_some(), S::FollowSecretFile),
            (self.verify_interval.is_some(), S::FollowVerifyInterval),
        ];
        let [for_tls, other] = [for_tls, others]
            .map(|flags| flags.into_iter().find_map(|(is_given, setting)| is_given.then_some(setting)));
        if self.endpoints.is_empty() {
            return for_tls.or(other).map_or(Ok(None), |setting| Err(Needs(S::Follow).of(setting)));
        }
        let endpoint = |given: &GivenEndpoint| Endpoint {
            address: given.address.clone(),
            is_tls: given.is_tls.unwrap_or(for_tls.is_some()),
        };
        let settings = SourceSettings {
            endpoints: self.endpoints.iter().map(endpoint).collect(),
            tls: ConnectorSettings {
                identity: self
                    .cert
                    .clone()
                    .zip(self.key.clone())
                    .map(|(cert, key)| IdentitySettings { cert, key }),
                ..self.tls.clone()
            },
            secret_file: self.secret_file.clone(),
            user: self.user.clone().zip(self.password_file.clone()),
            verify_interval: self.verify_interval.unwrap_or(Duration::from_mins(5)),
        };
        let has_tls = settings.endpoints.iter().any(|endpoint| endpoint.is_tls);
        let is_own = |endpoint: &Endpoint| {
            endpoint.address == node.client_addr
                || Some(&endpoint.address) == node.advertise_client_addr.as_ref()
        };
        let rules = [
            (self.cert.is_some() != self.key.is_some(), OnlyWith(S::FollowTlsCert).of(S::FollowTlsKey)),
            (
                self.user.is_some() != self.password_file.is_some(),
                OnlyWith(S::FollowUser).of(S::FollowPasswordFile),
            ),
            (settings.verify_interval.as_secs() == 0, BelowASecond.of(S::FollowVerifyInterval)),
            (
                for_tls.is_some() && !has_tls,
                Source("no endpoint of --follow uses https://".into()).of(for_tls.unwrap_or(S::Follow)),
            ),
            (settings.endpoints.iter().any(is_own), Source("it names this node itself".into()).of(S::Follow)),
            (
                node.raft.feature_level < FOLLOW_LEVEL,
                Source(format!("it needs feature level {FOLLOW_LEVEL}")).of(S::Follow),
            ),
        ];
        rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, error)| Err(error))?;
        // A member that may be promoted by now must start without them. The status names a file that is needed and missing.
        if node.kubernetes.is_none()
            && !kuberaft_replica::storage::DataDir::has_log(&node.data_dir).unwrap_or(true)
        {
            check_files(&settings, has_tls)?;
        }
        Ok(Some(settings))
    }
}

/// They are read again for each connection, but a wrong path should not wait for one.
fn check_files(settings: &SourceSettings, has_tls: bool) -> Result<(), SettingError> {
    if let Some((_, file)) = &settings.user {
        read_password(file).map_err(|why| SettingProblem::Source(why).of(Setting::FollowPasswordFile))?;
    }
    if let Some(file) = &settings.secret_file {
        PeerSecrets::read(file)
            .map_err(|error| SettingProblem::Source(error.to_string()).of(Setting::FollowSecretFile))?;
    }
    if has_tls {
        settings
            .connector()
            .map_err(|error| SettingProblem::Source(error.to_string()).of(Setting::Follow))?;
    }
    Ok(())
}
