//! etcd's service `Cluster`. A [`Reservation`] shows as a member that has not started.

use kuberaft_core::membership::{AdminError, AdminReason, Reservation, check_peer_addr};
use kuberaft_runtime::{AdvertisedUrls, dialled};
use kuberaft_types::internal::split_scheme;
use kuberaft_types::{Address, NodeId, Revision};
use tonic::Status;

use super::Call;
use crate::etcd::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest,
    MemberUpdateResponse, ResponseHeader,
};
use crate::service::RequestError;

impl Call {
    /// All members. etcd names them by URLs. Those for clients have the scheme by which the request came.
    fn members(&self) -> Result<Vec<Member>, Status> {
        let scheme = if self.is_https { "https" } else { "http" };
        let status = self.service.handle()?.status();
        // A client that syncs its endpoints stays on the kind of port that it has chosen.
        let is_on_etcd_port = self.port.is_some() && self.port == self.service.members.urls.own().etcd_port;
        let url = |address: &str, etcd_port: Option<u16>| match (address.rsplit_once(':'), etcd_port) {
            (Some((host, _)), Some(port)) if is_on_etcd_port => format!("{scheme}://{host}:{port}"),
            _ => format!("{scheme}://{address}"),
        };
        let peer_scheme = if self.service.settings.has_peer_tls { "https" } else { "http" };
        let members = status.configuration.members().into_iter().map(|(id, member)| {
            let client_addr = self.service.find(&status, id).and_then(|found| found.client_addr);
            let urls = self.urls_of(id, status.node_id);
            let reservation = Reservation::held_by(&status.configuration, id);
            Member {
                id: reservation.map_or(id, |reservation| reservation.0).0,
                name: if reservation.is_some() { String::new() } else { member.name.clone() },
                peer_ur_ls: match &member.peer_addr {
                    // After `MemberUpdate`, the member's flags are out of date.
                    Some(address) if !urls.peer.iter().any(|url| dialled(url) == *address) => {
                        vec![format!("{peer_scheme}://{address}")]
                    }
                    None if urls.peer.is_empty() => vec![format!("{peer_scheme}://{}", member.name)],
                    _ => urls.peer,
                },
                client_ur_ls: if urls.client.is_empty() {
                    client_addr.map(|address| url(&address, urls.etcd_port)).into_iter().collect()
                } else {
                    urls.client
                },
                is_learner: status.configuration.is_learner(id)
                    && (reservation.is_none() || member.stays_learner),
            }
        });
        Ok(members.collect())
    }

    fn urls_of(&self, id: NodeId, own: NodeId) -> AdvertisedUrls {
        if id == own { self.service.members.urls.own().clone() } else { self.service.members.urls.of(id) }
    }

    /// The address that the configuration gets for a member with these URLs. The member itself advertises the others.
    fn first_peer_addr(&self, urls: &[String]) -> Result<String, Status> {
        if urls.iter().any(|url| url.starts_with("unix")) {
            return Err(Status::invalid_argument("a Unix socket can only be named in --initial-cluster"));
        }
        let address = peer_addr(urls)?;
        urls.chunks(1).try_for_each(|url| peer_addr(url).map(drop))?;
        if urls.iter().any(|url| url.starts_with("https://")) && !self.service.settings.has_peer_tls {
            return Err(Status::invalid_argument(
                "the peer URL is https, but this cluster's peers do not use TLS",
            ));
        }
        Ok(address)
    }

    /// Headers of this service name no revision.
    fn members_header(&self) -> Result<Option<ResponseHeader>, Status> {
        self.header(Revision(0))
    }
}

/// The `host:port` of the first URL, as a node at that URL reports it.
fn peer_addr(urls: &[String]) -> Result<String, RequestError> {
    urls.first()
        .filter(|url| !url.ends_with('/'))
        .map(|url| split_scheme(url))
        .filter(|(is_tls, _)| is_tls.is_some())
        .and_then(|(_, address)| Some(address.parse::<Address>().ok()?.to_string()))
        .filter(|address| check_peer_addr(address).is_ok())
        .ok_or_else(|| AdminError::new(AdminReason::Invalid, "invalid peer URL").into())
}

impl Call {
    pub(super) async fn member_add(&self, request: MemberAddRequest) -> Result<MemberAddResponse, Status> {
        let (address, is_learner) = (self.first_peer_addr(&request.peer_ur_ls)?, request.is_learner);
        self.permit.describe_change(|| {
            format!("add a {} at {address}", if is_learner { "learner" } else { "member" })
        });
        let NodeId(id) = self.service.members.add_reservation(address, is_learner, self.deadline()).await?;
        let members = self.members()?;
        let peer_ur_ls = request.peer_ur_ls;
        let member = Some(Member { id, peer_ur_ls, is_learner, ..Member::default() });
        Ok(MemberAddResponse { header: self.members_header()?, member, members })
    }

    pub(super) async fn member_remove(
        &self,
        request: MemberRemoveRequest,
    ) -> Result<MemberRemoveResponse, Status> {
        self.permit.describe_change(|| format!("remove member {}", NodeId(request.id)));
        self.service.members.remove_by_id(NodeId(request.id), self.deadline()).await?;
        let members = self.members()?;
        Ok(MemberRemoveResponse { header: self.members_header()?, members })
    }

    pub(super) async fn member_update(
        &self,
        request: MemberUpdateRequest,
    ) -> Result<MemberUpdateResponse, Status> {
        let address = self.first_peer_addr(&request.peer_ur_ls)?;
        let MemberUpdateRequest { id, peer_ur_ls: wanted } = &request;
        let advertised = self.urls_of(NodeId(*id), self.service.handle()?.status().node_id).peer;
        if wanted.iter().any(|url| *url != wanted[0]) && !wanted.iter().all(|url| advertised.contains(url)) {
            return Err(Status::invalid_argument(
                "to give a member several peer URLs, first restart it with them in --initial-advertise-peer-urls",
            ));
        }
        self.permit.describe_change(|| format!("move member {} to {address}", NodeId(request.id)));
        self.service.members.move_by_id(NodeId(request.id), address, self.deadline()).await?;
        let members = self.members()?;
        Ok(MemberUpdateResponse { header: self.members_header()?, members })
    }

    pub(super) async fn member_list(&self, request: MemberListRequest) -> Result<MemberListResponse, Status> {
        if request.linearizable {
            self.service.local.read_barrier(self.deadline()).await?;
        }
        let members = self.members()?;
        Ok(MemberListResponse { header: self.members_header()?, members })
    }

    pub(super) async fn member_promote(
        &self,
        request: MemberPromoteRequest,
    ) -> Result<MemberPromoteResponse, Status> {
        self.permit.describe_change(|| format!("promote member {}", NodeId(request.id)));
        self.service.members.promote_by_id(NodeId(request.id), self.deadline()).await?;
        self.service.metrics.learner_promote_successes.inc();
        let members = self.members()?;
        Ok(MemberPromoteResponse { header: self.members_header()?, members })
    }
}
