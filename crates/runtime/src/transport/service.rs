//! The peer port: answers questions, accepts membership, receives streams. Serves before this node belongs to a
//! cluster and on, as peers ask at any time.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use kuberaft_core::membership::{
    Administrator, Bootstrap, BootstrapInput, BootstrapRecord, BootstrapStep, ContactRefused, Formed,
    HelloAnswer, Intent, Local, Standing,
};
use kuberaft_raft::{Configuration, MEMBERS_MAX, Message};
use kuberaft_replica::parts::snapshot::Receive;
use kuberaft_types::{ClusterId, FeatureLevel, Instant, Name, NodeId};
use tokio::sync::{Mutex, Semaphore, watch};
use tonic::codegen::http;
use tonic::{Request, Response, Status, Streaming};

use super::admission::CallerRights;
use super::arrivals::Arrivals;
use super::bootstrap::BootstrapStore;
use super::convert::GRPC_BYTES_MAX;
use super::deliver::deliver;
use super::directory::PeerDirectory;
use super::hello::check_version;
use super::incoming::{PeerConnection, incoming};
use super::log_limit::LogLimit;
use super::peers::{Contact, Peers};
use super::proto::{self, peer_server};
use super::repair_service::RepairPort;
use super::reports::{Listeners, LocalReports};
use super::senders::{Neighbours, Vouched, first_of};
use super::witness::WitnessState;
use super::{administration, dial};
use crate::listener::PortListener;

/// Takes the checked messages of a frame, and returns how many it has dropped for lack of room.
/// Called in the order of arrival from each
/// peer, from several threads at once; must not block.
pub type MessageSink = Arc<dyn Fn(NodeId, Vec<Message>) -> usize + Send + Sync>;

/// What a replica gives to the peer port of its node.
#[derive(Clone)]
pub struct ReplicaPort {
    /// Takes messages.
    pub sink: MessageSink,
    /// Answers nodes that make contact.
    pub peers: Peers,
    /// Takes snapshots.
    pub snapshots: Arc<dyn Receive>,
    /// Does what administrators and joining nodes ask for.
    pub administrator: Arc<dyn Administrator>,
    /// Tells members about this node.
    pub reports: LocalReports,
}

/// The peer port's state. Clones share it.
#[derive(Clone)]
pub struct PeerService(pub(super) Arc<PeerServiceState>);

pub(super) struct PeerServiceState {
    pub(super) local: Local,
    store: Arc<dyn BootstrapStore>,
    pub(super) directory: PeerDirectory,
    pub(super) neighbours: Neighbours,
    pub(super) vouched: Vouched,
    pub(super) listeners: Listeners,
    pub(super) witness: WitnessState,
    pub(super) repairs: OnceLock<RepairPort>,
    pub(super) traffic: OnceLock<super::traffic::LocalTraffic>,
    pub(super) holds: OnceLock<super::holds::LocalHolds>,
    /// One for each member that may be fetching values.
    pub(super) value_reads: Arc<Semaphore>,
    /// Held while something is made durable, so that membership is accepted once.
    pub(super) bootstrap: Mutex<Bootstrap>,
    /// Whether this node has become a member; an error if the store failed, and nothing may be accepted any more.
    pub(super) entered: watch::Sender<Option<Result<(), String>>>,
    replica: watch::Sender<Option<ReplicaPort>>,
    reason: watch::Sender<String>,
    pub(super) stopping: watch::Sender<bool>,
    pub(super) refusals: LogLimit,
}

impl PeerService {
    /// The service of a node on its way into a cluster. Until it has a replica, streams wait.
    #[must_use]
    pub fn new(
        bootstrap: Bootstrap,
        store: Arc<dyn BootstrapStore>,
        directory: PeerDirectory,
        neighbours: Neighbours,
    ) -> Self {
        Self(Arc::new(PeerServiceState {
            local: bootstrap.local().clone(),
            store,
            directory,
            neighbours,
            vouched: Vouched::default(),
            listeners: Listeners::default(),
            witness: WitnessState::default(),
            repairs: OnceLock::new(),
            traffic: OnceLock::new(),
            holds: OnceLock::new(),
            value_reads: Arc::new(Semaphore::new(MEMBERS_MAX)),
            bootstrap: Mutex::new(bootstrap),
            entered: watch::Sender::new(None),
            replica: watch::Sender::new(None),
            reason: watch::Sender::new(String::new()),
            stopping: watch::Sender::new(false),
            refusals: LogLimit::default(),
        }))
    }

