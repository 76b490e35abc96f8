//! When a sick leader hands over, and to whom.

use std::ops::Range;
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_raft::internal::Handicaps;
use kuberaft_types::{Instant, NodeId};

use super::diagnosis::{Comparison, SLOW_FACTOR};
use super::monitor::MonitorInput;
use super::pause::TransferPause;
use super::vitals::{Ailment, ReadService, Stage, Vitals};
use crate::supervisor::Sacrifice;

/// An attempt holds up writes, so this doubles with every second one that fails. On a lossy link, the first few often do.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_DOUBLINGS_MAX: usize = 6;
/// When a former leader's symptoms prove that it was right to hand over. By then, its figures are a follower's.
const PROOF_TIME: Range<Duration> = Duration::from_secs(6)..Duration::from_secs(20);

#[derive(Default)]
pub(super) struct HandOverPolicy {
    pub(super) pause: TransferPause,
    attempts: Option<TransferAttempts>,
    /// When this member's unproven transfer was.
    unproven_at: Option<Instant>,
}

#[derive(Clone, Copy)]
struct TransferAttempts {
    count: usize,
    next_at: Instant,
    needs_proof: bool,
}

impl HandOverPolicy {
    /// Returns the member to transfer the leadership to now.
    pub(super) fn decide(
        &mut self,
        input: &MonitorInput<'_>,
        members: &Comparison<'_>,
        planted: Planted,
    ) -> Option<NodeId> {
        let now = input.now;
        if input.leader != Some(members.id) {
            self.follow_up(input, members);
            return None;
        }
        let Some(ailment) = members.own.ailment else {
            self.attempts.take_if(|attempts| attempts.next_at <= now);
            return None;
        };
        // Followers write as much as their leader, so leading causes neither a stall nor damage. They cannot wait.
        let needs_proof = !ailment.is_stall() && !members.own.is_stateless;
        let is_paused = needs_proof
            && !self.pause.allows_health_transfer(now)
            && !planted.is(Plant::TransfersWithoutPause);
        if is_paused || self.attempts.is_some_and(|attempts| now < attempts.next_at) {
            return None;
        }
        let mut successors = successors(input, members, planted);
        if successors.is_empty() {
            successors = with_longer_logs(input, members);
        }
        let count = self.attempts.map_or(0, |attempts| attempts.count);
        // In turn, because the best one may decline for a reason that vitals do not show, such as a full disk.
        let to = successors[count.checked_rem(successors.len())?];
        let next_at = now.after(RETRY_PAUSE * (1 << (count / 2).min(RETRY_DOUBLINGS_MAX)));
        self.attempts = Some(TransferAttempts { count: count + 1, next_at, needs_proof });
        Some(to)
    }

    fn follow_up(&mut self, input: &MonitorInput<'_>, members: &Comparison<'_>) {
        let now = input.now;
        if let Some(TransferAttempts { needs_proof, .. }) = self.attempts.take() {
            self.pause.note_transfer(now, needs_proof);
            self.unproven_at = needs_proof.then_some(now);
        }
        let leader = input.leader.and_then(|id| members.others.get(&id));
        let has_stayed_here = members.own.has_symptoms && leader.is_some_and(|leader| !leader.has_symptoms);
        if self.unproven_at.take_if(|at| has_stayed_here && PROOF_TIME.contains(&now.since(*at))).is_some() {
            self.pause.note_proven(now);
        }
    }
}

