//! The recent load of this node, sampled at a fixed interval.
//!
//! The node keeps the samples, so that a web UI has minutes of history as soon as it opens. A sample has whole latency
//! histograms rather than percentiles, because only histograms can be merged across members.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{Stream, stream};
use kuberaft_client::client::internal::{MemberLatency, Percentiles};
use kuberaft_platform::metrics::Metrics;
use kuberaft_runtime::driver::{Handle, unix_ms};
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::traffic::TRAFFIC_WINDOW;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// Five minutes.
const SAMPLES_KEPT: usize = 150;
/// Four buckets per doubling, from 1 µs to 33 s. Slower requests count in the last one.
const BUCKETS: usize = 96;

/// The kinds of key requests that are counted apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestClass {
    Read,
    Write,
    Txn,
}

/// What happened in the `interval_ms` before `time_ms`, and the gauges at its end. Nothing in it names a key or a user.
#[derive(Debug, Serialize)]
pub(crate) struct LoadSample {
    time_ms: u64,
    interval_ms: u64,
    reads: LatencyCounts,
    writes: LatencyCounts,
    txns: LatencyCounts,
    /// Those of the requests that the node could not serve.
    failed: u64,
    keys: i64,
    bytes: i64,
    quota_bytes: i64,
    watchers: i64,
    leases: i64,
    /// Committed entries that this node has not applied.
    apply_lag: u64,
    /// At the leader: entries that the slowest member has not acknowledged.
    replication_lag: Option<u64>,
    /// The resident memory of the process, where the system reports it.
    memory_bytes: Option<usize>,
    /// The log and state files.
    disk_bytes: i64,
    disk_free_bytes: i64,
}

/// The non-empty buckets of a histogram: an upper bound in microseconds, and a count.
type LatencyCounts = Vec<(u64, u64)>;

/// The newest samples, and how many were taken in all.
#[derive(Default)]
struct SampleRing {
    taken: usize,
    samples: VecDeque<Arc<LoadSample>>,
}

/// Counts requests, and keeps the samples.
pub(crate) struct LoadMeter {
    latencies: [[AtomicU64; BUCKETS]; 3],
    failed: AtomicU64,
    ring: watch::Sender<SampleRing>,
}

impl Default for LoadMeter {
    fn default() -> Self {
        let latencies = std::array::from_fn(|_| std::array::from_fn(|_| AtomicU64::new(0)));
        Self { latencies, failed: AtomicU64::new(0), ring: watch::Sender::default() }
    }
}

impl LoadMeter {
    /// Takes samples in the background until the meter is dropped.
    pub(in crate::service) fn start(self: &Arc<Self>, replica: Handle, metrics: Metrics) {
        let (meter, mut ring) = (Arc::downgrade(self), self.ring.subscribe());
        tokio::spawn(async move {
            let mut since = Instant::now();
            loop {
                tokio::select! {
                    () = sleep(SAMPLE_INTERVAL) => {}
                    // Releases the replica's handle as soon as the service is gone.
                    _ = ring.wait_for(|_| false) => return,
                }
                let Some(meter) = meter.upgrade() else { return };
                let interval = std::mem::replace(&mut since, Instant::now()).elapsed();
                meter.keep(meter.take(&replica, &metrics, interval));
            }
        });
    }

    fn take(&self, replica: &Handle, metrics: &Metrics, interval: Duration) -> LoadSample {
        let [reads, writes, txns] = self.latencies.each_ref().map(|buckets| {
            let counts = buckets.iter().map(|count| count.swap(0, Ordering::Relaxed));
            (0..).map(bound_us).zip(counts).filter(|(_, count)| *count > 0).collect()
        });
        let status = replica.status();
        // The lag of a member that has not responded to this leader is unknown.
        let lags = status
            .peers
            .iter()
            .filter(|peer| peer.match_index.0 > 0)
            .map(|peer| status.last_log_index.0.saturating_sub(peer.match_index.0));
        LoadSample {
            time_ms: unix_ms(),
            interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
            reads,
            writes,
            txns,
            failed: self.failed.swap(0, Ordering::Relaxed),
            keys: metrics.kv_keys.get(),
            bytes: metrics.kv_bytes.get(),
            quota_bytes: metrics.kv_quota_bytes.get(),
            watchers: metrics.kv_watchers.get(),
            leases: metrics.kv_leases.get(),
            apply_lag: status.commit_index.0.saturating_sub(status.applied_index.0),
            replication_lag: (status.leader == Some(status.node_id)).then(|| lags.max().unwrap_or(0)),
            memory_bytes: kuberaft_runtime::resident_bytes(),
            disk_bytes: metrics.storage_bytes.get(),
            disk_free_bytes: metrics.storage_free_bytes.get(),
        }
    }

