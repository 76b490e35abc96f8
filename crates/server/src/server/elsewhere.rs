//! A node looks whether it is in the right place: removed from its cluster, or with the data of another one than that of
//! the nodes on its list. One whose addition was lost is added again.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};

use super::ServerError;
use super::joining::Joining;
use super::kubernetes::{Kubernetes, StatefulSet};
use super::serving::Serving;
use crate::transport::internal::watch_with;
use crate::transport::{Asker, MembershipProblem, MembershipQuery, Misplacement, Surroundings};
use crate::types::LogIndex;

/// A node that finds a leader asks in one of so many rounds.
const ROUNDS_LED: u32 = 5;
/// Pause between looks at the latch. Without a leader at two of them in a row, it is more than an election.
const LATCH_INTERVAL: Duration = Duration::from_secs(5);

impl Serving {
    /// Returns when the latch or its peers show that this node is not one of theirs: the entry by which its cluster removed
    /// it. `rejoins`: it asks to be added again, if its addition was lost.
    ///
    /// # Errors
    /// Its data is of another cluster.
    pub(super) async fn misplaced(&self, rejoins: bool) -> Result<LogIndex, ServerError> {
        tokio::select! {
            found = self.ask_peers(rejoins) => found,
            refused = self.read_latch() => Err(refused),
        }
    }

    async fn ask_peers(&self, rejoins: bool) -> Result<LogIndex, ServerError> {
        let Joining { listening, local, addresses, settings, inquiry, .. } = &self.joined;
        let own = self.handle.status().cluster_id;
        let pod_uid = match self.stateful_set() {
            Some(stateful_set) => stateful_set.pod_uid().await,
            None => None,
        };
        let asker = Asker { local, cluster_id: own, resolver: &addresses.resolver(), settings, pod_uid };
        let rounds_led = AtomicU32::new(0);
        let report = |MembershipProblem { astray, lost }| listening.service.report_trouble(astray, lost);
        let whom = || self.whom(&rounds_led, rejoins);
        match watch_with(&asker, whom, |list, answers| inquiry.judge_list(list, answers), report).await {
            Misplacement::Removed(index) => Ok(index),
            Misplacement::OtherCluster(other) => {
                Err(ServerError::OtherCluster { path: listening.config.data_dir.clone(), own, other })
            }
        }
    }

    fn stateful_set(&self) -> Option<StatefulSet> {
        self.joined.kubernetes.as_ref().map(Kubernetes::stateful_set)
    }

    /// The pods that are wanted, where this is one: one that has received nothing yet knows no other member. A node that
    /// finds a leader asks only if its cluster works without some of its list, and not in each round.
    async fn whom(&self, rounds_led: &AtomicU32, rejoins: bool) -> Option<MembershipQuery> {
        let status = self.handle.status();
        let is_lost = status.leader.is_none();
        let round = if is_lost { 0 } else { rounds_led.load(Ordering::Relaxed) + 1 };
        rounds_led.store(round % ROUNDS_LED, Ordering::Relaxed);
        let pods = match self.stateful_set() {
            Some(stateful_set) if round <= 1 => stateful_set.pods().await,
            _ => None,
        };
        let expected = pods.unwrap_or_else(|| self.joined.addresses.listed().clone());
        let members = status.configuration.members();
        let is_member = |name: &str| members.values().any(|member| member.name == name);
        if !is_lost && expected.members().iter().all(|listed| is_member(&listed.name)) {
            return None;
        }
        let everyone = self.joined.addresses.everyone(&expected);
        // A voter was a member before it became one.
        let rejoins = rejoins && !status.configuration.is_voter(status.node_id);
        let known = Arc::clone(&status.configuration);
        Some(MembershipQuery { expected, everyone, rejoins, known, is_lost })
    }

    /// The latch may have been empty, or out of reach, when this node started.
    async fn read_latch(&self) -> ServerError {
        let Some(stateful_set) = self.stateful_set() else { return pending().await };
        let own = self.handle.status().cluster_id;
        let mut looks = interval(LATCH_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut was_lost = false;
        loop {
            looks.tick().await;
            let is_lost = self.handle.status().leader.is_none();
            if std::mem::replace(&mut was_lost, is_lost)
                && is_lost
                && let Err(refused) = stateful_set.may_wake(own).await
            {
                return refused;
            }
        }
    }
}