    /// The streams to the other members, once this node runs.
    #[must_use]
    pub fn peers(&self) -> Option<Peers> {
        self.0.replica.borrow().as_ref().map(|replica| replica.peers.clone())
    }

    /// The names of the members, once this node runs.
    pub(super) fn member_names(&self) -> Vec<String> {
        self.peers().map_or_default(|peers| peers.member_names())
    }

    /// From now on there is a replica. Streams that are open already have waited for this.
    pub fn run(&self, replica: ReplicaPort) {
        self.0.replica.send_replace(Some(replica));
    }

    pub(super) fn snapshots(&self) -> Result<Arc<dyn Receive>, Status> {
        let replica = self.0.replica.borrow();
        let snapshots = replica.as_ref().map(|replica| Arc::clone(&replica.snapshots));
        snapshots.ok_or_else(|| Status::unavailable("this node is not running yet"))
    }

    pub(super) fn administrator(&self) -> Option<Arc<dyn Administrator>> {
        self.0.replica.borrow().as_ref().map(|replica| Arc::clone(&replica.administrator))
    }

    /// Whether this node runs and its configuration holds `id`.
    pub(super) fn is_member(&self, id: NodeId) -> bool {
        self.0.replica.borrow().as_ref().is_some_and(|replica| replica.peers.is_member(id))
    }

    /// Why this node does not belong to a cluster yet; empty once it does.
    #[must_use]
    pub fn reasons(&self) -> watch::Receiver<String> {
        self.0.reason.subscribe()
    }

    pub(super) fn set_reason(&self, why: &str) {
        let changed = self.0.reason.send_if_modified(|reason| {
            let changed = reason != why;
            why.clone_into(reason);
            changed
        });
        if changed && !why.is_empty() {
            tracing::info!("not in a cluster yet: {why}");
        }
    }

    /// The highest feature level that this program understands.
    pub(super) fn understood(&self) -> FeatureLevel {
        self.0.neighbours.settings.feature_level
    }

    pub(super) async fn standing(&self) -> Standing {
        self.0.bootstrap.lock().await.standing().clone()
    }

    /// What this node does next on its way into a cluster. What has to be durable before is so.
    ///
    /// # Errors
    /// The store's.
    pub(super) async fn next_step(
        &self,
        now: Instant,
        input: BootstrapInput,
    ) -> Result<BootstrapStep, String> {
        let mut bootstrap = self.0.bootstrap.lock().await;
        self.0.entered.borrow().clone().transpose()?;
        let mut step = bootstrap.handle(now, input);
        while let BootstrapStep::Save(record) = step {
            self.save(&mut bootstrap, record).await?;
            step = bootstrap.handle(now, BootstrapInput::Tick);
        }
        Ok(step)
    }

    /// Durable first, known afterwards. Runs the flush where it may block. After a failure nothing is saved any more: what
    /// the disk holds is unknown.
    async fn save(&self, bootstrap: &mut Bootstrap, record: BootstrapRecord) -> Result<(), String> {
        self.0.entered.borrow().clone().transpose()?;
        let (store, saved) = (Arc::clone(&self.0.store), record.clone());
        let saved =
            tokio::task::spawn_blocking(move || store.save(&saved).map_err(|error| error.to_string()));
        if let Err(error) = saved.await.unwrap_or_else(|error| Err(error.to_string())) {
            self.0.entered.send_replace(Some(Err(error.clone())));
            return Err(error);
        }
        match &record {
            BootstrapRecord::Intent(Intent { cluster_id, configuration }) => {
                tracing::info!(%cluster_id, voters = configuration.voters.len(), "forming a cluster");
            }
            BootstrapRecord::Membership(formed) => {
                tracing::info!(cluster_id = %formed.cluster_id, "member of a cluster");
                self.set_reason("");
                self.0.entered.send_replace(Some(Ok(())));
            }
        }
        bootstrap.saved(record);
        Ok(())
    }

