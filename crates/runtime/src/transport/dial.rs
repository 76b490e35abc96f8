//! One peer's outgoing stream: dialled, watched, dialled again.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::internal::resolver::{
    FALLBACK_DELAY, LookupError, connect_any, known_addresses, resolve,
};
use kuberaft_client::tls::Wire;
use kuberaft_core::membership::{Local, MemberSilence, SilenceCause};
use kuberaft_platform::tls::is_about_certificate;
use kuberaft_types::internal::Backoff;
use kuberaft_types::{ClusterId, FeatureLevel, NodeId};
use tokio::net::UnixStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};

use super::convert::GRPC_BYTES_MAX;
use super::hello::{RetiredPeer, check_version};
use super::link_task::{LinkExecutor, LinkTask};
use super::log_limit::LogLimit;
use super::outbox::Outbox;
use super::peers::PeersContext;
use super::proto::peer_client::PeerClient;
use super::proto::{self};
use super::settings::TransportSettings;
use super::tcp_socket::StreamSocket;
use crate::channel::{self, Dial};
use crate::driver::PeerNews;
use crate::listener::as_stream;
use crate::member_urls::UNIX_PREFIX;

/// From a member's name to the addresses, `host:port`, that it may have now, the likeliest first; asked before each
/// dial, which tries them in turn, the next dial beginning with the next one. The host is then looked up. Empty: none is
/// known now.
pub type Resolver = Arc<dyn Fn(&str) -> Vec<String> + Send + Sync>;

/// Why an attempt or a stream ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("no address is known for {0}")]
    NoAddress(String),
    #[error("the host of {address} does not resolve ({source})")]
    Lookup { address: String, source: LookupError },
    #[error("cannot connect to {address}: {}", innermost(source))]
    Connect { address: String, source: tonic::transport::Error },
    #[error("{0} did not respond in time")]
    Timeout(String),
    #[error("{0} accepts connections, but did not respond in time")]
    Unanswered(String),
    #[error("{}", describe(.0))]
    Status(#[from] tonic::Status),
    #[error(
        "{address} answers as node {found} instead of {expected}: it is a different node, or its data \
         directory was wiped"
    )]
    WrongNode { address: String, expected: NodeId, found: NodeId },
    #[error(
        "{address} belongs to cluster {found}, this node to {own}: one of the two has another cluster's data \
         directory, or the address is wrong"
    )]
    WrongCluster { address: String, own: ClusterId, found: ClusterId },
    #[error("the response does not identify its sender, or has no route for this Raft group")]
    Incomplete,
    #[error(transparent)]
    Retired(#[from] RetiredPeer),
    #[error("the peer closed the stream")]
    Ended,
    #[error("{0} made contact or changed its address, and is not responding at the address that was tried")]
    Moved(String),
}

/// What became of a question to a member, as far as it was not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Silence {
    /// Nothing takes connections where the member should be.
    Nobody,
    /// Packets get lost: a machine that is away, or a network that lets nothing through.
    Lost,
    /// Something takes connections there, and does not answer as this member would: a frozen process, or one that asks for
    /// other certificates.
    Unclear,
}

impl From<&DialError> for Silence {
    fn from(error: &DialError) -> Self {
        match error {
            DialError::Timeout(_) => Self::Lost,
            // A name server that fails says nothing about the member.
            DialError::NoAddress(_) | DialError::Lookup { source: LookupError::NoSuchName(_), .. } => {
                Self::Nobody
            }
            DialError::Connect { source, .. } => {
                match innermost(source).downcast_ref::<io::Error>().map(io::Error::kind) {
                    Some(io::ErrorKind::ConnectionRefused) => Self::Nobody,
                    Some(
                        io::ErrorKind::HostUnreachable
                        | io::ErrorKind::NetworkUnreachable
                        | io::ErrorKind::TimedOut,
                    ) => Self::Lost,
                    _ => Self::Unclear,
                }
            }
            _ => Self::Unclear,
        }
    }
}

