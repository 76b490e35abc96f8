//! etcd's service `Lease`.

use tonic::Status;

use super::status::{LONG_LEASE, refuse};
use super::{Call, keys};
use crate::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::kv::Row;
use crate::service::LEASE_SECONDS_MAX;

impl Call {
    pub(super) async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseGrantResponse, Status> {
        let LeaseGrantRequest { ttl, id } = request;
        // As in etcd, the server raises a time that is too short.
        let ttl = u64::try_from(ttl).unwrap_or(0).max(1);
        if ttl > LEASE_SECONDS_MAX {
            return Err(refuse(LONG_LEASE));
        }
        let wanted = (id != 0).then(|| keys::lease_id(id));
        let lease = self.service.leasing().grant(&self.permit, wanted, ttl, self.deadline()).await?;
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
            self.service.leasing().revoke(&self.permit, keys::lease_id(id), None, self.deadline()).await?;
        Ok(LeaseRevokeResponse { header: self.header(revision)? })
    }

    pub(super) async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Status> {
        let LeaseTimeToLiveRequest { id, keys } = request;
        let lease =
            self.service.leasing().get(&self.permit, self::keys::lease_id(id), keys, self.deadline()).await?;
        let header = self.header_now()?;
        let Some((lease, remaining)) = lease else {
            return Ok(LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() });
        };
        let keys = if keys { lease.rows().map(Row::shared_key).collect() } else { Vec::new() };
        let (ttl, granted_ttl) = (remaining.as_secs(), lease.record().ttl_seconds);
        let [ttl, granted_ttl] = [ttl, granted_ttl].map(self::keys::signed);
        Ok(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys })
    }

    pub(super) async fn lease_leases(&self, _: LeaseLeasesRequest) -> Result<LeaseLeasesResponse, Status> {
        let leases = self.service.leasing().list(&self.permit, self.deadline()).await?;
        let leases = leases.iter().map(|lease| LeaseStatus { id: lease.record().id.0.cast_signed() });
        Ok(LeaseLeasesResponse { header: self.header_now()?, leases: leases.collect() })
    }
}
