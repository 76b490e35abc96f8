//! etcd's service `Election`: who of some clients leads.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;

use bytes::Bytes;
use futures_util::{Stream, stream};
use smallvec::smallvec;
use tonic::{Request, Response, Status};

use super::EtcdApi;
use super::keys::{key_value, lease_id, signed};
use super::queue::{QueuePlace, is_created_at, queue};
use super::status::{STOPPED, refuse};
use crate::etcd::v3electionpb::election_server::Election;
use crate::etcd::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::kv::{Op, Ops, RangeRequest, Row, Sort, SortBy, Txn};
use crate::service::{ServiceError, Watch};
use crate::types::{Consistency, Revision};

impl EtcdApi {
    /// Changes the value of a client that leads, or of one that waits.
    async fn proclaim_value(&self, place: &QueuePlace, value: Bytes) -> Result<Revision, Status> {
        let put = Op::Put { key: place.key.clone(), value: Some(value), lease: Some(place.lease) };
        let compares = smallvec![is_created_at(&place.key, place.created)];
        let txn = Txn { compares, success: smallvec![put], failure: Ops::new() };
        let result = self.service.write(txn.into(), self.deadline()).await?;
        if result.unmet.is_some() {
            Err(Status::unknown("election: not leader"))
        } else {
            Ok(result.revision)
        }
    }

    /// The clients that want to lead, by the time when they began, and the store's revision.
    async fn candidates(&self, name: &[u8], limit: u64) -> Result<(Vec<Row>, Revision), ServiceError> {
        let sort = Some(Sort { by: SortBy::CreateRevision, descending: false });
        let request = RangeRequest { limit, sort, ..RangeRequest::new(queue(name)) };
        let read = self.service.range(&request, Consistency::Linearizable, self.deadline());
        let (found, revision) = read.await?;
        Ok((found.rows, revision))
    }
}

fn place(leader: Option<LeaderKey>) -> Result<QueuePlace, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    let created = Revision(u64::try_from(leader.rev).unwrap_or(0));
    Ok(QueuePlace { key: leader.key, created, lease: lease_id(leader.lease) })
}

/// Follows who leads.
struct Observer {
    api: EtcdApi,
    watch: Watch,
    candidates: BTreeMap<Revision, Row>,
    /// Leaders that the client has yet to hear of.
    leaders: VecDeque<Row>,
    /// Revision of the last write by the latest of them.
    latest: Revision,
}

impl Observer {
    fn note_leader(&mut self) {
        if let Some(leader) = self.candidates.values().next()
            && leader.mod_revision() != self.latest
        {
            self.latest = leader.mod_revision();
            self.leaders.push_back(leader.clone());
        }
    }

    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            if let Some(leader) = self.leaders.pop_front() {
                let header = self.api.header(leader.mod_revision())?;
                return Ok(LeaderResponse { header, kv: Some(key_value(&leader, false)) });
            }
            let delivery = self.watch.next().await?.ok_or_else(|| refuse(STOPPED))?;
            for change in &delivery.changes {
                if let Some(previous) = change.previous() {
                    self.candidates.remove(&previous.create_revision());
                }
                if !change.row().is_deletion() {
                    self.candidates.insert(change.row().create_revision(), change.row().clone());
                }
                self.note_leader();
            }
        }
    }
}

#[tonic::async_trait]
impl Election for EtcdApi {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let CampaignRequest { name, lease, value } = request.into_inner();
        let place = self.acquire(&name, lease, value.clone()).await?;
        let (row, _) =
            self.service.read(&place.key, None, Consistency::Linearizable, self.deadline()).await?;
        if row.is_some_and(|row| row.value() != &value[..]) {
            // It was in the queue before, with another value.
            self.proclaim_value(&place, value).await?;
        }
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
        let ProclaimRequest { leader, value } = request.into_inner();
        let revision = self.proclaim_value(&place(leader)?, value).await?;
        Ok(Response::new(ProclaimResponse { header: self.header(revision)? }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let (found, revision) = self.candidates(&request.into_inner().name, 1).await?;
        let leader = found.first().ok_or_else(|| Status::unknown("election: no leader"))?;
        let (header, kv) = (self.header(revision)?, Some(key_value(leader, false)));
        Ok(Response::new(LeaderResponse { header, kv }))
    }

    type ObserveStream = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let name = request.into_inner().name;
        let (found, revision) = self.candidates(&name, 0).await?;
        let watch = self.service.watch(queue(&name), Some(revision))?;
        let candidates = found.into_iter().map(|row| (row.create_revision(), row)).collect();
        let (api, leaders) = (self.clone(), VecDeque::new());
        let mut observer = Observer { api, watch, candidates, leaders, latest: Revision(0) };
        observer.note_leader();
        let leaders = stream::unfold(Some(observer), |observer| async move {
            let mut observer = observer?;
            match observer.next().await {
                Ok(leader) => Some((Ok(leader), Some(observer))),
                Err(status) => Some((Err(status), None)),
            }
        });
        Ok(Response::new(Box::pin(leaders)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let revision = self.leave(&place(request.into_inner().leader)?).await?;
        Ok(Response::new(ResignResponse { header: self.header(revision)? }))
    }
}
