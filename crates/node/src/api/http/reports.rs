//! What a node says of itself to those who watch the cluster: its status four times a second, what it observes, its load,
//! and samples of the messages that it sends. Each is a JSON object with its `kind`.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt};
use kuberaft_client::client::internal::{QuotaUsage, RollbackReport};
use kuberaft_client::client::wire::StatusReport;
use kuberaft_runtime::driver::{EventStream, NextEvent, Sample, SampleStream, unix_ms};
use kuberaft_types::internal::HealthReport;
use kuberaft_types::{LogIndex, NodeId, Term};
use serde::Serialize;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::status::report;
use crate::service::{ArchiveState, LoadSample, MemberFollowing, ReasonCode, Service};

/// Time between two reports of the status.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// A status, and what a picture of the cluster needs in addition.
#[derive(Serialize)]
struct StatusEvent {
    kind: &'static str,
    time_ms: u64,
    #[serde(flatten)]
    status: StatusReport,
    /// For each of the status's `reasons`, in the same order.
    reason_codes: Vec<Option<ReasonCode>>,
    /// The election timeout in force.
    election_timeout_ms: u64,
    /// For how long the leader has not been heard; null at a candidate, 0 at the leader.
    leader_silent_ms: Option<u64>,
    /// Where the latest terms begin in the log, rising.
    log_terms: Vec<TermStart>,
    /// At the leader: how it sees the others.
    peers: Vec<PeerReport>,
    /// Its disk is below the reserve. The leader asks for this.
    is_space_low: bool,
    /// What an archiver last reported to this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    archive: Option<ArchiveState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    follow: Option<MemberFollowing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollback: Option<RollbackReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quota: Option<QuotaUsage>,
    health: HealthReport,
}

#[derive(Serialize)]
struct TermStart {
    term: Term,
    index: LogIndex,
}

#[derive(Serialize)]
struct PeerReport {
    node_id: NodeId,
    match_index: LogIndex,
    silent_ms: u64,
}

#[derive(Serialize)]
struct SentEvent {
    kind: &'static str,
    #[serde(flatten)]
    sample: Sample,
}

#[derive(Serialize)]
struct LoadEvent<'a> {
    kind: &'static str,
    #[serde(flatten)]
    sample: &'a LoadSample,
}

#[derive(Serialize)]
struct MissedEvent {
    kind: &'static str,
    time_ms: u64,
    count: u64,
}

/// What a node says of itself from now on; its kept events and load samples come first. It ends with the replica.
pub fn own_reports(service: Arc<Service>) -> BoxStream<'static, String> {
    let mut ticks = interval(STATUS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let load = service.meters.state.load.samples().boxed();
    let reports = OwnReports { service, ticks, load, followed: None };
    let next = |mut reports: OwnReports| async move { Some((reports.next().await?, reports)) };
    stream::unfold(reports, next).boxed()
}

/// The status of a node as it is now.
pub(super) fn status_now(service: &Service) -> String {
    let (replica, rollback) = service.members.status_and_rollback();
    let (status, reason_codes, health) = report(service, replica.as_ref());
    let mut event = StatusEvent {
        kind: "status",
        time_ms: unix_ms(),
        status,
        reason_codes,
        election_timeout_ms: 0,
        leader_silent_ms: None,
        log_terms: Vec::new(),
        peers: Vec::new(),
        is_space_low: false,
        archive: service.maintenance.state.archive.latest(),
        follow: service.following.own_status(),
        rollback,
        quota: service.health.fuller_quota(),
        health,
    };
    if let Some(status) = replica {
        event.is_space_low = status.is_space_low;
        event.election_timeout_ms = millis(status.election_timeout);
        event.leader_silent_ms = status.leader_silent_for().map(millis);
        let begin = |start: &_| {
            let &kuberaft_types::LogPosition { index, term } = start;
            TermStart { term, index }
        };
        event.log_terms = status.log_terms.iter().map(begin).collect();
        let peers = status.peers.iter();
        event.peers = peers
            .map(|peer| PeerReport {
                node_id: peer.id,
                match_index: peer.match_index,
                silent_ms: millis(peer.silent_for),
            })
            .collect();
    }
    encode(&event)
}

struct OwnReports {
    service: Arc<Service>,
    ticks: Interval,
    load: BoxStream<'static, Arc<LoadSample>>,
    /// Once there is a replica.
    followed: Option<(EventStream, SampleStream)>,
}

impl OwnReports {
    async fn next(&mut self) -> Option<String> {
        tokio::select! {
            biased;
            _ = self.ticks.tick() => {
                if self.followed.is_none() && let Ok(replica) = self.service.handle() {
                    self.followed = Some((replica.events(Some(0)), replica.samples()));
                }
                Some(status_now(&self.service))
            }
            Some(sample) = self.load.next(), if self.followed.is_some() => {
                Some(encode(&LoadEvent { kind: "load", sample: &sample }))
            }
            report = observed(self.followed.as_mut()) => report,
        }
    }
}

/// The next event or sample; none ever comes without a replica.
async fn observed(followed: Option<&mut (EventStream, SampleStream)>) -> Option<String> {
    let Some((events, samples)) = followed else { return pending().await };
    tokio::select! {
        biased;
        event = events.next() => Some(match event? {
            NextEvent::Event(observed) => encode(&*observed),
            NextEvent::Missed(count) => encode(&MissedEvent { kind: "missed", time_ms: unix_ms(), count }),
        }),
        sample = samples.next() => Some(encode(&SentEvent { kind: "sent", sample: sample? })),
    }
}

fn encode(report: &impl Serialize) -> String {
    serde_json::to_string(report).expect("reports have only string keys")
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
