//! The leases of the store: every node counts their time, and the one that leads ends them, as `service/leases.rs` has it
//! done.

use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::{Command, KnownLeader, LogProgress};
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::Instant;

use crate::agenda::SimEvent;
use crate::clients::Token;
use crate::cluster::Cluster;

/// Between two looks at the leases.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);
/// How long the entry that ends leases may take.
const EXPIRY_TIMEOUT: Duration = Duration::from_millis(500);
/// Longest time that the task that counts may be held up.
const HELD_UP_MAX: Duration = Duration::from_secs(5);
/// Between two looks whether it still is.
const HELD_UP_STEP: Duration = Duration::from_millis(10);

impl Cluster {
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
        process
            .leases
            .observe(counted, LogProgress { commit_index, last_index, refuses: status.is_space_low });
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
