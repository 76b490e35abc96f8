//! Kubernetes: where the other pods are, what their StatefulSet wants, which cluster was formed, and what people see.
//!
//! Raft never depends on the API server. What is read here are hints and wishes; while the API is away, the cluster
//! continues to serve with what was known. Decisions are made in [`membership`](kuberaft_core::membership) and by the
//! supervisor; this module reads, writes and tries again.

mod access;
mod addresses;
mod admin;
mod controller;
mod departure;
mod events;
mod findings;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod latch;
mod latch_claims;
mod latch_notes;
mod peer_secret;
mod placement;
mod pod;
mod proxy;
#[allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate, reason = "internal")]
pub(crate) mod quorum_recovery;
#[allow(clippy::missing_errors_doc, reason = "internal")]
pub(crate) mod release;
#[allow(missing_docs, clippy::missing_errors_doc, reason = "internal")]
pub(crate) mod repair;
#[allow(clippy::missing_errors_doc, reason = "internal")]
pub(crate) mod restore;
mod role_label;
mod rollout;
#[allow(clippy::missing_errors_doc, reason = "internal")]
pub(crate) mod secrets;
mod settings;
mod stuck_jobs;
mod workload;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub(crate) use access::DeclaredAccess;
pub use addresses::PodAddresses;
pub use admin::{Admin, Deletion, ObservedPod, ObservedStatefulSet};
pub use controller::Controller;
pub use events::{Announcement, Announcer, Publisher};
pub use findings::Finding;
use k8s_openapi::api::apps::v1::StatefulSet;
pub use k8s_openapi::api::core::v1::Pod as RestorePod;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{Api, Client};
pub use latch::LatchMap;
pub use latch_claims::{EarlierCluster, ReleaseClaims};
pub use latch_notes::{AppliedAccess, LatchNotes};
pub use quorum_recovery::{RecoveryAdmin, RecoveryRecord, RecoveryStepError};
pub use release::Release;
pub use repair::repair_rollout;
pub use restore::{RestoreRecord, RestoreStage};
pub use rollout::{RolloutProgress, StatefulSetRollout};
pub use secrets::{AdministratorAccess, SecretsObject};
pub use settings::PodSettings;

/// Longest wait for one answer of the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A watch is started again after so long, in seconds; one that is silent for longer is broken.
const WATCH_SECONDS: u32 = 60;
/// Longest silence on a connection that something is read from.
const READ_TIMEOUT: Duration = Duration::from_secs(WATCH_SECONDS as u64 + 20);
/// Who changes of labels and of the latch are said to come from.
const FIELD_MANAGER: &str = "kuberaft";

/// The API server did not answer, or not with what was asked for.
#[derive(Debug, thiserror::Error)]
pub enum KubeError {
    /// No configuration to reach an API server with.
    #[error("this process is not running in Kubernetes, or has no service account: {0}")]
    Config(String),
    /// The API server refused, or could not be reached.
    #[error("the Kubernetes API: {}", described(.0))]
    Api(#[from] Box<kube::Error>),
    /// No answer in time.
    #[error("the Kubernetes API did not respond in time")]
    Timeout,
}

/// The library's own text of a refusal ends with a dump of the whole response.
fn described(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => format!("{} (HTTP {})", status.message.trim_end(), status.code),
        other => other.to_string(),
    }
}

impl From<kube::Error> for KubeError {
    fn from(error: kube::Error) -> Self {
        Self::Api(Box::new(error))
    }
}

impl KubeError {
    /// The HTTP status that the API server refused with.
    fn code(&self) -> Option<u16> {
        match self {
            Self::Api(error) => match &**error {
                kube::Error::Api(status) => Some(status.code),
                _ => None,
            },
            Self::Config(_) | Self::Timeout => None,
        }
    }

    fn is_denial(&self) -> bool {
        matches!(self.code(), Some(401 | 403))
    }
}

/// The API server, as this pod may use it.
#[derive(Clone)]
pub struct Kube {
    client: Client,
    settings: PodSettings,
    /// The uid of this pod, once read: another one may have its name later.
    own_uid: Arc<OnceLock<String>>,
    uninstall: Arc<departure::UninstallSign>,
}

impl Kube {
    /// Uses the service account of this pod, or the user's kubeconfig.
    ///
    /// # Errors
    /// There is neither, or it cannot be used. Whether the server answers is not looked at.
    pub async fn connect(settings: PodSettings) -> Result<Self, KubeError> {
        let config = proxy::infer_config().await?;
        Self::with(config, settings)
    }

    fn with(mut config: kube::Config, settings: PodSettings) -> Result<Self, KubeError> {
        // Whoever asks tries again by itself, and must see a 429 (a disruption budget's no) at once.
        config.default_retry = false;
        config.read_timeout = Some(READ_TIMEOUT.min(config.read_timeout.unwrap_or(READ_TIMEOUT)));
        let client = Client::try_from(config)?;
        Ok(Self { client, settings, own_uid: Arc::default(), uninstall: Arc::default() })
    }

    /// Names and limits.
    #[must_use]
    pub fn settings(&self) -> &PodSettings {
        &self.settings
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.settings.namespace)
    }

    fn stateful_sets(&self) -> Api<StatefulSet> {
        Api::namespaced(self.client.clone(), &self.settings.namespace)
    }

    fn endpoint_slices(&self) -> Api<EndpointSlice> {
        Api::namespaced(self.client.clone(), &self.settings.namespace)
    }
}

/// Waits for one answer.
async fn answer<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, KubeError> {
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(result) => Ok(result?),
        Err(_elapsed) => Err(KubeError::Timeout),
    }
}

#[cfg(test)]
#[path = "../../../../tests/integration/api_server/mod.rs"]
mod api_server;

#[cfg(test)]
mod tests;
