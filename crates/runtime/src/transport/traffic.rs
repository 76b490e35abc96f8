//! Carries a member's part of `kuberaft top`. It names keys and clients, so it is not among the reports that anyone may follow.

use futures_util::future::BoxFuture;
use kuberaft_client::client::internal::TopReport;
use kuberaft_types::NodeId;
use tonic::Status;

use super::dial::{self, DialError};
use super::incoming::PeerConnection;
use super::peers::Peers;
use super::proto;
use super::service::PeerService;

pub(super) type LocalTraffic = Box<dyn Fn() -> BoxFuture<'static, TopReport> + Send + Sync>;

impl PeerService {
    pub(super) async fn on_traffic(
        &self,
        route: Option<proto::Route>,
        connection: &PeerConnection,
    ) -> Result<proto::TrafficReport, Status> {
        let route = self.admit_known(route, connection).await?;
        let report =
            self.0.traffic.get().ok_or_else(|| Status::unavailable("this node is not running yet"))?;
        if !self.is_member(NodeId(route.from)) {
            return Err(Status::permission_denied("only members can ask for the traffic"));
        }
        Ok(proto::TrafficReport {
            json: serde_json::to_string(&report().await).expect("reports have only string keys"),
        })
    }

    /// Has it give the result of `report` to members that ask.
    pub fn serve_traffic(&self, report: LocalTraffic) {
        let _ = self.0.traffic.set(report);
    }
}

impl Peers {
    /// Returns the last minute of another member, or why it is unknown. The caller sets the timeout.
    pub fn member_traffic(self, of: NodeId) -> BoxFuture<'static, Result<TopReport, String>> {
        let asked = async move {
            let context = self.context();
            let name = self.name(of).ok_or_else(|| DialError::NoAddress(of.to_string()))?;
            let (mut client, _) = dial::connect(&name, &context.resolver, 0, &context.settings).await?;
            let route = Some(proto::Route::new(context.cluster_id, context.local.node_id, of));
            Ok::<_, DialError>(client.traffic(proto::ObserveRequest { route }).await?.into_inner())
        };
        Box::pin(async move {
            match asked.await {
                Ok(report) => {
                    serde_json::from_str(&report.json).map_err(|_| "it sent an invalid report".into())
                }
                Err(error) => Err(error.silence().why),
            }
        })
    }
}