impl DialError {
    /// The reason as a sentence that says what to do, where the cause is known.
    pub(super) fn explain(&self) -> String {
        match self {
            Self::Connect { address, source } => {
                let cause = innermost(source);
                let refused = cause.downcast_ref::<io::Error>();
                let explained = kuberaft_platform::tls::explain(cause).or_else(|| {
                    match refused.map(io::Error::kind) {
                    Some(io::ErrorKind::ConnectionRefused) => Some(
                        "connection refused: nothing is listening there, or a firewall rejects the \
                             connection"
                            .to_owned(),
                    ),
                    Some(io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => Some(
                        "it closed the connection immediately: only one of the two sides uses peer TLS, or \
                         the port belongs to another program"
                            .to_owned(),
                    ),
                    _ => None,
                }
                });
                explained.map_or_else(|| self.to_string(), |why| format!("{address}: {why}"))
            }
            Self::Status(status) if is_of_no_member(status) => {
                "there is no member at that address: it may be a client port; use the peer port \
                 (--peer-addr)"
                    .to_owned()
            }
            Self::Status(status) => {
                kuberaft_platform::tls::explain(innermost(status)).unwrap_or_else(|| self.to_string())
            }
            Self::Timeout(address) => {
                format!(
                    "{address} did not respond in time: the machine is down, or a firewall is dropping \
                     packets"
                )
            }
            _ => self.to_string(),
        }
    }

    /// The explanation, with the cause for programs.
    pub(super) fn silence(&self) -> MemberSilence {
        let kind = innermost(self).downcast_ref::<io::Error>().map(io::Error::kind);
        let cause = match self {
            Self::NoAddress(_) | Self::Lookup { .. } => Some(SilenceCause::Unresolved),
            Self::Timeout(_) | Self::Unanswered(_) => Some(SilenceCause::Timeout),
            Self::WrongNode { .. } | Self::WrongCluster { .. } => Some(SilenceCause::Stranger),
            Self::Status(status) if is_of_no_member(status) => Some(SilenceCause::Stranger),
            // These two are how a peer refuses a route that is not to it, and a certificate that names another member.
            Self::Status(status) if status.code() == tonic::Code::FailedPrecondition => {
                Some(SilenceCause::Stranger)
            }
            Self::Status(status) if status.code() == tonic::Code::PermissionDenied => {
                Some(SilenceCause::Certificate)
            }
            _ if kind == Some(io::ErrorKind::ConnectionRefused) => Some(SilenceCause::Refused),
            // On a local network, a machine that is off shows as this before any timeout.
            _ if matches!(kind, Some(io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable)) => {
                Some(SilenceCause::Timeout)
            }
            _ => is_about_certificate(innermost(self)).then_some(SilenceCause::Certificate),
        };
        MemberSilence { cause, why: self.explain() }
    }

    /// Of the errors at two addresses of one member the one that leaves it more open whether the member runs; the later
    /// one of two alike.
    fn or_less_clear(self, later: Self) -> Self {
        if Silence::from(&later) >= Silence::from(&self) { later } else { self }
    }
}

/// The error that started it: the outer ones say only "transport error".
fn innermost<'a>(mut error: &'a (dyn std::error::Error + 'static)) -> &'a (dyn std::error::Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}

/// Whether a status stands for an answer without gRPC in it.
fn is_of_no_member(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Unimplemented
        || status.message().starts_with("grpc-status header missing")
        || status.message().starts_with("protocol error: received message with invalid compression flag")
}

/// What the peer said, or what ended the connection: of a failed stream, tonic says only "transport error".
fn describe(status: &tonic::Status) -> String {
    if let Some(source) = std::error::Error::source(status) {
        return innermost(source).to_string();
    }
    if status.message().is_empty() { status.code().to_string() } else { status.message().to_owned() }
}

/// What the connection of a stream has, and that of a question has not.
struct StreamCarrier {
    executor: LinkExecutor,
    socket: Arc<StreamSocket>,
}

/// Connects to the node called `name`, the `attempt`th time in a row, from 0: beginning with the `attempt`th of its
/// addresses, at the first that can be connected to. Returns the client and the address used.
pub(super) async fn connect(
    name: &str,
    resolver: &Resolver,
    attempt: usize,
    settings: &TransportSettings,
) -> Result<(PeerClient<Channel>, String), DialError> {
    connect_through(None, name, resolver, attempt, settings).await
}

async fn connect_through(
    carrier: Option<&StreamCarrier>,
    name: &str,
    resolver: &Resolver,
    attempt: usize,
    settings: &TransportSettings,
) -> Result<(PeerClient<Channel>, String), DialError> {
    let mut addresses = resolver(name);
    if !addresses.is_empty() {
        let first = attempt % addresses.len();
        addresses.rotate_left(first);
    }
    let mut error = DialError::NoAddress(name.to_owned());
    for address in addresses {
        match connect_at(carrier, name, &address, settings).await {
            Ok(client) => return Ok((client, address)),
            Err(failed) => error = error.or_less_clear(failed),
        }
    }
    Err(error)
}

async fn connect_at(
    carrier: Option<&StreamCarrier>,
    name: &str,
    address: &str,
    settings: &TransportSettings,
) -> Result<PeerClient<Channel>, DialError> {
    let failed = |source| DialError::Connect { address: address.to_owned(), source };
    let (endpoint, dial) = if let Some(path) = address.strip_prefix(UNIX_PREFIX) {
        (Endpoint::from_static("http://localhost"), dial_unix(name, path, settings))
    } else {
        // Outside of the time limit, so that a slow name server does not pass for a machine that is down.
        let sockets = resolve(address)
            .await
            .map_err(|source| DialError::Lookup { address: address.to_owned(), source })?;
        let first = sockets.first().ok_or_else(|| DialError::NoAddress(name.to_owned()))?;
        (
            Endpoint::from_shared(format!("http://{first}")).map_err(failed)?,
            dial_tcp(carrier, name, address, sockets, settings),
        )
    };
    let endpoint = configure(endpoint, carrier, settings);
    let channel = timeout(settings.connect_timeout, channel::open(endpoint, dial))
        .await
        .map_err(|_| DialError::Timeout(address.to_owned()))?
        .map_err(failed)?;
    let client = PeerClient::new(channel)
        .max_decoding_message_size(GRPC_BYTES_MAX)
        .max_encoding_message_size(GRPC_BYTES_MAX);
    Ok(client)
}

fn dial_unix(name: &str, path: &str, settings: &TransportSettings) -> Dial {
    let target = (settings.tls.clone(), name.to_owned(), path.to_owned());
    Box::new(move || {
        let (tls, member, path) = target.clone();
        Box::pin(async move {
            let socket = UnixStream::connect(&path).await.map_err(|error| match error.kind() {
                // Nothing listens there, as at a closed port.
                io::ErrorKind::NotFound => io::ErrorKind::ConnectionRefused.into(),
                _ => error,
            });
            let socket = as_stream(socket?)?;
            match tls {
                Some(tls) => tls.connect(&member, socket_name(&path), socket).await,
                None => Ok(Wire::Plain(socket)),
            }
        })
    })
}

/// As in etcd, a Unix socket that is named `host:port` needs a certificate for that host.
fn socket_name(path: &str) -> &str {
    path.rsplit('/').next().filter(|name| name.contains(':')).unwrap_or("localhost")
}

/// Returns the `host:port` for whose host a member needs a certificate, if it is dialled at `address`.
#[must_use]
pub fn certified_address(address: &str) -> &str {
    address.strip_prefix(UNIX_PREFIX).map_or(address, socket_name)
}

/// Connects to one of `sockets`, and under TLS does the handshake with the member that is to be there.
fn dial_tcp(
    carrier: Option<&StreamCarrier>,
    name: &str,
    address: &str,
    sockets: Vec<SocketAddr>,
    settings: &TransportSettings,
) -> Dial {
    // Only the stream holds it, so that it cannot keep the connection open.
    let observer = carrier.map_or_default(|carrier| Arc::downgrade(&carrier.socket));
    let target = (settings.tls.clone(), name.to_owned(), address.to_owned());
    Box::new(move || {
        let (tls, member, address) = target.clone();
        let (observer, sockets) = (observer.clone(), sockets.clone());
        Box::pin(async move {
            let tcp = connect_any(sockets).await?;
            if let Some(observer) = observer.upgrade() {
                observer.attach(&tcp);
            }
            match tls {
                Some(tls) => tls.connect(&member, &address, tcp).await,
                None => Ok(Wire::Plain(tcp)),
            }
        })
    })
}

fn configure(
    mut endpoint: Endpoint,
    carrier: Option<&StreamCarrier>,
    settings: &TransportSettings,
) -> Endpoint {
    if let Some(carrier) = carrier {
        endpoint = endpoint.executor(carrier.executor.clone());
    }
    endpoint
        .connect_timeout(settings.connect_timeout)
        .initial_stream_window_size(settings.window_bytes)
        .initial_connection_window_size(settings.window_bytes)
        .http2_keep_alive_interval(settings.keepalive_interval)
        .keep_alive_timeout(settings.keepalive_timeout)
        .keep_alive_while_idle(true)
}

/// Asks a question that is to be answered at once.
pub(super) async fn ask<T>(
    address: &str,
    settings: &TransportSettings,
    question: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, DialError> {
    let answer = timeout(settings.connect_timeout, question).await;
    Ok(answer.map_err(|_| DialError::Timeout(address.to_owned()))??.into_inner())
}

/// What a node whose program understands `feature_level` says of itself.
pub(super) fn introduction(local: &Local, feature_level: FeatureLevel) -> proto::Introduction {
    proto::Introduction {
        name: local.name.clone(),
        client_addr: local.client_addr.clone(),
        peer_addr: local.peer_addr.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        feature_level: feature_level.0,
        ..proto::Introduction::default()
    }
}

/// One peer, as its dialling task sees it.
pub(super) struct DialTarget {
    pub(super) context: Arc<PeersContext>,
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) outbox: Arc<Outbox>,
    /// The peer has just made contact: it is there, so dial at once.
    pub(super) seen: Arc<Notify>,
    pub(super) sent_bytes: kuberaft_platform::metrics::IntCounter,
}

/// Decides which of a peer's addresses an attempt begins with.
struct DialOrder {
    /// The addresses at the last look.
    known: Vec<String>,
    /// The address that appeared last.
    newest: Option<String>,
    /// For [`connect`].
    attempt: usize,
}

impl DialOrder {
    fn new(target: &DialTarget) -> Self {
        Self { known: (target.context.resolver)(&target.name), newest: None, attempt: 0 }
    }

    /// Waits until the peer makes contact or gets a new address. Either can come first: Kubernetes often publishes a
    /// pod's address after its process has started.
    async fn sign_of_life(&mut self, target: &DialTarget) {
        let interval = target.context.settings.reconnect_min;
        loop {
            let has_contact = timeout(interval, target.seen.notified()).await.is_ok();
            if self.finds_new_address(target) || has_contact {
                return;
            }
        }
    }

    fn finds_new_address(&mut self, target: &DialTarget) -> bool {
        let before = std::mem::replace(&mut self.known, (target.context.resolver)(&target.name));
        let Some(new) = self.known.iter().find(|address| !before.contains(address)) else { return false };
        self.newest = Some(new.clone());
        true
    }

    /// Begins with the newest address, or else with the first one. A DNS name can lead to the old address for many seconds.
    fn restart(&mut self) {
        self.attempt =
            self.known.iter().position(|address| Some(address) == self.newest.as_ref()).unwrap_or(0);
    }
}

/// Keeps a stream to the peer until the task is aborted.
pub(super) async fn keep_connected(target: DialTarget) {
    let settings = &target.context.settings;
    let mut backoff = Backoff::between(settings.reconnect_min, settings.reconnect_max);
    let mut pause = Duration::ZERO;
    let mut order = DialOrder::new(&target);
    let log = LogLimit::default();
    loop {
        let started = Instant::now();
        let failure = stream(&target, &mut order).await.silence();
        let error = failure.why.clone();
        target.context.directory.set_failure(target.id, failure);
        if log.allows(&error) {
            tracing::warn!(peer = target.name, node_id = %target.id, "no stream to peer: {error}");
        }
        if started.elapsed() > settings.reconnect_max {
            backoff.reset();
            pause = Duration::ZERO;
        }
        tokio::select! {
            biased;
            () = order.sign_of_life(&target) => {
                order.restart();
                backoff.reset();
            }
            () = tokio::time::sleep(jittered(pause)) => {}
        }
        pause = backoff.pause();
    }
}

/// One life of the stream. Returns why it could not be opened or ended.
async fn stream(target: &DialTarget, order: &mut DialOrder) -> DialError {
    let socket = Arc::default();
    let (mut client, first, address) = match introduce_unless_moved(target, order, &socket).await {
        Ok(opened) => opened,
        Err(error) => {
            // Another address may be the right one.
            order.attempt += 1;
            return error;
        }
    };
    tracing::info!(peer = target.name, node_id = %target.id, "stream to peer opened");
    let open = Open(target);
    target.context.directory.gauges().set_outgoing(target.id, &socket);
    target.context.directory.set_connected(target.id, true);
    let sent = target.sent_bytes.clone();
    let watchers = target.context.metrics.kv_watchers.clone();
    let stale_readers = target.context.directory.6.clone();
    let complete = move |frame| {
        let frame = proto::Frame { has_watchers: watchers.get() > 0 || stale_readers.exist(), ..frame };
        sent.inc_by(prost::Message::encoded_len(&frame) as u64);
        frame
    };
    let ended = client.stream(futures_util::StreamExt::map(target.outbox.open(first), complete)).await;
    drop(open);
    tokio::spawn(report_if_gone(Arc::clone(&target.context), target.id, target.name.clone(), address));
    match ended {
        Ok(_) => DialError::Ended,
        Err(status) => status.into(),
    }
}

/// After a stream broke, finds out whether the peer's process has ended. A dying process may close its port last, and its last
/// messages may reach the core after a report, so this looks several times.
async fn report_if_gone(context: Arc<PeersContext>, id: NodeId, name: String, address: String) {
    let PeersContext { settings, directory, .. } = &*context;
    let Some(report) = &directory.3 else { return };
    let looking = async {
        for pause in [1, 4, 16, 64].map(Duration::from_millis) {
            tokio::time::sleep(pause).await;
            let connected = connect_at(None, &name, &address, settings).await;
            if connected.is_err_and(|error| error.silence().cause == Some(SilenceCause::Refused)) {
                report(id, PeerNews::Refused);
            }
        }
    };
    let _ = timeout(settings.connect_timeout, looking).await;
}

/// An open outbox; closing it reports to the sender that messages may be lost, also when the task is aborted.
struct Open<'a>(&'a DialTarget);

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.context.directory.set_connected(self.0.id, false);
        let unsent = self.0.outbox.close();
        (self.0.context.on_lost)(self.0.id, unsent);
    }
}

