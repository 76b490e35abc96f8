//! Disks that go back to an earlier copy. Votes, winners and commits are not forgotten with them.

use std::collections::VecDeque;

use super::Invariants;
use crate::marks::{MarkedLog, Write};

/// What was known of a disk when it was copied.
pub(crate) struct DiskHistory {
    durable: MarkedLog,
    /// The copy may hold these, or not.
    under_way: VecDeque<Write>,
}

impl Invariants {
    /// Returns what the disk of a node that has just crashed may hold.
    pub(crate) fn copy_of(&self, node: usize) -> DiskHistory {
        let this = &self.nodes[node];
        DiskHistory { durable: this.durable.clone(), under_way: this.queued.clone() }
    }

    /// A node's disk is an earlier copy now. Until the node is let in again, the others may rely on what it had promised.
    pub(crate) fn went_back(&mut self, node: usize, copy: DiskHistory) {
        self.lost(node);
        let this = &mut self.nodes[node];
        this.memory = copy.durable.clone();
        this.durable = copy.durable;
        this.writing = copy.under_way.len();
        this.queued = copy.under_way;
    }

    /// A node that went back takes part again. From now on, what others believe of it must be true of its present disk.
    pub(crate) fn let_in(&mut self, node: usize) {
        self.begins_empty(self.ids[node]);
    }
}