/// Returns the voters that would lead better, the best first.
fn successors(input: &MonitorInput<'_>, members: &Comparison<'_>, planted: Planted) -> Vec<NodeId> {
    let own = members.own;
    let is_better = |theirs: &Vitals| match own.ailment.and_then(Ailment::stalled_stage) {
        _ if own.is_stateless => theirs.ailment != Some(Ailment::LogStalled),
        Some(stage) => {
            let stalled_ms = own.of_disk(|stage| stage.waiting_ms);
            // A leader without its log steps down in any case. And a follower that serves has applied what this leader has not.
            let has_proved = stage == Stage::Log
                || (own.service == ReadService::None && theirs.service == ReadService::Steady)
                || Sacrifice::Leadership { stalled_ms, successor_ms: theirs.completed_ms(stage) }
                    .is_allowed(planted);
            // Even a slow member is better than a stalled one, unless its disk is nearly as bad.
            has_proved && theirs.of_disk(|stage| stage.peak_ms) <= stalled_ms / SLOW_FACTOR
        }
        None => theirs.ailment.is_none() && !theirs.has_symptoms,
    };
    let in_touch = members.others.iter().filter(|(id, _)| input.in_touch.contains(id));
    if planted.is(Plant::HandOverToSick) {
        return in_touch.map(|(id, _)| *id).collect();
    }
    // Behind this leader's bad network, or without its snapshots, nobody may be able to serve.
    let is_excused = own.is_stateless || own.ailment == Some(Ailment::SlowNetwork);
    let may_serve = |theirs: &Vitals| {
        !theirs.is_stateless && !theirs.is_leaving && (theirs.service != ReadService::None || is_excused)
    };
    // A successor needs the whole log, and a leader without a state has no snapshot to send.
    let can_catch_up = |id| !(own.is_stateless && input.beyond_log.contains(id));
    let rank = |id: &NodeId, vitals: &Vitals| {
        let (is_sick, is_stateless) = (vitals.ailment.is_some(), vitals.is_stateless);
        Handicaps { is_sick, is_space_low: input.low_disks.contains(id), is_stateless }.rank()
    };
    let mut able: Vec<_> = in_touch
        .filter(|(id, theirs)| rank(id, theirs) <= rank(&members.id, own))
        .filter(|(id, theirs)| can_catch_up(*id) && may_serve(theirs) && is_better(theirs))
        .collect();
    able.sort_by_key(|(id, theirs)| {
        let flush_ms = theirs.stage(Stage::Log).map_or(0, |log| log.median_ms);
        // Two followers share one link, so only their links to this leader tell which of them is far away.
        let to_here_ms = theirs.links.get(&members.id).map_or(0, |link| link.delay_ms);
        let network_ms = members.quorum_delay_ms(**id, theirs).unwrap_or(u32::MAX).saturating_add(to_here_ms);
        (
            rank(id, theirs),
            theirs.ailment.is_some(),
            theirs.service == ReadService::None,
            // It may be about to count as stalled.
            theirs.of_disk(|stage| stage.waiting_ms) / 1000,
            flush_ms.saturating_add(network_ms).saturating_add(theirs.late_ms),
        )
    });
    able.into_iter().map(|(id, _)| *id).collect()
}

/// Returns the voters without a state whose logs reach further back than this leader's, the furthest first.
///
/// The only state that is left may be on a member that lacks entries which this leader has compacted. Members compact at different
/// times, so another one may still have them. Each such transfer goes to an earlier first entry, so they cannot go round in circles.
fn with_longer_logs(input: &MonitorInput<'_>, members: &Comparison<'_>) -> Vec<NodeId> {
    let has_state = |id| input.heard.get(id).is_some_and(|heard| !heard.vitals.is_stateless);
    if !input.is_stateless || !input.beyond_log.iter().any(has_state) {
        return Vec::new();
    }
    let can_lead = |id, theirs: &Vitals| {
        input.in_touch.contains(id)
            && !input.beyond_log.contains(id)
            && !theirs.is_leaving
            && theirs.ailment != Some(Ailment::LogStalled)
    };
    let able = members.others.iter().filter(|(id, theirs)| can_lead(*id, theirs));
    let mut logs: Vec<_> = able.filter_map(|(id, theirs)| Some((theirs.first_entry?, *id))).collect();
    logs.sort_unstable();
    logs.into_iter().filter(|(first, _)| *first < input.first_entry).map(|(_, id)| id).collect()
}
