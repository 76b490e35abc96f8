//! etcd's service `Election`: who of some clients leads.

use futures_util::stream;
use kuberaft_types::Revision;
use tonic::Status;

use super::Call;
use super::keys::{key_value, lease_id, signed};
use super::sending::Messages;
use crate::etcd::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::service::{ElectionObserver, QueuePlace};

impl Call {
    async fn next_leader(&self, observer: &mut ElectionObserver) -> Result<LeaderResponse, Status> {
        let leader = observer.next(&self.service.queues).await?;
        Ok(LeaderResponse {
            header: self.header(leader.mod_revision())?,
            kv: Some(key_value(&leader, false)),
        })
    }
}

fn place(leader: Option<LeaderKey>) -> Result<QueuePlace, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    let created = Revision(u64::try_from(leader.rev).unwrap_or(0));
    // Only a missing key has that revision. So `Proclaim` would create the key, and `Resign` would succeed and leave it there.
    if created == Revision(0) {
        return Err(Status::invalid_argument(
            "\"leader.rev\" must be provided: pass the leader key as Campaign has returned it",
        ));
    }
    Ok(QueuePlace { key: leader.key, created, lease: lease_id(leader.lease) })
}

impl Call {
    pub(super) async fn campaign(&self, request: CampaignRequest) -> Result<CampaignResponse, Status> {
        let CampaignRequest { name, lease, value } = request;
        let place = self.service.queues.acquire(&self.permit, &name, lease_id(lease), Some(value)).await?;
        let leader = LeaderKey {
            name,
            key: place.key,
            rev: signed(place.created.0),
            lease: place.lease.0.cast_signed(),
        };
        Ok(CampaignResponse { header: self.header_now()?, leader: Some(leader) })
    }

    pub(super) async fn proclaim(&self, request: ProclaimRequest) -> Result<ProclaimResponse, Status> {
        let ProclaimRequest { leader, value } = request;
        let revision = self.service.queues.proclaim(&self.permit, &place(leader)?, value).await?;
        Ok(ProclaimResponse { header: self.header(revision)? })
    }

    pub(super) async fn leader(&self, request: LeaderRequest) -> Result<LeaderResponse, Status> {
        let LeaderRequest { name } = request;
        let (found, revision) = self.service.queues.candidates(&self.permit, &name, 1).await?;
        let leader = found.first().ok_or_else(|| Status::unknown("election: no leader"))?;
        let leader = &self.service.keys.load_value(&self.permit, leader.clone(), self.deadline()).await?;
        let (header, kv) = (self.header(revision)?, Some(key_value(leader, false)));
        Ok(LeaderResponse { header, kv })
    }

    pub(super) async fn observe(&self, request: LeaderRequest) -> Result<Messages<LeaderResponse>, Status> {
        let LeaderRequest { name } = request;
        let observer = self.service.queues.observe(&self.permit, &name).await?;
        let leaders = stream::unfold(Some((self.clone(), observer)), |state| async move {
            let (api, mut observer) = state?;
            match api.next_leader(&mut observer).await {
                Ok(leader) => Some((Ok(leader), Some((api, observer)))),
                Err(status) => Some((Err(status), None)),
            }
        });
        Ok(Box::pin(leaders))
    }

    pub(super) async fn resign(&self, request: ResignRequest) -> Result<ResignResponse, Status> {
        let ResignRequest { leader } = request;
        let revision = self.service.queues.leave(&self.permit, &place(leader)?).await?;
        Ok(ResignResponse { header: self.header(revision)? })
    }
}
