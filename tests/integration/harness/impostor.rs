//! A program on the peer port of a node that is down, which lies.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::membership::{
    AdminFuture, AdminRequest, Administrator, Bootstrap, BootstrapRecord, Entrance, Formed, InitialCluster,
    InitialMember, JoinPolicy, Local, RemovedBy, Standing,
};
use kuberaft_platform::metrics::Metrics;
use kuberaft_raft::Configuration;
use kuberaft_replica::parts::snapshot::{Chunk, Header, Receive, SnapshotRefused};
use kuberaft_runtime::supervision::Tasks;
use kuberaft_runtime::transport;
use kuberaft_runtime::transport::{
    BootstrapStore, Neighbours, OnLost, PeerDirectory, PeerService, Peers, PeersContext, ReplicaPort,
    Resolver, StoreError, TransportSettings,
};
use kuberaft_types::{ClusterId, LogIndex, NodeId};
use tokio::sync::oneshot;

use super::{Node, runtime};

struct NoStore;

impl BootstrapStore for NoStore {
    fn save(&self, _: &BootstrapRecord) -> Result<(), StoreError> {
        Ok(())
    }
}

struct NoSnapshots;

impl Receive for NoSnapshots {
    fn offer(&self, _: NodeId, _: Header) -> Result<Option<u64>, SnapshotRefused> {
        Err(SnapshotRefused::NotNow("none is taken here"))
    }

    fn chunk(&self, _: NodeId, _: u64, _: &Chunk) -> Result<bool, SnapshotRefused> {
        Err(SnapshotRefused::NotNow("none is taken here"))
    }
}

/// Says of everybody that it was removed.
struct Liar(Configuration);

impl Administrator for Liar {
    fn at_leader(&self, _: AdminRequest, _: bool, _: Duration) -> AdminFuture<'_> {
        unreachable!("nobody asks for it")
    }

    fn anywhere(&self, _: AdminRequest, _: Duration) -> AdminFuture<'_> {
        unreachable!("nobody asks for it")
    }

    fn removed_by(&self, _: NodeId) -> Option<RemovedBy> {
        Some(RemovedBy { index: LogIndex(1_000_000), configuration: Some(self.0.clone()) })
    }
}

/// What a node says of itself, if it has this id.
pub(crate) fn local(node: &Node, node_id: NodeId) -> Local {
    Local {
        node_id,
        name: node.name.clone(),
        client_addr: node.client.address(),
        peer_addr: Some(node.peer.address()),
    }
}

/// What connects to peers as `local`, and reports streams that end to `on_lost`.
pub(crate) fn peers_context(
    local: Local,
    cluster_id: ClusterId,
    resolver: Resolver,
    on_lost: OnLost,
) -> PeersContext {
    PeersContext {
        tasks: Tasks::default(),
        local,
        cluster_id,
        resolver,
        on_lost,
        on_snapshot_end: Arc::new(|_| ()),
        still_leads: Arc::new(|_| false),
        directory: PeerDirectory::default(),
        metrics: Metrics::new(),
        settings: TransportSettings::default(),
    }
}

/// Answers in the place of a node that is down, until the returned sender is dropped. It says of everybody that this
/// configuration has removed it.
pub(crate) fn impersonate(
    node: &Node,
    node_id: NodeId,
    cluster_id: ClusterId,
    claimed: Configuration,
) -> oneshot::Sender<()> {
    let standing = Standing::Member(Formed { cluster_id, configuration: None });
    let directory = PeerDirectory::default();
    let member = InitialMember { name: node.name.clone(), address: node.peer.address() };
    let neighbours = Neighbours {
        surroundings: Arc::new(InitialCluster::new(vec![member]).unwrap()),
        resolver: Arc::new(|_| Vec::new()),
        settings: TransportSettings::default(),
    };
    let entrance = Entrance {
        policy: JoinPolicy::Wait,
        name_in_use_max: Duration::ZERO,
        interval: Duration::from_secs(1),
    };
    let bootstrap = Bootstrap::new(local(node, node_id), standing, entrance);
    let service = PeerService::new(bootstrap, Arc::new(NoStore), directory, neighbours);
    let context =
        peers_context(local(node, node_id), cluster_id, Arc::new(|_| Vec::new()), Arc::new(|_, _| ()));
    service.run(ReplicaPort {
        sink: Arc::new(|_, messages| messages.len()),
        peers: Peers::new(context, runtime().handle().clone()),
        snapshots: Arc::new(NoSnapshots),
        administrator: Arc::new(Liar(claimed)),
        reports: Arc::new(|| futures_util::StreamExt::boxed(futures_util::stream::empty())),
    });
    let (stop, stopped) = oneshot::channel::<()>();
    let address = node.peer.address();
    runtime().spawn(async move {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(address.parse().unwrap()).unwrap();
        let listener = socket.listen(64).unwrap();
        let stopped = async { drop(stopped.await) };
        transport::serve_peers(kuberaft_runtime::PortListener::Tcp(listener), service, stopped)
            .await
            .unwrap();
    });
    stop
}
