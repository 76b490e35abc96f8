//! Who is charged for a resource.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use kuberaft_types::internal::shown_name;

/// Who is charged for a resource.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Holder {
    /// All clients without valid credentials, while authentication is enabled. Connections cost them nothing, so telling
    /// them apart would only give them more.
    Strangers,
    /// A connection, while authentication is disabled.
    Connection(u64),
    /// An address whose credentials are being checked. `None` is the node itself.
    Address(Option<IpAddr>),
    User(Arc<str>),
    /// A user with the role `root`.
    Administrator(Arc<str>),
    /// The members, and whoever has their secret.
    Members,
}

impl Default for Holder {
    fn default() -> Self {
        Self::Connection(0)
    }
}

impl Holder {
    pub(super) fn is_administrator(&self) -> bool {
        matches!(self, Self::Administrator(_) | Self::Members | Self::Address(None))
    }

    pub(super) fn is_authenticated(&self) -> bool {
        matches!(self, Self::User(_) | Self::Administrator(_) | Self::Members)
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Strangers => f.write_str("clients without credentials"),
            Self::Connection(_) => f.write_str("this connection"),
            Self::Address(Some(address)) => write!(f, "address {address}"),
            Self::User(name) | Self::Administrator(name) => write!(f, "user \"{}\"", shown_name(name)),
            Self::Members | Self::Address(None) => f.write_str("the members"),
        }
    }
}
