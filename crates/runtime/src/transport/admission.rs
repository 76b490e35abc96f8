//! Whose connections the peer port takes. This is decided before a byte of HTTP/2 is read; `senders` then checks which member
//! the caller claims to be.
//!
//! - **Certificates from files.** The CA may also sign for clients, so a certificate must be valid for a member's host.
//! - **No certificates, on loopback.** Members share no secret then, but they do share a kernel. The caller must run as this
//!   node's user, who can read and write the data directory anyway.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kuberaft_client::internal::resolver::resolve_host;
use kuberaft_client::tls::Wire;
use kuberaft_platform::tls::{Acceptor, CallerCertificate, member_hosts};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;

use super::dial::certified_address;
use super::question::Question;
use super::senders::Neighbours;
use super::service::PeerService;
use super::socket_owner::{is_listed, socket_owner};

/// DNS names of one certificate that are looked up.
const LOOKUPS_MAX: usize = 8;

/// What the node's other settings say about callers. The default checks no user.
#[derive(Clone, Default)]
pub struct AdmissionSettings {
    /// The client port, if it has TLS.
    pub client_port: Option<Acceptor>,
    /// A node may join without having been listed or added.
    pub admits_anyone: bool,
    /// The only user whose processes may connect to a loopback port without a certificate. `None`: the operator has opened
    /// the port to every caller without one.
    pub user_id: Option<u32>,
    /// Returns whether clients must authenticate.
    pub has_authentication: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

impl fmt::Debug for AdmissionSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdmissionSettings").field("user_id", &self.user_id).finish_non_exhaustive()
    }
}

/// Why a caller is no member.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stranger {
    #[error(
        "the certificate `{0}` is only for clients: a member's needs the extended key usages serverAuth and clientAuth"
    )]
    ClientOnly(String),
    #[error(
        "the certificate `{0}` is not valid for the host of any member. If it is that of a new or moved member, \
         add or update that member first, or set --peer-tls-allowed-name (etcd: --peer-cert-allowed-hostname or \
         --peer-cert-allowed-cn) to a name that only members have"
    )]
    UnknownHost(String),
    #[error(
        "it does not come from a process of this node's user. If it is a member, give all members a \
         --peer-secret-file, run them as one user, or set --insecure-peers=true"
    )]
    OtherUser,
    #[error("its process has closed it already")]
    Closed,
}

/// What an admitted caller may do.
///
/// A cluster of one with authentication and without peer TLS expects no member, so not even a proxy that runs as its user gets at
/// its data. It must still respond to `Hello`: that is how the members of a cluster that it has succeeded learn to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CallerRights {
    #[default]
    All,
    /// Only `Hello`, whose testimony may show that this node's cluster has gone on without it.
    Testify,
    /// Only `Hello`. Nothing is known of the caller, so its testimony must not stop this node.
    Ask,
}

impl CallerRights {
    /// Checks a call by its path.
    pub(super) fn check(self, path: &str) -> Result<(), Status> {
        if self == Self::All || path == "/kuberaft.raft.v1.Peer/Hello" {
            return Ok(());
        }
        Err(Status::failed_precondition(
            "authentication is enabled, and this node has no other member and no peer TLS. To add a member, give both a \
             --peer-secret-file, or first run `kuberaft member add` with the node ID in the new node's status",
        ))
    }
}

impl PeerService {
    /// Checks a connection from `from` whose handshake is done. `bound` is the TCP address that it was accepted at.
    pub(super) async fn check_caller(
        &self,
        wire: &Wire,
        from: SocketAddr,
        bound: Option<SocketAddr>,
    ) -> Result<CallerRights, Stranger> {
        let tls = self.0.neighbours.settings.tls.as_ref();
        if let Some(certificate) = tls.and_then(|tls| CallerCertificate::to_check(tls, wire)) {
            return self.check_certificate(&certificate, from.ip()).await.map(|()| CallerRights::All);
        }
        let settings = &self.0.neighbours.settings.admission;
        // A Unix socket is guarded by its file's permissions.
        let (Some(user_id), Some(bound), false) = (settings.user_id, bound, wire.is_certified()) else {
            return Ok(CallerRights::All);
        };
        let has_authentication = settings.has_authentication.as_ref().is_some_and(|is_on| is_on());
        let expects_nobody =
            has_authentication && !settings.admits_anyone && self.known_members().await.len() == 1;
        if !bound.ip().to_canonical().is_loopback() {
            // Only `kuberaft etcd` comes here. As in etcd, nothing tells a member on another host from a stranger.
            return Ok(if expects_nobody { CallerRights::Ask } else { CallerRights::All });
        }
        // The user is checked with or without authentication: a starting member learns only from its peers whether it is
        // enabled, and a connection outlasts `auth enable`.
        let verdict = spawn_blocking(move || {
            // The table is no snapshot, so a reading can miss a row.
            match socket_owner(from, bound).or_else(|| socket_owner(from, bound)) {
                Some(owner) if owner == user_id => Ok(()),
                None if is_listed(bound) => Err(Stranger::Closed),
                // A sandbox may list no sockets at all, not even the listener. An open store stays usable there.
                None if !has_authentication => Ok(()),
                _ => Err(Stranger::OtherUser),
            }
        });
        verdict.await.unwrap_or(Err(Stranger::OtherUser))?;
        Ok(if expects_nobody { CallerRights::Testify } else { CallerRights::All })
    }

