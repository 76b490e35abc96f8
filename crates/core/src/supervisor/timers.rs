//! Every period and deadline of supervision, apart from the rounds, whose pace [`health`](crate::health) adapts.

use std::time::Duration;

use kuberaft_types::Instant;

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// From the beginning of one probe to that of the next.
pub const PROBE_INTERVAL: Duration = millis(1_000);
/// After a refused probe, and until the status shows what one has applied.
pub(super) const PROBE_RETRY: Duration = millis(10);

pub(super) const SURVEY_INTERVAL: Duration = millis(1_000);
/// While something is wrong, so that the others soon learn of its end.
pub(super) const TROUBLED_SURVEY_INTERVAL: Duration = millis(200);
/// A finding is logged once it has lasted so long. An election or a restart is over by then.
pub(super) const LASTING_AFTER: Duration = millis(5_000);
/// Flushes are judged by this time, or by as much more as it takes to have enough of them.
pub(super) const FLUSH_WINDOW: Duration = millis(60_000);

/// While a leader waits to raise the level. A new cluster is founded at level 0, and its first clients should not notice.
pub(super) const LEVEL_INTERVAL: Duration = millis(25);
/// Until a failed write of the notes or the record is repeated.
pub(super) const STORE_RETRY: Duration = millis(10_000);
/// Repairs of values come in thousands, and the storage logs each batch of them.
pub(super) const VALUE_EVENT_INTERVAL: Duration = millis(60_000);

/// Between questions to a member that does not respond. It may be about to start with a disk that knows no other member.
pub(super) const INQUIRY_INTERVAL: Duration = millis(100);
/// A member is also asked while its stream is this new: it may have come back with another disk.
pub(super) const NEW_STREAM: Duration = millis(2_000);
/// Between two checks of this node's place, while it has a reason to doubt it.
pub(super) const PLACE_INTERVAL: Duration = millis(1_000);
pub(super) const CALM_PLACE_INTERVAL: Duration = millis(5_000);
/// Without a leader for so long, it is more than an election.
pub(super) const LATCH_INTERVAL: Duration = millis(5_000);

/// A member that wants to leave says so for this long first. The others' bulletins are older than their own wish for less time.
pub(super) const LEAVE_NOTICE: Duration = millis(5_000);
/// The same after the others could not spare it. Failed reads are tried again within less, so errors that all had are seen to end.
pub(super) const RENEWED_LEAVE_NOTICE: Duration = millis(12_000);
/// Between two looks at files that have failed.
pub(super) const REREAD_INTERVAL: Duration = millis(2_000);
/// If apply gets no further for so long although it is idle, it cannot read the damaged log.
pub(super) const REPLAY_PATIENCE: Duration = millis(5_000);
/// Snapshots must have been refused, and nothing applied, for this long. Space is often short only for a moment.
pub(super) const NO_ROOM_AFTER: Duration = millis(10_000);
/// The same once the state is gone. Only entries that a majority has stored are at stake then, and each restart waits anew.
pub(super) const STILL_NO_ROOM_AFTER: Duration = millis(2_000);
/// Longer than the leader's pause between two attempts.
pub(super) const REFUSAL_VALID_FOR: Duration = millis(15_000);
/// Entries that are uncommitted for so long wait for the followers with low disks, if there are any.
pub(super) const COMMIT_PATIENCE: Duration = millis(1_000);
pub(super) const ROOM_INTERVAL: Duration = millis(2_000);
/// For how long a verification counts, and how long after a failed one the next begins. Each one reads all values.
pub(super) const VERIFICATION_VALID_FOR: Duration = millis(10_000);

/// Between two rounds of questions of a member that cannot start.
pub(super) const TREATMENT_INTERVAL: Duration = millis(300);
/// How long the others get to elect a leader or to come back, before a repair counts as blocked.
pub(super) const PATIENCE: Duration = millis(15_000);
/// The same while they are known to be starting, or to be busy with another member.
pub(super) const PATIENCE_MAX: Duration = millis(600_000);
/// A new member that has been silent for so long is not about to start.
pub(super) const NEWCOMER_PATIENCE: Duration = millis(15_000);
/// No message of a replica that has stopped is under way for so long.
pub(super) const COPY_PROOF_AFTER: Duration = millis(3_000);

