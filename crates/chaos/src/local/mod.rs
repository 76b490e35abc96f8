//! Nodes on this machine, each a child process.

mod child;
mod controlled;
mod error;
mod plan;
mod secret;

use std::time::Duration;

pub use child::{NodeProcess, ask_status};
pub use controlled::{ControlError, ControlledCluster, ControlledNode};
pub use error::LocalError;
pub use plan::{
    Folder, LocalNode, NODES_DEFAULT, NODES_MAX, check_ports, initial_cluster, nodes, reserve_port,
};
pub use secret::flags as secret_flags;

/// How long the nodes have to stop: their own `--shutdown-timeout` and a little more.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(15);
