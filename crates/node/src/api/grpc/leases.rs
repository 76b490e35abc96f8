//! etcd's service `Lease`.

use std::pin::Pin;

use futures_util::Stream;
use tonic::{Request, Response, Status, Streaming};

use super::status::{LONG_LEASE, refuse};
use super::{EtcdApi, keys, permitted};
use crate::etcd::etcdserverpb::lease_server::Lease;
use crate::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use crate::kv::Row;
use crate::service::LEASE_SECONDS_MAX;

#[tonic::async_trait]
impl Lease for EtcdApi {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let (permit, LeaseGrantRequest { ttl, id }) = permitted(request);
        // As in etcd, the server raises a time that is too short.
        let ttl = u64::try_from(ttl).unwrap_or(0).max(1);
        if ttl > LEASE_SECONDS_MAX {
            return Err(refuse(LONG_LEASE));
        }
        let wanted = (id != 0).then(|| keys::lease_id(id));
        let lease = self.service.grant_lease_as(&permit, wanted, ttl, self.deadline()).await?;
        Ok(Response::new(LeaseGrantResponse {
            header: self.header_now()?,
            id: lease.0.cast_signed(),
            ttl: keys::signed(ttl),
            error: String::new(),
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (permit, LeaseRevokeRequest { id }) = permitted(request);
        let (revision, _) =
            self.service.revoke_lease_as(&permit, keys::lease_id(id), self.deadline()).await?;
        Ok(Response::new(LeaseRevokeResponse { header: self.header(revision)? }))
    }

    type LeaseKeepAliveStream = Pin<Box<dyn Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send>>;

    /// The router passes this method to [`EtcdApi::keep_alive`] instead.
    async fn lease_keep_alive(
        &self,
        _: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        Err(Status::internal("lease renewals are not served through the gRPC library"))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let ((permit, LeaseTimeToLiveRequest { id, keys }), deadline) = (permitted(request), self.deadline());
        let lease = self.service.lease_as(&permit, self::keys::lease_id(id), keys, deadline).await?;
        let header = self.header_now()?;
        let Some((lease, remaining)) = lease else {
            return Ok(Response::new(LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() }));
        };
        let keys = if keys { lease.rows().map(Row::shared_key).collect() } else { Vec::new() };
        let (ttl, granted_ttl) = (remaining.as_secs(), lease.record().ttl_seconds);
        let [ttl, granted_ttl] = [ttl, granted_ttl].map(self::keys::signed);
        self.large(&permit, LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }, deadline).await
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let (permit, deadline) = (permitted(request).0, self.deadline());
        let leases = self.service.leases_as(&permit, deadline).await?;
        let leases = leases.iter().map(|lease| LeaseStatus { id: lease.record().id.0.cast_signed() });
        let response = LeaseLeasesResponse { header: self.header_now()?, leases: leases.collect() };
        self.large(&permit, response, deadline).await
    }
}
