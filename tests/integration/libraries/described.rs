//! Uses what `docs/develop/rust-client.md` and the libraries' front pages describe without showing code, and the rest of `store`.

use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use kuberaft_client::client::{Credentials, Problem, StatusReport, WriteOutcome};
use kuberaft_client::store::{
    self, Cache, Change, Compare, Entry, Error, ErrorKind, Event, LockGuard, Observer, Op, OpResult,
    RangeRequest, Session, Snapshot, Status, StoreBuilder, Txn, TxnResponse, Watch, WatchRequest,
};
use kuberaft_client::tls::{Connector, ConnectorSettings, IdentitySettings};
use kuberaft_client::types::{Condition, IdempotencyKey, LeaseId, Password, Revision};
use kuberaft_client::{Client, ClientError, ClusterClient, Store};

type AnyResult = Result<(), Box<dyn std::error::Error>>;

fn is_shared(_: impl Clone + Send + Sync + 'static) {}

fn is_stream(_: impl Stream<Item = Result<Event, Error>>) {}

async fn connecting(identity: IdentitySettings) -> AnyResult {
    let settings =
        ConnectorSettings { ca: Some("ca.crt".into()), identity: Some(identity), ..Default::default() };
    let builder: StoreBuilder = Store::builder(["https://kv:7001"])
        .timeout(Duration::from_secs(1))
        .tls(Connector::new(&settings)?)
        .credentials(Credentials::password("ann", &Password::new("sesame"))?)
        .credentials(Credentials::token_file("token")?)
        .http1_only();
    is_shared(builder.connect().await?);
    let _: Store = Store::builder(["kv:7001"]).connect_lazily()?;
    let _: Client = Client::connect("kv:7001").await?;
    Ok(())
}

async fn keys(store: &Store, entry: &Entry) -> Result<(), Error> {
    let Entry { key, value, create_revision, mod_revision, version, lease, .. } = entry;
    let _: (String, String) = (entry.key_text().into(), entry.text().into());
    let revision: Revision = store.put("key", b"value").await?;
    let _: Option<Entry> = store.get("key").await?;
    let _: bool = store.update(entry, "value").await?;
    let _: bool = store.delete("key").await?;
    let _: u64 = store.delete_prefix("prefix/").await?;
    let Snapshot { revision, entries, .. } = store.list("prefix/").await?;
    let range: RangeRequest = store.range("prefix/").start("a").end("b").descending().keys_only();
    let _: Snapshot = range.limit(1).at(revision).await?;
    Ok(())
}

async fn transactions(store: &Store, revision: Revision, lease: LeaseId) -> Result<(), Error> {
    let _: [Compare; 10] = [
        store::exists("key"),
        store::missing("key"),
        store::version("key").is(1),
        store::version("key").is_not(1),
        store::create_revision("key").is_below(revision),
        store::mod_revision("key").is_above(revision),
        store::value("key").is("a"),
        store::value("key").is_not("a"),
        store::value("key").is_below("a"),
        store::value("key").is_above("a"),
    ];
    let writes: [Op; 2] = [store::put_with_lease("key", "value", lease), store::delete_prefix("prefix/")];
    let txn: Txn = store.txn().then(writes).otherwise([store::get_prefix("prefix/")]);
    let response: TxnResponse = txn.await?;
    let _: (bool, u64, &[OpResult]) = (response.succeeded, response.deleted(), &response.results);
    Ok(())
}

fn errors(error: &Error, cause: &ClientError, report: &StatusReport) {
    use ErrorKind::{Compacted, LeaseLost, LockLost, OutcomeUnknown, ReadsGone, Unavailable};
    matches!(error.kind(), Unavailable | OutcomeUnknown | ReadsGone | Compacted | LeaseLost | LockLost);
    let _: Option<&ClientError> = error.request_error();
    matches!(cause.outcome(), WriteOutcome::NotApplied | WriteOutcome::Unknown);
    matches!(cause, ClientError::Problem(Problem { code, .. }) if code == "no_space");
    let StatusReport { revision, .. } = report;
}

async fn watches(store: &Store, revision: Revision) -> Result<(), Error> {
    let request: WatchRequest = store.watch("key").since(revision);
    let mut watch: Watch = request.await?;
    if let Some(event) = watch.next().await {
        let _: Vec<Change> = event?.changes;
    }
    let _: (Revision, Status) = (watch.revision(), watch.status());
    is_stream(watch);

    let mut cache: Cache = store.cache("prefix/").await?;
    cache.changed().await?;
    let _: (Option<Entry>, Snapshot, Revision) = (cache.get("key"), cache.snapshot(), cache.revision());
    let mut observer: Observer = store.observe("election").await?;
    observer.changed().await?;
    let _: (Option<Entry>, Status) = (observer.leader(), observer.status());

    let status: Status = cache.status();
    let _: bool = status.is_connected();
    status.connected().await;
    Err(status.disconnected().await)
}

async fn sessions(session: Session) -> Result<(), Error> {
    let _: (LeaseId, Status, bool) = (session.lease(), session.status(), session.is_alive());
    let _: Revision = session.put("key", "value").await?;
    let _: [Error; 2] = [session.lost().await, session.ended().await];
    let _: Option<LockGuard> = session.try_lock("lock").await?;
    let guard: LockGuard = session.campaign("election", "ann").await?;
    guard.proclaim("bob").await?;
    let _: (&Entry, u64, bool) = (guard.entry(), guard.fencing_token(), guard.is_held());
    let _: Error = guard.lost().await;
    guard.unlock().await?;
    session.close().await
}

async fn cluster_client(
    shared: &ClusterClient,
    name: &IdempotencyKey,
    lease: LeaseId,
) -> Result<(), ClientError> {
    let mut cluster: ClusterClient = shared.another();
    cluster.delete(b"key", Condition::Always).await?;
    cluster.put_once(b"key", Bytes::new(), Condition::Absent, name).await?;
    cluster.put_leased_once(b"key", Bytes::new(), Condition::Present, lease, name).await?;
    cluster.put_expiring_once(b"key", Bytes::new(), Condition::Always, 60, name).await?;
    cluster.delete_once(b"key", Condition::Always, name).await?;
    cluster.delete_prefix_once(b"prefix/", name).await?;
    cluster.txn_once(&Default::default(), name).await?;
    let _: StatusReport = cluster.status().await?;
    cluster.members().await?;
    Ok(())
}

fn other_import_paths(store: kuberaft::store::Store, cluster: kuberaft::client::ClusterClient) {
    let _: (Store, ClusterClient) = (store, cluster);
}

/// The table "What the caller must do".
mod raft {
    use kuberaft_raft::{
        ApplyInput, Effect, Event, LogInput, Message, Payload, Promise, Raft, Signal, WriteOutcome,
    };

    fn effects(effect: Effect, log: LogInput, apply: ApplyInput) {
        matches!(effect, Effect::Send { .. } | Effect::Reply { .. } | Effect::Observe { .. });
        matches!(effect, Effect::ProposalFailed { .. } | Effect::ReadFailed { .. });
        matches!(effect, Effect::DropSnapshot { .. } | Effect::Halt { .. } | Effect::Removed { .. });
        matches!(log, LogInput::Append { .. } | LogInput::Acknowledge { .. } | LogInput::Load { .. });
        matches!(log, LogInput::Compact { .. } | LogInput::Install { .. });
        matches!(apply, ApplyInput::Entries { .. } | ApplyInput::Reads { .. });
        matches!(apply, ApplyInput::SendSnapshot { .. } | ApplyInput::Install { .. });
    }

    fn events(event: Event) {
        matches!(event, Event::Appended { .. } | Event::AppendFailed { .. } | Event::Loaded { .. });
        matches!(event, Event::Applied { .. } | Event::Read { .. } | Event::SnapshotTaken { .. });
        matches!(event, Event::SnapshotReceived { .. } | Event::SnapshotSent { .. });
    }

    fn messages(_: Promise, signal: Signal) {
        matches!(signal, Signal::Forward { .. });
        let _ = (Message::check, Raft::next_deadline, Payload::Noop, WriteOutcome::Unknown);
    }
}