/// As [`introduce`], but ends soon after a sign of life of the peer. An attempt that hangs then is at an address that
/// the peer has left: packets to the address of a pod that is gone get lost, and the attempt would take all its time.
async fn introduce_unless_moved(
    target: &DialTarget,
    order: &mut DialOrder,
    socket: &Arc<StreamSocket>,
) -> Result<(PeerClient<Channel>, proto::Frame, String), DialError> {
    let mut introduced = pin!(introduce(target, order.attempt, socket));
    tokio::select! {
        introduced = &mut introduced => return introduced,
        () = order.sign_of_life(target) => {}
    }
    // If this attempt fails, the next one follows at once.
    target.seen.notify_one();
    // The first address of a name may be the silent one, and a peer that keeps calling must not keep the next from being tried.
    let has_several = order.known.iter().any(|address| known_addresses(address).is_ok_and(|count| count > 1));
    let grace =
        target.context.settings.reconnect_min + if has_several { FALLBACK_DELAY } else { Duration::ZERO };
    timeout(grace, introduced).await.map_err(|_elapsed| {
        let unresolved = |address: &String| {
            Some(DialError::Lookup { source: known_addresses(address).err()?, address: address.clone() })
        };
        order.known.iter().find_map(unresolved).unwrap_or_else(|| DialError::Moved(target.name.clone()))
    })?
}

