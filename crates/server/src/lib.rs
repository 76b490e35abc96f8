//! A whole kuberaft node: its settings ([`config`]), the order in which it starts and stops ([`lifecycle`]), its Kubernetes
//! controller ([`k8s`]), and the recovery of a cluster that has lost its quorum ([`recovery`]).

pub mod config;
pub mod declared;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod k8s;
pub mod lifecycle;
pub mod recovery;
pub mod release_secrets;
