//! What reads by a leader's lease depend on (thesis, 6.4.1), and what a lease of the store promises to its client: both as
//! long as clocks keep within the margin.

use std::time::Duration;

use kuberaft_core::kv::Action;
use kuberaft_types::{Instant, LeaseId, LogIndex, Term};

use super::answers::Replay;
use super::{CheckResult, Invariants, broken};

impl Invariants {
    /// This node leads this term, and would serve a read without asking anybody.
    ///
    /// # Errors
    /// Somebody has won a later term: what that one commits is not in such a read.
    pub fn has_lease(&self, node: usize, term: Term) -> CheckResult {
        let Some((newest, (winner, _))) = self.winners.last_key_value().filter(|(newest, _)| **newest > term)
        else {
            return Ok(());
        };
        let what = format!(
            "n{} has a lease as leader of term {term}; n{} has won term {newest}",
            node + 1,
            winner + 1
        );
        broken("a lease ends before its leader's reign", what)
    }

    pub(crate) fn lease_exists(&self, id: LeaseId) -> bool {
        self.replay.model.leases().any(|lease| lease.id == id)
    }

    /// When the last lease should have ended, if nobody has renewed one since `from`, and if each new leader gives all leases
    /// their whole time again. `None` if there are no leases.
    #[must_use]
    pub fn leases_end(&self, from: Instant, new_leaders: u32) -> Option<Instant> {
        let ends = self.replay.model.leases().map(|lease| {
            let begin = self.replay.lease_begins.get(&lease.id).copied().unwrap_or(from);
            begin.max(from).after(Duration::from_secs(lease.ttl_seconds) * (1 + new_leaders))
        });
        ends.max()
    }
}

impl Replay {
    /// Notes which leases began their time with this entry, which was just applied for the first time.
    pub(super) fn note_leases(&mut self, index: LogIndex, now: Instant) {
        let changed = self.model.leases().filter(|lease| lease.index == index);
        for lease in changed.filter(|lease| lease.remaining_seconds == lease.ttl_seconds) {
            self.lease_begins.insert(lease.id, now);
        }
    }

    /// These leases are about to end.
    pub(super) fn check_leases(&self, action: &Action, now: Instant) -> CheckResult {
        let Action::Expire { leases, .. } = action else { return Ok(()) };
        for lease in self.model.leases().filter(|lease| leases.contains(&(lease.id, lease.index))) {
            let ttl = Duration::from_secs(lease.ttl_seconds);
            let lived = self.lease_begins.get(&lease.id).map_or(ttl, |begin| now.since(*begin));
            // The clock that counted may run faster than this one, by a twentieth.
            if lived + ttl / 20 < ttl {
                let what = format!("lease {} of {ttl:?} ends {lived:?} after its last renewal", lease.id);
                return broken("no lease ends early", what);
            }
        }
        Ok(())
    }
}
