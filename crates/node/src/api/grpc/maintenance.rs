//! etcd's service `Maintenance`.
#![allow(clippy::unused_async, reason = "the table of methods awaits every handler")]

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use kuberaft_backup::{etcd_hash, write_etcd_snapshot};
use kuberaft_core::kv::access::AccessChange;
use kuberaft_core::kv::follow::FollowChange;
use kuberaft_core::kv::{Keys, RevisionError};
use kuberaft_core::membership::AdminRequest;
use kuberaft_runtime::driver::RoleName;
use kuberaft_types::{Consistency, NodeId, Revision};
use tokio::time::Instant;
use tonic::Status;

use super::late::LateMessage;
use super::sending::Messages;
use super::status::{BAD_TRANSFEREE, NO_LEADER, NOT_LEADER, refuse};
use super::{Call, keys};
use crate::etcd::etcdserverpb::alarm_request::AlarmAction;
use crate::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use crate::service::{ErrorCode, RequestError};
use crate::source::AccessResponse;

/// How long another node may take to become the leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// Hashing gigabytes takes longer than a request may.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);
/// What sorting the rows by revision takes for each.
const HASHED_ROW_BYTES: usize = 40;

/// The code is not `Unavailable`, after which etcdctl would try this member again without end.
fn refuse_stale_backup(why: &str) -> Status {
    Status::failed_precondition(format!(
        "{why}, so a backup could lack acknowledged writes. Use another member, or save this one's state on purpose with \
         `kuberaft snapshot save FILE --consistency stale`"
    ))
}

impl Call {
    /// Serves the part of an alarm call that is about `CORRUPT`, with which a standby fences this cluster.
    async fn fences(&self, asked: (AlarmAction, AlarmType), id: u64) -> Result<Vec<AlarmMember>, Status> {
        let raised = self.service.handle()?.access().access().follow().fences.clone();
        let change = async |change| {
            self.service.promotion.change(&self.permit, change, self.deadline()).await.map(|()| vec![id])
        };
        let ids = match asked {
            (AlarmAction::Get, AlarmType::None | AlarmType::Corrupt) => raised,
            (AlarmAction::Activate, AlarmType::Corrupt) => change(FollowChange::Fence(id)).await?,
            (AlarmAction::Deactivate, AlarmType::Corrupt) if raised.contains(&id) => {
                change(FollowChange::Unfence(id)).await?
            }
            _ => Vec::new(),
        };
        Ok(ids
            .into_iter()
            .map(|member_id| AlarmMember { member_id, alarm: AlarmType::Corrupt.into() })
            .collect())
    }

    /// Serves [`ACCESS_CALL`](crate::source::ACCESS_CALL).
    pub(super) async fn access_for_standby(&self, (): (), deadline: Instant) -> Result<LateMessage, Status> {
        self.service.local.read_barrier(deadline).await?;
        let encoded = self.service.handle()?.access().access().encode().into();
        self.service.access.require_root(&self.permit, deadline).await?;
        LateMessage::of(&AccessResponse { encoded }).framed()
    }

    /// An alarm that the node raised cannot be cleared: it ends by itself once its cause is gone.
    pub(super) async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Status> {
        let AlarmRequest { action, alarm: wanted, member_id } = request;
        if action != i32::from(AlarmAction::Get) {
            self.service.access.require_root(&self.permit, self.deadline()).await?;
        }
        // `etcdctl endpoint health` is a linearizable read and this call. Its user may stop the next voter afterwards.
        self.service.local.await_promotion(self.deadline()).await?;
        self.service.local.check_place()?;
        let (Ok(action), Ok(wanted)) = (AlarmAction::try_from(action), AlarmType::try_from(wanted)) else {
            return Err(Status::invalid_argument("unknown alarm action or type"));
        };
        if wanted == AlarmType::Corrupt {
            // A standby relies on this list, so it must not be stale for lack of a quorum.
            self.service.local.read_barrier(self.deadline()).await?;
        }
        let mut members = self.service.access.latest(self.deadline()).await?.access().alarms().clone();
        let own = self.service.health.space_alarms().into_iter().next();
        let change = async |change| {
            let changed = self.service.users.change(&self.permit, change, self.deadline()).await;
            changed.map(|_| BTreeSet::from([member_id]))
        };
        let fences = self.fences((action, wanted), member_id).await?;
        let members = match (action, wanted) {
            (_, AlarmType::Corrupt) | (AlarmAction::Activate, AlarmType::None) => BTreeSet::new(),
            (AlarmAction::Get, _) => {
                members.extend(own.and(Some(self.service.handle()?.status().node_id.0)));
                members
            }
            (AlarmAction::Activate, AlarmType::Nospace) => {
                change(AccessChange::RaiseAlarm(member_id)).await?
            }
            (AlarmAction::Deactivate, AlarmType::Nospace) if members.contains(&member_id) => {
                change(AccessChange::ClearAlarm(member_id)).await?
            }
            (AlarmAction::Deactivate, _) => match own {
                Some(alarm) => {
                    let text = format!("the alarm clears itself once its cause is gone: {}", alarm.detail);
                    return Err(Status::failed_precondition(text));
                }
                None => BTreeSet::new(),
            },
        };
        let named = |member_id| AlarmMember { member_id, alarm: AlarmType::Nospace.into() };
        Ok(AlarmResponse {
            header: self.header_now()?,
            alarms: members.into_iter().map(named).chain(fences).collect(),
        })
    }