/// Connects and makes sure that it is the right node. Returns the client, the stream's first frame, and the address.
async fn introduce(
    target: &DialTarget,
    attempt: usize,
    socket: &Arc<StreamSocket>,
) -> Result<(PeerClient<Channel>, proto::Frame, String), DialError> {
    let PeersContext { local, cluster_id, resolver, settings, directory, .. } = &*target.context;
    let (executor, task) = LinkTask::spawn();
    target.outbox.set_task(task);
    let carrier = StreamCarrier { executor, socket: Arc::clone(socket) };
    let (mut client, address) =
        connect_through(Some(&carrier), &target.name, resolver, attempt, settings).await?;
    let route = proto::Route::new(*cluster_id, local.node_id, target.id);
    let introduction = directory.with_own_urls(introduction(local, settings.feature_level));
    let hello =
        proto::HelloRequest { route: Some(route), sender: Some(introduction.clone()), ..Default::default() };
    let answer = ask(&address, settings, client.hello(hello)).await?;
    check_version(answer.sender.as_ref())?;
    let (Ok(answered), Some(peer)) = (proto::Route::checked(answer.route), answer.sender) else {
        return Err(DialError::Incomplete);
    };
    // An empty node has none yet; the stream will make it a member.
    if answered.cluster_id != 0 && answered.cluster_id != cluster_id.0 {
        let found = ClusterId(answered.cluster_id);
        return Err(DialError::WrongCluster { address, own: *cluster_id, found });
    }
    if answered.from != target.id.0 {
        let found = NodeId(answered.from);
        return Err(DialError::WrongNode { address, expected: target.id, found });
    }
    directory.record(target.id, &peer);
    let first =
        proto::Frame { route: Some(route), introduction: Some(introduction), ..proto::Frame::default() };
    Ok((client, first, address))
}

