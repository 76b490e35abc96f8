//! What apply guarantees, whatever a leader proposes. The simulator covers whole promotions.

use kuberaft_types::{FeatureLevel, LeaseId, LogTime};

use super::*;
use crate::kv::access::{AccessChange, Principal};
use crate::kv::{Action, Command, FOOTPRINT_LEVEL, Keys, Submission, SubmitError, SubmitResult, Work};

fn follower() -> Store {
    Store::of(seeded(Store::default().view(), ClusterId(9), LogIndex(1)).unwrap())
}

fn submit(store: &mut Store, work: Work) -> SubmitResult {
    submit_at(FOLLOW_LEVEL, store, work)
}

fn submit_at(level: FeatureLevel, store: &mut Store, work: Work) -> SubmitResult {
    let encoded = Submission { principal: Some(Principal::Member), shown: Vec::new(), work }.encode();
    let result = store.execute(
        level,
        store.access_index().next(),
        LogTime(0),
        Submission::decode(&encoded).unwrap(),
        &mut Vec::new(),
    );
    let mut loaded = Store::at(store.revision());
    store.state_records().for_each(|record| loaded.load(record));
    assert_eq!((loaded.hash(), loaded.access()), (store.hash(), store.access()));
    result
}

fn change(store: &mut Store, change: FollowChange) -> bool {
    submit(store, Work::Access(AccessChange::Follow(change.into()))).is_ok()
}

