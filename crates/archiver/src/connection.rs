//! How the members of a cluster are reached.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http_body_util::Full;
use hyper::{Request, header};
use kuberaft_client::client::internal::connect_to_responsive;
use kuberaft_client::client::{Client, ClientError, Credentials, Endpoint, StatusReport};
use kuberaft_client::internal::resolver::resolve_host;
use kuberaft_client::tls::Connector;
use kuberaft_types::Address;
use tokio::time::timeout;

/// Returns the access with the certificates and credentials that their files hold now. The archiver calls it for each
/// connection, because it runs for longer than they are valid.
pub type Reconnect = Arc<dyn Fn() -> Result<ClusterAccess, Box<dyn Error + Send + Sync>> + Send + Sync>;

/// The members to ask, and as whom.
pub struct ClusterAccess {
    /// In the order in which they are tried.
    pub endpoints: Vec<Endpoint>,
    /// For the endpoints that speak TLS.
    pub tls: Option<Connector>,
    /// Sent with each request.
    pub credentials: Option<Credentials>,
    /// The limit for the beginning of a response.
    pub timeout: Duration,
}

/// The way to a member that the user has not named.
#[derive(Clone)]
pub(crate) struct MemberRoute {
    pub(crate) endpoint: Endpoint,
    /// Its certificate is not for that address, but for the name that all members share.
    shared_name: Option<String>,
}

impl ClusterAccess {
    /// Connects without credentials.
    pub(crate) async fn dial(&self, endpoint: &Endpoint) -> Result<Client, ClientError> {
        let tls = self.tls.as_ref().filter(|_| endpoint.is_tls);
        connect_to_responsive(&endpoint.address.to_string(), tls, self.timeout).await
    }

    /// Returns the access to one member alone.
    pub(crate) fn via(&self, route: &MemberRoute) -> Self {
        let shared = self
            .tls
            .as_ref()
            .zip(route.shared_name.as_ref())
            .and_then(|(tls, name)| tls.expecting(name).ok());
        Self {
            endpoints: vec![route.endpoint.clone()],
            tls: shared.or_else(|| self.tls.clone()),
            credentials: self.credentials.clone(),
            timeout: self.timeout,
        }
    }

    /// Finds the members that respond, of the cluster that has reported `known` at `endpoint`. The one that did comes last.
    ///
    /// A Service or a name may lead to the same member with every new connection. So this tries each address of the name, and
    /// the addresses that the members advertise.
    pub(crate) async fn members_behind(
        &self,
        endpoint: &Endpoint,
        known: &StatusReport,
    ) -> Vec<(MemberRoute, StatusReport)> {
        let Address { host, port } = &endpoint.address;
        let resolved = resolve_host(host, *port).await.unwrap_or_default();
        let resolved = resolved.iter().map(|socket| Address { host: socket.ip().to_string(), port: *port });
        let advertised = known.voters.iter().chain(&known.learners);
        let advertised = advertised.filter_map(|member| member.client_addr.as_ref()?.parse().ok());
        let probe = async |address| {
            let endpoint = Endpoint { address, is_tls: endpoint.is_tls };
            for shared_name in std::iter::once(None).chain(endpoint.is_tls.then(|| Some(host.clone()))) {
                let route = MemberRoute { endpoint: endpoint.clone(), shared_name };
                if let Some(status) = self.via(&route).status_at(&endpoint).await {
                    // From here, an advertised address may lead to another cluster, which must not see the credentials.
                    return (status.cluster_id == known.cluster_id).then_some((route, status));
                }
            }
            None
        };
        let mut found: Vec<_> =
            join_all(advertised.chain(resolved).map(probe)).await.into_iter().flatten().collect();
        let mut seen = BTreeSet::new();
        found.retain(|(_, status)| seen.insert(status.node_id));
        found.sort_by_key(|(_, status)| status.node_id == known.node_id);
        found
    }

    /// Asks without credentials.
    pub(crate) async fn status_at(&self, endpoint: &Endpoint) -> Option<StatusReport> {
        timeout(self.timeout, async { self.dial(endpoint).await?.status().await }).await.ok()?.ok()
    }

    /// Tells a member what was stored. Returns whether it has accepted that.
    pub(crate) async fn report(
        &self,
        endpoint: &Endpoint,
        path: &'static str,
        report: &serde_json::Value,
    ) -> bool {
        let request = Request::put(path).header(header::CONTENT_TYPE, "application/json");
        let request = request.body(Full::from(report.to_string())).expect("the path and header are constant");
        let send = async { self.connect(endpoint).await?.request(request).await };
        matches!(timeout(self.timeout, send).await, Ok(Ok(_)))
    }

    /// Connects to one member.
    ///
    /// # Errors
    /// It cannot be reached.
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Client, ClientError> {
        Ok(self.dial(endpoint).await?.with_credentials(self.credentials.clone()))
    }
}