/// Between half of `pause` and all of it, so that nodes that lost each other do not dial in step.
fn jittered(pause: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX);
    pause.mul_f64(0.5 + f64::from(random) / f64::from(u32::MAX) / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_fails_names_the_first_cause_and_not_transport_error() {
        let mut status = tonic::Status::unknown("transport error");
        let alert = io::Error::other("received fatal alert: BadCertificate");
        status.set_source(Arc::new(io::Error::other(alert)));
        assert_eq!(DialError::from(status).to_string(), "received fatal alert: BadCertificate");
        let said = tonic::Status::permission_denied("you are no member");
        assert_eq!(DialError::from(said).to_string(), "you are no member");
    }

    #[test]
    fn of_several_addresses_the_least_clear_silence_counts() {
        let unresolved = |source| DialError::Lookup { address: "a:1".into(), source };
        let (nobody, lost) =
            (|| unresolved(LookupError::NoSuchName("a".into())), || DialError::Timeout("b".into()));
        for (one, other) in [(nobody(), lost()), (lost(), nobody())] {
            assert_eq!(Silence::from(&one.or_less_clear(other)), Silence::Lost);
        }
        let unclear = DialError::Unanswered("c".into());
        assert_eq!(Silence::from(&unclear.or_less_clear(lost())), Silence::Unclear);
        assert_eq!(
            DialError::NoAddress("n".into()).or_less_clear(nobody()).to_string(),
            "the host of a:1 does not resolve (no host is called a)"
        );
        // `recover` would take a member for stopped that only cannot be looked up.
        assert_eq!(Silence::from(&unresolved(LookupError::Unfinished("a".into()))), Silence::Unclear);
    }
}
