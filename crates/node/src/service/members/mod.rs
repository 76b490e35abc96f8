//! Changes of members and leaders, and joining: done here, if this node leads, else at the leader.

mod reservations;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::stream::BoxStream;
use kuberaft_core::membership::{
    AdminError, AdminFuture, AdminOutcome, AdminReason, AdminRequest, Administrator, Admission, ClusterView,
    JoinOrigin, JoinStep, MemberSilence, PodCheck, RemovedBy, ToLeader, check_new_member, check_peer_addr,
    is_done, on_join, on_join_without_leader, removed_by, replacement, silent_before_replaced,
};
use kuberaft_runtime::MemberUrls;
use kuberaft_runtime::driver::{Configuration, Handle, NewMember, ReplicaStatus};
use kuberaft_types::internal::{Backoff, shown_name};
use kuberaft_types::{FeatureLevel, LogIndex, NodeId};
use tokio::time::{Instant, sleep};

use super::local::{LocalReplica, MemberLookup, started};
use super::time::left;
use super::{ErrorCode, RequestError};

/// Changes that joining may take: the old node out, the new one in; once more if others change the members meanwhile.
const JOIN_STEPS_MAX: usize = 4;

/// What another member says of itself from now on: JSON objects, then the reason why nothing more comes.
pub type HeardReports = BoxStream<'static, Result<String, MemberSilence>>;

/// How other members are listened to.
pub type ListenToMember = Arc<dyn Fn(NodeId) -> HeardReports + Send + Sync>;

/// For how long this node has been connected to a member, if it is.
pub type ConnectedFor = Arc<dyn Fn(NodeId) -> Option<Duration> + Send + Sync>;

/// The ways to the other members, once there is a replica.
pub(super) struct MemberLinks {
    pub(super) administrator: Arc<dyn Administrator>,
    pub(super) listen_to: ListenToMember,
}

/// What a running replica does for administrators and for nodes that join.
pub struct Administration {
    /// The replica.
    pub replica: Handle,
    /// The way to the leader, where that is another node.
    pub to_leader: Arc<dyn ToLeader>,
    /// Who may join while this node leads.
    pub rules: JoinRules,
}

/// Who may join, and when a silent member is replaced.
pub struct JoinRules {
    /// As configured.
    pub election_timeout: Duration,
    /// A member is replaced by a node of its name after so much silence.
    pub replace_after: Duration,
    /// The names that may join; `None`: any.
    pub admitted: Option<BTreeSet<String>>,
    /// In Kubernetes, what says who may join.
    pub pods: Option<Arc<dyn PodCheck>>,
}

/// Lists and changes members.
pub struct MemberOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) directory: MemberLookup,
    pub(crate) connected_for: Option<ConnectedFor>,
    pub(crate) urls: MemberUrls,
    pub(super) state: OnceLock<MemberLinks>,
}

impl MemberOps {
    /// Returns the replica's status.
    ///
    /// # Errors
    /// What this node waits for before it has a replica.
    pub fn status(&self) -> Result<ReplicaStatus, RequestError> {
        Ok(self.local.handle()?.status())
    }

    /// Changes members or leaders, wherever the leader is. Returns the index of the entry that did it.
    ///
    /// # Errors
    /// Why it was not done, or that this is not known.
    pub(crate) async fn change_cluster(
        &self,
        request: AdminRequest,
        deadline: Instant,
    ) -> Result<LogIndex, RequestError> {
        if let AdminRequest::Change { change, .. } = &request {
            let invalid = |error| RequestError::new(ErrorCode::Invalid, format!("{error}"));
            change.add.iter().try_for_each(check_new_member).map_err(invalid)?;
            change.addresses.iter().try_for_each(|(_, address)| check_peer_addr(address)).map_err(invalid)?;
        }
        let administrator = &started(&self.state, &self.local.oversight)?.administrator;
        Ok(administrator.anywhere(request, left(deadline)?).await?)
    }

