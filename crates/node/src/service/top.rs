//! Gathers the [traffic](crate::traffic) of all members.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use kuberaft_client::client::internal::{MemberLatency, TopReport};
use kuberaft_types::NodeId;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::access::AccessOps;
use super::local::LocalReplica;
use super::members::MemberOps;
use super::meters::MeterOps;
use super::watch::WatchOps;
use crate::traffic::{LEADERS, merged};

/// A stalled member must not hold up the report that is meant to find it.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns another member's report, or why there is none.
type AskForTraffic = Box<dyn Fn(NodeId) -> BoxFuture<'static, Result<TopReport, String>> + Send + Sync>;

/// Reports the traffic of one member, or of all.
pub struct TopOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) meters: Arc<MeterOps>,
    pub(super) access: Arc<AccessOps>,
    pub(super) watches: Arc<WatchOps>,
    pub(super) members: Arc<MemberOps>,
    pub(super) traffic_reader: Arc<tokio::sync::Mutex<()>>,
    pub(super) ask_for_traffic: OnceLock<AskForTraffic>,
}

impl TopOps {
    /// Sets how to ask the other members.
    pub fn gather_traffic_by(&self, ask: AskForTraffic) {
        let _ = self.ask_for_traffic.set(ask);
    }

    /// Returns the last minute of this member.
    pub fn own_traffic(self: Arc<Self>) -> BoxFuture<'static, TopReport> {
        Box::pin(async move {
            // One at a time, but not on a thread for long reads: those are all taken just when somebody needs this.
            let turn = Arc::clone(&self.traffic_reader).lock_owned().await;
            let report = spawn_blocking(move || {
                let _turn = turn;
                let watchers = self.watches.census();
                let leader =
                    self.local.handle().is_ok_and(|replica| replica.status().leader == self.local.node_id());
                let member = MemberLatency {
                    name: self.local.node.name.clone(),
                    leader,
                    ..self.meters.state.load.latencies()
                };
                let traffic = &self.meters.state.traffic;
                let now = TopReport {
                    members: vec![member],
                    holdings: self.local.ledger.census(traffic),
                    exposed: self.access.exposed_clients(),
                    ..TopReport::default()
                };
                merged(&[now, traffic.report(watchers, Instant::now())], LEADERS)
            });
            report.await.unwrap_or_default()
        })
    }

    /// Returns the last minute of all members that respond, with the first `limit` rows by each count.
    pub(crate) async fn cluster_traffic(self: &Arc<Self>, limit: usize, deadline: Instant) -> TopReport {
        let now = Instant::now();
        let deadline = now + MEMBER_TIMEOUT.min((deadline - now) / 2);
        let others = join_all(self.members.others().into_iter().map(|(id, name)| async move {
            let asked = async { self.ask_for_traffic.get().ok_or("this member cannot ask it")?(id).await };
            let report = timeout_at(deadline, asked)
                .await
                .unwrap_or_else(|_| Err("it did not respond in time".into()));
            report.unwrap_or_else(|why| TopReport {
                members: vec![MemberLatency { name, silent: Some(why), ..MemberLatency::default() }],
                ..TopReport::default()
            })
        }));
        let (own, mut reports) = tokio::join!(Arc::clone(self).own_traffic(), others);
        reports.push(own);
        merged(&reports, limit)
    }
}