    /// Sums up the last minute, including what no sample has yet.
    pub(in crate::service) fn latencies(&self) -> MemberLatency {
        let ring = self.ring.borrow();
        let mut sum = MemberLatency {
            failed: self.failed.load(Ordering::Relaxed),
            apply_lag: ring.samples.back().map_or(0, |sample| sample.apply_lag),
            ..MemberLatency::default()
        };
        let [mut reads, mut writes, txns]: [LatencyCounts; 3] = self.latencies.each_ref().map(|buckets| {
            (0..).map(bound_us).zip(buckets.iter().map(|count| count.load(Ordering::Relaxed))).collect()
        });
        writes.extend(txns);
        let mut age = SAMPLE_INTERVAL;
        for sample in ring.samples.iter().rev() {
            age += Duration::from_millis(sample.interval_ms);
            if age > TRAFFIC_WINDOW {
                break;
            }
            reads.extend(&sample.reads);
            writes.extend(sample.writes.iter().chain(&sample.txns));
            sum.failed += sample.failed;
        }
        MemberLatency { reads: percentiles(reads), writes: percentiles(writes), ..sum }
    }

    fn keep(&self, sample: LoadSample) {
        self.ring.send_modify(|ring| {
            if ring.samples.len() == SAMPLES_KEPT {
                ring.samples.pop_front();
            }
            ring.samples.push_back(Arc::new(sample));
            ring.taken += 1;
        });
    }

    /// Counts a finished key request. `has_failed` is for faults of the cluster, not for those of the request.
    pub(crate) fn count(&self, class: RequestClass, duration: Duration, has_failed: bool) {
        self.latencies[class as usize][bucket_of(duration)].fetch_add(1, Ordering::Relaxed);
        if has_failed {
            self.failed.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Streams the samples that are kept, oldest first, and then each new one. A slow reader skips those that were dropped.
    pub(crate) fn samples(&self) -> impl Stream<Item = Arc<LoadSample>> + Send + use<> {
        stream::unfold((self.ring.subscribe(), 0), |(mut receiver, sent)| async move {
            let (sample, sent) = {
                let ring = receiver.wait_for(|ring| ring.taken > sent).await.ok()?;
                let dropped = ring.taken - ring.samples.len();
                let next = sent.max(dropped);
                (Arc::clone(&ring.samples[next - dropped]), next + 1)
            };
            Some((sample, (receiver, sent)))
        })
    }
}

fn percentiles(mut buckets: LatencyCounts) -> Percentiles {
    buckets.sort_unstable();
    let count: u64 = buckets.iter().map(|(_, count)| count).sum();
    let at = |percent: u64| {
        let mut seen = 0;
        buckets.iter().find_map(|(bound_us, within)| {
            seen += within;
            (seen > 0 && seen * 100 >= count * percent).then_some(*bound_us)
        })
    };
    Percentiles { count, p50_us: at(50), p99_us: at(99) }
}

/// The bucket of a duration: its power of two, then the two bits below the highest.
fn bucket_of(duration: Duration) -> usize {
    let micros = usize::try_from(duration.as_micros()).unwrap_or(usize::MAX);
    let shift = (micros | 4).ilog2() as usize - 2;
    (4 * shift + (micros >> shift)).min(BUCKETS - 1)
}

/// The first duration that is too long for a bucket.
fn bound_us(bucket: u64) -> u64 {
    let shift = (bucket / 4).saturating_sub(1);
    (bucket - 4 * shift + 1) << shift
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use kuberaft_runtime::driver::MemoryReplica;

    use super::*;
    use crate::service::{Service, ServiceSettings};

    #[test]
    fn a_bucket_overstates_a_duration_by_at_most_a_quarter() {
        for micros in (0..5_000).chain([65_535, 65_536, 1_000_000, 33_000_000]) {
            let bound = bound_us(bucket_of(Duration::from_micros(micros)) as u64);
            assert!(micros < bound && bound <= micros + micros / 4 + 1, "{micros} µs: {bound}");
        }
        assert_eq!(bucket_of(Duration::MAX), BUCKETS - 1);
    }

    #[tokio::test]
    async fn a_request_is_in_one_sample_and_a_late_reader_gets_the_last_five_minutes() {
        let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
        let load = &service.meters.state.load;
        let sample = || load.keep(load.take(&replica.handle, &service.metrics, SAMPLE_INTERVAL));
        let mut samples = Box::pin(load.samples());
        load.count(RequestClass::Read, Duration::from_micros(100), false);
        load.count(RequestClass::Read, Duration::from_micros(101), false);
        load.count(RequestClass::Txn, Duration::from_millis(1), true);
        sample();
        let first = samples.next().await.unwrap();
        assert_eq!((&first.reads[..], &first.txns[..]), (&[(112, 2)][..], &[(1_024, 1)][..]));
        let MemberLatency { reads, writes, failed, .. } = load.latencies();
        assert_eq!((reads.count, reads.p50_us, writes.p99_us, failed), (2, Some(112), Some(1_024), 1));
        assert_eq!((first.writes.len(), first.failed, first.interval_ms), (0, 1, 2_000));
        for _ in 0..SAMPLES_KEPT {
            sample();
            let next = samples.next().await.unwrap();
            assert_eq!((next.reads.len(), next.failed), (0, 0));
        }
        let late = load.samples().collect::<Vec<_>>();
        drop(service);
        let kept = late.await;
        assert!(kept.len() == SAMPLES_KEPT && kept.iter().all(|sample| sample.reads.is_empty()));
    }
}
