//! How the members of a cluster are reached.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::{Request, header};
use kuberaft_client::client::internal::connect_to_responsive;
use kuberaft_client::client::{Client, ClientError, Credentials, Endpoint};
use kuberaft_client::tls::Connector;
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
