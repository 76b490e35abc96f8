//! What a test cluster checks after each step of a node.

use super::cluster::{TestCluster, TestNode};
use super::trace::name;
use crate::paper::role::Role;
use crate::types::{LogIndex, NodeId};
use crate::{HardState, Promise, RoleName};

impl TestCluster {
    /// A promise leaves only when the disk holds what it depends on.
    pub(super) fn check_promise(&mut self, id: NodeId, to: NodeId, promise: &Promise) {
        let Some(node) = self.nodes.get(&id) else { return };
        let HardState { term, voted_for } = node.disk.hard_state;
        let is_kept = match promise {
            Promise::VoteGranted { term: granted } => {
                term > *granted || (term == *granted && voted_for == Some(to))
            }
            Promise::Appended { term: accepted, match_index, .. } => {
                term >= *accepted && node.disk.last_durable().index >= *match_index
            }
        };
        if !is_kept {
            self.note(Err(format!("{} promises {promise:?} to {} before it is durable", name(id), name(to))));
        }
    }

    /// The invariants that a step of this node can break.
    pub(super) fn check(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(raft) = &node.raft else { return };
        let status = raft.status(self.now);
        let mut errors = Vec::new();
        if raft.node.log.last() != node.disk.written.last()
            || raft.node.log.before() != node.disk.written.before
        {
            errors.push(format!("{}'s log is not what it wrote", name(id)));
        }
        if raft.node.log.durable() > node.disk.last_durable().index {
            errors.push(format!(
                "{} believes in {}, which is not durable",
                name(id),
                raft.node.log.durable()
            ));
        }
        if status.role == RoleName::Leader {
            errors.extend(self.history.on_leader(status.term, id).err());
            if std::mem::replace(&mut node.led, status.term) != status.term {
                errors.extend(self.history.check_leader(status.term, id, &node.disk.written).err());
            }
        }
        let before = std::mem::replace(&mut node.commit, status.commit_index);
        for index in before.0 + 1..=status.commit_index.0 {
            errors.extend(self.check_committed(id, LogIndex(index)).err());
        }
        for error in errors {
            self.note(Err(error));
        }
        let checked = self.check_members(id);
        self.note(checked);
    }

    fn check_committed(&mut self, id: NodeId, index: LogIndex) -> Result<(), String> {
        let node = &self.nodes[&id];
        if index <= node.disk.written.before.index {
            // It came with a snapshot.
            return self.history.check_before(node.disk.written.before);
        }
        let entry = node.disk.written.at(index).ok_or("committed past the end of the log")?;
        let raft = node.raft.as_ref().ok_or("a node that is down commits")?;
        if !self.history.on_committed(entry.position(), raft.node.hard_state.term)? {
            return Ok(());
        }
        self.clients.on_committed(index, &entry.payload)?;
        let position = entry.position();
        let holds = |id: NodeId| self.nodes.get(&id).is_some_and(|node| node.disk.durable.covers(position));
        // A follower commits by the voters for which the entry was announced, even if a change has reached it since.
        let deciding = match &raft.role {
            Role::Follower(_) => {
                raft.node.log.committed_configuration().map(|(_, configuration)| configuration)
            }
            _ => None,
        };
        let has_quorum = deciding
            .into_iter()
            .chain(raft.node.log.configuration())
            .any(|configuration| configuration.has_quorum(holds));
        let is_whole = raft.node.log.configuration().is_some_and(|configuration| {
            configuration.members().keys().all(|id| self.nodes.contains_key(id))
        });
        if is_whole && !has_quorum {
            return Err(format!("{} is committed, but no majority holds it durably", entry.position()));
        }
        let leads = |node: &TestNode| {
            let raft = node.raft.as_ref()?;
            (raft.status(self.now).role == RoleName::Leader).then_some(raft.node.hard_state.term)
        };
        for (id, node) in &self.nodes {
            if let Some(term) = leads(node) {
                self.history.check_leader(term, *id, &node.disk.written)?;
            }
        }
        Ok(())
    }
}
