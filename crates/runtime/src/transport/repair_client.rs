//! What a damaged member asks of the others: values while it runs, and advice while it cannot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::kv::{PeerCopy, ValueName, ValuePeers};
use kuberaft_core::supervisor::Soundness;
use kuberaft_types::NodeId;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;

use super::administration::Asker;
use super::dial::{self, DialError};
use super::peers::Peers;
use super::proto::peer_client::PeerClient;
use super::proto::value_copy::Outcome;
use super::proto::{self};

/// Metadata of a refusal: the node has no replica yet, or it belongs to another cluster.
pub(super) const STARTING: &str = "kuberaft-starting";
pub(super) const FOREIGN: &str = "kuberaft-foreign";
/// Short enough that a request with the default deadline gets to the next peer.
const VALUES_TIMEOUT: Duration = Duration::from_secs(2);
/// It doubles after each timeout up to this, for large values on a slow link.
const VALUES_DOUBLINGS_MAX: u32 = 3;

struct ValueFetcher {
    peers: Peers,
    runtime: tokio::runtime::Handle,
    links: Mutex<BTreeMap<NodeId, ValueLink>>,
}

#[derive(Clone, Default)]
struct ValueLink {
    client: Option<PeerClient<Channel>>,
    /// In a row.
    failures: u32,
}

impl ValueFetcher {
    fn links(&self) -> MutexGuard<'_, BTreeMap<NodeId, ValueLink>> {
        self.links.lock()
    }
}

impl ValuePeers for ValueFetcher {
    fn members(&self) -> Vec<NodeId> {
        let (mut members, mut links) = (self.peers.member_ids(), self.links());
        links.retain(|id, _| members.contains(id));
        let is_away = |id: NodeId| self.peers.context().directory.connected_for(id).is_none();
        members.sort_by_cached_key(|id| (is_away(*id), links.get(id).map_or(0, |link| link.failures)));
        members
    }

    fn fetch(&self, peer: NodeId, names: &[ValueName]) -> Vec<PeerCopy> {
        let ValueLink { client, failures } = self.links().get(&peer).cloned().unwrap_or_default();
        let wire = |ValueName { key, revision }: &ValueName| proto::ValueName {
            key: key.clone(),
            revision: revision.main.0,
            sub: revision.sub,
        };
        let asking = fetch_values(self.peers.clone(), peer, client, names.iter().map(wire).collect());
        let is_connected = self.peers.context().directory.connected_for(peer).is_some();
        let patience =
            VALUES_TIMEOUT * if is_connected { 1 << failures.min(VALUES_DOUBLINGS_MAX) } else { 1 };
        let (result_in, result) = std::sync::mpsc::channel();
        self.runtime.spawn(async move { drop(result_in.send(timeout(patience, asking).await)) });
        let (link, copies) = match result.recv() {
            Ok(Ok(Ok((client, copies)))) => (ValueLink { client: Some(client), failures: 0 }, copies),
            failed => {
                // A version that serves no values will never have one, and apply must not wait for it.
                let is_older = matches!(failed, Ok(Ok(Err(error))) if is_unknown_call(&error));
                let copies = if is_older { vec![PeerCopy::Damaged; names.len()] } else { Vec::new() };
                (ValueLink { client: None, failures: failures.saturating_add(1) }, copies)
            }
        };
        self.links().insert(peer, link);
        copies
    }
}

fn is_unknown_call(error: &DialError) -> bool {
    matches!(error, DialError::Status(status) if status.code() == Code::Unimplemented)
}

async fn fetch_values(
    peers: Peers,
    peer: NodeId,
    known: Option<PeerClient<Channel>>,
    names: Vec<proto::ValueName>,
) -> Result<(PeerClient<Channel>, Vec<PeerCopy>), DialError> {
    let context = peers.context();
    let request = proto::ValuesRequest {
        route: Some(proto::Route::new(context.cluster_id, context.local.node_id, peer)),
        names,
    };
    let copy = |wire: proto::ValueCopy| match wire.outcome() {
        Outcome::Found => PeerCopy::Value(wire.value),
        Outcome::Damaged => PeerCopy::Damaged,
        Outcome::Compacted => PeerCopy::Compacted,
        Outcome::Unspecified => PeerCopy::Unknown,
    };
    let ask = |mut client: PeerClient<Channel>, request: proto::ValuesRequest| async move {
        let copies = client.fetch_values(request).await?.into_inner().copies;
        Ok((client, copies.into_iter().map(copy).collect()))
    };
    // The peer may have restarted or moved since the last request.
    if let Some(client) = known
        && let fetched @ Ok(_) = ask(client, request.clone()).await
    {
        return fetched;
    }
    let name = peers.name(peer).ok_or_else(|| DialError::NoAddress(peer.to_string()))?;
    ask(dial::connect(&name, &context.resolver, 0, &context.settings).await?.0, request).await
}

/// How a node has responded to [`consult`].
#[allow(missing_docs)]
pub enum Consultation {
    Member(Box<Soundness>),
    Starting,
    /// Its version does not know the question.
    Older,
    /// It belongs to another cluster.
    Foreign,
    Silent,
}

impl Asker<'_> {
    fn route(&self) -> proto::Route {
        proto::Route::new(self.cluster_id, self.local.node_id, NodeId(0))
    }

    /// Asks the node `name` how sound it is, and with a `ticket` to verify its data. If `blocked` is not empty, it is told instead why the asker gives up.
    pub async fn consult(&self, name: &str, ticket: Option<u64>, blocked: &str) -> Consultation {
        let asking = async {
            let (mut client, address) = dial::connect(name, self.resolver, 0, self.settings).await?;
            let request = proto::ConsultRequest {
                route: Some(self.route()),
                blocked: blocked.into(),
                ticket: ticket.unwrap_or(0),
            };
            dial::ask(&address, self.settings, client.consult(request)).await
        };
        match asking.await {
            Ok(response) => {
                serde_json::from_slice(&response.soundness).map_or(Consultation::Older, Consultation::Member)
            }
            Err(error) if is_unknown_call(&error) => Consultation::Older,
            Err(DialError::Status(status)) if status.metadata().contains_key(STARTING) => {
                Consultation::Starting
            }
            Err(DialError::Status(status)) if status.metadata().contains_key(FOREIGN) => {
                Consultation::Foreign
            }
            Err(_) => Consultation::Silent,
        }
    }
}

impl Peers {
    /// Returns the other members as a source of values. Its calls wait for `runtime`, so they must not come from its threads.
    #[must_use]
    pub fn value_peers(self, runtime: tokio::runtime::Handle) -> Arc<dyn ValuePeers> {
        Arc::new(ValueFetcher { peers: self, runtime, links: Mutex::default() })
    }
}
