//! Whether a member is slow. Slowness is relative: where all are slow, no other member would do better.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_types::NodeId;

use super::series::WINDOW;
use super::vitals::{Ailment, Stage, Vitals};

/// A slow member takes this many times as long as a majority of the voters.
pub(crate) const SLOW_FACTOR: u32 = 5;
/// A single hiccup stays in the figures for one window, so it never gets this far.
const SLOW_AFTER: Duration = WINDOW.saturating_mul(2);
/// The most that one round adds. One long pause of the process is not slowness.
const STEP_MAX: Duration = Duration::from_secs(2);
/// No request waits for a checkpoint, so it may take this many times as long as a flush.
const CHECKPOINT_LENIENCE: u32 = 10;

/// A member next to the other voters.
pub(super) struct Comparison<'a> {
    pub(super) id: NodeId,
    pub(super) own: &'a Vitals,
    pub(super) is_voter: bool,
    pub(super) others: BTreeMap<NodeId, &'a Vitals>,
    pub(super) majority: usize,
    /// Shorter delays are never slow.
    pub(super) floor_ms: u32,
    /// The delay of timers and messages that the present write load explains.
    pub(super) load_ms: u32,
    /// The round trips of this member's links that are full of its own data, without the wait behind that.
    pub(super) saturated_ms: BTreeMap<NodeId, u32>,
}

/// Returns the figure that `count` of them do not exceed.
fn reached_by(count: usize, figures: impl Iterator<Item = u32>) -> Option<u32> {
    let mut figures: Vec<u32> = figures.collect();
    figures.sort_unstable();
    figures.get(count.checked_sub(1)?).copied()
}

fn is_slower(own_ms: u32, floor_ms: u32, usual_ms: u32) -> bool {
    own_ms > floor_ms.max(usual_ms.saturating_mul(SLOW_FACTOR))
}

impl Comparison<'_> {
    fn is_slow_in(&self, floor_ms: u32, figure: impl Fn(&Vitals) -> Option<u32>) -> bool {
        let usual = reached_by(self.majority, self.others.values().filter_map(|theirs| figure(theirs)));
        figure(self.own).zip(usual).is_some_and(|(own, usual)| is_slower(own, floor_ms, usual))
    }

    /// Returns the time in which a member hears from a majority, without the help of the one under examination.
    pub(super) fn quorum_delay_ms(&self, id: NodeId, vitals: &Vitals) -> Option<u32> {
        let delay = |from: &Vitals, to: NodeId| from.links.get(&to).map(|link| link.delay_ms);
        // Each end sees the losses of one direction best.
        let links = self.others.iter().filter_map(|(peer, theirs)| {
            let measured_ms = delay(vitals, *peer).max(delay(theirs, id))?;
            let path_ms = self.saturated_ms.get(peer).filter(|_| id == self.id);
            Some(path_ms.map_or(measured_ms, |path_ms| measured_ms.min(*path_ms)))
        });
        reached_by(self.majority - 1, links)
    }

    /// Returns in what the member is slow at the moment.
    pub(super) fn symptom(&self) -> Option<Ailment> {
        let loaded_floor_ms = self.floor_ms.saturating_add(self.load_ms);
        // First, because a process that does not run seems to have a slow disk and network too.
        if self.is_slow_in(loaded_floor_ms, |vitals| Some(vitals.late_ms)) {
            return Some(Ailment::SlowCpu);
        }
        let is_slow =
            |stage, floor_ms| self.is_slow_in(floor_ms, |vitals| Some(vitals.stage(stage)?.median_ms));
        if is_slow(Stage::Log, self.floor_ms)
            || is_slow(Stage::Reads, self.floor_ms)
            || is_slow(Stage::Checkpoint, self.floor_ms.saturating_mul(CHECKPOINT_LENIENCE))
        {
            return Some(Ailment::SlowDisk);
        }
        // A learner may be far away on purpose, and nobody waits for it.
        let own = self.quorum_delay_ms(self.id, self.own).filter(|_| self.is_voter)?;
        let best = self.others.iter().filter_map(|(id, theirs)| self.quorum_delay_ms(*id, theirs)).min()?;
        is_slower(own, loaded_floor_ms, best).then_some(Ailment::SlowNetwork)
    }
}

/// Turns symptoms into a lasting diagnosis. It drains instead of resetting, because packet loss leaves good moments.
#[derive(Default)]
pub(super) struct SlowScore {
    /// Of all symptoms together, since a throttled process shows now as late timers, and now as late messages.
    total: Duration,
    /// These only choose the name.
    scores: [Duration; Self::KINDS.len()],
    diagnosis: Option<Ailment>,
}

impl SlowScore {
    const KINDS: [Ailment; 3] = [Ailment::SlowNetwork, Ailment::SlowDisk, Ailment::SlowCpu];

    pub(super) fn advance(&mut self, passed: Duration, symptom: Option<Ailment>) -> Option<Ailment> {
        let step = |score: Duration, rises: bool| {
            if rises {
                SLOW_AFTER.min(score + passed.min(STEP_MAX))
            } else {
                score.saturating_sub(passed / 2)
            }
        };
        self.total = step(self.total, symptom.is_some());
        for (kind, score) in Self::KINDS.into_iter().zip(&mut self.scores) {
            *score = step(*score, symptom == Some(kind));
        }
        let (likeliest, score) = Self::KINDS.into_iter().zip(self.scores).max_by_key(|(_, score)| *score)?;
        if score == SLOW_AFTER || (self.total == SLOW_AFTER && self.diagnosis.is_none()) {
            self.diagnosis = Some(likeliest);
        }
        self.diagnosis.take_if(|_| self.total < SLOW_AFTER / 2);
        self.diagnosis
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symptoms_that_take_turns_add_up() {
        let mut score = SlowScore::default();
        let symptoms = [Ailment::SlowCpu, Ailment::SlowCpu, Ailment::SlowNetwork].into_iter().cycle();
        let diagnoses: Vec<_> =
            symptoms.take(8).map(|symptom| score.advance(Duration::from_secs(1), Some(symptom))).collect();
        assert_eq!(diagnoses[6..], [None, Some(Ailment::SlowCpu)]);
    }
}
