//! The flags that say who may become a member, and when one is replaced.

use clap::{Args, ValueEnum};

use super::units::Span;

/// Which nodes may join without an administrator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Admit {
    /// Nodes in the member list; in Kubernetes, pods within the StatefulSet's replica count
    #[default]
    Names,
    /// Any node that asks to join
    Anyone,
}

/// The flags of admission.
#[derive(Clone, Debug, Args)]
pub(super) struct AdmissionFlags {
    /// Which nodes may join without `kuberaft member add`
    ///
    /// Either those named in the members' --initial-cluster (in Kubernetes, the pods within the StatefulSet's
    /// replica count), or anyone.
    #[arg(long, value_name = "WHO", value_enum, default_value_t, help_heading = "Cluster")]
    pub(super) admit: Admit,

    /// How long a member must be silent before a new node with the same name replaces it
    ///
    /// In Kubernetes, a new pod with that name replaces it after ten election timeouts.
    #[arg(long, value_name = "DURATION", default_value = "60s", help_heading = "Cluster")]
    pub(super) replace_after: Span,
}
