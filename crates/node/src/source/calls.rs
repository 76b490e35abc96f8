//! What a follower asks its source.

use std::time::Duration;

use futures_util::StreamExt;
use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::{FollowSource, SourceChanges, SourceHash};
use kuberaft_core::kv::access::Access;
use kuberaft_core::kv::follow::{FollowFault, FollowState};
use kuberaft_core::kv::{RevisionError, TxnError};
use kuberaft_types::{ClusterId, LeaseId, Revision};
use tokio::time::{Instant, timeout};
use tonic::Code;

use super::connection::{PATIENT, QUICK};
use super::{ACCESS_CALL, AccessResponse, SourceConnection};
use crate::etcd::etcdserverpb::alarm_request::AlarmAction;
use crate::etcd::etcdserverpb::{self as pb, AlarmType};

const HASH_TIMEOUT: Duration = Duration::from_mins(10);

/// What serves a connection, as far as that matters to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceKind {
    Kuberaft,
    Etcd,
    /// A cluster with a member of that version. Each alarm replaces the checks of earlier alarms, and those of permissions.
    Etcd35,
}

/// etcd uses -1 for "none".
pub(super) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

pub(super) fn revision_of(header: Option<pb::ResponseHeader>) -> Revision {
    Revision(unsigned(header.unwrap_or_default().revision))
}

impl SourceConnection {
    /// Returns the granted and the remaining seconds of a lease. Behind a fence, one can stay without any time left.
    pub(crate) async fn lease_time(&self, lease: LeaseId) -> Result<Option<(u64, u64)>, FollowError> {
        let request = pb::LeaseTimeToLiveRequest { id: lease.0.cast_signed(), keys: false };
        let found: pb::LeaseTimeToLiveResponse =
            self.call("/etcdserverpb.Lease/LeaseTimeToLive", request, QUICK).await?;
        Ok((found.granted_ttl > 0).then(|| (unsigned(found.granted_ttl), unsigned(found.ttl))))
    }

    pub(crate) async fn kind(&self) -> Result<SourceKind, FollowError> {
        let ask = || async {
            if self.access().await?.is_some() {
                return Ok(SourceKind::Kuberaft);
            }
            let status: pb::StatusResponse =
                self.call("/etcdserverpb.Maintenance/Status", (), PATIENT).await?;
            // The storage keeps the older version until all members are upgraded.
            let is_3_5 =
                [status.version, status.storage_version].iter().any(|version| version.starts_with("3.5."));
            Ok(if is_3_5 { SourceKind::Etcd35 } else { SourceKind::Etcd })
        };
        self.kind.get_or_try_init(ask).await.copied()
    }

