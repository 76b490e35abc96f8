//! etcd's service `Cluster`. Members join kuberaft by themselves, so nobody adds them here.

use std::time::Duration;

use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::{EtcdApi, Scheme};
use crate::driver::Change;
use crate::etcd::etcdserverpb::cluster_server::Cluster;
use crate::etcd::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest,
    MemberUpdateResponse, ResponseHeader,
};
use crate::membership::AdminRequest;
use crate::types::{NodeId, Revision};

/// A change of members may take longer than other requests.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

impl EtcdApi {
    /// All members. etcd names them by URLs. Those for clients have the scheme by which the request came.
    fn members(&self, Scheme(scheme): Scheme) -> Result<Vec<Member>, Status> {
        let status = self.service.replica()?.status();
        let url = |address: &str| format!("{scheme}://{address}");
        let peer_scheme = if self.service.settings.has_peer_tls { "https" } else { "http" };
        let members = status.configuration.members().into_iter().map(|(id, member)| {
            let client_addr = self.service.find(&status, id).and_then(|found| found.client_addr);
            Member {
                id: id.0,
                name: member.name.clone(),
                peer_ur_ls: vec![format!(
                    "{peer_scheme}://{}",
                    member.peer_addr.as_ref().unwrap_or(&member.name)
                )],
                client_ur_ls: client_addr.as_deref().map(url).into_iter().collect(),
                is_learner: status.configuration.is_learner(id),
            }
        });
        Ok(members.collect())
    }

    /// Headers of this service name no revision.
    fn members_header(&self) -> Result<Option<ResponseHeader>, Status> {
        self.header(Revision(0))
    }

    async fn change_members(&self, change: Change) -> Result<(), Status> {
        let request = AdminRequest::Change { change, expected: None };
        self.service.administer(request, Instant::now() + CHANGE_TIMEOUT).await?;
        Ok(())
    }
}

fn scheme<M>(request: &Request<M>) -> Scheme {
    request.extensions().get().copied().unwrap_or_default()
}

#[tonic::async_trait]
impl Cluster for EtcdApi {
    async fn member_add(&self, _: Request<MemberAddRequest>) -> Result<Response<MemberAddResponse>, Status> {
        let why = "a node joins by itself: start it with the names of the others in --initial-cluster";
        Err(Status::unimplemented(why))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        self.check_administrator(&request)?;
        let remove = vec![NodeId(request.get_ref().id)];
        self.change_members(Change { remove, ..Change::default() }).await?;
        let members = self.members(scheme(&request))?;
        Ok(Response::new(MemberRemoveResponse { header: self.members_header()?, members }))
    }

    async fn member_update(
        &self,
        _: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        Err(Status::unimplemented("a member tells the others its address by itself when it starts"))
    }

    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        if request.get_ref().linearizable {
            self.service.catch_up(self.deadline()).await?;
        }
        let members = self.members(scheme(&request))?;
        Ok(Response::new(MemberListResponse { header: self.members_header()?, members }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        self.check_administrator(&request)?;
        let promote = vec![NodeId(request.get_ref().id)];
        self.change_members(Change { promote, ..Change::default() }).await?;
        let members = self.members(scheme(&request))?;
        Ok(Response::new(MemberPromoteResponse { header: self.members_header()?, members }))
    }
}
