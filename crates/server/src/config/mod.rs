//! The settings of one node.
//!
//! ```text
//! flags of `serve` ──────┐
//! KUBERAFT_ variables ───┼─ text, through a row of table.rs ─▶ SettingsBuilder ── checks, derives ──▶ NodeSettings
//! TOML file ─────────────┘                                            ▲
//! `kuberaft etcd` ───────────────────── typed values ─────────────────┘
//! ```
//!
//! A flag wins over the environment, the environment over the file, the file over the default. An error has its setting as
//! a field, so each command can name the flag that its user knows.

mod access;
mod addresses;
pub(crate) mod builder;
pub(crate) mod cluster;
mod definition;
pub(crate) mod error;
pub(crate) mod flags;
pub(crate) mod follow;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod home;
mod kubernetes;
mod layers;
pub(crate) mod limits;
pub(crate) mod ports;
pub(crate) mod retention;
pub(crate) mod settings;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod tls;
mod units;

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::{Config, ConfigError};
pub use access::AccessSettings;
pub use cluster::{ClusterError, InitialCluster, ListedPeer, MEMBERS_MAX};
pub use flags::{Flags, PeerTlsFlags};
pub use kubernetes::Discovery;
pub use settings::{Admit, ClientSettings, Join, Limits, LogFormat, LogSettings};
pub(crate) use settings::{NodeSettings, cores};
pub(crate) use table::Setting;
pub use units::{Size, Span, UnitError};