fn created(revision: u64, keys: &[(&'static str, u64)]) -> FollowChange {
    let revision = Revision(revision);
    let put = |&(key, lease): &(&'static str, u64)| MirroredChange::Put {
        key: key.into(),
        value: "v".into(),
        lease: LeaseId(lease),
        create_revision: revision,
        version: 1,
    };
    FollowChange::Mirror(vec![MirroredRevision { revision, changes: keys.iter().map(put).collect() }])
}

#[test]
fn a_repeated_revision_is_skipped_and_a_wrong_one_stops_the_follower() {
    for (wrong, fault) in [
        (created(4, &[("b", 0)]), FollowFault::Gap(Revision(3))),
        (created(3, &[("b", 0), ("a", 0)]), FollowFault::Mismatch(Revision(3))),
    ] {
        let store = &mut follower();
        for entry in [created(2, &[("a", 0)]), created(2, &[("a", 0)]), wrong] {
            assert!(change(store, entry));
        }
        assert_eq!((store.revision(), store.len()), (Revision(2), 1));
        assert_eq!(store.access().follow().following().unwrap().fault, Some(fault));
        for refused in [
            FollowChange::Promote,
            FollowChange::Force(Revision(99)),
            FollowChange::Forward,
            created(3, &[("b", 0)]),
        ] {
            assert!(!change(store, refused));
        }
    }
}

#[test]
fn folded_deletions_make_the_same_rows() {
    for (deleted, parts) in [("abcde", 1), ("bd", 1), ("abde", 2), ("cdab", 2), ("db", 2)] {
        let mut plain = follower();
        change(&mut plain, created(2, &[("a", 0), ("b", 7), ("c", 0), ("d", 7), ("e", 0)]));
        let mut folded = plain.fork();
        let changes =
            deleted.bytes().map(|key| MirroredChange::Delete(Keys::One(vec![key].into()))).collect();
        let mut revision = MirroredRevision { revision: Revision(3), changes };
        change(&mut plain, FollowChange::Mirror(vec![revision.clone()]));
        revision.fold_deletions(&folded);
        assert_eq!(revision.changes.len(), parts, "{deleted}");
        change(&mut folded, FollowChange::Mirror(vec![revision]));
        assert_eq!((folded.hash(), folded.len()), (plain.hash(), 5 - deleted.len()), "{deleted}");
    }
}

#[test]
fn a_step_from_before_an_abort_does_nothing() {
    use FollowChange::{Abort, Promote, Step};
    let store = &mut follower();
    for entry in [
        Promote,
        Step(1, FollowStep::Prepared),
        Abort,
        Step(3, FollowStep::Unfenced),
        Promote,
        Step(5, FollowStep::Prepared),
    ] {
        assert!(change(store, entry));
    }
    assert!(!change(store, Step(2, FollowStep::Drained(Revision(1)))));
    assert!(!change(store, Step(6, FollowStep::Drained(Revision(2)))));
    assert!(change(store, Step(6, FollowStep::Drained(Revision(1)))));
    assert!(!change(store, Abort) && !store.access().follow().is_passive());
}

#[test]
fn a_follower_and_a_fenced_store_change_nothing_themselves() {
    let mut fenced = Store::default();
    submit(&mut fenced, Work::Access(AccessChange::RaiseAlarm(3))).unwrap();
    change(&mut fenced, FollowChange::Fence(1));
    for (mut store, refusal) in [(follower(), AccessError::ReadOnly), (fenced, AccessError::Fenced)] {
        let actions = [
            Action::Compact(Revision(1)),
            Action::Revoke(LeaseId(1)),
            Action::Grant { lease: LeaseId(1), ttl_seconds: 1 },
        ];
        for work in actions
            .map(|action| Work::Command(Command::from(action)))
            .into_iter()
            .chain([Work::Access(AccessChange::AddRole("r".into()))])
        {
            assert_eq!(submit(&mut store, work), Err(SubmitError::Denied { refusal, revision: Revision(1) }));
        }
    }
}

#[test]
fn a_follower_within_its_quota_has_no_alarm_from_level_12_on() {
    for (level, stays_full) in [(FOLLOW_LEVEL, true), (FOOTPRINT_LEVEL, false)] {
        let store = &mut follower();
        let set_quota = |store: &mut Store, bytes| {
            submit_at(level, store, Work::Command(Command::from(Action::SetQuota(bytes)))).unwrap();
            store.is_full()
        };
        change(store, created(2, &[("a", 0), ("b", 0)]));
        let used = store.live_bytes();
        assert!(set_quota(store, used - 1));
        assert_eq!(set_quota(store, used), stays_full, "{level:?}");
    }
}

#[test]
fn the_ttl_of_a_lease_is_read_again_after_its_first_key() {
    let store = &mut follower();
    change(store, FollowChange::Step(0, FollowStep::Leases(vec![(LeaseId(7), Some(5))])));
    assert!(!is_provisional(store.lease(LeaseId(7)).unwrap()));
    change(store, created(2, &[("a", 7)]));
    assert!(is_provisional(store.lease(LeaseId(7)).unwrap()));
}

#[test]
fn an_abridged_revision_makes_the_same_rows_and_needs_its_level() {
    let mut plain = follower();
    change(&mut plain, created(2, &[("kept", 0), ("changed", 0)]));
    let mut short = plain.fork();
    let put = |(key, value): (&'static str, &'static str)| MirroredChange::Put {
        key: key.into(),
        value: value.into(),
        lease: LeaseId(7),
        create_revision: Revision(2),
        version: 2,
    };
    let revision = MirroredRevision {
        revision: Revision(3),
        changes: [("changed", "w"), ("kept", "v")].map(put).into(),
    };
    let abridged = abridged::AbridgedRevision::new(revision.clone(), &short);
    assert_eq!(abridged.kept, [1]);
    let work = Work::Access(AccessChange::FollowAbridged(abridged.into()));
    let encoded = Submission { principal: None, shown: Vec::new(), work: work.clone() }.encode();
    assert_eq!(Command::feature_level(&encoded), abridged::ABRIDGED_LEVEL);
    change(&mut plain, FollowChange::Mirror(vec![revision]));
    for _ in 0..2 {
        submit(&mut short, work.clone()).unwrap();
        assert_eq!((short.hash(), short.revision()), (plain.hash(), Revision(3)));
    }
}

#[test]
fn empty_rows_go_with_any_alarms_and_fences_and_outlast_a_copy_of_users() {
    let alarmed = Access::default().changed(&AccessChange::RaiseAlarm(3)).unwrap();
    for (access, fences) in
        [Access::default(), alarmed].into_iter().flat_map(|it| [(it.clone(), vec![]), (it, vec![1])])
    {
        let access = access.with_etcd_remains(vec![Revision(5), Revision(9)], fences);
        assert_eq!(Access::decode(access.encode().into()).as_ref(), Ok(&access));
        assert_eq!(access.with_users_of(&Access::default()).empty_rows(), [Revision(5), Revision(9)]);
    }
}