    /// As [`MemberOps::change_cluster`], once and only while this node leads: for what a leader does by itself.
    ///
    /// # Errors
    /// Why it was not done, or that this is not known.
    pub async fn change_cluster_here(
        &self,
        request: AdminRequest,
        timeout: Duration,
    ) -> Result<LogIndex, RequestError> {
        let administrator = &started(&self.state, &self.local.oversight)?.administrator;
        Ok(administrator.at_leader(request, false, timeout).await?)
    }

    /// A member by its name, or by its id in 16 hex digits; an id need not be a member's.
    ///
    /// # Errors
    /// No member is called so, or no replica runs yet.
    pub(crate) fn resolve(&self, text: &str) -> Result<NodeId, RequestError> {
        let configuration = self.status()?.configuration;
        let members = configuration.members();
        let named = members.iter().find(|(_, member)| member.name == text).map(|(id, _)| *id);
        named.or_else(|| text.parse().ok()).ok_or_else(|| {
            AdminError::new(AdminReason::NotAMember, format!("no member is named \"{}\"", shown_name(text)))
                .into()
        })
    }

    /// The other members, as far as this node knows them.
    pub(crate) fn others(&self) -> Vec<(NodeId, String)> {
        let Ok(replica) = self.local.handle() else { return Vec::new() };
        let status = replica.status();
        let members = status.configuration.members();
        let others = members.iter().filter(|(id, _)| **id != status.node_id);
        others.map(|(id, member)| (*id, member.name.clone())).collect()
    }

    /// What another member says of itself from now on.
    ///
    /// # Errors
    /// No replica runs yet.
    pub(crate) fn listen_to(&self, member: NodeId) -> Result<HeardReports, RequestError> {
        Ok((started(&self.state, &self.local.oversight)?.listen_to)(member))
    }
}

impl Administrator for Administration {
    fn at_leader(&self, request: AdminRequest, again: bool, timeout: Duration) -> AdminFuture<'_> {
        Box::pin(async move {
            let status = self.replica.status();
            match request {
                AdminRequest::Change { change, .. } if again && is_done(&change, &status.configuration) => {
                    Ok(status.configuration_index)
                }
                AdminRequest::Change { change, expected } => {
                    Ok(self.replica.change_members(change, expected, timeout).await?)
                }
                AdminRequest::Transfer { to } if again && (to.is_none() || to == status.leader) => {
                    Ok(status.commit_index)
                }
                AdminRequest::Transfer { to } => {
                    let named = to.and_then(|id| status.configuration.member(id));
                    let result =
                        self.replica.transfer_leadership(to, timeout).await.map_err(AdminError::from);
                    result.map_err(|error| match named.filter(|_| error.reason == AdminReason::NoTarget) {
                        Some(member) => {
                            let why = "it is stopping, stalled or not responding";
                            AdminError::new(
                                error.reason,
                                format!("member {} cannot take over: {why}", member.name),
                            )
                        }
                        None => error,
                    })
                }
                AdminRequest::Join { new, origin } => self.join(&new, &origin, timeout).await,
            }
        })
    }

    /// Repeats what may succeed a moment later.
    fn anywhere(&self, request: AdminRequest, timeout: Duration) -> AdminFuture<'_> {
        Box::pin(async move {
            let deadline = Instant::now() + timeout;
            // Joining nodes ask again by themselves, and know better what has changed.
            let is_join = matches!(request, AdminRequest::Join { .. });
            let mut backoff = Backoff::LEADER;
            let mut again = false;
            loop {
                let left = deadline.saturating_duration_since(Instant::now());
                let error = match self.attempt(&request, again, left).await {
                    Ok(index) => return Ok(index),
                    Err(error) => error,
                };
                let pause = backoff.pause();
                let is_over = is_join || Instant::now() + pause >= deadline;
                if is_over || !error.reason.is_retryable() {
                    // What is refused now says nothing of an attempt before.
                    return Err(if again { error.after_unknown() } else { error });
                }
                again |= error.reason.may_be_done();
                sleep(pause).await;
            }
        })
    }

    fn feature_level(&self) -> FeatureLevel {
        self.replica.status().configuration.feature_level
    }

    fn removed_by(&self, id: NodeId) -> Option<RemovedBy> {
        let status = self.replica.status();
        removed_by(&status.configuration, status.configuration_index, status.commit_index, id)
    }
}