    /// Returns whether a fence refuses the deletion of an empty range. A put could raise the alarm `NOSPACE` instead.
    pub(crate) async fn probe_fence(&self) -> Result<bool, FollowError> {
        let nothing =
            pb::DeleteRangeRequest { key: "\0\x01".into(), range_end: "\0\0".into(), prev_kv: false };
        match self.call::<_, pb::DeleteRangeResponse>("/etcdserverpb.KV/DeleteRange", nothing, PATIENT).await
        {
            Ok(_) => Ok(false),
            Err(FollowError::Fenced) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns `None` for an etcd.
    async fn access(&self) -> Result<Option<Access>, FollowError> {
        match self.send(ACCESS_CALL, (), PATIENT).await {
            Ok(AccessResponse { encoded }) => Access::decode(encoded).map(Some).map_err(|why| {
                FollowError::Blocked(format!(
                    "the source's users cannot be decoded ({why}): upgrade this cluster"
                ))
            }),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(self.failure(&status)),
        }
    }

    async fn alarm(&self, action: AlarmAction, member_id: u64) -> Result<pb::AlarmResponse, FollowError> {
        let request = pb::AlarmRequest { action: action.into(), member_id, alarm: AlarmType::Corrupt.into() };
        self.call("/etcdserverpb.Maintenance/Alarm", request, QUICK).await
    }
}

impl FollowSource for SourceConnection {
    async fn hash_of_large(&self) -> Result<SourceHash, FollowError> {
        match self.kind().await? {
            SourceKind::Kuberaft => self.hash().await,
            SourceKind::Etcd | SourceKind::Etcd35 => self.hash_of_snapshot().await,
        }
    }

    async fn refuses_writes(&self) -> Result<bool, FollowError> {
        self.probe_fence().await
    }

    async fn guards_users_when_fenced(&self) -> Result<bool, FollowError> {
        Ok(self.kind().await? != SourceKind::Etcd35)
    }

    fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// All who wait share the next read, so the source sees one at a time from each member.
    async fn revision(&self) -> Result<Revision, FollowError> {
        let asked = Instant::now();
        let mut last = self.last_read.lock().await;
        match *last {
            Some((began, revision)) if began > asked => return Ok(revision),
            _ if !self.is_usable() => {
                return Err(FollowError::Unreachable("the connection has failed".into()));
            }
            _ => {}
        }
        let began = Instant::now();
        let header = self.header_at(Revision(0)).await.map_err(|status| self.failure(&status))?;
        Ok(last.insert((began, revision_of(Some(header)))).1)
    }

    async fn compacted_beyond(&self, known: Revision) -> Result<Option<Revision>, FollowError> {
        let known = known.max(Revision(1));
        match self.header_at(known).await.map_err(|status| self.failure(&status)) {
            Err(FollowError::Refused(TxnError::Revision(RevisionError::Compacted))) => {}
            // The next read of the revision finds out that the source has gone back.
            Ok(_) | Err(FollowError::Refused(_)) => return Ok(None),
            Err(error) => return Err(error),
        }
        // Only a watch and a hash name the revision, and a hash reads everything.
        match timeout(PATIENT, self.watch(known).await?.next()).await {
            Ok(Some(Err(FollowError::Fault(FollowFault::Compacted(revision))))) => Ok(Some(revision)),
            _ => Err(FollowError::Lost("it does not name its compact revision".into())),
        }
    }

    async fn watch(&self, from: Revision) -> Result<SourceChanges, FollowError> {
        super::watch::open(self.clone(), from).await
    }

    async fn hash(&self) -> Result<SourceHash, FollowError> {
        let _hashing = self.hashing.lock().await;
        // For a named revision, etcd may return the hash from before a compaction.
        let found: pb::HashKvResponse = self
            .call("/etcdserverpb.Maintenance/HashKV", pb::HashKvRequest { revision: 0 }, HASH_TIMEOUT)
            .await?;
        Ok(SourceHash {
            revision: revision_of(found.header),
            compacted: Revision(unsigned(found.compact_revision)),
            hash: found.hash,
        })
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, FollowError> {
        let found: pb::LeaseLeasesResponse =
            self.call("/etcdserverpb.Lease/LeaseLeases", (), PATIENT).await?;
        Ok(found.leases.iter().map(|lease| LeaseId(lease.id.cast_unsigned())).collect())
    }

    async fn granted_ttl(&self, lease: LeaseId) -> Result<Option<u64>, FollowError> {
        Ok(self.lease_time(lease).await?.map(|(granted, _)| granted))
    }

    async fn users(&self, known: &Access) -> Result<Option<Access>, FollowError> {
        if let Some(access) = self.access().await? {
            return Ok(Some(access));
        }
        let status: pb::AuthStatusResponse = self.call("/etcdserverpb.Auth/AuthStatus", (), QUICK).await?;
        // Enabling authentication takes no revision.
        let version = (status.enabled, status.auth_revision.max(1));
        if version == (known.is_enabled(), known.revision()) {
            return Ok(None);
        }
        self.users_of_snapshot(version).await.map(Some)
    }

    async fn state(&self) -> Result<FollowState, FollowError> {
        Ok(self.access().await?.unwrap_or_default().follow().clone())
    }

    async fn fences(&self) -> Result<Vec<u64>, FollowError> {
        let alarms = self.alarm(AlarmAction::Get, 0).await?.alarms;
        Ok(alarms
            .iter()
            .filter(|alarm| alarm.alarm() == AlarmType::Corrupt)
            .map(|alarm| alarm.member_id)
            .collect())
    }

    async fn set_fence(&self, id: u64, is_raised: bool) -> Result<(), FollowError> {
        self.alarm(if is_raised { AlarmAction::Activate } else { AlarmAction::Deactivate }, id)
            .await
            .map(drop)
    }
}
