//! What the playground sees of a cluster and does to it, beyond what scripts need.

use bytes::Bytes;
use kuberaft_core::kv::Txn;
use kuberaft_raft::internal::{Input, role_deadline};
use kuberaft_types::{Condition, Instant, LogIndex, NodeId, Term};

use crate::agenda::SimEvent;
use crate::clients::ClientCall;
use crate::cluster::Cluster;

/// A message between two nodes that has not arrived yet.
pub(crate) struct InFlight {
    /// Rises in the order of sending, and is the same in every replay.
    pub(crate) id: u64,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) arrives: Instant,
}

impl Cluster {
    /// Returns the messages in flight that were sent after the one with the id `after`, in their order.
    pub(crate) fn in_flight(&self, after: u64) -> Vec<InFlight> {
        let messages = self.agenda.pending().filter_map(|(arrives, id, event)| match *event {
            SimEvent::Deliver { from, to, .. } if id > after => Some(InFlight { id, from, to, arrives }),
            _ => None,
        });
        let mut messages: Vec<_> = messages.collect();
        messages.sort_by_key(|message| message.id);
        messages
    }

    /// Returns the only node that the next step can change, if that step is of one of the frequent kinds.
    pub(crate) fn next_node(&self) -> Option<usize> {
        match *self.agenda.peek()? {
            SimEvent::Deliver { to: node, .. }
            | SimEvent::Turn { node, .. }
            | SimEvent::Timer { node, .. } => Some(node),
            _ => None,
        }
    }

    /// Loses a message, without telling its sender.
    pub(crate) fn drop_message(&mut self, id: u64) {
        self.agenda.cancel(id);
    }

    /// Returns when a running node starts an election or, if it leads, sends its next heartbeat.
    pub(crate) fn timer(&self, node: usize) -> Option<Instant> {
        let machine = &self.machines[node];
        let process = machine.process.as_ref().filter(|process| process.runs)?;
        Some(machine.clock.when(role_deadline(process.raft())))
    }

    /// Returns each follower with its match index, or nothing unless `node` leads.
    pub(crate) fn match_indexes(&self, node: usize) -> Vec<(usize, LogIndex)> {
        let machine = &self.machines[node];
        let Some(process) = machine.process.as_ref().filter(|process| process.runs) else {
            return Vec::new();
        };
        let peers = process.raft().peers(machine.clock.local(self.now));
        peers.iter().map(|peer| (Self::index_of(peer.id), peer.match_index)).collect()
    }

    /// Returns the vote in `term` that a running node has flushed.
    pub(crate) fn durable_vote(&mut self, node: usize, term: Term) -> Option<NodeId> {
        let kept = self.machines[node].process.as_mut()?.log.wal().durable_hard_state();
        kept.voted_for.filter(|_| kept.term == term)
    }

    /// As [`Cluster::time_out`], but past any earlier deadline, such as that of a write.
    pub(crate) fn expire_timer(&mut self, node: usize) {
        if let Some(expires) = self.timer(node) {
            self.machines[node].clock.jump(expires.0.saturating_sub(self.now.0));
            self.time_out(node);
        }
    }

    pub(crate) fn set_pre_vote(&mut self, is_on: bool) {
        self.setup.raft.pre_vote = is_on;
        for process in self.machines.iter_mut().filter_map(|machine| machine.process.as_mut()) {
            process.dispatcher.inform(self.now, Input::PreVote(is_on));
        }
    }

    /// As [`Cluster::put`], by a new client, so that earlier writes still get their responses.
    pub(crate) fn put_as_new_client(&mut self, node: usize, key: &'static str, value: &str) {
        let client = self.clients.add();
        let put = Txn::put(key.into(), Bytes::from(value.to_owned()), Condition::Always);
        self.ask_as(client, node, ClientCall::Write(put.into()));
    }
}
