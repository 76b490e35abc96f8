//! How far and how fast a new template may spread. Kubernetes applies `partition` and `minReadySeconds` only in its own rollouts, so
//! the members do it in theirs.

use std::time::Duration;

use super::view::{PodFacts, ReleaseView};
use crate::supervisor::timers::{RESTART_FORGOTTEN_AFTER, RESTART_PROBATION_MIN};

/// The pace of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Staging {
    /// How long each updated pod must have been ready before the next one is replaced.
    pub min_ready: Duration,
    /// So many of the first pods keep their template.
    pub partition: u32,
}

/// The history of a container that has exited at least once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restarts {
    pub exits: u32,
    /// How long it ran before its latest exit.
    pub last_run: Duration,
    /// Zero while it is down.
    pub running_for: Duration,
}

impl Restarts {
    /// A crash that recurs does so after about the same time. A container that has run for twice as long is past it.
    fn may_recur(self) -> bool {
        self.last_run < RESTART_FORGOTTEN_AFTER
            && self.running_for < (2 * self.last_run).clamp(RESTART_PROBATION_MIN, RESTART_FORGOTTEN_AFTER)
    }
}

impl PodFacts {
    pub(super) fn has_just_restarted(&self) -> bool {
        self.restarts.is_some_and(Restarts::may_recur)
    }

    pub(super) fn keeps_restarting(&self) -> bool {
        self.restarts.is_some_and(|restarts| restarts.exits > 1 && restarts.may_recur())
    }
}

impl ReleaseView {
    /// Returns whether the newest template is the one that an outdated pod has displaced: an older pod still runs with it.
    fn is_rolled_back(&self, facts: &PodFacts) -> bool {
        self.updated().any(|other| other.created_s < facts.created_s && !other.keeps_restarting())
    }

    /// Returns whether the partition keeps an outdated pod as it is.
    ///
    /// Under `OnDelete`, a pod below the partition gets the new template if anything else deletes it. A rollback must reach it too.
    pub(super) fn is_held(&self, facts: &PodFacts) -> bool {
        self.workload.at_most(self.staging.partition).wants(&facts.pod.name) && !self.is_rolled_back(facts)
    }

    /// Returns why a pod that is ready with the newest template does not yet vouch for it, so that `next` has to wait.
    pub(super) fn probation(&self, updated: &PodFacts, next: &PodFacts) -> Option<String> {
        let name = &updated.pod.name;
        // A pod that keeps crashing has nothing to lose. It may also be what keeps the updated one from staying ready.
        if next.keeps_restarting() || self.is_rolled_back(next) {
            None
        } else if updated.has_just_restarted() {
            Some(format!(
                "{name} of the newest revision has restarted, and has to stay up before the rollout continues"
            ))
        } else {
            let seconds = self.staging.min_ready.as_secs();
            (updated.ready_for < self.staging.min_ready).then(|| {
                format!("the rollout continues once {name} has been ready for {seconds} s (minReadySeconds)")
            })
        }
    }
}
