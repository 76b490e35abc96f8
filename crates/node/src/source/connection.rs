//! One authenticated connection to one member of the source, and what its errors mean.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use kuberaft_backup::follow::FollowError;
use kuberaft_client::client::Endpoint;
use kuberaft_client::tls::Wire;
use kuberaft_core::kv::{RevisionError, TxnError};
use kuberaft_platform::tls::PeerSecrets;
use kuberaft_runtime::{Dial, open_channel};
use kuberaft_types::{ClusterId, Revision};
use prost::Message;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Extensions, Request, Status};
use tonic_prost::ProstCodec;

use super::snapshot::SnapshotPlace;
use super::{SourceClient, SourceKind, SourceTrouble};
use crate::etcd::etcdserverpb as pb;

/// For calls that cost the source nothing. A member that needs longer is left for the next one.
pub(super) const QUICK: Duration = Duration::from_secs(2);
/// Above the 7 s after which etcd gives up a write itself.
pub(super) const PATIENT: Duration = Duration::from_secs(10);
/// etcd closes a connection that is pinged more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Allows 160 MiB/s at a round trip of 100 ms. The connection has more, so that an unread watch blocks no other call.
const STREAM_WINDOW: u32 = 16 << 20;

/// Clones share the connection.
#[derive(Clone)]
pub struct SourceConnection {
    pub(super) channel: Channel,
    pub(super) cluster_id: ClusterId,
    pub(super) credentials: MetadataMap,
    has_failed: Arc<AtomicBool>,
    /// Locked while the member computes a hash for this follower.
    pub(super) hashing: Arc<Mutex<()>>,
    pub(super) kind: Arc<tokio::sync::OnceCell<SourceKind>>,
    pub(super) trouble: Arc<SourceTrouble>,
    pub(super) continuity: Arc<tokio::sync::OnceCell<()>>,
    /// The last read of the revision, and when it began.
    pub(super) last_read: Arc<Mutex<Option<(Instant, Revision)>>>,
    pub(super) snapshots: Arc<SnapshotPlace>,
}

type OpenError = Box<dyn Error + Send + Sync>;

async fn channel_over(stream: Wire, endpoint: &Endpoint) -> Result<Channel, OpenError> {
    // The library would reconnect by itself, possibly to another cluster, whose ID nobody has checked.
    let mut stream = Some(stream);
    let once: Dial = Box::new(move || {
        let taken = stream.take().ok_or_else(|| io::Error::other("the connection is closed"));
        Box::pin(std::future::ready(taken))
    });
    let scheme = if endpoint.is_tls { "https" } else { "http" };
    let settings = Channel::from_shared(format!("http://{}", endpoint.address))?
        .origin(format!("{scheme}://{}", endpoint.address).parse()?)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(4 * STREAM_WINDOW)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PATIENT);
    Ok(open_channel(settings, once).await?)
}

impl SourceConnection {
    pub(super) async fn open(client: &SourceClient, place: usize) -> Result<Self, String> {
        // The advice of TLS errors names the flags of client commands.
        Self::try_open(client, place)
            .await
            .map_err(|error| error.to_string().replace("--tls-", "--follow-tls-"))
    }

    async fn try_open(client: &SourceClient, place: usize) -> Result<Self, OpenError> {
        let settings = &client.settings;
        let endpoint = &settings.endpoints[place];
        let dialling = async {
            let tcp = client.addresses[place].connect_to_next(&endpoint.address.to_string()).await?;
            if !endpoint.is_tls {
                return channel_over(Wire::Plain(tcp), endpoint).await;
            }
            let tls = settings.connector()?.with_http2();
            channel_over(tls.connect(&endpoint.address.host, tcp).await?, endpoint).await
        };
        let channel = timeout(QUICK, dialling).await.map_err(|_| "connecting has timed out")??;
        let mut connection = Self {
            channel,
            cluster_id: ClusterId(0),
            credentials: MetadataMap::new(),
            has_failed: Arc::default(),
            hashing: Arc::default(),
            kind: Arc::default(),
            trouble: Arc::clone(&client.trouble),
            continuity: Arc::default(),
            last_read: Arc::default(),
            snapshots: Arc::clone(&client.snapshots),
        };
        let explain = |status: Status| match (status.message(), status.source()) {
            _ if requires_login(&status) => {
                "it requires authentication: pass --follow-user and --follow-password-file".into()
            }
            (_, Some(_)) if !endpoint.is_tls => {
                format!("{}; if it uses TLS, write https://", describe(&status))
            }
            (_, Some(_)) if settings.tls.identity.is_none() => {
                format!("{}; it may require --tls-cert and --tls-key", describe(&status))
            }
            _ => describe(&status),
        };
        let refused = |status: Status| {
            let is_denied =
                status.code() == Code::PermissionDenied || status.message().contains("authentication failed");
            client
                .trouble
                .refusals
                .fetch_add((is_denied || requires_login(&status)).into(), Ordering::Relaxed);
            explain(status)
        };
        if let Some((name, file)) = &settings.user {
            let login = pb::AuthenticateRequest {
                name: name.clone(),
                password: (client.read_password)(file)?.expose().into(),
            };
            match connection.send("/etcdserverpb.Auth/Authenticate", login, PATIENT).await {
                Ok(pb::AuthenticateResponse { token, .. }) => {
                    drop(connection.credentials.insert("token", token.parse()?));
                }
                Err(status) if status.message() == "etcdserver: authentication is not enabled" => {}
                Err(status) => return Err(refused(status).into()),
            }
        }
        if let Some(file) = &settings.secret_file {
            let bearer = format!("Bearer {}", PeerSecrets::read(file)?.administrator()?.token());
            connection.credentials.insert("authorization", bearer.parse()?);
        }
        connection.cluster_id =
            ClusterId(connection.header_at(Revision(0)).await.map_err(refused)?.cluster_id);
        Ok(connection)
    }

