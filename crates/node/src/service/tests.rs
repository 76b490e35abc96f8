//! Limits, refusals, deadlines and who may ask for what, whatever the protocol.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kuberaft_core::kv::{Action, Command, Condition, Keys, OpResult, Store, Txn};
use kuberaft_core::membership::{
    AdminError, AdminFuture, AdminOutcome, AdminReason, AdminRequest, Administrator, JoinOrigin, ToLeader,
};
use kuberaft_runtime::driver::{
    Change, Member, MemoryReplica, NewMember, Refusal, RefusalReason, ReplicaStatus, WriteOutcome,
};
use kuberaft_types::{Consistency, LogIndex, LogTime, NodeId, Revision};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::*;
use crate::ledger::Holder;

const SECOND: Duration = Duration::from_secs(1);

fn started(settings: ServiceSettings) -> (Arc<Service>, Arc<MemoryReplica>) {
    let (service, replica) = (Service::sample(settings), MemoryReplica::leader());
    service.start_on(&replica);
    (service, replica)
}

fn soon() -> Instant {
    Instant::now() + 5 * SECOND
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Command {
    Txn::put(key.into(), value.into(), Condition::Always).into()
}

async fn snapshot_of(service: &Service) -> Result<Backup<impl Sized + use<>>, RequestError> {
    service
        .maintenance
        .snapshot_by(&Permit::default(), NATIVE_FORMAT, Consistency::Linearizable, soon())
        .await
}

#[tokio::test]
async fn limits_hold_at_the_edge_and_what_is_too_large_is_not_proposed() {
    let limits = ServiceSettings { key_bytes_max: 3, value_bytes_max: 10, ..ServiceSettings::default() };
    let (service, replica) = started(limits);
    let written = service.keys.write(&Permit::default(), put("key", "0123456789"), soon()).await;
    assert!(matches!(written.unwrap().results[..], [OpResult::Put { .. }]));
    let delete = Txn::delete("long".into(), Condition::Always).into();
    for (command, code) in [
        (put("", "1"), ErrorCode::EmptyKey),
        (put("keys", "1"), ErrorCode::TooLarge),
        (put("key", "0123456789a"), ErrorCode::TooLarge),
        (delete, ErrorCode::TooLarge),
    ] {
        let error = service.keys.write(&Permit::default(), command, soon()).await.unwrap_err();
        assert_eq!((error.code, error.outcome, error.retry_after), (code, WriteOutcome::NotApplied, None));
    }
    assert_eq!(replica.proposals.load(Ordering::SeqCst), 1);
    let read = async |key: &[u8]| {
        service
            .keys
            .read(&Permit::default(), Bytes::copy_from_slice(key), None, Consistency::Linearizable, soon())
            .await
    };
    assert_eq!(read(b"key").await.unwrap().0.unwrap().value(), b"0123456789");
    assert_eq!(read(b"").await.unwrap_err().code, ErrorCode::EmptyKey);
    assert_eq!(read(b"keys").await.unwrap_err().code, ErrorCode::TooLarge);
    assert_eq!(replica.barriers.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_refusal_says_what_is_wrong_whether_it_may_be_done_and_when_to_come_again() {
    let (service, replica) = started(ServiceSettings::default());
    for (reason, code, passes) in [
        (RefusalReason::NoLeader, ErrorCode::NoLeader, true),
        (RefusalReason::NotHeard, ErrorCode::NoLeader, true),
        (RefusalReason::LeadershipLost, ErrorCode::NoLeader, true),
        (RefusalReason::NoQuorum, ErrorCode::NoQuorum, true),
        (RefusalReason::SpaceLow, ErrorCode::NoSpace, true),
        (RefusalReason::ClusterVersion, ErrorCode::ClusterVersion, true),
        (RefusalReason::Overloaded, ErrorCode::Overloaded, true),
        (RefusalReason::Timeout, ErrorCode::Timeout, false),
    ] {
        for outcome in [WriteOutcome::NotApplied, WriteOutcome::Unknown] {
            replica.refuse(Some(Refusal { reason, outcome }));
            let retry_after = passes.then_some(SECOND);
            let write = service.keys.write(&Permit::default(), put("a", "1"), soon()).await.unwrap_err();
            assert_eq!((write.code, write.outcome, write.retry_after), (code, outcome, retry_after));
            // A read never applies anything.
            let read = service
                .keys
                .read(&Permit::default(), "a".into(), None, Consistency::Linearizable, soon())
                .await
                .unwrap_err();
            assert_eq!(
                (read.code, read.outcome, read.retry_after),
                (code, WriteOutcome::NotApplied, retry_after)
            );
            let snapshot = snapshot_of(&service).await.err().unwrap();
            assert_eq!((snapshot.code, snapshot.outcome), (code, WriteOutcome::NotApplied));
        }
    }
    // Whoever takes what this node has needs no leader.
    assert_eq!(
        service.keys.read(&Permit::default(), "a".into(), None, Consistency::Stale, soon()).await.unwrap().0,
        None
    );
}

#[tokio::test]
async fn a_compressed_write_that_comes_before_its_level_is_committed_is_proposed_again_as_it_was() {
    let (service, replica) = started(ServiceSettings::default());
    Arc::make_mut(&mut replica.status.write().configuration).feature_level =
        kuberaft_core::kv::COMPRESSION_LEVEL;
    replica.refuse(Some(Refusal::not_applied(RefusalReason::ClusterVersion)));
    // This replica refuses the plain entry too, after which there is nothing left to try.
    for (value, proposals) in [(vec![7; 4_096], 2), (vec![7; 16], 1)] {
        let error = service.keys.write(&Permit::default(), put("a", value), soon()).await.unwrap_err();
        assert_eq!(
            (error.code, replica.proposals.swap(0, Ordering::SeqCst)),
            (ErrorCode::ClusterVersion, proposals)
        );
    }
}

#[tokio::test]
async fn a_named_write_waits_until_the_level_that_it_needs_is_committed() {
    let (service, replica) = started(ServiceSettings::default());
    Arc::make_mut(&mut replica.status.write().configuration).feature_level =
        kuberaft_core::kv::access::ACCESS_LEVEL;
    replica.refuse(Some(Refusal::not_applied(RefusalReason::ClusterVersion)));
    let commit = async {
        while replica.proposals.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        replica.refuse(None);
    };
    let permit = Permit::member();
    tokio::join!(service.keys.write(&permit, put("a", "1"), soon()), commit).0.unwrap();
}

#[tokio::test]
async fn a_client_can_only_shorten_its_time_and_what_is_late_is_not_proposed() {
    let (service, replica) = started(ServiceSettings::default());
    let now = Instant::now();
    let deadline = |asked| service.time(now, asked).deadline() - now;
    assert_eq!(
        [deadline(None), deadline(Some(SECOND)), deadline(Some(9 * SECOND))],
        [5, 1, 5].map(|n| n * SECOND)
    );
    let late = service.keys.write(&Permit::default(), put("a", "1"), now).await.unwrap_err();
    assert_eq!((late.code, late.outcome), (ErrorCode::Timeout, WriteOutcome::NotApplied));
    assert_eq!(
        service
            .keys
            .read(&Permit::default(), "a".into(), None, Consistency::Linearizable, now)
            .await
            .unwrap_err()
            .code,
        ErrorCode::Timeout
    );
    assert_eq!(replica.proposals.load(Ordering::SeqCst) + replica.barriers.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn before_a_replica_runs_every_request_learns_what_the_node_waits_for() {
    let service = Service::sample(ServiceSettings::default());
    service.set_waiting(Some("2 of 3 peers have not answered".into()));
    let transfer = AdminRequest::Transfer { to: None };
    for error in [
        service.keys.write(&Permit::default(), put("a", "1"), soon()).await.unwrap_err(),
        service
            .keys
            .read(&Permit::default(), "a".into(), None, Consistency::Stale, soon())
            .await
            .unwrap_err(),
        service.members.change_cluster(transfer.clone(), soon()).await.unwrap_err(),
        service.members.change_cluster_here(transfer, SECOND).await.unwrap_err(),
        snapshot_of(&service).await.err().unwrap(),
        service.maintenance.follow_events(&Holder::default(), None).err().unwrap(),
    ] {
        assert_eq!((error.code, error.outcome), (ErrorCode::NoLeader, WriteOutcome::NotApplied));
        assert_eq!(error.detail, "2 of 3 peers have not answered");
    }
}

#[tokio::test]
async fn streams_of_events_and_snapshots_are_bounded() {
    let (service, _replica) = started(ServiceSettings::default());
    let streams: Vec<_> =
        (0..1_000).map(|_| service.maintenance.follow_events(&Holder::default(), None).unwrap()).collect();
    assert_eq!(
        service.maintenance.follow_events(&Holder::default(), None).err().unwrap().code,
        ErrorCode::Overloaded
    );
    drop(streams);
    assert!(service.maintenance.follow_events(&Holder::default(), None).is_ok());
    // Nobody takes their pieces, so both are on their way.
    let backups = [snapshot_of(&service).await.ok().unwrap(), snapshot_of(&service).await.ok().unwrap()];
    assert_eq!(backups[0].cluster_id.0, 0xc1);
    assert_eq!(snapshot_of(&service).await.err().unwrap().code, ErrorCode::Overloaded);
}

#[tokio::test]
async fn a_request_waits_for_memory_until_its_deadline() {
    let settings = ServiceSettings { request_memory_bytes: 4 << 10, ..ServiceSettings::default() };
    let memory = &Service::sample(settings).request_memory;
    let all = memory.acquire(&Holder::default(), 1 << 20, soon()).await.unwrap();
    let error = memory.acquire(&Holder::default(), 1, Instant::now()).await.unwrap_err();
    assert_eq!(
        (error.code, error.outcome, error.retry_after),
        (ErrorCode::Overloaded, WriteOutcome::NotApplied, Some(SECOND))
    );
    drop(all);
    assert!(memory.acquire(&Holder::default(), 1, Instant::now()).await.is_ok());
}

#[tokio::test]
async fn small_requests_do_not_wait_behind_large_ones() {
    let settings = ServiceSettings { request_memory_bytes: 1 << 20, ..ServiceSettings::default() };
    let memory = &Service::sample(settings).request_memory;
    let _all = memory.acquire(&Holder::default(), 1 << 20, soon()).await.unwrap();
    assert!(memory.acquire(&Holder::default(), 17 << 10, Instant::now()).await.is_err());
    let mut small = Vec::new();
    while let Ok(share) = memory.acquire(&Holder::default(), 16 << 10, Instant::now()).await {
        small.push(share);
    }
    assert_eq!(small.len(), 4);
}

#[test]
fn a_node_is_ready_with_a_leader_a_majority_and_few_entries_to_apply() {
    let settings = ServiceSettings { ready_lag_entries_max: 5, ..ServiceSettings::default() };
    let service = Service::sample(settings);
    service.set_waiting(None);
    let (leader, commit_index, has_quorum) = (Some(NodeId(2)), LogIndex(5), true);
    let ready = ReplicaStatus { leader, commit_index, has_quorum, ..ReplicaStatus::sample() };
    let reasons = |status: &ReplicaStatus| service.reasons(Some(status));
    assert!(reasons(&ready).is_empty());
    let behind = ReplicaStatus { commit_index: LogIndex(6), ..ready.clone() };
    assert_eq!(reasons(&behind), ["6 committed entries are not applied yet"]);
    assert_eq!(reasons(&ReplicaStatus { leader: None, ..ready.clone() }), ["no leader is known"]);
    assert_eq!(
        reasons(&ReplicaStatus { has_quorum: false, ..ready }),
        ["no majority of the voters is responding"]
    );
}

#[tokio::test]
async fn a_member_is_found_by_its_name_and_any_node_by_its_id() {
    let (service, _replica) = started(ServiceSettings::default());
    assert_eq!(service.members.resolve("kuberaft-1"), Ok(NodeId(2)));
    assert_eq!(service.members.resolve("0000000000000009"), Ok(NodeId(9)));
    let error = service.members.resolve("nobody").unwrap_err();
    assert_eq!(error.code, ErrorCode::Administration(AdminReason::NotAMember));
}

#[test]
fn administrators_are_local_certified_or_have_a_token() {
    let service = Service::sample(ServiceSettings::default());
    let nobody = Caller { is_local: false, is_certified: false, token: None };
    let check = |caller| service.access.require_administrator(caller).map_err(|error| error.code);
    assert_eq!(check(Caller { is_local: true, ..nobody }), Ok(()));
    assert_eq!(check(Caller { is_certified: true, ..nobody }), Ok(()));
    assert_eq!(check(nobody), Err(ErrorCode::Forbidden));
    let secret = Caller { token: Some("secret"), ..nobody };
    assert_eq!(check(secret), Err(ErrorCode::Unauthenticated), "no token is known yet");
    service.verify_tokens_by(Arc::new(|token| token == "secret"));
    assert_eq!(check(secret), Ok(()));
    assert_eq!(check(Caller { token: Some("other"), ..nobody }), Err(ErrorCode::Unauthenticated));
    let open = ServiceSettings { admin_access: AdminAccess::Network, ..ServiceSettings::default() };
    assert_eq!(Service::sample(open).access.require_administrator(nobody), Ok(()));
}

/// The leader, which gives these answers, the last one first, and remembers whether an attempt came before.
struct FakeLeader(Mutex<(Vec<AdminOutcome>, Vec<bool>)>);

impl ToLeader for FakeLeader {
    fn ask_leader(&self, leader: NodeId, _: AdminRequest, again: bool, _: Duration) -> AdminFuture<'_> {
        assert_eq!(leader, NodeId(2));
        let (answers, asked) = &mut *self.0.lock();
        asked.push(again);
        let answer = answers.pop().unwrap();
        Box::pin(async { answer })
    }
}

/// What a follower tells an administrator whose leader gives these answers, and what the leader was asked.
async fn through_a_follower(mut answers: Vec<AdminOutcome>) -> (Result<LogIndex, RequestError>, Vec<bool>) {
    let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
    replica.status.write().leader = Some(NodeId(2));
    answers.reverse();
    let leader = Arc::new(FakeLeader(Mutex::new((answers, Vec::new()))));
    let to_leader = Arc::clone(&leader) as _;
    let administration = Administration { to_leader, ..Administration::alone(&replica) };
    service.serve_from(replica.handle.clone(), Arc::new(administration), sample::no_members());
    let change = Change { remove: vec![NodeId(3)], ..Change::default() };
    let outcome =
        service.members.change_cluster(AdminRequest::Change { change, expected: None }, soon()).await;
    let asked = leader.0.lock().1.clone();
    (outcome, asked)
}

#[tokio::test]
async fn a_follower_asks_its_leader_again_while_that_may_help() {
    let refused = |reason| Err(AdminError::new(reason, "why"));
    let done = Ok(LogIndex(7));
    let busy = vec![refused(AdminReason::InProgress), refused(AdminReason::NotReady), done.clone()];
    assert_eq!(through_a_follower(busy).await, (Ok(LogIndex(7)), vec![false, false, false]));
    let lost = vec![refused(AdminReason::LeadershipLost), refused(AdminReason::InProgress), done];
    assert_eq!(through_a_follower(lost).await, (Ok(LogIndex(7)), vec![false, true, true]));
    let (outcome, asked) = through_a_follower(vec![refused(AdminReason::NoVoters)]).await;
    let error = outcome.unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::Administration(AdminReason::NoVoters), WriteOutcome::NotApplied)
    );
    assert_eq!(asked, [false]);
    // The first attempt may have been done, whatever is said of the second one.
    let unclear = vec![refused(AdminReason::Timeout), refused(AdminReason::NotAMember)];
    let error = through_a_follower(unclear).await.0.unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::Administration(AdminReason::Unknown), WriteOutcome::Unknown)
    );
}

