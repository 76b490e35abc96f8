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

impl ClusterAccess {
    /// Connects without credentials.
    pub(crate) async fn dial(&self, endpoint: &Endpoint) -> Result<Client, ClientError> {
        let tls = self.tls.as_ref().filter(|_| endpoint.is_tls);
        connect_to_responsive(&endpoint.address.to_string(), tls, self.timeout).await
    }

    /// Returns the access to each member of the cluster at `endpoint` that responds, with one endpoint each.
    ///
    /// A Service or a name may lead to the same member with every new connection. So this tries each address of the name, and
    /// the addresses that the members advertise.
    pub(crate) async fn members_behind(&self, endpoint: &Endpoint) -> Vec<Self> {
        let Some(known) = self.status_at(endpoint).await else { return Vec::new() };
        let Address { host, port } = &endpoint.address;
        let resolved = resolve_host(host, *port).await.unwrap_or_default();
        let resolved = resolved.iter().map(|socket| Address { host: socket.ip().to_string(), port: *port });
        let advertised = known.voters.iter().chain(&known.learners);
        let advertised = advertised.filter_map(|member| member.client_addr.as_ref()?.parse().ok());
        // Certificates may be for a member's own address, or only for the name that they all share.
        let shared_name =
            self.tls.as_ref().filter(|_| endpoint.is_tls).and_then(|tls| tls.expecting(host).ok());
        let probe = async |address| {
            let endpoint = Endpoint { address, is_tls: endpoint.is_tls };
            for tls in std::iter::once(self.tls.clone()).chain(shared_name.clone().map(Some)) {
                let credentials = self.credentials.clone();
                let access =
                    Self { endpoints: vec![endpoint.clone()], tls, credentials, timeout: self.timeout };
                if let Some(status) = access.status_at(&endpoint).await {
                    // From here, an advertised address may lead to another cluster, which must not see the credentials.
                    return status
                        .node_id
                        .filter(|_| status.cluster_id == known.cluster_id)
                        .zip(Some(access));
                }
            }
            None
        };
        let mut found: Vec<_> =
            join_all(advertised.chain(resolved).map(probe)).await.into_iter().flatten().collect();
        let mut seen = BTreeSet::new();
        found.retain(|(id, _)| seen.insert(*id));
        // The caller has tried that one already.
        found.sort_by_key(|(id, _)| Some(*id) == known.node_id);
        found.into_iter().map(|(_, access)| access).collect()
    }

    async fn status_at(&self, endpoint: &Endpoint) -> Option<StatusReport> {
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