    /// Makes a membership durable that was accepted just now, if one was.
    pub(super) async fn accept(
        &self,
        bootstrap: &mut Bootstrap,
        accepted: Result<Option<Formed>, ContactRefused>,
    ) -> Result<(), Status> {
        let Some(formed) = accepted.map_err(|refused| refusal(&refused))? else { return Ok(()) };
        self.save(bootstrap, BootstrapRecord::Membership(formed)).await.map_err(Status::internal)
    }

    async fn receive(
        &self,
        frames: &mut Streaming<proto::Frame>,
        connection: &PeerConnection,
    ) -> Result<(), Status> {
        let Some(first) = first_of(frames).await? else { return Ok(()) };
        self.check_route(first.route)?;
        let introduction = first.introduction.clone().unwrap_or_default();
        if introduction.name.is_empty() || introduction.name.len() > Name::BYTES_MAX {
            return Err(Status::invalid_argument("a stream's first frame must include the sender's name"));
        }
        let route = self.admit(first.route, &introduction.name, connection).await?;
        let from = NodeId(route.from);
        self.0.directory.record_whole(from, &introduction);
        let ReplicaPort { sink, peers, .. } = self.replica().await?;
        let sink = self.0.witness.recording(from, sink);
        let contact = peers.contact(from, &introduction.name);
        contact.watch(&connection.arrivals);
        let ended = contact.ended();
        tokio::select! {
            result = self.deliver_all(first, frames, &route, &sink, &contact, &connection.arrivals) => result,
            () = ended => Err(Status::unavailable("this node no longer communicates with the sender")),
        }
    }

    /// Waits until there is a replica to hand messages to.
    pub(super) async fn replica(&self) -> Result<ReplicaPort, Status> {
        let mut replica = self.0.replica.subscribe();
        let replica = replica.wait_for(Option::is_some).await;
        replica.ok().and_then(|replica| replica.clone()).ok_or_else(|| Status::unavailable("stopping"))
    }

    /// The answer to a peer. A refusal is logged, too, within limits.
    fn answer<T>(&self, what: &str, from: &str, result: Result<T, Status>) -> Result<Response<T>, Status> {
        if let Err(status) = &result {
            // This node's own refusals have no source. Errors of the connection do.
            let text = if std::error::Error::source(status).is_some() {
                format!("{what} from {from} ended: the connection was lost")
            } else {
                format!("{what} from {from} refused: {}", status.message())
            };
            if status.code() != tonic::Code::Unavailable && self.0.refusals.allows(&text) {
                tracing::warn!("{text}");
            }
        }
        result.map(Response::new)
    }

    async fn until_stopping<T>(&self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let mut stopping = self.0.stopping.subscribe();
        tokio::select! {
            result = work => result,
            _ = stopping.wait_for(|stopping| *stopping) => Err(Status::unavailable("stopping")),
        }
    }
}

impl PeerService {
    async fn deliver_all(
        &self,
        mut frame: proto::Frame,
        frames: &mut Streaming<proto::Frame>,
        route: &proto::Route,
        sink: &MessageSink,
        contact: &Contact,
        arrivals: &Arrivals,
    ) -> Result<(), Status> {
        let from = NodeId(route.from);
        let mut has_watchers = None;
        loop {
            if has_watchers.replace(frame.has_watchers) != Some(frame.has_watchers) {
                contact.report_watchers(frame.has_watchers);
            }
            let is_gone = !self.is_member(from) && self.is_removed(from);
            arrivals.note_frame();
            contact.count_bytes(prost::Message::encoded_len(&frame));
            deliver(frame, route, is_gone, sink, (contact, self.understood()))?;
            match frames.message().await? {
                Some(next) => frame = next,
                None => return Ok(()),
            }
        }
    }
}

