//! The leases of the store: every node counts their time, and the one that leads ends them, as `service/lease_keeper.rs` has it
//! done. Active leases are renewed in memory.

#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::{Action, Command, KnownLeader, LogProgress};
use kuberaft_raft::{LeaseCall, LeaseVersion};
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::{Instant, LeaseId};

use crate::agenda::SimEvent;
use crate::clients::{ClientCall, Ending, Reply, Token};
use crate::cluster::Cluster;

/// Between two looks at the leases.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);
/// How long the entry that ends leases may take.
const EXPIRY_TIMEOUT: Duration = Duration::from_millis(500);
/// Longest time that the task that counts may be held up.
const HELD_UP_MAX: Duration = Duration::from_secs(5);
/// Between two looks whether it still is.
const HELD_UP_STEP: Duration = Duration::from_millis(10);

/// A renewal that waits for the leader's confirmation.
pub(super) struct Renewing {
    lease: LeaseVersion,
    arrived: Instant,
    /// The entry that it needs if memory will not do.
    command: Bytes,
}

impl Cluster {
    /// Returns the request for a client's write: one for the memory, if it renews an active lease.
    pub(super) fn write_request(
        &mut self,
        node: usize,
        token: Token,
        command: Bytes,
    ) -> Request<crate::node::Tokens> {
        let (arrived, timeout) = (self.now, self.clients.workload.timeout);
        // The service checks permissions around a renewal. Here only apply does, so tenants use the log.
        let asked = match self.clients.asking(token).map(|asking| &asking.question) {
            Some(ClientCall::Write(Command { action: Action::Renew(leases), .. }))
                if !self.setup.has_tenants =>
            {
                leases.first().copied()
            }
            _ => None,
        };
        let process = self.process(node);
        let Some(lease) = asked.and_then(|id| process.store.read()?.active_lease(id)) else {
            return Request::Write { command, timeout, reply: token };
        };
        process.renewing.insert(token, Renewing { lease, arrived, command });
        let call = Box::new(LeaseCall { renewed: vec![lease], ..LeaseCall::default() });
        Request::Leases { call, timeout, reply: token }
    }

    /// Acknowledges a renewal that counts, and logs any other. Returns false if `token` is not one.
    pub(super) fn end_renewal(&mut self, node: usize, token: Token, is_confirmed: bool) -> bool {
        let (now, timeout) = (self.now, self.clients.workload.timeout);
        let process = self.process(node);
        let Some(Renewing { lease, arrived, command }) = process.renewing.remove(&token) else {
            return false;
        };
        let counts =
            is_confirmed && process.dispatcher.core().renewals().has_renewed(lease, &process.store());
        let left = arrived.after(timeout).since(now);
        if !counts && !left.is_zero() {
            process.requests.push_back(Request::Write { command, timeout: left, reply: token });
            self.wake(node);
            return true;
        }
        let applied = process.applied();
        if let Some(asking) = self.clients.asking(token).filter(|_| counts) {
            let checked = self.invariants.renewed(lease.id, arrived, asking.known, applied);
            self.check(checked);
        }
        // The clients compare responses with entries, and this one has none.
        self.answer(node, token, Reply::Ended(Ending::Unknown));
        true
    }

    /// Cuts the leader off until there is another. Returns whether all nodes follow that one by `limit`.
    pub(super) fn depose_leader(&mut self, limit: Instant) -> bool {
        let Some(leader) = self.leader() else { return false };
        let elections = self.invariants.elections();
        self.network.split(|node| node == leader);
        self.run_until(limit, |cluster| cluster.invariants.elections() > elections);
        self.network.mend();
        self.run_until(limit, Self::is_led)
    }