#[tokio::test]
async fn a_leader_changes_its_members_itself_and_does_nothing_twice() {
    let (service, replica) = started(ServiceSettings::default());
    let change = |change| AdminRequest::Change { change, expected: None };
    let remove = change(Change { remove: vec![NodeId(3)], ..Change::default() });
    assert_eq!(service.members.change_cluster(remove.clone(), soon()).await, Ok(LogIndex(12)));
    assert_eq!(service.members.change_cluster_here(remove, SECOND).await, Ok(LogIndex(12)));
    let promote = change(Change { promote: vec![NodeId(2)], ..Change::default() });
    let administration = Administration::alone(&replica);
    let again = administration.at_leader(promote.clone(), true, SECOND).await;
    assert_eq!(again, Ok(LogIndex(1)), "the entry of the configuration that has it");
    assert_eq!(administration.at_leader(promote, false, SECOND).await, Ok(LogIndex(12)));
    let nameless = NewMember { id: NodeId(9), name: String::new(), peer_addr: None, stays_learner: false };
    let add = change(Change { add: vec![nameless], ..Change::default() });
    assert_eq!(service.members.change_cluster(add, soon()).await.unwrap_err().code, ErrorCode::Invalid);
}

#[tokio::test]
async fn a_node_joins_unless_its_name_is_in_use() {
    let replica = MemoryReplica::leader();
    let administration = Administration::alone(&replica);
    let join = |id, name: &str| {
        let new = NewMember { id: NodeId(id), name: name.into(), peer_addr: None, stays_learner: false };
        administration.anywhere(AdminRequest::Join { new, origin: JoinOrigin::default() }, SECOND)
    };
    assert_eq!(join(1, "kuberaft-0").await, Ok(LogIndex(1)), "it is a member");
    assert_eq!(join(9, "kuberaft-0").await.unwrap_err().reason, AdminReason::NameInUse);
    // The replica takes the change, but its configuration stays as it is.
    assert_eq!(join(9, "new").await.unwrap_err().reason, AdminReason::InProgress);
    let mut configuration = (*replica.handle.status().configuration).clone();
    configuration.learners.insert(NodeId(9), Member::default());
    replica.status.write().configuration = Arc::new(configuration);
    assert_eq!(join(9, "new").await, Ok(LogIndex(1)));
}