/// Streams and questions of one connection at one time.
const HTTP2_STREAMS_MAX: u32 = 32;

/// Largest HTTP/2 frame that a peer may send, in bytes; the protocol's default of 16 KiB cuts appends into many. But a ping
/// waits for the frame before it, and must get through a link of a few Mbit/s within the keep-alive timeout.
const HTTP2_FRAME_BYTES_MAX: u32 = 128 << 10;

pub(super) fn refusal(refused: &ContactRefused) -> Status {
    Status::failed_precondition(refused.to_string())
}

#[tonic::async_trait]
impl peer_server::Peer for PeerService {
    async fn hello(
        &self,
        request: Request<proto::HelloRequest>,
    ) -> Result<Response<proto::HelloResponse>, Status> {
        let connection = connection(&request);
        let request = request.into_inner();
        if let Err(retired) = check_version(request.sender.as_ref()) {
            return self.answer(
                "hello",
                &connection.origin(),
                Err(Status::failed_precondition(retired.to_string())),
            );
        }
        let is_certified = match &request.sender {
            Some(sender) => self.is_certified(&connection, &sender.name)?,
            None => false,
        };
        let asker = proto::Route::checked(request.route)?;
        let from = NodeId(asker.from);
        let mut bootstrap = self.0.bootstrap.lock().await;
        let cluster_id = bootstrap.standing().cluster_id();
        if let Some(introduction) = &request.sender
            && connection.rights == CallerRights::All
            && cluster_id.is_some_and(|id| id.0 == asker.cluster_id)
            && (is_certified
                || self.known_name(from, bootstrap.standing()).as_ref() == Some(&introduction.name))
        {
            self.0.directory.record(from, introduction);
        }
        let nonce = request.forming.then(getrandom::u64).transpose();
        let nonce = nonce.map_err(|error| Status::internal(error.to_string()))?;
        let answer = bootstrap.on_hello(from, nonce, self.peers().map(|peers| peers.is_member(from)));
        let knows_about = self.knows_about(NodeId(request.about), &request.about_name, bootstrap.standing());
        let administrator = self.administrator();
        let removed_asker = administrator.as_ref().and_then(|known| known.removed_by(from));
        let mut members = self.configured_members();
        members.extend(answer.listed.iter().cloned());
        Ok(Response::new(proto::HelloResponse {
            member_hosts: self.hosts_of(&members),
            sender: Some(
                self.0.directory.with_own_urls(dial::introduction(&self.0.local, self.understood())),
            ),
            cluster_feature_level: administrator.map_or(0, |known| known.feature_level().0),
            testimony: self.0.witness.exchange(&request.testimony, connection.rights),
            ..proto::HelloResponse::of(HelloAnswer { knows_about, removed_asker, ..answer }, from)
        }))
    }

    async fn form(
        &self,
        request: Request<proto::FormRequest>,
    ) -> Result<Response<proto::FormResponse>, Status> {
        let connection = connection(&request);
        let proto::FormRequest { route, nonce, configuration } = request.into_inner();
        let result = self.on_form(route, nonce, &configuration, &connection).await;
        self.answer("founding", &sender(route), result.map(|()| proto::FormResponse {}))
    }

    async fn stream(
        &self,
        request: Request<Streaming<proto::Frame>>,
    ) -> Result<Response<proto::StreamEnd>, Status> {
        let connection = connection(&request);
        let mut frames = request.into_inner();
        let result = self.until_stopping(self.receive(&mut frames, &connection)).await;
        self.answer("stream", &connection.origin(), result.map(|()| proto::StreamEnd {}))
    }

    async fn offer_snapshot(
        &self,
        request: Request<proto::SnapshotHeader>,
    ) -> Result<Response<proto::SnapshotResume>, Status> {
        let connection = connection(&request);
        let header = request.into_inner();
        let result = self.on_snapshot_offer(&header, &connection).await;
        self.answer("snapshot", &sender(header.route), result)
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotChunk>>,
    ) -> Result<Response<proto::SnapshotEnd>, Status> {
        let connection = connection(&request);
        let mut chunks = request.into_inner();
        let result = self.until_stopping(self.on_snapshot(&mut chunks, &connection)).await;
        self.answer("snapshot", &connection.origin(), result)
    }