    pub(super) async fn status(&self, _: StatusRequest) -> Result<StatusResponse, Status> {
        let replica = self.service.handle()?;
        let (status, bytes) = (replica.status(), keys::signed(replica.summary().size_bytes));
        let no_leader = status.leader.is_none().then(|| refuse(NO_LEADER).message().to_owned());
        let alarms = self.service.alarms().into_iter().map(|alarm| format!("alarm:{}", alarm.name));
        Ok(StatusResponse {
            header: self.header_now()?,
            version: self.service.settings.etcd_version.clone(),
            db_size: bytes,
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.commit_index.0,
            raft_term: status.term.0,
            raft_applied_index: status.applied_index.0,
            errors: no_leader.into_iter().chain(alarms).collect(),
            db_size_in_use: bytes,
            db_size_quota: replica.summary().quota.map_or(0, |quota| keys::signed(quota.bytes)),
            is_learner: status.configuration.is_learner(status.node_id),
            storage_version: self.service.settings.etcd_version.clone(),
            ..StatusResponse::default()
        })
    }

    /// There is nothing to do: space is given back all the time.
    pub(super) async fn defragment(&self, _: DefragmentRequest) -> Result<DefragmentResponse, Status> {
        Ok(DefragmentResponse { header: None })
    }

    pub(super) async fn hash(&self, _: HashRequest) -> Result<HashResponse, Status> {
        let hash = self.service.handle()?.summary().hash;
        // The lower half is as good as the whole.
        let hash = u32::try_from(hash & u64::from(u32::MAX)).unwrap_or_default();
        Ok(HashResponse { header: self.header_now()?, hash })
    }

    pub(super) async fn hash_kv(&self, request: HashKvRequest) -> Result<HashKvResponse, Status> {
        let asked = Revision(u64::try_from(request.revision).unwrap_or(0));
        self.service.local.catch_up_to(asked, self.deadline()).await?;
        let view = self.service.local.loaded_store(self.deadline()).await?.view();
        let (now, compacted) = (view.revision(), view.compact_revision());
        let (at, named) = if asked == Revision(0) { (now, false) } else { (asked, true) };
        if at > now {
            return Err(RequestError::from(RevisionError::Future).into());
        }
        let (hash, compacted) = match self.service.maintenance.state.hashes.of(at).await {
            Some(cached) if named => cached,
            _ if at < compacted => return Err(RequestError::from(RevisionError::Compacted).into()),
            _ => {
                self.permit
                    .trace
                    .note(|notes| notes.read(&Keys::prefix(b""), view.count(&Keys::prefix(b""))));
                let bytes = usize::try_from(view.row_estimate()).unwrap_or_default() * HASHED_ROW_BYTES;
                let hashing = move |_: &dyn Fn() -> bool| Some(etcd_hash(&view, at));
                let hash = self
                    .service
                    .keys
                    .scan_with_memory(&self.permit, bytes, Instant::now() + HASH_TIMEOUT, hashing)
                    .await?;
                (hash.map_err(RequestError::from)?, compacted)
            }
        };
        Ok(HashKvResponse {
            header: self.header(now)?,
            hash,
            // As in etcd, −1 is a store that was never compacted.
            compact_revision: if compacted == Revision(0) { -1 } else { keys::signed(compacted.0) },
            hash_revision: keys::signed(at.0),
        })
    }

    /// A backup in etcd's format.
    pub(super) async fn snapshot(&self, _: SnapshotRequest) -> Result<Messages<SnapshotResponse>, Status> {
        let replica = self.service.handle()?.clone();
        // After `Unavailable`, etcdctl would try this member again without end.
        self.service.oversight.check_fit().map_err(|error| Status::failed_precondition(error.detail))?;
        let has_lost_quorum = self.permit.waits_for_leader && self.service.health.has_lost_quorum().await;
        let consistency = if !has_lost_quorum {
            Consistency::Linearizable
        } else if self.service.maintenance.sends_local_snapshot() {
            // etcd sends a member's own state, and its users count on that to rescue a cluster.
            tracing::warn!("sending a backup without a quorum: it may lack acknowledged writes");
            Consistency::Stale
        } else {
            return Err(refuse_stale_backup("this member has no quorum"));
        };
        let backup = self
            .service
            .maintenance
            .snapshot(&self.permit, write_etcd_snapshot, consistency, self.deadline())
            .await
            .map_err(|error| match error.code {
                ErrorCode::Source => refuse_stale_backup(&error.detail),
                _ => error.into(),
            })?;
        let (header, version) = (self.header(backup.revision)?, self.service.settings.etcd_version.clone());
        let responses = backup.pieces.map(move |piece| match piece {
            Ok(blob) => Ok(SnapshotResponse { header, blob, version: version.clone(), ..Default::default() }),
            // After `Unavailable`, etcdctl would try this member again without end.
            Err(_) if replica.damaged_values() > 0 => Err(Status::data_loss(
                "this member cannot read a value, and no other member supplied it: its log names the key; write that key again or delete it",
            )),
            Err(error) => {
                tracing::warn!("aborted a response: {error}");
                Err(Status::unavailable(error.to_string()))
            }
        });
        Ok(Box::pin(responses))
    }

    pub(super) async fn move_leader(&self, request: MoveLeaderRequest) -> Result<MoveLeaderResponse, Status> {
        self.permit.describe_change(|| format!("transfer leadership to {}", NodeId(request.target_id)));
        let (status, to) = (self.service.handle()?.status(), NodeId(request.target_id));
        if status.role != RoleName::Leader {
            return Err(refuse(NOT_LEADER));
        }
        if status.configuration.member(to).is_none() {
            return Err(refuse(BAD_TRANSFEREE));
        }
        if to != status.node_id {
            let transfer = AdminRequest::Transfer { to: Some(to) };
            self.service.members.change_cluster(transfer, Instant::now() + TRANSFER_TIMEOUT).await?;
        }
        Ok(MoveLeaderResponse { header: None })
    }
}
