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

pub use access::AccessSettings;
pub use builder::SettingsBuilder;
pub use cluster::{ClusterError, InitialCluster, ListedPeer, MEMBERS_MAX, list_peers};
pub use error::{
    SettingError, SettingProblem, Spelling, TomlError, ValueError, explain_number, explain_toml,
};
pub use flags::{Flags, PeerTlsFlags, load_settings, parse_flags};
pub use home::expand_home_in_paths;
pub use kubernetes::Discovery;
pub use ports::{ClientListener, ListenPlace, PortOptions};
pub use retention::{CompactionMode, GivenHistory};
pub(crate) use settings::cores;
pub use settings::{Admit, Join, LogFormat, LogSettings, NodeSettings};
pub use table::Setting;
pub use tls::GivenPeerTls;
pub use units::{Size, Span, UnitError};
