//! A cluster that faults are done to.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_server::k8s::KubeError;

use crate::faults::StrikeKind;
use crate::health::{ClusterHealth, Misunderstanding};
use crate::{ChaosError, Reach};

/// A fault could not be done or undone, or something happened that no fault explains.
#[derive(Debug, thiserror::Error)]
pub enum FaultError {
    #[error("cannot start node {node}: {error}")]
    Start { node: String, error: io::Error },
    #[error("node {node} did not stop within {} s", limit.as_secs())]
    DidNotStop { node: String, limit: Duration },
    /// A node has ended without being told to, or with an error.
    #[error("{obituary}")]
    Exited { obituary: String },
    #[error("cannot delete {}: {error}", path.display())]
    Wipe { path: PathBuf, error: io::Error },
    #[error("cannot damage the data in {}: {error}", path.display())]
    Corrupt { path: PathBuf, error: io::Error },
    #[error("fault `{kind}` is not supported for {target}")]
    Unsupported { kind: StrikeKind, target: &'static str },
    #[error(transparent)]
    Kube(#[from] KubeError),
    #[error("{set} is gone")]
    Gone { set: String },
    #[error("{set} has no volumes to wipe; use `delete` instead")]
    NoVolumes { set: String },
    #[error("there is no --command {name}")]
    NoSuchCommand { name: String },
    #[error("cannot run `{command}`: {error}")]
    CommandNotRun { command: String, error: io::Error },
    #[error("`{command}` did not finish within {} s", limit.as_secs())]
    CommandTimedOut { command: String, limit: Duration },
    #[error("`{command}` failed, {status}: {output}")]
    CommandFailed { command: String, status: ExitStatus, output: String },
    #[error("no full health within {} s: {lacking}", limit.as_secs())]
    Unhealthy { limit: Duration, lacking: String },
    #[error(transparent)]
    Misunderstanding(#[from] Misunderstanding),
    #[error(transparent)]
    Load(#[from] ChaosError),
    /// A round has lost a write, or is not linearizable.
    #[error("stopped early, so that the failure can be inspected")]
    Broken,
}

/// A cluster that faults are done to. Any of its futures may be dropped; [`FaultTarget::heal`] then undoes what was begun.
#[expect(async_fn_in_trait, reason = "no caller needs the futures to be `Send`")]
pub trait FaultTarget {
    /// How members are reached.
    fn reach(&self) -> Arc<dyn Reach>;

    /// How the Service in front of them is, if there is one that can be.
    fn service(&self) -> Option<Arc<dyn Reach>>;

    /// Pause between two looks.
    fn look_interval(&self) -> Duration;

    /// How it is now.
    async fn look(&mut self) -> Result<ClusterHealth, FaultError>;

    /// Does it to the victims, which are members. Those that do not last are done when this returns.
    async fn strike(&mut self, kind: &StrikeKind, victims: &[String]) -> Result<(), FaultError>;

    /// Whether it lasts until it is healed.
    fn lasts(&self, kind: &StrikeKind) -> bool;

    /// Undoes all that lasts, and all that was interrupted.
    async fn heal(&mut self) -> Result<(), FaultError>;
}
