//! etcd's service `Cluster`. A [`Reservation`] shows as a member that has not started.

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
use crate::membership::{AdminError, AdminReason, AdminRequest, Reservation, check_peer_addr};
use crate::service::ServiceError;
use crate::types::{Address, LogIndex, NodeId, Revision};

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
            let reservation = Reservation::held_by(&status.configuration, id);
            Member {
                id: reservation.map_or(id, |reservation| reservation.0).0,
                name: if reservation.is_some() { String::new() } else { member.name.clone() },
                peer_ur_ls: vec![format!(
                    "{peer_scheme}://{}",
                    member.peer_addr.as_ref().unwrap_or(&member.name)
                )],
                client_ur_ls: client_addr.as_deref().map(url).into_iter().collect(),
                is_learner: status.configuration.is_learner(id)
                    && (reservation.is_none() || member.stays_learner),
            }
        });
        Ok(members.collect())
    }

    /// Headers of this service name no revision.
    fn members_header(&self) -> Result<Option<ResponseHeader>, Status> {
        self.header(Revision(0))
    }

    /// Returns when this node knows of the change, too, unless it has removed this node.
    async fn change_members(&self, change: Change, expected: Option<LogIndex>) -> Result<(), Status> {
        let stays = !change.remove.contains(&self.service.replica()?.status().node_id);
        let request = AdminRequest::Change { change, expected };
        self.service.administer(request, Instant::now() + CHANGE_TIMEOUT).await?;
        if stays {
            // The change is made. A failure only means that the list in the answer may be old.
            let _ = self.service.catch_up(self.deadline()).await;
        }
        Ok(())
    }

    /// The id that the configuration has for what clients know as member `id`.
    async fn configured_id(&self, id: u64) -> Result<NodeId, Status> {
        self.service.catch_up(self.deadline()).await?;
        let configuration = self.service.replica()?.status().configuration;
        let placeholder = Reservation(NodeId(id)).placeholder_id();
        Ok(Reservation::held_by(&configuration, placeholder).map_or(NodeId(id), |_| placeholder))
    }

    /// The address of the first URL, and the index of a configuration in which no other member than `owner` has it.
    fn free_address(&self, urls: &[String], owner: Option<NodeId>) -> Result<(String, LogIndex), Status> {
        let address =
            urls.first().and_then(|url| peer_addr(url)).ok_or_else(|| refuse(AdminReason::Invalid))?;
        let status = self.service.replica()?.status();
        let mut others = status.configuration.members().into_iter().filter(|(id, _)| Some(*id) != owner);
        if others.any(|(_, member)| member.peer_addr.as_ref() == Some(&address)) {
            return Err(refuse(AdminReason::NameTaken));
        }
        Ok((address, status.configuration_index))
    }
}

/// etcd's error for this reason.
fn refuse(reason: AdminReason) -> Status {
    ServiceError::from(AdminError::new(reason, reason.code())).into()
}

/// The `host:port` of a URL, as a node at that URL reports it.
fn peer_addr(url: &str) -> Option<String> {
    let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    let address = address.parse::<Address>().ok()?.to_string();
    check_peer_addr(&address).is_ok().then_some(address)
}

fn scheme<M>(request: &Request<M>) -> Scheme {
    request.extensions().get().copied().unwrap_or_default()
}

#[tonic::async_trait]
impl Cluster for EtcdApi {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        self.check_administrator(&request)?;
        self.service.catch_up(self.deadline()).await?;
        let (address, index) = self.free_address(&request.get_ref().peer_ur_ls, None)?;
        let id = getrandom::u64().map_err(|error| Status::internal(format!("no random id: {error}")))?.max(1);
        let add = vec![Reservation(NodeId(id)).placeholder(address, request.get_ref().is_learner)];
        self.change_members(Change { add, ..Change::default() }, Some(index)).await?;
        let members = self.members(scheme(&request))?;
        let MemberAddRequest { peer_ur_ls, is_learner } = request.into_inner();
        let member = Some(Member { id, peer_ur_ls, is_learner, ..Member::default() });
        Ok(Response::new(MemberAddResponse { header: self.members_header()?, member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        self.check_administrator(&request)?;
        let remove = vec![self.configured_id(request.get_ref().id).await?];
        self.change_members(Change { remove, ..Change::default() }, None).await?;
        let members = self.members(scheme(&request))?;
        Ok(Response::new(MemberRemoveResponse { header: self.members_header()?, members }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        self.check_administrator(&request)?;
        let id = self.configured_id(request.get_ref().id).await?;
        let (address, index) = self.free_address(&request.get_ref().peer_ur_ls, Some(id))?;
        self.change_members(Change { addresses: vec![(id, address)], ..Change::default() }, Some(index))
            .await?;
        let members = self.members(scheme(&request))?;
        Ok(Response::new(MemberUpdateResponse { header: self.members_header()?, members }))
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
        if promote != [self.configured_id(request.get_ref().id).await?] {
            // Its node has not started. Callers repeat the request after this error.
            return Err(refuse(AdminReason::NotCaughtUp));
        }
        self.change_members(Change { promote, ..Change::default() }, None).await?;
        let members = self.members(scheme(&request))?;
        Ok(Response::new(MemberPromoteResponse { header: self.members_header()?, members }))
    }
}