    /// An abandoned lease ends although no leader lasts as long as its TTL. The cluster must be calm, and its members must not change.
    pub(super) fn must_end_lease_among_elections(&mut self, patience: Duration) {
        const LEASE: LeaseId = LeaseId(u64::MAX);
        const TTL_SECONDS: u64 = 4;
        const REIGN: Duration = Duration::from_secs(3);
        /// An election adds a second, and the checks half of one. So each reign counts for half of its time at least.
        const REIGNS_MAX: u32 = 6;
        let Some(leader) = self.leader().filter(|leader| self.running_members(*leader).len() >= 3) else {
            return;
        };
        self.ask(leader, ClientCall::Write(Action::Grant { lease: LEASE, ttl_seconds: TTL_SECONDS }.into()));
        for _ in 0..REIGNS_MAX {
            self.run_to(self.now.after(REIGN));
            if !self.invariants.lease_exists(LEASE) || !self.depose_leader(self.now.after(patience)) {
                return;
            }
        }
        self.report(
            "a lease ends",
            format!("a lease of {TTL_SECONDS} s has outlived {REIGNS_MAX} leaders of {REIGN:?} each"),
        );
    }

    pub(super) fn on_count_leases(&mut self, node: usize) {
        let incarnation = self.incarnation(node);
        self.add(self.now.after(COUNT_INTERVAL), SimEvent::CountLeases { node, incarnation });
        let (id, clock) = (self.machines[node].id, self.machines[node].clock);
        // A jump lets an election begin at once. Clients have had no time then to renew leases.
        let (now, counted) = (clock.local(self.now), clock.without_jumps(self.now));
        let process = self.process(node);
        let (status, counted) = (process.raft().status(now), process.witnessed.advance(counted));
        let leader = KnownLeader::new(id, status.term, status.leader, status.has_quorum);
        let state = process.store().view();
        let (commit_index, last_index) = (status.commit_index, status.last_log_index);
        let applied_index = process.applied();
        process.leases.take_renewals();
        process.leases.observe(
            counted,
            LogProgress { commit_index, last_index, applied_index, refuses: status.is_space_low },
        );
        let actions = process.leases.count(counted, leader, &state);
        for action in actions {
            let command = Command::from(action).encode();
            let is_held_up = self.clients_run && self.random.chance(200);
            let held_until = if is_held_up { self.now.after(HELD_UP_MAX) } else { self.now };
            let handed_over = SimEvent::LeasesCounted { node, incarnation, command, held_until };
            self.add(self.now, handed_over);
        }
    }

    /// The task that counts hands over what it found. It may be held up until the worst moment: when its node does not lead
    /// any more.
    pub(super) fn on_leases_counted(&mut self, node: usize, command: Bytes, held_until: Instant) {
        let leads = self.status(node).is_some_and(|status| status.leader == Some(self.machines[node].id));
        if leads && self.clients_run && self.now < held_until {
            let incarnation = self.incarnation(node);
            let again = SimEvent::LeasesCounted { node, incarnation, command, held_until };
            return self.add(self.now.after(HELD_UP_STEP), again);
        }
        // No client has asked, and so none waits for the answer.
        let reply = Token { client: self.clients.automatic(), number: 0 };
        let request = Request::Write { command, timeout: EXPIRY_TIMEOUT, reply };
        self.process(node).requests.push_back(request);
        self.wake(node);
    }

    /// Whether clocks agree as well as leases need it, from the begin to the end.
    pub(super) fn bears_leases(&self) -> bool {
        self.setup.raft.lease_reads && !self.setup.wild_clocks
    }

    /// Waits until all leases have ended. Each may last for its whole time, since all nodes may just have restarted, and once
    /// more for each change of leaders.
    pub(super) fn must_end_leases(&mut self, patience: Duration) {
        let begun = (self.now, self.invariants.elections());
        while self.violation().is_none() {
            let changes = u32::try_from(self.invariants.elections() - begun.1).unwrap_or(u32::MAX);
            // A client may still renew a lease: it repeats what nobody has answered.
            let Some(end) = self.invariants.leases_end(begun.0, changes) else { return };
            // A change of leaders takes its time, too.
            let limit = end.after(Duration::from_secs(6) + patience * changes);
            if self.now >= limit {
                return self.report("a lease ends", format!("a lease has not ended: {}", self.summary()));
            }
            self.run_until(limit, |cluster| cluster.invariants.leases_end(begun.0, changes) != Some(end));
        }
    }
}
