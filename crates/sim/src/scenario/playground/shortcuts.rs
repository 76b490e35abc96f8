//! Actions on the whole cluster, which would take the learner many clicks: a split vote, a partition, and healing.

use kuberaft_raft::RoleName;
use kuberaft_types::Term;

use super::Playground;
use super::recording::EventWeight;
use crate::disk::Crash;
use crate::scenario::narrator::names;

/// Longer than a flush: a candidate starts no other election until its own vote is on disk.
const ROUND_MICROS: u64 = 1_000;
/// Enough for a restart, and for a node that is dozens of terms behind.
const ROUNDS_MAX: usize = 100;

impl Playground {
    /// Makes every running node a candidate in the same term. That takes a few simulated milliseconds.
    pub(super) fn split_vote(&mut self) -> Result<(), String> {
        let up: Vec<_> = self.nodes().filter(|node| self.is_up(*node)).collect();
        if up.len() < 2 {
            self.tell(EventWeight::Action, "a split vote needs two running nodes".into());
            return Ok(());
        }
        let restart = match &self.leaders()[..] {
            [] => String::new(),
            leaders => format!("restart {}, and ", names(leaders)),
        };
        let text = format!("you {restart}make all timers expire at once, without PreVote");
        self.tell(EventWeight::Action, text);
        // With PreVote, a node that is cut off or has an old log would not become a candidate.
        let pre_vote = self.cluster.setup().raft.pre_vote;
        self.cluster.set_pre_vote(false);
        let result = self.start_elections(&up);
        self.cluster.set_pre_vote(pre_vote);
        result
    }

    fn start_elections(&mut self, nodes: &[usize]) -> Result<(), String> {
        let mut goal = None;
        for _ in 0..ROUNDS_MAX {
            // A leader has no election timer, and comes back as a follower.
            for leader in self.leaders() {
                self.cluster.crash(leader, Crash::PowerLost, "the learner restarts it");
                self.cluster.restart(leader);
            }
            if let Some(terms) = self.terms(nodes) {
                let goal = *goal.get_or_insert(terms.iter().copied().max().unwrap_or_default().next());
                let lowest = terms.iter().copied().min().unwrap_or(goal);
                if lowest >= goal {
                    break;
                }
                // Nodes that are terms behind catch up first. Otherwise they would vote for one that is ahead.
                for (node, _) in nodes.iter().zip(terms).filter(|(_, term)| *term == lowest) {
                    self.cluster.expire_timer(*node);
                }
            }
            self.observe();
            self.run_to(self.now() + ROUND_MICROS)?;
        }
        Ok(())
    }

    /// Returns `None` while one of the nodes is starting.
    fn terms(&self, nodes: &[usize]) -> Option<Vec<Term>> {
        nodes.iter().map(|node| Some(self.cluster.status(*node)?.term)).collect()
    }

    fn leaders(&self) -> Vec<usize> {
        let leads = |node| self.cluster.status(node).is_some_and(|status| status.role == RoleName::Leader);
        self.nodes().filter(|node| leads(*node)).collect()
    }

    /// Separates the largest minority that has the leader from the others. Returns the sentence about it.
    pub(super) fn partition(&mut self) -> String {
        let count = self.nodes().len();
        let first = self.cluster.leader().unwrap_or(0);
        // Neighbours in the ring, so that the picture shows two sides.
        let (minority, majority): (Vec<_>, Vec<_>) =
            self.nodes().partition(|node| (node + count - first) % count < count / 2);
        for node in self.nodes() {
            for peer in 0..node {
                self.set_link(node, peer, minority.contains(&node) != minority.contains(&peer));
            }
        }
        format!("you cut {} off from {}", names(&minority), names(&majority))
    }

    /// Restores all links and restarts all stopped nodes. Returns the sentence about it.
    pub(super) fn heal(&mut self) -> String {
        self.cluster.network.mend();
        let stopped: Vec<_> = self.nodes().filter(|node| !self.is_up(*node)).collect();
        for node in &stopped {
            self.cluster.restart(*node);
        }
        if stopped.is_empty() {
            "you restore all links".into()
        } else {
            format!("you restore all links, and restart {}", names(&stopped))
        }
    }
}
