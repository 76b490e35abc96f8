//! Finds out how current a member's state is.
//!
//! Only a leader knows what is committed. So the member makes a linearizable read every second: when one completes, the member has
//! applied all that was committed when it began.

use kuberaft_types::{Instant, LogIndex};

use super::timers::{PROBE_INTERVAL, PROBE_RETRY, Timer};
use super::{Errand, Step};

#[derive(Default)]
pub(super) struct Probe {
    /// When the read began that is under way, or whose result is held back.
    began: Option<Instant>,
    /// What was applied when it completed.
    applied: Option<LogIndex>,
    pub(super) confirmed: Option<Instant>,
}

impl Probe {
    pub(super) fn end(&mut self, step: &mut Step<'_>, applied: Option<LogIndex>) {
        self.applied = applied;
        if applied.is_none() {
            self.began = None;
            step.set(Timer::Probe, PROBE_RETRY);
        }
    }

    /// Returns whether the state was confirmed anew.
    pub(super) fn step(&mut self, step: &mut Step<'_>) -> bool {
        // Apply releases a read before it reports to the core. A status must not say "ready" next to an old index.
        let is_confirmed = self.applied.take_if(|applied| *applied <= step.replica.applied).is_some();
        if let Some(began) = self.began.take_if(|_| is_confirmed) {
            self.confirmed = Some(began);
            step.timers.set(Timer::Probe, began.after(PROBE_INTERVAL));
        } else if self.applied.is_some() {
            step.set(Timer::Probe, PROBE_RETRY);
        }
        if !step.timers.is_pending(Timer::Probe, step.now)
            && self.began.is_none()
            && step.replica.leader.is_some()
        {
            self.began = Some(step.now);
            step.start(Errand::Probe);
        }
        is_confirmed
    }
}
