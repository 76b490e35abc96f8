//! `kuberaft form-cluster`: tells a node without data that its cluster is new, and waits until it has formed.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use kuberaft_replica::storage::DataDir;
use kuberaft_replica::storage::data_dir::FormationOrder;
use kuberaft_server::config::Span;

use super::{CliError, print};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A node needs a moment to notice the order, and until then it reports that it waits for one.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// The flags of `form-cluster`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Run this once for a new cluster, on the machine of the member whose name sorts first, as root or as that member's \
                  user. It is safe to repeat: a node that has a cluster keeps it, and one that finds a cluster joins it."
)]
pub(super) struct FormClusterFlags {
    /// Data directory of the running node
    #[arg(long, value_name = "DIR", env = "KUBERAFT_DATA_DIR")]
    data_dir: PathBuf,

    /// Fail if the node has no cluster within this time
    #[arg(long, value_name = "DURATION", default_value = "1m")]
    wait: Span,
}

/// Returns once the node is a member of a cluster.
pub(super) fn run(FormClusterFlags { data_dir, wait }: &FormClusterFlags) -> Result<(), CliError> {
    let shown = data_dir.display();
    // A retry must succeed, since the first attempt may have been interrupted after it took effect.
    if DataDir::has_log(data_dir)? {
        return print::text(&format!(
            "the node in {shown} already belongs to a cluster; nothing was changed\n"
        ));
    }
    let began = Instant::now();
    let mut order = None;
    let mut reason = format!("no node in {shown} waits for this command; start it, or check --data-dir");
    let mut last_noted = String::new();
    while !DataDir::has_log(data_dir)? {
        // The node may still be starting.
        if order.is_none() {
            order = FormationOrder::give(data_dir)?;
        }
        if let Some(reported) = order.as_ref().and_then(FormationOrder::reason) {
            reason = reported;
        }
        if began.elapsed() >= wait.0 {
            return Err(CliError::Failed(format!("the node has no cluster after {:?}: {reason}", wait.0)));
        }
        if began.elapsed() >= QUIET_TIME && reason != last_noted {
            note!("{reason}");
            last_noted.clone_from(&reason);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    print::text(&format!("the node in {shown} now belongs to a cluster\n"))
}
