//! A node that runs looks whether it is in the right place: it asks the members of its list, and those that it knows.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use super::administration::Asker;
use super::dial::Resolver;
use super::question::{Question, Silences};
use crate::membership::{
    AdminError, Astray, HelloAnswer, InitialCluster, Removal, Round, astray, forgotten_by, proven_removal,
};
use crate::raft::Configuration;
use crate::types::{ClusterId, LogIndex};

/// Pause between two rounds of questions.
const ELSEWHERE_INTERVAL: Duration = Duration::from_secs(1);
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

/// What was said already: each warning once for each change.
#[derive(Default)]
struct LoggedWarnings {
    warning: Option<String>,
    silences: Silences,
    refused: Option<AdminError>,
}

impl LoggedWarnings {
    fn warn(&mut self, warning: Option<&String>) {
        if let Some(warning) = warning.filter(|warning| self.warning.as_ref() != Some(warning)) {
            tracing::warn!("{warning}");
        }
        self.warning = warning.cloned();
    }
}

impl Asker<'_> {
    /// Asks until the answers show that this node is not one of theirs. If its addition was lost, it asks to be added again.
    /// `whom` says before each round which members to ask, or that it is not worth asking; `report` is told what is wrong
    /// after each round.
    pub async fn watch(
        &self,
        whom: impl AsyncFn() -> Option<MembershipQuery>,
        report: impl Fn(MembershipProblem) + Sync,
    ) -> Misplacement {
        let mut check = PlaceCheck::default();
        loop {
            tokio::time::sleep(ELSEWHERE_INTERVAL).await;
            let judge_list = |list: &_, answers: &_| astray(&self.local.name, self.cluster_id, list, answers);
            match whom().await {
                None => report(MembershipProblem::default()),
                Some(query) => {
                    if let Some(misplacement) = check.round(self, &query, judge_list, &report).await {
                        return misplacement;
                    }
                }
            }
        }
    }

    /// What one round of questions shows.
    fn judge(
        &self,
        asked: &MembershipQuery,
        found: &Round,
        listed: Astray,
        claimed: &Claimed,
        said: &mut LoggedWarnings,
        report: impl FnOnce(MembershipProblem),
    ) -> Option<Misplacement> {
        let Round { answers, silent } = found;
        let mut trouble = MembershipProblem::default();
        let mut warning = None;
        if asked.is_lost {
            said.silences.warn_of(silent);
            claimed.learn(answers);
            match proven_removal(self.local.node_id, self.cluster_id, &asked.known, answers) {
                Removal::Proven(index) => return Some(Misplacement::Removed(index)),
                Removal::Unproven(why) => {
                    warning = Some(why.clone());
                    trouble.lost = Some(why);
                }
                Removal::Unheard => {
                    trouble.lost = (!silent.is_empty()).then(|| format!("no answer{}", found.silence()));
                }
            }
        }
        match listed {
            Astray::This(other) => return Some(Misplacement::OtherCluster(other)),
            Astray::Unclear(why) => {
                warning = Some(why.clone());
                trouble.astray = Some(why);
            }
            Astray::Others(why) => warning = Some(why),
            Astray::Nobody => {}
        }
        said.warn(warning.as_ref());
        report(trouble);
        None
    }

    async fn rejoin(&self, answers: &BTreeMap<String, HelloAnswer>, said: &mut LoggedWarnings) {
        let peers = forgotten_by(self.cluster_id, answers);
        if peers.is_empty() {
            return;
        }
        if let Err(error) = self.join(&peers, &[]).await
            && said.refused.as_ref() != Some(&error)
        {
            tracing::info!(cluster_id = %self.cluster_id, %error, "no responding peer lists this node as a member, and rejoining failed");
            said.refused = Some(error);
        }
    }
}

/// Members that this node does not know, of configurations by which others say that it was removed: they are asked whether
/// that is so.
#[derive(Clone, Default)]
struct Claimed(Arc<RwLock<BTreeMap<String, String>>>);

impl Claimed {
    fn learn(&self, answers: &BTreeMap<String, HelloAnswer>) {
        let removed = answers.values().filter_map(|answer| answer.removed_asker.as_ref());
        let members = removed.filter_map(|removed| removed.configuration.as_ref()).flat_map(|claimed| {
            claimed
                .voters
                .values()
                .filter_map(|member| Some((member.name.clone(), member.peer_addr.clone()?)))
        });
        let members = members.take(CLAIMED_MAX).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = members;
    }

    /// These and the claimed ones.
    fn and(&self, known: &InitialCluster) -> InitialCluster {
        known.and(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Finds those that are claimed, too.
    fn resolver(&self, resolver: &Resolver) -> Resolver {
        let (claimed, resolver) = (self.clone(), Arc::clone(resolver));
        Arc::new(move |name| {
            let mut addresses = resolver(name);
            if addresses.is_empty() {
                addresses.extend(claimed.0.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned());
            }
            addresses
        })
    }
}

/// What one round of [`Asker::watch`] leaves to the next.
#[derive(Default)]
pub struct PlaceCheck {
    claimed: Claimed,
    /// Each round asks at the next of each member's addresses: what a foreign directory's configuration says of them is not where the
    /// expected ones are.
    round: usize,
    said: LoggedWarnings,
}

impl PlaceCheck {
    /// Asks once. `judge_list` decides what the answers of the expected members mean.
    pub async fn round(
        &mut self,
        asker: &Asker<'_>,
        query: &MembershipQuery,
        judge_list: impl Fn(&InitialCluster, &BTreeMap<String, HelloAnswer>) -> Astray,
        report: impl FnOnce(MembershipProblem),
    ) -> Option<Misplacement> {
        let Self { claimed, round, said } = self;
        let question = Question::new(asker.local, false, &claimed.resolver(asker.resolver), asker.settings);
        let everyone = if query.is_lost { claimed.and(&query.everyone) } else { query.expected.clone() };
        let found = question.ask_all(&everyone, *round).await;
        *round += 1;
        let listed = judge_list(&query.expected, &found.answers);
        let misplacement = asker.judge(query, &found, listed, claimed, said, report);
        if misplacement.is_none() && query.is_lost && query.rejoins {
            asker.rejoin(&found.answers, said).await;
        }
        misplacement
    }
}