/// Of the time between two looks of a task that runs several times a second, no more than this has passed for clients.
pub(super) const WITNESSED_STEP_MAX: Duration = millis(500);

/// Between two looks of a leader at its StatefulSet: while nothing happens, while something is under way, and while it verifies.
pub(super) const CALM_LOOK_INTERVAL: Duration = millis(10_000);
pub(super) const BUSY_LOOK_INTERVAL: Duration = millis(1_000);
pub(super) const VERIFICATION_LOOK_INTERVAL: Duration = millis(50);
/// The same without a leader, or while a pod may be about to count as stuck. An election is over in less.
pub(super) const LEADERLESS_LOOK_INTERVAL: Duration = millis(5_000);
/// Kubernetes ends, creates and schedules a pod in less.
pub(super) const POD_STUCK_AFTER: Duration = millis(15_000);
/// A start may include pulling the image and attaching the volume.
pub(super) const POD_START_PATIENCE: Duration = millis(30_000);
/// How long a removal waits for a remaining pod to become the Service's endpoint.
pub(super) const ENDPOINT_PATIENCE: Duration = millis(15_000);
/// A removal takes no more precautions once so little of a surplus pod's grace period is left.
pub(super) const GRACE_RESERVE: Duration = millis(60_000);
/// A container that has exited must run for at least so long before a rollout relies on it.
pub(super) const RESTART_PROBATION_MIN: Duration = millis(30_000);
/// After so long a run, the kubelet resets its back-off too.
pub(super) const RESTART_FORGOTTEN_AFTER: Duration = millis(600_000);
/// An API server that has just started denies everything until it has loaded the roles, which takes less.
pub(super) const REFUSAL_PATIENCE: Duration = millis(15_000);
/// How long no member must have served before the upgrade's Job replaces a pod. An election takes far less.
pub(super) const LEADERLESS_FOR: Duration = millis(15_000);
/// How long members must have served before it leaves the rest to them. One that runs out of memory may serve for a moment.
pub(super) const LED_FOR: Duration = millis(30_000);

#[derive(Clone, Copy)]
pub(super) enum Timer {
    Round,
    Survey,
    Probe,
    Level,
    Store,
    Inquiry,
    Place,
    Latch,
    Reread,
    Room,
}

/// When each timer is due. One is off while its errand runs, or while there is nothing for it to do.
pub(super) struct Timers([Option<Instant>; Timer::Room as usize + 1]);

impl Timers {
    pub(super) fn new(now: Instant) -> Self {
        let mut timers = Self(Default::default());
        timers.set(Timer::Round, now);
        timers.set(Timer::Survey, now);
        timers.set(Timer::Place, now.after(PLACE_INTERVAL));
        timers
    }

    pub(super) fn set(&mut self, timer: Timer, at: Instant) {
        self.0[timer as usize] = Some(at);
    }

    /// Has a timer that is on fire no later than `at`.
    pub(super) fn hasten(&mut self, timer: Timer, at: Instant) {
        self.0[timer as usize] = self.0[timer as usize].map(|due| due.min(at));
    }

    pub(super) fn clear(&mut self, timer: Timer) {
        self.0[timer as usize] = None;
    }

    pub(super) fn fire(&mut self, timer: Timer, now: Instant) -> bool {
        self.0[timer as usize].take_if(|due| *due <= now).is_some()
    }

    /// Returns whether `timer` holds something back at `now`, and turns it off if its time has come.
    pub(super) fn is_pending(&mut self, timer: Timer, now: Instant) -> bool {
        self.fire(timer, now);
        self.0[timer as usize].is_some()
    }

    pub(super) fn next(&self) -> Instant {
        self.0.iter().flatten().copied().min().expect("each round sets its timer again")
    }
}
