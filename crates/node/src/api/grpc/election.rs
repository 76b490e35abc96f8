//! etcd's service `Election`: who of some clients leads.

use std::pin::Pin;

use futures_util::{Stream, stream};
use tonic::{Request, Response, Status};

use super::keys::{key_value, lease_id, signed};
use super::{EtcdApi, permitted};
use crate::etcd::v3electionpb::election_server::Election;
use crate::etcd::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::service::{ElectionObserver, QueuePlace};
use crate::types::Revision;

impl EtcdApi {
    async fn next_leader(&self, observer: &mut ElectionObserver) -> Result<LeaderResponse, Status> {
        let leader = observer.next(&self.service).await?;
        Ok(LeaderResponse {
            header: self.header(leader.mod_revision())?,
            kv: Some(key_value(&leader, false)),
        })
    }
}

fn place(leader: Option<LeaderKey>) -> Result<QueuePlace, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    let created = Revision(u64::try_from(leader.rev).unwrap_or(0));
    Ok(QueuePlace { key: leader.key, created, lease: lease_id(leader.lease) })
}

#[tonic::async_trait]
impl Election for EtcdApi {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let (permit, CampaignRequest { name, lease, value }) = permitted(request);
        let place = self.service.campaign(&permit, &name, lease_id(lease), value).await?;
        let leader = LeaderKey {
            name,
            key: place.key,
            rev: signed(place.created.0),
            lease: place.lease.0.cast_signed(),
        };
        Ok(Response::new(CampaignResponse { header: self.header_now()?, leader: Some(leader) }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let (permit, ProclaimRequest { leader, value }) = permitted(request);
        let revision = self.service.proclaim(&permit, &place(leader)?, value).await?;
        Ok(Response::new(ProclaimResponse { header: self.header(revision)? }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let (permit, LeaderRequest { name }) = permitted(request);
        let (found, revision) = self.service.candidates(&permit, &name, 1).await?;
        let leader = found.first().ok_or_else(|| Status::unknown("election: no leader"))?;
        let leader = &self.service.load_value(permit.holder(), leader.clone(), self.deadline()).await?;
        let (header, kv) = (self.header(revision)?, Some(key_value(leader, false)));
        Ok(Response::new(LeaderResponse { header, kv }))
    }

    type ObserveStream = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let (permit, LeaderRequest { name }) = permitted(request);
        let observer = self.service.observe(&permit, &name).await?;
        let leaders = stream::unfold(Some((self.clone(), observer)), |state| async move {
            let (api, mut observer) = state?;
            match api.next_leader(&mut observer).await {
                Ok(leader) => Some((Ok(leader), Some((api, observer)))),
                Err(status) => Some((Err(status), None)),
            }
        });
        Ok(Response::new(Box::pin(leaders)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let (permit, ResignRequest { leader }) = permitted(request);
        let revision = self.service.leave(&permit, &place(leader)?).await?;
        Ok(Response::new(ResignResponse { header: self.header(revision)? }))
    }
}
