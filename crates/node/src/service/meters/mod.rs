//! Gathers the [traffic](crate::traffic) of all members.

pub(super) mod load;
pub(super) mod slow;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::{Permit, Service};
use crate::client::internal::{MemberLatency, TopReport};
use crate::traffic::merged;
use crate::types::NodeId;

/// A stalled member must not hold up the report that is meant to find it.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns another member's report, or why there is none.
pub(super) type AskForTraffic =
    Box<dyn Fn(NodeId) -> BoxFuture<'static, Result<TopReport, String>> + Send + Sync>;

/// Tells `service` how to ask the other members.
pub fn gather_traffic_by(service: &Service, ask: AskForTraffic) {
    let _ = service.ask_for_traffic.set(ask);
}

/// Returns the last minute of this member.
#[must_use]
pub fn own_traffic(service: Arc<Service>) -> BoxFuture<'static, TopReport> {
    Box::pin(async move {
        // One at a time, but not on a thread for long reads: those are all taken just when somebody needs this.
        let turn = Arc::clone(&service.traffic_reader).lock_owned().await;
        let report = spawn_blocking(move || {
            let _turn = turn;
            let watchers = service.running.get().map(|running| running.watchers.census()).unwrap_or_default();
            let leader = service.handle().is_ok_and(|replica| replica.status().leader == service.node_id());
            let member =
                MemberLatency { name: service.node.name.clone(), leader, ..service.load.latencies() };
            TopReport { members: vec![member], ..service.traffic.report(watchers, Instant::now()) }
        });
        report.await.unwrap_or_default()
    })
}

impl Service {
    /// Returns the last minute of all members that respond, with the first `limit` rows by each count.
    pub(crate) async fn top(self: &Arc<Self>, limit: usize, deadline: Instant) -> TopReport {
        let now = Instant::now();
        let deadline = now + MEMBER_TIMEOUT.min((deadline - now) / 2);
        let others = join_all(self.other_members().into_iter().map(|(id, name)| async move {
            let asked = async { self.ask_for_traffic.get().ok_or("this member cannot ask it")?(id).await };
            let report = timeout_at(deadline, asked)
                .await
                .unwrap_or_else(|_| Err("it did not respond in time".into()));
            report.unwrap_or_else(|why| TopReport {
                members: vec![MemberLatency { name, silent: Some(why), ..MemberLatency::default() }],
                ..TopReport::default()
            })
        }));
        let (own, mut reports) = tokio::join!(own_traffic(Arc::clone(self)), others);
        reports.push(own);
        merged(&reports, limit)
    }

    /// Counts what a stream has done since its response began, or since the last call.
    pub(crate) fn count_messages(&self, permit: &Permit, requests: usize, has_failed: bool) {
        permit
            .trace
            .note(|notes| self.traffic.count(notes, requests as u64, has_failed.into(), Instant::now()));
    }
}
