//! A whole kuberaft node: its settings ([`config`]), the order in which it starts and stops ([`server`]), its Kubernetes
//! controller ([`k8s`]), and the recovery of a cluster that has lost its quorum ([`recovery`]).

// The test runner names each test of `compat` here, so an attribute further down would not do.
#![cfg_attr(all(clippy, test), allow(deprecated))]

#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
pub mod config;
mod declared;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod k8s;
pub mod recovery;
mod release_secrets;
pub mod server;

/// For the other crates of the workspace. Not part of the API: it may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::config::builder::SettingsBuilder;
    pub use crate::config::cluster::list_peers;
    pub use crate::config::error::{
        SettingError, SettingProblem, Spelling, TomlError, ValueError, explain_number, explain_toml,
    };
    pub use crate::config::flags::{load_settings, parse_flags};
    pub use crate::config::home::expand_home_in_paths;
    pub use crate::config::ports::EtcdExtras;
    pub use crate::config::retention::{CompactionMode, GivenHistory};
    pub use crate::config::settings::NodeSettings;
    pub use crate::config::table::Setting;
    pub use crate::config::tls::GivenPeerTls;
    pub use crate::declared::{
        AccessDocument, DocumentError, PasswordError, explain_yaml, password, password_file,
    };
    pub use crate::k8s::quorum_recovery::{RecoveryAdmin, RecoveryRecord, RecoveryStepError};
    pub use crate::k8s::release::Release;
    pub use crate::k8s::restore::{RestoreRecord, RestoreStage};
    pub use crate::k8s::secrets::{AdministratorAccess, SecretsObject};
    pub use crate::release_secrets::{ReleaseSecrets, SecretsError};
    pub use k8s_openapi::api::core::v1::Pod as RestorePod;
    pub use kuberaft_core::internal::{RepairStep, RolloutRepair};

    pub use crate::k8s::repair::repair_rollout;
    pub use crate::recovery::interruption::InterruptibleRecovery;
    pub use crate::server::process::{Program, hold_early_signals, run_node};
}

use kuberaft_client::{client, input, metrics, tls};
#[cfg(test)]
use kuberaft_core::random;
use kuberaft_core::{kv, membership, raft};
use kuberaft_node::{api, credentials, driver, logging, service, supervision, time_slice, transport};
use kuberaft_replica::{replica, storage};
use kuberaft_sim::scenario;
use kuberaft_types::types;
