//! Measures requests, and gathers the [traffic](crate::traffic) of all members.

pub(super) mod load;
pub(super) mod slow;

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use self::load::LoadMeter;
use self::slow::SlowRequests;
use super::{MeterOps, Permit, Service};
use crate::client::internal::{MemberLatency, TopReport};
use crate::driver::Handle;
use crate::driver::internal::InternalHandle;
use crate::traffic::{LEADERS, Payer, Traffic, merged};
use crate::types::NodeId;

/// A stalled member must not hold up the report that is meant to find it.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns another member's report, or why there is none.
type AskForTraffic = Box<dyn Fn(NodeId) -> BoxFuture<'static, Result<TopReport, String>> + Send + Sync>;

/// What this node has measured of its requests.
#[derive(Default)]
pub(crate) struct Meters {
    pub(crate) load: Arc<LoadMeter>,
    pub(crate) traffic: Arc<Traffic>,
    traffic_reader: Arc<tokio::sync::Mutex<()>>,
    ask_for_traffic: OnceLock<AskForTraffic>,
    slow_requests: Mutex<SlowRequests>,
    /// Two scrapes at once would both add the same difference to a counter.
    measuring: Mutex<()>,
}

impl MeterOps<'_> {
    /// Sets how to ask the other members.
    pub fn gather_traffic_by(self, ask: AskForTraffic) {
        let _ = self.0.meters.ask_for_traffic.set(ask);
    }

    /// Returns what charges a request for its work on other threads.
    pub(crate) fn payer(self, permit: &Permit) -> Payer {
        Payer::new(&self.0.meters.traffic, &permit.trace)
    }

    /// Counts what a stream has done since its response began, or since the last call.
    pub(crate) fn count_messages(self, permit: &Permit, requests: usize, has_failed: bool) {
        permit.trace.note(|notes| {
            self.0.meters.traffic.count(notes, requests as u64, has_failed.into(), Instant::now());
        });
    }
}

/// Returns the last minute of this member.
#[must_use]
pub fn own_traffic(service: Arc<Service>) -> BoxFuture<'static, TopReport> {
    Box::pin(async move {
        // One at a time, but not on a thread for long reads: those are all taken just when somebody needs this.
        let turn = Arc::clone(&service.meters.traffic_reader).lock_owned().await;
        let report = spawn_blocking(move || {
            let _turn = turn;
            let watchers = service.running.get().map(|running| running.watchers.census()).unwrap_or_default();
            let leader = service.handle().is_ok_and(|replica| replica.status().leader == service.node_id());
            let member =
                MemberLatency { name: service.node.name.clone(), leader, ..service.meters.load.latencies() };
            let traffic = &service.meters.traffic;
            let now = TopReport {
                members: vec![member],
                holdings: service.ledger.census(traffic),
                ..TopReport::default()
            };
            merged(&[now, traffic.report(watchers, Instant::now())], LEADERS)
        });
        report.await.unwrap_or_default()
    })
}

/// Returns the last minute of all members that respond, with the first `limit` rows by each count.
pub(crate) async fn cluster_traffic(service: &Arc<Service>, limit: usize, deadline: Instant) -> TopReport {
    let now = Instant::now();
    let deadline = now + MEMBER_TIMEOUT.min((deadline - now) / 2);
    let others = join_all(service.members().others().into_iter().map(|(id, name)| async move {
        let asked =
            async { service.meters.ask_for_traffic.get().ok_or("this member cannot ask it")?(id).await };
        let report =
            timeout_at(deadline, asked).await.unwrap_or_else(|_| Err("it did not respond in time".into()));
        report.unwrap_or_else(|why| TopReport {
            members: vec![MemberLatency { name, silent: Some(why), ..MemberLatency::default() }],
            ..TopReport::default()
        })
    }));
    let (own, mut reports) = tokio::join!(own_traffic(Arc::clone(service)), others);
    reports.push(own);
    merged(&reports, limit)
}

impl Service {
    /// Completes the figures that are not kept up to date by themselves.
    pub fn measure_memory(&self) {
        self.following().measure();
        if let Ok(replica) = self.handle() {
            let _alone = self.meters.measuring.lock();
            replica.measure_values(&self.metrics);
        }
        for (kind, budget) in [("requests", &self.request_memory), ("answers", &self.answer_memory)] {
            let gauge = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
            self.metrics.http_memory_bytes.with_label_values(&[kind]).set(gauge(budget.taken_bytes()));
            self.metrics.http_memory_max_bytes.with_label_values(&[kind]).set(gauge(budget.bound()));
        }
    }

    /// Sets the gauges of authentication and of each tenant quota.
    pub fn measure_access(&self) {
        let Some(view) = self.handle().ok().and_then(Handle::store).map(|store| store.view()) else {
            return;
        };
        let metrics = &self.metrics;
        metrics.auth_enabled.set(view.access().is_enabled().into());
        let gauges = [
            &metrics.tenant_bytes,
            &metrics.tenant_keys,
            &metrics.tenant_max_bytes,
            &metrics.tenant_max_keys,
        ];
        for gauge in gauges {
            gauge.reset();
        }
        for usage in view.tenant_usage() {
            let values = [Some(usage.bytes), Some(usage.keys), usage.quota.bytes_max, usage.quota.keys_max];
            for (gauge, value) in gauges.iter().zip(values).filter_map(|(gauge, value)| Some((gauge, value?)))
            {
                gauge.with_label_values(&[usage.name]).set(i64::try_from(value).unwrap_or(i64::MAX));
            }
        }
    }
}
