//! Each guard, by itself, stops the repair of member 1 of three.

use kuberaft_raft::{Configuration, Member};
use kuberaft_types::Term;

use super::*;

fn member(id: u64) -> (NodeId, Member) {
    (NodeId(id), Member { name: id.to_string(), peer_addr: Some("here".into()), ..Member::default() })
}

fn judge(
    record: &RepairRecord,
    change: impl FnOnce(&mut Soundness, &mut Soundness),
) -> Result<RepairAction, RepairGuard> {
    judge_at("here", record, change)
}

fn judge_at(
    address: &str,
    record: &RepairRecord,
    change: impl FnOnce(&mut Soundness, &mut Soundness),
) -> Result<RepairAction, RepairGuard> {
    let [mut leader, mut follower] = [2, 3].map(|id| Soundness {
        node_id: NodeId(id),
        version: "1".into(),
        log: LogSummary {
            term: Term(2),
            leader: Some(NodeId(2)),
            last: LogIndex(9),
            commit: LogIndex(9),
            terms: vec![LogPosition { index: LogIndex(2), term: Term(2) }],
            configuration: Configuration { voters: [1, 2, 3].map(member).into(), ..Configuration::default() },
            configuration_index: LogIndex(1),
        },
        is_sound: true,
        is_repairing: false,
        digest: Some((LogIndex(9), 7)),
        copy_bytes: 100,
        in_touch: vec![NodeId(3)],
        silent_for: BTreeMap::new(),
        followers: Vec::new(),
        verified: [(NodeId(1), 7)].into(),
        is_verifying: false,
    });
    change(&mut leader, &mut follower);
    let case = RepairCase {
        node_id: NodeId(1),
        name: "1",
        version: "1",
        peer_addr: Some(address),
        replace_after: Duration::from_mins(1),
        committed: LogPosition { index: LogIndex(8), term: Term(2) },
        room_bytes: 100,
        record,
        has_foreign_peer: false,
        new_id: NodeId(4),
        others: &[leader, follower],
        has_older_peer: false,
        planted: Planted::NONE,
    };
    case.judge(RepairTime { unix_ms: 86_400_000, idle_for: Duration::from_secs(10), ticket: Some(7) })
}

#[test]
fn each_guard_holds_by_itself() {
    let guard = |change: fn(&mut Soundness, &mut Soundness)| judge(&RepairRecord::default(), change).err();
    assert_eq!(guard(|_, _| ()), None);
    assert_eq!(
        guard(|leader, _| (leader.is_sound, leader.is_repairing) = (false, true)),
        Some(RepairGuard::OtherRepairing("2".into()))
    );
    assert_eq!(guard(|_, other| other.is_sound = false), Some(RepairGuard::NoSoundMajority));
    assert_eq!(guard(|_, other| other.digest = Some((LogIndex(9), 8))), Some(RepairGuard::NoSoundMajority));
    assert_eq!(guard(|_, other| other.version = "2".into()), Some(RepairGuard::OtherVersion));
    assert_eq!(guard(|leader, _| leader.log.last = LogIndex(7)), Some(RepairGuard::Forked(LogIndex(8))));
    assert_eq!(guard(|leader, _| leader.log.terms[0].term = Term(1)), Some(RepairGuard::Forked(LogIndex(8))));
    assert_eq!(
        guard(|leader, _| leader.in_touch.push(NodeId(1))),
        Some(RepairGuard::Running { is_certain: false })
    );
    assert_eq!(guard(|leader, _| leader.verified = [(NodeId(1), 6)].into()), Some(RepairGuard::Unverified));
    assert_eq!(guard(|leader, _| leader.copy_bytes = 101), Some(RepairGuard::NoRoom(1)));
    assert_eq!(
        guard(|leader, _| drop(leader.log.configuration.voters.pop_first())),
        Some(RepairGuard::Stranger)
    );
    assert_eq!(
        guard(|leader, _| leader.log.configuration.learners = [member(5)].into()),
        Some(RepairGuard::Busy)
    );
}

#[test]
fn a_member_is_replaced_once_a_day() {
    for (replaced_at, guard) in [(0, None), (1, Some(RepairGuard::UsedUp)), (u64::MAX, None)] {
        let mut record = RepairRecord::default();
        record.add(RepairKind::Replacement, 1, replaced_at);
        assert_eq!(judge(&record, |_, _| ()).err(), guard);
    }
}

#[test]
fn data_is_set_aside_after_the_committed_removal_and_a_used_id_is_not_taken_again() {
    let mut record = RepairRecord::default();
    record.successor = Some(NodeId(5));
    assert!(matches!(judge(&record, |_, _| ()), Ok(RepairAction::Replace { successor: NodeId(5), .. })));
    let after_removal = |index, votes| {
        judge(&record, |leader, _| {
            leader.log.configuration_index = LogIndex(index);
            let configuration = &mut leader.log.configuration;
            configuration.voters.pop_first();
            configuration.removed.insert(NodeId(1), LogIndex(9));
            if votes { &mut configuration.voters } else { &mut configuration.learners }.extend([member(5)]);
        })
    };
    let set_aside = |successor| Ok(RepairAction::SetAside { removed_by: LogIndex(9), successor });
    assert!(!after_removal(10, false).unwrap_err().is_final());
    assert_eq!(after_removal(9, false), set_aside(Some(NodeId(5))));
    assert_eq!(after_removal(9, true), set_aside(None));
}

#[test]
fn a_place_that_was_reserved_for_a_node_which_never_starts_blocks_nothing() {
    let reserved = |leader: &mut Soundness, _: &mut Soundness| {
        leader.log.configuration.learners = [member(5)].into();
        leader.silent_for.insert(NodeId(5), NEWCOMER_PATIENCE);
    };
    assert!(matches!(judge(&RepairRecord::default(), reserved), Ok(RepairAction::Replace { .. })));
}

#[test]
fn a_directory_at_another_address_waits_for_the_member_and_a_known_copy_never_takes_its_place() {
    let after = |record: &RepairRecord, away_s, has_followed: bool| {
        judge_at("elsewhere", record, |leader, _| {
            leader.silent_for.insert(NodeId(1), Duration::from_secs(away_s));
            leader.followers.extend(has_followed.then_some(NodeId(1)));
        })
    };
    let (mut record, copy) = (RepairRecord::default(), Err(RepairGuard::Running { is_certain: true }));
    assert_eq!(after(&record, 2, true), copy, "the member has run since this directory's replica stopped");
    assert_eq!(after(&record, 2, false), Err(RepairGuard::Elsewhere), "a new leader has not heard it yet");
    assert_eq!(after(&record, 59, true), Err(RepairGuard::Elsewhere));
    let Ok(RepairAction::Replace { change, .. }) = after(&record, 60, true) else {
        panic!("the disk was moved")
    };
    assert_eq!(change.add[0].peer_addr.as_deref(), Some("elsewhere"));
    record.is_copy = true;
    assert_eq!(after(&record, 600, true), copy);
}
