//! etcd's service `Lease`.

use kuberaft_core::kv::Row;
use tonic::Status;

use super::late::LateMessage;
use super::status::{LONG_LEASE, refuse};
use super::{Call, keys};
use crate::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::service::LEASE_SECONDS_MAX;

/// Number of the field `LeaseTimeToLiveResponse.keys`.
const TIME_TO_LIVE_KEYS: u32 = 5;
/// A lease in a list that has grown by doubling, and encoded.
const LISTED_BYTES: usize = 32;

impl Call {
    pub(super) async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseGrantResponse, Status> {
        let LeaseGrantRequest { ttl, id } = request;
        // As in etcd, the server raises a time that is too short.
        let ttl = u64::try_from(ttl).unwrap_or(0).max(1);
        if ttl > LEASE_SECONDS_MAX {
            return Err(refuse(LONG_LEASE));
        }
        let wanted = (id != 0).then(|| keys::lease_id(id));
        let lease = self.service.leasing.grant(&self.permit, wanted, ttl, self.deadline()).await?;
        Ok(LeaseGrantResponse {
            header: self.header_now()?,
            id: lease.0.cast_signed(),
            ttl: keys::signed(ttl),
            error: String::new(),
        })
    }

    pub(super) async fn lease_revoke(
        &self,
        request: LeaseRevokeRequest,
    ) -> Result<LeaseRevokeResponse, Status> {
        let LeaseRevokeRequest { id } = request;
        let (revision, _) =
            self.service.leasing.revoke(&self.permit, keys::lease_id(id), None, self.deadline()).await?;
        Ok(LeaseRevokeResponse { header: self.header(revision)? })
    }

    pub(super) async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LateMessage, Status> {
        let LeaseTimeToLiveRequest { id, keys } = request;
        let lease =
            self.service.leasing.get(&self.permit, self::keys::lease_id(id), keys, self.deadline()).await?;
        let header = self.header_now()?;
        let Some((lease, remaining)) = lease else {
            return Ok(LateMessage::of(&LeaseTimeToLiveResponse {
                header,
                id,
                ttl: -1,
                ..Default::default()
            }));
        };
        let (ttl, granted_ttl) = (remaining.as_secs(), lease.record().ttl_seconds);
        let [ttl, granted_ttl] = [ttl, granted_ttl].map(self::keys::signed);
        let response =
            LateMessage::of(&LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys: Vec::new() });
        let count = if keys { lease.key_count() } else { 0 };
        let with_keys = move || {
            let mut rows = Vec::with_capacity(count);
            rows.extend(lease.rows().take(count).cloned());
            response.with_names(TIME_TO_LIVE_KEYS, rows)
        };
        Ok(self
            .service
            .keys
            .build(&self.permit, count * size_of::<Row>(), self.deadline(), with_keys)
            .await?)
    }

    pub(super) async fn lease_leases(&self, _: LeaseLeasesRequest) -> Result<LateMessage, Status> {
        let leases = self.service.leasing.list(&self.permit, false, self.deadline()).await?;
        let (header, bytes) = (self.header_now()?, leases.len_max() * LISTED_BYTES);
        let encode = move || {
            let leases = leases.iter().map(|lease| LeaseStatus { id: lease.record().id.0.cast_signed() });
            LateMessage::of(&LeaseLeasesResponse { header, leases: leases.collect() })
        };
        Ok(self.service.keys.build(&self.permit, bytes, self.deadline(), encode).await?)
    }
}