    async fn join(
        &self,
        request: Request<proto::JoinRequest>,
    ) -> Result<Response<proto::AdminResponse>, Status> {
        let connection = connection(&request);
        let request = request.into_inner();
        let call = request.call;
        if let refused @ Err(_) = self.check_level(call.as_ref(), request.feature_level) {
            return Ok(Response::new(administration::outcome_to_wire(refused)));
        }
        let peer_urls = request.peer_urls.clone();
        let joining = administration::join_from_wire(request, connection.from.map(|from| from.ip()));
        // The leader may reach the node only at a later URL. Nobody may say this of another node, or of a member that is known.
        if let (Ok(asked @ kuberaft_core::membership::AdminRequest::Join { new, .. }), Some(call), 2..) =
            (&joining, call, peer_urls.len())
            && self.0.directory.get(new.id).is_none()
        {
            self.check_asker(asked, NodeId(call.route.unwrap_or_default().from), call.forwarded, &connection)
                .await?;
            self.0.directory.record(
                new.id,
                &proto::Introduction { name: new.name.clone(), peer_urls, ..Default::default() },
            );
        }
        self.on_admin_call(call, joining, &connection).await.map(Response::new)
    }

    async fn change(
        &self,
        request: Request<proto::ChangeRequest>,
    ) -> Result<Response<proto::AdminResponse>, Status> {
        let connection = connection(&request);
        let request = request.into_inner();
        if request.feature_level.is_some_and(|level| level != self.understood().0) {
            return Err(Status::invalid_argument("the feature level is not that of this member"));
        }
        let (call, change) = (request.call, administration::change_from_wire(request));
        self.on_admin_call(call, change, &connection).await.map(Response::new)
    }

    async fn transfer(
        &self,
        request: Request<proto::TransferRequest>,
    ) -> Result<Response<proto::AdminResponse>, Status> {
        let connection = connection(&request);
        let proto::TransferRequest { call, to } = request.into_inner();
        let transfer = Ok(administration::transfer_from_wire(to));
        self.on_admin_call(call, transfer, &connection).await.map(Response::new)
    }

    async fn consult(
        &self,
        request: Request<proto::ConsultRequest>,
    ) -> Result<Response<proto::ConsultResponse>, Status> {
        let (connection, request) = (connection(&request), request.into_inner());
        self.answer("consultation", &sender(request.route), self.on_consult(request, &connection).await)
    }

    async fn fetch_values(
        &self,
        request: Request<proto::ValuesRequest>,
    ) -> Result<Response<proto::ValuesResponse>, Status> {
        let (connection, request) = (connection(&request), request.into_inner());
        self.answer(
            "request for values",
            &sender(request.route),
            self.on_fetch_values(request, &connection).await,
        )
    }

    async fn traffic(
        &self,
        request: Request<proto::ObserveRequest>,
    ) -> Result<Response<proto::TrafficReport>, Status> {
        let connection = connection(&request);
        let route = request.into_inner().route;
        self.answer("request for the traffic", &sender(route), self.on_traffic(route, &connection).await)
    }

    async fn holds(
        &self,
        request: Request<proto::HoldsRequest>,
    ) -> Result<Response<proto::HoldsResponse>, Status> {
        let connection = connection(&request);
        let request = request.into_inner();
        let from = sender(request.route);
        self.answer("request about locks", &from, self.on_holds(request, &connection).await)
    }

    type ObserveStream = BoxStream<'static, Result<proto::Report, Status>>;

    async fn observe(
        &self,
        request: Request<proto::ObserveRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let connection = connection(&request);
        let route = request.into_inner().route;
        self.answer("listening", &sender(route), self.on_observe(route, &connection).await)
    }
}

/// What is known of the connection that a request came by.
fn connection<T>(request: &Request<T>) -> PeerConnection {
    request.extensions().get::<PeerConnection>().cloned().unwrap_or_default()
}

