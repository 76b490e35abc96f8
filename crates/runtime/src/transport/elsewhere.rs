//! A node that runs looks whether it is in the right place: it asks the members of its list, and those that it knows.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_core::membership::{AdminError, Astray, HelloAnswer, InitialCluster, PlaceInquiry};
#[doc(inline)]
pub use kuberaft_core::membership::{MembershipProblem, MembershipQuery, Misplacement};

use super::administration::Asker;
use super::dial::Resolver;
use super::question::{Question, Silences};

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
    async fn rejoin(&self, peers: &[String], said: &mut LoggedWarnings) {
        if peers.is_empty() {
            return;
        }
        if let Err(error) = self.join(peers, &[]).await
            && said.refused.as_ref() != Some(&error)
        {
            tracing::info!(cluster_id = %self.cluster_id, %error, "no responding peer lists this node as a member, and rejoining failed");
            said.refused = Some(error);
        }
    }
}

/// Returns a resolver that falls back on the `claimed` addresses.
fn with_claimed(resolver: &Resolver, claimed: BTreeMap<String, String>) -> Resolver {
    let resolver = Arc::clone(resolver);
    Arc::new(move |name| {
        let mut addresses = resolver(name);
        if addresses.is_empty() {
            addresses.extend(claimed.get(name).cloned());
        }
        addresses
    })
}

/// What one round of questions leaves to the next.
#[derive(Default)]
pub struct PlaceCheck {
    inquiry: PlaceInquiry,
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
        let Self { inquiry, round, said } = self;
        let resolver = with_claimed(asker.resolver, inquiry.claimed.clone());
        let question = Question::new(asker.local, false, &resolver, asker.settings);
        let found = question.ask_all(&inquiry.whom(query), *round).await;
        *round += 1;
        if query.is_lost {
            said.silences.warn_of(&found.silent);
        }
        let listed = judge_list(&query.expected, &found.answers);
        let doubts = match inquiry.judge((asker.cluster_id, asker.local.node_id), query, &found, listed) {
            Ok(doubts) => doubts,
            Err(misplacement) => return Some(misplacement),
        };
        said.warn(doubts.warning.as_ref());
        report(doubts.problem);
        asker.rejoin(&doubts.rejoins_through, said).await;
        None
    }
}
