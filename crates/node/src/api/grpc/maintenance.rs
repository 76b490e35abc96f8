//! etcd's service `Maintenance`.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use kuberaft_backup::internal::write_etcd_snapshot;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::status::{BAD_TRANSFEREE, NO_LEADER, NOT_LEADER, refuse};
use super::{EtcdApi, describe_change, hash, keys, permitted};
use crate::driver::RoleName;
use crate::etcd::etcdserverpb::alarm_request::AlarmAction;
use crate::etcd::etcdserverpb::maintenance_server::Maintenance;
use crate::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use crate::kv::RevisionError;
use crate::kv::access::AccessChange;
use crate::membership::AdminRequest;
use crate::service::RequestError;
use crate::types::{NodeId, Revision};

/// How long another node may take to become the leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// Hashing gigabytes takes longer than a request may.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);

#[tonic::async_trait]
impl Maintenance for EtcdApi {
    /// An alarm that the node raised cannot be cleared: it ends by itself once its cause is gone.
    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let (permit, AlarmRequest { action, alarm: wanted, member_id }) = permitted(request);
        if action != i32::from(AlarmAction::Get) {
            self.service.require_root(&permit, self.deadline()).await?;
        }
        // `etcdctl endpoint health` is a linearizable read and this call. Its user may stop the next voter afterwards.
        self.service.await_promotion(self.deadline()).await?;
        self.service.check_place()?;
        let (Ok(action), Ok(wanted)) = (AlarmAction::try_from(action), AlarmType::try_from(wanted)) else {
            return Err(Status::invalid_argument("unknown alarm action or type"));
        };
        let mut members = self.service.latest_access(self.deadline()).await?.access().alarms().clone();
        let own = self.service.space_alarms().into_iter().next();
        let change = async |change| {
            let changed = self.service.change_access(&permit, change, self.deadline()).await;
            changed.map(|_| BTreeSet::from([member_id]))
        };
        let members = match (action, wanted) {
            (AlarmAction::Activate, AlarmType::Corrupt) => {
                return Err(Status::unimplemented("only the NOSPACE alarm can be raised"));
            }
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
        Ok(Response::new(AlarmResponse {
            header: self.header_now()?,
            alarms: members.into_iter().map(named).collect(),
        }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let replica = self.service.handle()?;
        let (status, bytes) = (replica.status(), keys::signed(replica.summary().size_bytes));
        let no_leader = status.leader.is_none().then(|| refuse(NO_LEADER).message().to_owned());
        let alarms = self.service.alarms().into_iter().map(|alarm| format!("alarm:{}", alarm.name));
        Ok(Response::new(StatusResponse {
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
        }))
    }

    /// There is nothing to do: space is given back all the time.
    async fn defragment(
        &self,
        _: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    async fn hash(&self, _: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let hash = self.service.handle()?.summary().hash;
        // The lower half is as good as the whole.
        let hash = u32::try_from(hash & u64::from(u32::MAX)).unwrap_or_default();
        Ok(Response::new(HashResponse { header: self.header_now()?, hash }))
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        let (permit, request) = permitted(request);
        let view = self.service.loaded_store(self.deadline()).await?.view();
        let (now, compacted) = (view.revision(), view.compact_revision());
        let (at, named) = match u64::try_from(request.revision) {
            Ok(0) | Err(_) => (now, false),
            Ok(at) => (Revision(at), true),
        };
        if at > now {
            return Err(RequestError::from(RevisionError::Future).into());
        }
        let (hash, compacted) = match self.service.compaction_hash(at).await {
            Some(cached) if named => cached,
            _ if at < compacted => return Err(RequestError::from(RevisionError::Compacted).into()),
            _ => {
                // It visits every key.
                let hashing = move |_: &dyn Fn() -> bool| Some(hash::hash(&view, at));
                let hash = self
                    .service
                    .run_long_read(permit.holder(), Instant::now() + HASH_TIMEOUT, hashing)
                    .await?;
                (hash.map_err(RequestError::from)?, compacted)
            }
        };
        Ok(Response::new(HashKvResponse {
            header: self.header(now)?,
            hash,
            // As in etcd, −1 is a store that was never compacted.
            compact_revision: if compacted == Revision(0) { -1 } else { keys::signed(compacted.0) },
            hash_revision: keys::signed(at.0),
        }))
    }

    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

    /// A backup in etcd's format.
    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let backup =
            self.service.snapshot_as(&permitted(request).0, write_etcd_snapshot, self.deadline()).await?;
        let (header, version) = (self.header(backup.revision)?, self.service.settings.etcd_version.clone());
        let responses = backup.pieces.map(move |piece| match piece {
            Ok(blob) => Ok(SnapshotResponse { header, blob, version: version.clone(), ..Default::default() }),
            Err(error) => {
                tracing::warn!("aborted a response: {error}");
                Err(Status::unavailable(error.to_string()))
            }
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        describe_change(&request, |asked| format!("transfer leadership to {}", NodeId(asked.target_id)));
        let (status, to) = (self.service.handle()?.status(), NodeId(request.into_inner().target_id));
        if status.role != RoleName::Leader {
            return Err(refuse(NOT_LEADER));
        }
        if status.configuration.member(to).is_none() {
            return Err(refuse(BAD_TRANSFEREE));
        }
        if to != status.node_id {
            let transfer = AdminRequest::Transfer { to: Some(to) };
            self.service.change_cluster(transfer, Instant::now() + TRANSFER_TIMEOUT).await?;
        }
        Ok(Response::new(MoveLeaderResponse { header: None }))
    }
}