/// For the log.
fn sender(route: Option<proto::Route>) -> String {
    format!("node {:016x}", route.unwrap_or_default().from)
}

impl PeerService {
    async fn on_form(
        &self,
        route: Option<proto::Route>,
        nonce: u64,
        configuration: &[u8],
        connection: &PeerConnection,
    ) -> Result<(), Status> {
        let route = proto::Route::checked(route)?;
        let own = self.0.local.node_id;
        if route.to != own.0 {
            return Err(refusal(&ContactRefused::WrongTarget { own, target: NodeId(route.to) }));
        }
        let configuration = Configuration::decode(configuration)
            .map_err(|error| Status::invalid_argument(format!("bad configuration: {error}")))?;
        let founder = configuration.voters.get(&NodeId(route.from));
        let (Some(founder), true) = (founder, route.cluster_id != 0) else {
            return Err(Status::invalid_argument("the founder is not a voter, or the cluster id is missing"));
        };
        let (cluster_id, from) = (ClusterId(route.cluster_id), NodeId(route.from));
        self.check_founder(cluster_id, from, &founder.name, connection).await?;
        let offered = Formed { cluster_id, configuration: Some(configuration) };
        let mut bootstrap = self.0.bootstrap.lock().await;
        let accepted = bootstrap.on_form(nonce, offered);
        self.accept(&mut bootstrap, accepted).await
    }
}

/// Serves the peer port until `shutdown` completes, then ends the open streams. Returns when all connections are
/// closed, or after the settings' `shutdown_timeout`.
///
/// # Errors
/// The server could not be set up. Nothing that a peer does ends it.
pub async fn serve_peers(
    listener: PortListener,
    service: PeerService,
    shutdown: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    let mut serving = boxed_port(listener, service.clone());
    tokio::select! {
        result = &mut serving => return result,
        () = shutdown => {}
    }
    // Ends all streams and refuses new ones.
    service.0.stopping.send_replace(true);
    serving.await
}

/// A future is compiled in the crate that awaits it, unless it is boxed. This one must be compiled here, where it is optimized.
#[inline(never)]
fn boxed_port(
    listener: PortListener,
    service: PeerService,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    Box::pin(run_port(listener, service))
}

async fn run_port(listener: PortListener, service: PeerService) -> Result<(), tonic::transport::Error> {
    let settings = &service.0.neighbours.settings;
    let peer = peer_server::PeerServer::new(service.clone())
        .max_decoding_message_size(GRPC_BYTES_MAX)
        .max_encoding_message_size(GRPC_BYTES_MAX);
    // Before the routing, so that a call that is added later is refused too.
    let peer = tower::service_fn(move |request: http::Request<tonic::body::Body>| {
        let rights =
            request.extensions().get::<PeerConnection>().map_or_default(|connection| connection.rights);
        match rights.check(request.uri().path()) {
            Ok(()) => tower::Service::call(&mut peer.clone(), request),
            Err(refusal) => Box::pin(std::future::ready(Ok(refusal.into_http()))),
        }
    });
    let incoming = incoming(listener, service.clone());
    let stopped = async || {
        // The sender lives as long as the service, which this function holds.
        let _ = service.0.stopping.subscribe().wait_for(|stopping| *stopping).await;
    };
    let server = tonic::transport::Server::builder()
        .initial_stream_window_size(settings.window_bytes)
        .initial_connection_window_size(settings.window_bytes)
        .max_frame_size(HTTP2_FRAME_BYTES_MAX)
        .max_concurrent_streams(Some(HTTP2_STREAMS_MAX))
        .http2_keepalive_interval(Some(settings.keepalive_interval))
        .http2_keepalive_timeout(Some(settings.keepalive_timeout))
        .serve_with_incoming_shutdown(peer, incoming, stopped());
    let overdue = async {
        stopped().await;
        tokio::time::sleep(settings.shutdown_timeout).await;
    };
    tokio::select! {
        result = server => result,
        () = overdue => Ok(()),
    }
}
