//! A read index needs a quorum that has spoken to the leader since the question (thesis, 6.4). A stale read shows the lack of
//! one only after a rare partition, so this checks the messages themselves. It must also cover all that any member had committed
//! when the question was asked.

use std::collections::BTreeMap;

use kuberaft_raft::{Message, Signal};
use kuberaft_types::{LogIndex, NodeId, ReadId};

use super::{CheckResult, Invariants, broken};

/// Times are counts of all messages so far.
#[derive(Default)]
pub(super) struct ReadEvidence {
    now: u64,
    /// By sender and receiver.
    last_sent: BTreeMap<(NodeId, NodeId), u64>,
    asked: BTreeMap<(NodeId, ReadId), Question>,
}

struct Question {
    asked_at: u64,
    committed: LogIndex,
}

impl Invariants {
    /// Takes each message of a cluster without leader leases.
    pub(crate) fn check_read_quorum(&mut self, node: usize, to: NodeId, message: &Message) -> CheckResult {
        let (from, committed) = (self.ids[node], self.committed());
        let reads = &mut self.reads;
        reads.now += 1;
        reads.last_sent.insert((from, to), reads.now);
        if let Message::Signal(Signal::ReadIndex { id }) = message {
            reads.asked.insert((from, *id), Question { asked_at: reads.now, committed });
        }
        let Message::Signal(Signal::ReadIndexAt { id, index, announced, .. }) = message else {
            return Ok(());
        };
        let Some(Question { asked_at, committed }) = reads.asked.remove(&(to, *id)) else { return Ok(()) };
        let read_index = *index.max(announced);
        if read_index < committed {
            let what = format!(
                "n{} lets n{} read at {read_index}, but {committed} was committed when it asked",
                node + 1,
                to.0
            );
            return broken("linearizable", what);
        }
        let has_spoken =
            |id| id == from || reads.last_sent.get(&(id, from)).is_some_and(|at| *at >= asked_at);
        // The turn that has confirmed the read may have changed the members afterwards.
        if self.nodes[node].memory.configurations.iter().any(|(_, members)| members.has_quorum(has_spoken)) {
            return Ok(());
        }
        broken("a read has a quorum", format!("n{} confirms a read of n{} without one", node + 1, to.0))
    }
}
