//! Load on a real cluster while faults are injected ([`chaos`]), and the local clusters of `kuberaft dev` and `kuberaft chaos`.

mod apps;
pub mod chaos;
#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
#[allow(missing_docs, reason = "internal")]
mod local;

/// For the command line. Not part of the API: it may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::apps::GuaranteeReport;
    pub use crate::chaos::control::{Control, IsFinished, WatchProgress, serve as serve_control};
    pub use crate::chaos::dev::{
        DEFAULT as DEV_DEFAULT, DataFolder, DevCluster, KINDS as DEV_KINDS, PrepareError,
    };
    pub use crate::chaos::faults::{Fault, FaultPlan, PlanError, StrikeKind, is_whom, parse as parse_fault};
    pub use crate::chaos::health::{ClusterHealth, Misunderstanding, misunderstanding};
    pub use crate::chaos::reach::authenticated;
    pub use crate::chaos::relays::{Relay, RelayMode, RelaySpeed};
    pub use crate::chaos::report::{JudgedRound, JudgedRun, Verdict, rounds_table};
    pub use crate::chaos::rounds::{RoundRow, Rounds, StrikeOutcome, StrikeProgress};
    pub use crate::chaos::statefulset::{CustomFault, FindError, KubeCluster, Via};
    pub use crate::chaos::statefulset::{DEFAULT as KUBE_DEFAULT, KINDS as KUBE_KINDS};
    pub use crate::chaos::target::{FaultError, FaultTarget};
    pub use crate::chaos::under_tls::{CertificateHost, UnderTls};
    pub use crate::local::*;
}

use kuberaft_client::{client, store, tls};
use kuberaft_core::random;
use kuberaft_server::k8s;
use kuberaft_sim::linearizability;
use kuberaft_types::types;
