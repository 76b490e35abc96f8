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

    /// A node acknowledges a renewal in memory, from its state after the entry `applied`. When it `arrived`, clients knew of `known`.
    pub(crate) fn renewed(
        &mut self,
        id: LeaseId,
        arrived: Instant,
        known: LogIndex,
        applied: LogIndex,
    ) -> CheckResult {
        if applied < known {
            let what =
                format!("clients knew of entry {known}, and lease {id} is renewed as of entry {applied}");
            return broken("linearizable", what);
        }
        self.replay.renewals_in_memory += 1;
        let begin = self.replay.lease_begins.entry(id).or_default();
        *begin = arrived.max(*begin);
        // The response may come after the lease has ended.
        let expiry = self.replay.expiries.get(&id).filter(|expiry| expiry.index > applied);
        expiry.map_or(Ok(()), |expiry| check_life(id, expiry.ttl, expiry.at.since(arrived)))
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
    pub(super) fn check_leases(&mut self, index: LogIndex, action: &Action, now: Instant) -> CheckResult {
        let Action::Expire { leases, .. } = action else { return Ok(()) };
        for lease in self.model.leases().filter(|lease| leases.contains(&(lease.id, lease.index))) {
            let ttl = Duration::from_secs(lease.ttl_seconds);
            self.expiries.insert(lease.id, Expiry { index, at: now, ttl });
            check_life(
                lease.id,
                ttl,
                self.lease_begins.get(&lease.id).map_or(ttl, |begin| now.since(*begin)),
            )?;
        }
        Ok(())
    }
}

/// The latest time that a lease has ended for lack of renewals.
pub(super) struct Expiry {
    index: LogIndex,
    at: Instant,
    ttl: Duration,
}

fn check_life(id: LeaseId, ttl: Duration, lived: Duration) -> CheckResult {
    // The clock that counted may run faster than this one, by a twentieth.
    if lived + ttl / 20 < ttl {
        return broken(
            "no lease ends early",
            format!("lease {id} of {ttl:?} ends {lived:?} after its last renewal"),
        );
    }
    Ok(())
}

#[cfg(test)]
impl Invariants {
    /// How many renewals were acknowledged without an entry.
    pub(crate) fn renewals_in_memory(&self) -> u64 {
        self.replay.renewals_in_memory
    }
}