    pub(super) fn is_usable(&self) -> bool {
        !self.has_failed.load(Ordering::Relaxed)
    }

    pub(super) fn request<M>(&self, message: M) -> Request<M> {
        Request::from_parts(self.credentials.clone(), Extensions::default(), message)
    }

    /// Makes the cheapest linearizable read.
    pub(super) async fn header_at(&self, revision: Revision) -> Result<pb::ResponseHeader, Status> {
        let read = pb::RangeRequest {
            key: "\0".into(),
            count_only: true,
            revision: revision.0.cast_signed(),
            ..Default::default()
        };
        let response: pb::RangeResponse = self.send("/etcdserverpb.KV/Range", read, QUICK).await?;
        response.header.ok_or_else(|| Status::internal("a response lacks its header"))
    }

    pub(super) async fn send<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: Q,
        time: Duration,
    ) -> Result<A, Status> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        within(
            time,
            Box::pin(async {
                grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
                Ok(grpc
                    .unary(self.request(message), PathAndQuery::from_static(path), ProstCodec::default())
                    .await?
                    .into_inner())
            }),
        )
        .await
    }

    pub(super) async fn call<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: Q,
        time: Duration,
    ) -> Result<A, FollowError> {
        self.send(path, message, time).await.map_err(|status| self.failure(&status))
    }

    /// Classifies an error, and retires the connection if another one may do better. Calls that are under way go on.
    pub(super) fn failure(&self, status: &Status) -> FollowError {
        let error = classify(status);
        self.trouble.refusals.fetch_add(requires_login(status).into(), Ordering::Relaxed);
        // etcd applies nothing while it hashes. To leave it for that would only lead to another hash.
        let is_busy = status.code() == Code::DeadlineExceeded && self.hashing.try_lock().is_err();
        if matches!(error, FollowError::Lost(_) | FollowError::Unreachable(_)) && !is_busy {
            self.has_failed.store(true, Ordering::Relaxed);
        }
        error
    }
}

pub(super) async fn within<T>(
    time: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    timeout(time, call)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded(format!("no response within {time:?}"))))
}

fn requires_login(status: &Status) -> bool {
    status.message() == "etcdserver: user name is empty"
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |cause| (*cause).source())
}

fn describe(status: &Status) -> String {
    match causes(status).last() {
        Some(cause) => cause.to_string(),
        None if status.code() == Code::PermissionDenied => format!(
            "{}: a follower needs the role root, or --follow-secret-file at a kuberaft source",
            status.message()
        ),
        None if status.code() == Code::Unimplemented => {
            "it is not the client port of etcd 3.5 or later, or of a kuberaft with feature level 7".into()
        }
        None => status.message().to_owned(),
    }
}

/// In etcd's API, the text is what identifies an error.
fn classify(status: &Status) -> FollowError {
    use FollowError::{Delayed, Fenced, Lost, Refused, Rejected, Unreachable};
    match status.message().strip_prefix("etcdserver: ").unwrap_or_default() {
        "corrupt cluster" => Fenced,
        "key not found" => Refused(TxnError::KeyNotFound),
        "requested lease not found" => Refused(TxnError::LeaseNotFound),
        "lease already exists" => Refused(TxnError::LeaseExists),
        "mvcc: database space exceeded" => Refused(TxnError::QuotaExceeded),
        "mvcc: required revision has been compacted" => Refused(RevisionError::Compacted.into()),
        "mvcc: required revision is a future revision" => Refused(RevisionError::Future.into()),
        "too many requests" => Delayed("the source is overloaded".into()),
        // A new connection logs in again.
        "invalid auth token" | "revision of auth store is old" | "user name is empty" => {
            Unreachable(describe(status))
        }
        _ if causes(status).any(<dyn Error>::is::<tonic::ConnectError>) => Unreachable(describe(status)),
        _ if matches!(
            status.code(),
            Code::InvalidArgument
                | Code::FailedPrecondition
                | Code::PermissionDenied
                | Code::OutOfRange
                | Code::Unimplemented
        ) =>
        {
            Rejected(describe(status))
        }
        _ => Lost(describe(status)),
    }
}
