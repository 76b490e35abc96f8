//! Tells the user of a long-running command when it has lost the cluster, and when that is back.

use std::time::Duration;

use clap::Args;
use kuberaft_client::store::Status;
use kuberaft_server::config::Span;
use tokio::time::timeout;

use super::CliError;
use super::outcome::Outcome;

/// A move to another member is over by then, and not worth a message.
const QUIET_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct OutageFlags {
    /// Fail if the cluster stays unavailable for this long while waiting [default: keep trying]
    #[arg(long, value_name = "DURATION")]
    outage_max: Option<Span>,
}

impl OutageFlags {
    /// Returns only if an outage has lasted for too long.
    pub(super) async fn report(self, status: Status) -> CliError {
        loop {
            let mut cause = status.disconnected().await;
            let outage = async {
                if timeout(QUIET_TIME, status.connected()).await.is_err() {
                    cause = status.disconnected().await;
                    note!("warning: disconnected from the cluster, and trying again: {cause}");
                    status.connected().await;
                    note!("connected to the cluster again");
                }
            };
            if timeout(self.limit(), outage).await.is_err() {
                let message = format!("the cluster was unavailable for longer than --outage-max: {cause}");
                return CliError::Detailed(Outcome::Unavailable, message);
            }
        }
    }

    pub(super) fn limit(self) -> Duration {
        self.outage_max.map_or(Duration::MAX, |Span(limit)| limit)
    }
}
