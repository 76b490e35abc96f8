//! What must hold where a follower commits by itself. A lost write shows these faults only after two crashes in a row, so this
//! checks the steps themselves. That a majority has each entry is checked for every commit, whoever makes it.

use kuberaft_types::{LogIndex, Term};

use super::{CheckResult, Invariants, broken};
use crate::marks::place;

impl Invariants {
    /// A leader tells a follower that its log is durable up to `index`.
    pub(super) fn announcing(&self, node: usize, term: Term, index: LogIndex) -> CheckResult {
        let durable = &self.nodes[node].durable;
        if durable.hard_state.term >= term && durable.last().index >= index {
            return Ok(());
        }
        let what = format!(
            "n{} announces entry {index} in term {term}; its disk ends at {}",
            node + 1,
            durable.last()
        );
        broken("acknowledged is durable", what)
    }

    /// A node's commit index has risen to `index`, in the term `since` or a later one. If nobody had committed that entry, it must
    /// be of such a term (paper, figure 8).
    pub(super) fn commits_first(&self, node: usize, index: LogIndex, since: Term) -> CheckResult {
        match self.nodes[node].memory.marks.get(place(index)) {
            Some(mark) if index > self.committed() && mark.term < since => {
                let what = format!(
                    "n{} is the first to commit {index}@{}, in term {since} or later",
                    node + 1,
                    mark.term
                );
                broken("leaders commit by entries of their own term", what)
            }
            _ => Ok(()),
        }
    }
}
