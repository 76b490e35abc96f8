//! What members say of themselves to the one that shows the cluster: a stream of JSON objects from each.
//!
//! This room only carries them. `api::http` writes and reads them.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use kuberaft_core::membership::MemberSilence;
use kuberaft_types::NodeId;
use tokio::sync::Semaphore;
use tonic::Status;

use super::dial::{self, DialError};
use super::incoming::PeerConnection;
use super::peers::Peers;
use super::proto;
use super::service::PeerService;

/// Longest report, in bytes.
const REPORT_BYTES_MAX: usize = 64 << 10;
/// Streams of reports that a node sends to others at one time.
const LISTENERS_MAX: usize = 256;

/// What this node says of itself to somebody who begins to listen.
pub type LocalReports = Arc<dyn Fn() -> BoxStream<'static, String> + Send + Sync>;

/// Places for those who listen.
pub(super) struct Listeners(Arc<Semaphore>);

impl Default for Listeners {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(LISTENERS_MAX)))
    }
}

impl PeerService {
    /// Tells a member what this node says of itself, until one of them ends.
    pub(super) async fn on_observe(
        &self,
        route: Option<proto::Route>,
        connection: &PeerConnection,
    ) -> Result<BoxStream<'static, Result<proto::Report, Status>>, Status> {
        self.admit_known(route, connection).await?;
        let turn = Arc::clone(&self.0.listeners.0).try_acquire_owned();
        let turn = turn.map_err(|_| {
            Status::resource_exhausted("too many members are subscribed to this node's reports")
        })?;
        let reports = (self.replica().await?.reports)();
        let mut stopping = self.0.stopping.subscribe();
        let stopped = async move { drop(stopping.wait_for(|stopping| *stopping).await) };
        let reports = reports.map(move |json| {
            let _ = &turn;
            Ok(proto::Report { json })
        });
        Ok(reports.take_until(Box::pin(stopped)).boxed())
    }
}

impl Peers {
    async fn listen(
        &self,
        of: NodeId,
    ) -> Result<BoxStream<'static, Result<String, MemberSilence>>, DialError> {
        let context = self.context();
        let name = self.name(of).ok_or_else(|| DialError::NoAddress(of.to_string()))?;
        let (mut client, address) = dial::connect(&name, &context.resolver, 0, &context.settings).await?;
        let route = proto::Route::new(context.cluster_id, context.local.node_id, of);
        let request = proto::ObserveRequest { route: Some(route) };
        let reports = dial::ask(&address, &context.settings, client.observe(request)).await?;
        Ok(reports
            .map(|report| match report {
                Ok(report) if report.json.len() <= REPORT_BYTES_MAX => Ok(report.json),
                Ok(_) => Err(MemberSilence::unexplained("it sent a report that is too long")),
                Err(status) => Err(DialError::from(status).silence()),
            })
            .boxed())
    }

    /// Returns what another member says of itself from now on. The stream ends with the reason why nothing more comes.
    pub fn member_reports(&self, of: NodeId) -> BoxStream<'static, Result<String, MemberSilence>> {
        let peers = self.clone();
        stream::once(async move { peers.listen(of).await })
            .map(|opened| match opened {
                Ok(reports) => reports,
                Err(error) => stream::iter([Err(error.silence())]).boxed(),
            })
            .flatten()
            .boxed()
    }
}