    async fn check_certificate(&self, certificate: &CallerCertificate, from: IpAddr) -> Result<(), Stranger> {
        let settings = &self.0.neighbours.settings;
        let is_separate = certificate.members_have_separate_ones();
        if !is_separate && !certificate.allows_serving() {
            return Err(Stranger::ClientOnly(certificate.subject()));
        }
        let is_for_any = |hosts: &[String]| hosts.iter().any(|host| certificate.is_for(host));
        // The configuration comes first, because the expected members of a pod cost a call to the API server.
        if certificate.is_like_own() || is_for_any(&self.hosts_of(&self.configured_members())) {
            return Ok(());
        }
        let members = self.known_members().await;
        if is_for_any(&self.hosts_of(&members)) {
            return Ok(());
        }
        // A member that joins or has moved is known to nobody yet. etcd's check, that the certificate is for the caller's own
        // address, lets it in. But that would let in a client with a certificate for its host, too.
        let client_port = settings.admission.client_port.as_ref();
        let may_be_clients = client_port.is_some_and(|port| certificate.is_accepted_by(port));
        if (!may_be_clients || settings.admission.admits_anyone)
            && (is_separate
                || timeout(settings.connect_timeout, is_for_address(certificate, from)).await == Ok(true))
        {
            return Ok(());
        }
        if self.is_known_to_others(certificate, members).await {
            return Ok(());
        }
        Err(Stranger::UnknownHost(certificate.subject()))
    }

    /// Asks `members` for the hosts that they know. A member that was down has not heard of those added since, and one of them
    /// may be the leader, from which alone it could.
    async fn is_known_to_others(&self, certificate: &CallerCertificate, members: BTreeSet<String>) -> bool {
        // The limit also ends a circle of members that ask each other about each other.
        let Ok(_slot) = self.0.vouched.questions.try_acquire() else { return false };
        let Neighbours { resolver, settings, .. } = &self.0.neighbours;
        let question = Question::new(&self.0.local, false, resolver, settings);
        let others = members.iter().filter(|name| **name != self.0.local.name);
        let mut responses: FuturesUnordered<_> = others.map(|name| question.hello(name, 0)).collect();
        while let Some(response) = responses.next().await {
            if response
                .is_ok_and(|response| response.member_hosts.iter().any(|host| certificate.is_for(host)))
            {
                return true;
            }
        }
        false
    }

    /// Returns the names in this node's configuration, and its own.
    pub(super) fn configured_members(&self) -> BTreeSet<String> {
        self.member_names().into_iter().chain([self.0.local.name.clone()]).collect()
    }

    /// Returns the names of the configured and the expected members.
    async fn known_members(&self) -> BTreeSet<String> {
        let Neighbours { surroundings, settings, .. } = &self.0.neighbours;
        let mut names = self.configured_members();
        if let Ok(Ok(expected)) = timeout(settings.connect_timeout, surroundings.expected()).await {
            names.extend(expected.members().iter().map(|member| member.name.clone()));
        }
        names
    }

    /// Returns the hosts for which the certificates of these members may be valid.
    pub(super) fn hosts_of(&self, members: &BTreeSet<String>) -> Vec<String> {
        let Neighbours { resolver, settings, .. } = &self.0.neighbours;
        let Some(tls) = &settings.tls else { return Vec::new() };
        let mut hosts = Vec::new();
        for member in members {
            let addresses = resolver(member);
            let addresses = addresses.iter().map(|address| certified_address(address));
            hosts.extend(member_hosts(tls, member, addresses));
        }
        hosts
    }
}

/// Returns whether `certificate` is valid for `address`, or for a DNS name that resolves to it.
async fn is_for_address(certificate: &CallerCertificate, address: IpAddr) -> bool {
    let address = address.to_canonical();
    if certificate.is_for(&address.to_string()) {
        return true;
    }
    let names = certificate.dns_names().into_iter().filter(|name| !name.starts_with('*')).take(LOOKUPS_MAX);
    let mut lookups: FuturesUnordered<_> = names.map(async |name| resolve_host(&name, 0).await).collect();
    while let Some(found) = lookups.next().await {
        if found.is_ok_and(|found| found.iter().any(|found| found.ip().to_canonical() == address)) {
            return true;
        }
    }
    false
}