impl Administration {
    /// Once, at the present leader.
    async fn attempt(&self, request: &AdminRequest, again: bool, timeout: Duration) -> AdminOutcome {
        let status = self.replica.status();
        match (status.leader, request) {
            (Some(leader), _) if leader == status.node_id => {
                self.at_leader(request.clone(), again, timeout).await
            }
            (Some(leader), _) => self.to_leader.ask_leader(leader, request.clone(), again, timeout).await,
            (None, AdminRequest::Join { new, .. }) => Err(on_join_without_leader(&status.configuration, new)),
            (None, _) => Err(AdminError::new(AdminReason::NoLeader, "no leader is known")),
        }
    }

    /// Why `new` is not admitted, and how long a silent member of its name is waited for.
    async fn admission(
        &self,
        configuration: &Configuration,
        new: &NewMember,
        origin: &JoinOrigin,
    ) -> (Option<AdminError>, Duration) {
        let JoinRules { election_timeout, replace_after, admitted, pods } = &self.rules;
        let admission = admitted.as_ref().map_or(Admission::Anyone, Admission::Names);
        match pods {
            None => (admission.refuses(configuration, new), *replace_after),
            Some(pods) => match pods.check(new, origin).await {
                Ok(()) => (None, silent_before_replaced(*election_timeout)),
                Err(error) => (admitted.is_some().then_some(error), *replace_after),
            },
        }
    }

    async fn join(&self, new: &NewMember, origin: &JoinOrigin, timeout: Duration) -> AdminOutcome {
        let deadline = Instant::now() + timeout;
        let mut was_admitted = false;
        let new = &replacement(&self.replica.status().configuration, new);
        for _ in 0..JOIN_STEPS_MAX {
            let status = self.replica.status();
            if status.leader != Some(status.node_id) {
                return Err(AdminError::new(AdminReason::NoLeader, "this node is no longer the leader"));
            }
            let silent: BTreeMap<NodeId, Duration> =
                status.peers.iter().map(|peer| (peer.id, peer.silent_for)).collect();
            let (not_admitted, replace_after) = self.admission(&status.configuration, new, origin).await;
            // A name that is admitted as a member's stays so when this request has removed that member.
            was_admitted |= not_admitted.is_none();
            let not_admitted = not_admitted.filter(|_| !was_admitted);
            let view = ClusterView {
                own: status.node_id,
                configuration: &status.configuration,
                silent: &silent,
                election_timeout: self.rules.election_timeout,
                replace_after,
                not_admitted,
            };
            let (change, claimed) = match on_join(&view, new) {
                JoinStep::Done => return Ok(status.configuration_index),
                JoinStep::Refuse(error) => return Err(error),
                JoinStep::Change(change) => (change, None),
                JoinStep::Claim(reservation, change) => (change, Some(reservation)),
            };
            tracing::info!(
                name = new.name,
                node_id = %new.id,
                replaces = change.remove.first().map(ToString::to_string),
                "a node is joining"
            );
            let left = deadline.saturating_duration_since(Instant::now());
            let changed = self.replica.change_members(change, Some(status.configuration_index), left).await;
            match (changed.map_err(AdminError::from), claimed) {
                (Ok(_), Some(reservation)) => return Err(AdminError::assigning(reservation.0)),
                (Err(error), _) if error.reason != AdminReason::Unexpected => return Err(error),
                // The members have changed: read them again.
                _ => {}
            }
        }
        Err(AdminError::new(AdminReason::InProgress, "the membership is changing too quickly; try again"))
    }
}
