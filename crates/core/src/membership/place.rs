//! Whether a running node is in the right place: whom it asks, and what their answers mean.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_raft::Configuration;
use kuberaft_types::{ClusterId, LogIndex, NodeId};

use super::{Astray, InitialCluster, Removal, Round, forgotten_by, proven_removal};

/// Members of a claimed configuration that are asked, too; a cluster has fewer.
const CLAIMED_MAX: usize = 16;

/// What peers say to a node that is not in the right place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misplacement {
    /// A majority of the expected members belongs to this other cluster.
    OtherCluster(ClusterId),
    /// This node was removed by this committed entry.
    Removed(LogIndex),
}

/// Whom a node asks.
pub struct MembershipQuery {
    /// The expected members: a majority of them decides which cluster is the right one.
    pub expected: InitialCluster,
    /// All that may know more.
    pub everyone: InitialCluster,
    /// Whether it asks to be added again if none of them counts it.
    pub rejoins: bool,
    /// The latest configuration in its log.
    pub known: Arc<Configuration>,
    /// It finds no leader.
    pub is_lost: bool,
}

/// What is wrong with a running node, for those who ask whether it is ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipProblem {
    /// Why this node must not serve, whether it finds a leader or not.
    pub astray: Option<String>,
    /// Why no leader is found.
    pub lost: Option<String>,
}

/// Returns `query` as the node `own` should ask it, if at all. With a leader it asks only if its cluster works without some of its list.
#[must_use]
pub fn worth_asking(own: NodeId, query: MembershipQuery) -> Option<MembershipQuery> {
    let members = query.known.members();
    let is_member = |name: &str| members.values().any(|member| member.name == name);
    let is_settled = !query.is_lost && query.expected.members().iter().all(|listed| is_member(&listed.name));
    // A voter was a member before it became one.
    let rejoins = query.rejoins && !query.known.is_voter(own);
    (!is_settled).then_some(MembershipQuery { rejoins, ..query })
}

/// The outcome of a round after which the node stays.
#[derive(Debug, Default)]
pub struct PlaceDoubts {
    /// What its readiness shows.
    pub problem: MembershipProblem,
    /// What it logs.
    pub warning: Option<String>,
    /// The peers that it asks to add it again.
    pub rejoins_through: Vec<String>,
}

/// What one round of questions leaves to the next.
#[derive(Clone, Default)]
pub struct PlaceInquiry {
    /// The addresses of the voters of configurations by which others say that this node was removed. They are asked to confirm it.
    pub claimed: BTreeMap<String, String>,
}

impl PlaceInquiry {
    /// Returns the nodes to ask in this round.
    #[must_use]
    pub fn whom(&self, query: &MembershipQuery) -> InitialCluster {
        if query.is_lost { query.everyone.and(&self.claimed) } else { query.expected.clone() }
    }

    /// Judges a round. `listed` is the verdict on the answers of the expected members.
    ///
    /// # Errors
    /// Why the node must stop.
    pub fn judge(
        &mut self,
        (cluster_id, own): (ClusterId, NodeId),
        query: &MembershipQuery,
        found: &Round,
        listed: Astray,
    ) -> Result<PlaceDoubts, Misplacement> {
        let mut doubts = PlaceDoubts::default();
        if query.is_lost {
            self.learn_claims(found);
            match proven_removal(own, cluster_id, &query.known, &found.answers) {
                Removal::Proven(index) => return Err(Misplacement::Removed(index)),
                Removal::Unproven(why) => {
                    (doubts.warning, doubts.problem.lost) = (Some(why.clone()), Some(why));
                }
                Removal::Unheard => doubts.problem.lost = missing_voters(own, &query.known, found),
            }
            if query.rejoins {
                doubts.rejoins_through = forgotten_by(cluster_id, &found.answers);
            }
        }
        match listed {
            Astray::This(other) => return Err(Misplacement::OtherCluster(other)),
            Astray::Unclear(why) => (doubts.warning, doubts.problem.astray) = (Some(why.clone()), Some(why)),
            Astray::Others(why) => doubts.warning = Some(why),
            Astray::Nobody => {}
        }
        Ok(doubts)
    }

    fn learn_claims(&mut self, found: &Round) {
        let claims =
            found.answers.values().filter_map(|answer| answer.removed_asker.as_ref()?.configuration.as_ref());
        let voters = claims.flat_map(|claimed| claimed.voters.values());
        let addresses = voters.filter_map(|member| Some((member.name.clone(), member.peer_addr.clone()?)));
        self.claimed = addresses.take(CLAIMED_MAX).collect();
    }
}

/// Says who is silent, and at which voters' addresses other nodes respond.
fn missing_voters(own: NodeId, known: &Configuration, found: &Round) -> Option<String> {
    let mut replaced: Vec<&str> = known
        .other_voters(own)
        .filter_map(|id| {
            let name = &known.member(id)?.name;
            (found.answers.get(name)?.node_id != id).then_some(name.as_str())
        })
        .collect();
    replaced.sort_unstable();
    let mut parts = Vec::new();
    if !found.silent.is_empty() {
        parts.push(format!("no answer{}", found.silence()));
    }
    if !replaced.is_empty() {
        // From here, a cluster that has moved on looks like one whose other members lost their disks.
        parts.push(format!(
            "other nodes respond in place of these voters, which were removed or lost their data: {}. If this node was \
             removed too, stop it and move its data directory away; otherwise keep it, since `kuberaft recover` may need it",
            replaced.join(", ")
        ));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}
