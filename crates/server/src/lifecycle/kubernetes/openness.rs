//! Whether a release has authentication if its values do not say.
//!
//! A new cluster gets it, and one that has it keeps it. One that has been serving without is neither left open nor closed
//! silently: Helm refuses that upgrade, and where Helm cannot see the cluster, the first new member ends.

use std::future::pending;
use std::time::Duration;

use kuberaft_runtime::driver::Handle;
use kuberaft_types::internal::Backoff;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::declared::AccessDocument;
use crate::k8s::{Kube, LatchNotes};
use crate::lifecycle::ServerError;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns whether a declaration without `enabled` counts as one that enables authentication.
pub(super) fn is_enabled_by_default(is_enabled: bool, notes: &LatchNotes) -> bool {
    is_enabled || notes.is_new
}

/// Sends the error with which this member ends, if its cluster is open and nothing says what becomes of that. It never returns.
pub(super) async fn refuse_if_undecided(
    kube: Kube,
    config_map: String,
    replica: Handle,
    refuse: mpsc::Sender<ServerError>,
) {
    let mut backoff = Backoff::OUTAGE;
    while !replica.access().access().is_enabled() {
        match is_undecided(&kube, &config_map, &replica).await {
            Some(true) => drop(refuse.send(ServerError::AccessUndecided).await),
            Some(false) => break,
            None => sleep(backoff.pause()).await,
        }
    }
    pending::<()>().await;
}

/// Returns `None` if that cannot be told now.
async fn is_undecided(kube: &Kube, config_map: &str, replica: &Handle) -> Option<bool> {
    let declared = kube.declared_access(config_map).await.ok()?;
    let document = AccessDocument::parse(declared.document.as_bytes()).ok()?;
    // Without applications, the release was rolled back to an earlier chart, and this pod is about to be replaced.
    if document.chooses_authentication() || declared.applications.is_none() {
        return Some(false);
    }
    // In this order, because the leader ends the note of a new cluster only after it has enabled authentication.
    let notes = kube.latch_map().notes().await.ok()?;
    let mut backoff = Backoff::LEADER;
    // A member that has just started becomes ready as soon as it knows the leader, so it must decide right then.
    while !notes.is_new && replica.read_barrier(BARRIER_TIMEOUT).await.is_err() {
        sleep(backoff.pause()).await;
    }
    Some(!is_enabled_by_default(replica.access().access().is_enabled(), &notes))
}