/// A state in which `key` had each of these values.
fn state_of(values: &[&'static str]) -> Store {
    let mut store = Store::default();
    for (index, value) in (1..).zip(values) {
        store.execute_command(LogIndex(index), LogTime(index), put("key", *value), &mut Vec::new()).unwrap();
    }
    store
}

#[tokio::test]
async fn a_read_waits_while_a_snapshot_loads_and_the_node_is_not_ready() {
    let (service, replica) = started(ServiceSettings::default());
    service.keys.write(&Permit::default(), put("key", "old"), soon()).await.unwrap();
    let load = replica.begin_load().await;
    let reasons = || service.reasons(Some(&replica.handle.status()));
    assert_eq!(reasons(), [kuberaft_core::supervisor::LOADING]);
    for consistency in [Consistency::Stale, Consistency::Linearizable] {
        let deadline = Instant::now() + Duration::from_millis(20);
        assert_eq!(
            service
                .keys
                .read(&Permit::default(), "key".into(), None, consistency, deadline)
                .await
                .unwrap_err()
                .code,
            ErrorCode::Timeout
        );
    }

    let permit = Permit::default();
    let mut read = pin!(service.keys.read(
        &permit,
        "key".into(),
        None,
        Consistency::Stale,
        Instant::now() + 600 * SECOND
    ));
    assert!(read.as_mut().now_or_never().is_none());
    load.send(state_of(&["old", "new"])).unwrap();
    assert_eq!(read.await.unwrap().0.unwrap().value(), b"new");
    assert!(reasons().is_empty());
}

#[tokio::test]
async fn watches_continue_without_a_gap_after_a_snapshot_is_loaded() {
    let (service, replica) = started(ServiceSettings::default());
    let watch = |after| {
        Watch::new(service.watches.stream(Permit::default()).unwrap(), Keys::prefix(b""), after).unwrap()
    };
    let before = watch(None);
    service.keys.write(&Permit::default(), put("key", "a"), soon()).await.unwrap();
    let load = replica.begin_load().await;
    let all: &[&str] = &["a", "b", "c"];
    let mut watches = [(before, all), (watch(Some(Revision(1))), all), (watch(None), &all[1..])];
    for (watch, _) in &mut watches {
        assert!(watch.next_changes().now_or_never().is_none());
    }

    load.send(state_of(all)).unwrap();
    for (mut watch, expected) in watches {
        let mut values = Vec::new();
        while values.len() < expected.len() {
            let changes = watch.next_changes().await.unwrap().unwrap().changes;
            values.extend(changes.iter().map(|change| change.row().shared_value()));
        }
        assert_eq!(values, expected);
    }
}

#[tokio::test]
async fn a_watch_ends_if_the_loaded_snapshot_lacks_its_history_or_the_server_stops() {
    let (service, replica) = started(ServiceSettings::default());
    let watch =
        || Watch::new(service.watches.stream(Permit::default()).unwrap(), Keys::prefix(b""), None).unwrap();
    let (mut behind, mut new) = (watch(), state_of(&["a", "b", "c"]));
    new.execute_command(LogIndex(4), LogTime(4), Action::Compact(Revision(4)).into(), &mut Vec::new())
        .unwrap();
    replica.begin_load().await.send(new).unwrap();
    assert_eq!(behind.next_changes().await.unwrap_err().code, ErrorCode::Compacted);

    let (mut waiting, _load) = (watch(), replica.begin_load().await);
    let mut next = pin!(waiting.next_changes());
    assert!(next.as_mut().now_or_never().is_none());
    service.drain();
    assert_eq!(next.await.unwrap(), None);
}
