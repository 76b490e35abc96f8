//! Bytes of commands and records: pinned, read back, and refused where they are malformed.

use kuberaft_types::{Condition, RowRevision};

use super::*;
use crate::kv::{Compare, CompareTarget, Filter, Keys, RangeRequest, Relation, Sort, SortBy, Txn};

fn put(condition: Condition) -> Command {
    Txn::put(Bytes::from_static(b"key"), Bytes::from_static(b"value"), condition).into()
}

fn delete(condition: Condition) -> Command {
    Txn::delete(Bytes::from_static(b"key"), condition).into()
}

fn named(name: &[u8], command: Command) -> Command {
    let name = IdempotencyKey::new(Bytes::copy_from_slice(name)).unwrap();
    Command { idempotency_key: Some(name), ..command }
}

/// Operations on several keys, in both branches.
fn mixed() -> Command {
    let key = |key: &'static str| Bytes::from_static(key.as_bytes());
    let put = |value, lease| Op::Put { key: key("a"), value, lease };
    let delete = Op::Delete(Keys::One(key("b")));
    let Txn { mut compares, .. } = Txn::delete(key("a"), Condition::ModRevision(Revision(0)));
    let targets = [
        CompareTarget::CreateRevision(Revision(3)),
        CompareTarget::Lease(LeaseId(4)),
        CompareTarget::Value(key("value")),
    ];
    for (target, relation) in targets.into_iter().zip([Relation::Less, Relation::Greater, Relation::Equal]) {
        compares.push(Compare { keys: Keys::prefix(b"a"), relation, target });
    }
    let [mod_min, mod_max, create_min, create_max] = [1, 2, 3, 4].map(Revision);
    let filter = Filter { mod_min, mod_max, create_min, create_max };
    let sort = Some(Sort { by: SortBy::Value, descending: true });
    let request =
        RangeRequest { at: Revision(5), limit: 6, filter, sort, ..RangeRequest::new(Keys::From(key("a"))) };
    let inner = Txn { success: [put(None, None)].into(), ..Txn::default() };
    let success = [
        put(Some(Bytes::new()), Some(LeaseId(0))),
        delete.clone(),
        delete.clone(),
        Op::Range(Box::new(request)),
        Op::Txn(Box::new(inner)),
    ]
    .into();
    Txn { compares, success, failure: [delete, put(None, Some(LeaseId(7)))].into() }.into()
}

/// Logs and archives of level 12 hold these bytes.
#[test]
fn a_stored_note_of_a_term_opens_and_needs_its_level() {
    let numbers = [7, 3, 6, 5, 0].map(u64::to_le_bytes);
    let stored = Bytes::from([&[1, 0, 10], numbers.as_flattened()].concat());
    let note = Action::NoteRemaining { term: Some(Term(7)), times: vec![(LeaseId(3), LogIndex(6), 5)] };
    assert_eq!(Command::decode(&stored), Ok(note.into()));
    assert_eq!(Command::feature_level(&stored), FeatureLevel(12));
}

fn lease_actions() -> [Action; 6] {
    let lease = LeaseId(3);
    [
        Action::Grant { lease, ttl_seconds: 60 },
        Action::TxnWithLease { ttl_seconds: 60, txn: nested(2) },
        Action::Revoke(lease),
        Action::Expire { term: Term(2), leases: vec![(lease, LogIndex(5)), (LeaseId(4), LogIndex(0))] },
        Action::NoteRemaining {
            term: None,
            times: vec![(lease, LogIndex(6), 5), (LeaseId(4), LogIndex(0), 0)],
        },
        Action::Renew(vec![lease, LeaseId(4)]),
    ]
}

/// Transactions within each other, so many.
fn nested(depth: usize) -> Txn {
    let txn = Txn::default();
    (1..depth).fold(txn, |txn, _| Txn { success: [Op::Txn(Box::new(txn))].into(), ..Txn::default() })
}

#[test]
fn transactions_are_within_each_other_up_to_a_limit() {
    let command = Command::from(nested(DEPTH_MAX));
    assert_eq!(Command::decode(&command.encode()), Ok(command));
    for depth in [DEPTH_MAX + 1, 100_000] {
        // Only the start of many.
        let deep = [&b"\x01\0\x01"[..], &b"\0\x04".repeat(depth)].concat();
        assert_eq!(Command::decode(&deep.into()), Err(CommandError(TOO_DEEP.text())));
    }
    let command = Command::from(nested(DEPTH_MAX + 1));
    assert_eq!(Command::decode(&command.encode()), Err(CommandError(TOO_DEEP.text())));
}

fn commands() -> Vec<Command> {
    let conditions =
        [Condition::Always, Condition::Absent, Condition::Present, Condition::ModRevision(Revision(7))];
    let plain = conditions.into_iter().flat_map(|condition| [put(condition), delete(condition)]);
    plain
        .chain([
            mixed(),
            Txn::default().into(),
            Action::Compact(Revision(7)).into(),
            Action::SetQuota(9).into(),
        ])
        .chain(lease_actions().map(Command::from))
        .flat_map(|command| [command.clone(), named(b"n", command.clone()), named(&[0xff; 64], command)])
        .collect()
}

#[test]
fn every_command_survives_the_round_trip() {
    for command in commands() {
        assert_eq!(Command::decode(&command.encode_2()), Ok(command.clone()));
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
}

#[test]
fn the_encoding_of_commands_does_not_change_between_releases() {
    let encoded = put(Condition::Always).encode();
    assert_eq!(&encoded[..], b"\x01\0\x01\0\x01\x03\0\0\0key\x05\0\0\0value\0\0\0");
    let encoded = put(Condition::ModRevision(Revision(0x0102))).encode();
    let compare = b"\x02\x01\x03\0\0\0key\0\x02\x01\0\0\0\0\0\0";
    assert_eq!(&encoded[..], [b"\x01\0\x01", &compare[..], b"\0\x01\0\0\0\0\x05\0\0\0value\0\0\0"].concat());
    assert_eq!(&delete(Condition::Always).encode()[..], b"\x01\0\x01\0\x02\x03\0\0\0key\0\0\0");
    assert_eq!(&delete(Condition::Always).encode_2()[..], b"\x02\0\0\x01\0\x02\x03\0\0\0key\0\0\0");
    let encoded = named(b"once", delete(Condition::Present)).encode();
    let compare = b"\x01\x02\x03\0\0\0key\0\0\0\0\0\0\0\0\0";
    assert_eq!(&encoded[..], [b"\x01\x04once\x01", &compare[..], b"\0\x02\0\0\0\0\0\0\0"].concat());
}

#[test]
fn decoding_shares_the_bytes() {
    let encoded = put(Condition::Always).encode();
    let Action::Txn(Txn { success, .. }) = Command::decode(&encoded).unwrap().action else { panic!("a put") };
    let [Op::Put { value, .. }] = &success[..] else { panic!("a put, not {success:?}") };
    assert_eq!(value.as_ref().unwrap().as_ptr(), encoded[encoded.len() - 8..].as_ptr());
}

/// Every truncation, and every change of one byte.
fn hostile(encoded: &[u8], mut check: impl FnMut(Bytes)) {
    for at in 0..encoded.len() {
        check(Bytes::copy_from_slice(&encoded[..at]));
        for byte in 0..=u8::MAX {
            let mut changed = encoded.to_vec();
            changed[at] = byte;
            check(changed.into());
        }
    }
}

#[test]
fn whatever_decodes_is_the_encoding_of_what_it_decodes_to() {
    let check_command = |data: Bytes| {
        if let Ok(command) = Command::decode(&data) {
            let by_level = [Command::encode, Command::encode_2, Command::encode_migrated];
            assert_eq!(by_level[usize::try_from(Command::feature_level(&data).0).unwrap()](&command), data);
        }
    };
    for command in commands() {
        hostile(&command.encode(), check_command);
        hostile(&command.encode_2(), check_command);
    }
    for record in records() {
        hostile(&encoded(&record), |data| {
            let mut rest = data.clone();
            if let Ok(record) = StateRecord::decode(&mut rest) {
                assert_eq!(encoded(&record), data[..data.len() - rest.len()]);
            }
        });
    }
}

#[test]
fn what_is_wrong_with_a_command_is_named() {
    let check = |data: &[u8], what| {
        assert_eq!(Command::decode(&Bytes::copy_from_slice(data)), Err(CommandError(what)), "{data:?}");
    };
    let delete = b"\0\x01\0\x02\x01\0\0\0k\0\0\0";
    check(b"", "cut short");
    check(&[b"\x03", &delete[..]].concat(), "unknown version");
    check(&[b"\x02\x01", &delete[..]].concat(), "unknown version");
    check(&[b"\x01", &delete[..], b"\0"].concat(), "trailing bytes after the command");
    check(b"\x01\0\x01\0\x05\x01\0\0\0k\0\0\0", "unknown kind");
    check(b"\x01\0\x01\x06\x01\x01\0\0\0k\0\0\0\0\0\0\0\0\0\0\0\0", "unknown kind");
    check(b"\x01\0\x01\x01\x05\x01\0\0\0k\0\0\0\0\0\0\0\0\0\0\0\0", "unknown kind");
    check(b"\x01\0\x01\0\x02\0\0\0\0\0\0", "empty key");
    check(b"\x01\0\x01\0\x02\x01\0\0\0k\0\x02\x01\0\0\0k\0\0\0", "a key that is encoded twice");
    check(b"\x01\0\x01\0\x02\xff\xff\xff\xffk\0\0", "cut short");
    check(b"\x01\x03no", "cut short");
    let long = [b"\x01\x41", &[b'n'; 65][..], &delete[1..]].concat();
    check(&long, "an idempotency key of an invalid length");
}

fn encoded(record: &StateRecord) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    bytes
}

fn records() -> Vec<StateRecord> {
    let at = RowRevision { main: Revision(7), sub: 1 };
    let row = Row::put(at, b"key", b"value", Revision(3), 2, LeaseId(9));
    let deleted = Row::deletion(at, b"key");
    let lease = LeaseRecord { index: LogIndex(1), id: LeaseId(2), ttl_seconds: 3, remaining_seconds: 4 };
    let did = |results| TxnResult { revision: Revision(8), unmet: None, results };
    let unmet = |found| TxnResult { unmet: Some(Revision(found)), ..did(SmallVec::new()) };
    let (put, delete) = (
        OpResult::Put { create_revision: Revision(3), version: 2, previous: None },
        OpResult::Delete { deleted: 1, previous: Vec::new() },
    );
    let results = [
        did([put.clone()].into()),
        did([delete.clone()].into()),
        did([delete, put].into()),
        unmet(0),
        unmet(5),
    ];
    let outcomes = (1..).zip(results).map(|(index, result)| {
        let (index, time, key) = (LogIndex(index), LogTime(5), Bytes::from_static(b"once"));
        StateRecord::Outcome(Remembered { index, time, key, request_hash: 11, result }.into())
    });
    let quota = QuotaRecord { index: LogIndex(1), bytes: 2, is_exceeded: true };
    [
        StateRecord::Row(row),
        StateRecord::Row(deleted),
        StateRecord::Compaction(Revision(7)),
        StateRecord::Lease(lease),
    ]
    .into_iter()
    .chain(outcomes)
    .chain([StateRecord::Quota(quota)])
    .collect()
}

#[test]
fn records_survive_the_round_trip_and_say_how_long_they_are() {
    for record in records() {
        assert_eq!(encoded(&record).len(), record.size_bytes(), "{record:?}");
    }
    let together: Vec<u8> = records().iter().flat_map(encoded).collect();
    assert_eq!(StateRecord::decode_all(together.into()), Ok(records()));
}

#[test]
fn the_encoding_of_records_does_not_change_between_releases() {
    let row = [
        &b"\x01\x07\0\0\0\0\0\0\0\x01\0\0\0\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0"[..],
        b"\x09\0\0\0\0\0\0\0\x03\0\0\0\x05\0\0\0keyvalue",
    ];
    assert_eq!(encoded(&records()[0]), row.concat());
    let head = |index| {
        [
            b"\x02",
            &[index][..],
            b"\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x0b\0\0\0\0\0\0\0\x04\0\0\0once\x08\0\0\0\0\0\0\0",
        ]
        .concat()
    };
    let put = b"\0\x01\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0";
    assert_eq!(encoded(&records()[2]), b"\x03\x07\0\0\0\0\0\0\0");
    let lease = [b"\x04", [1, 2, 3, 4].map(u64::to_le_bytes).as_flattened()].concat();
    assert_eq!(encoded(&records()[3]), lease);
    assert_eq!(encoded(&records()[4]), [&head(1)[..], put].concat());
    assert_eq!(encoded(&records()[5]), [&head(2)[..], b"\0\x02\x01\0\0\0\0\0\0\0\0"].concat());
    assert_eq!(encoded(&records()[7]), [&head(4)[..], b"\x01\0\0\0\0\0\0\0\0\0"].concat());
    assert_eq!(encoded(&records()[8]), [&head(5)[..], b"\x01\x05\0\0\0\0\0\0\0\0"].concat());
    assert_eq!(encoded(&records()[9]), b"\x05\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01");
}

#[test]
fn a_record_that_is_cut_off_anywhere_or_of_unknown_kind_is_refused() {
    for record in records() {
        let whole = encoded(&record);
        for end in 0..whole.len() {
            let cut = StateRecord::decode(&mut Bytes::copy_from_slice(&whole[..end]));
            assert_eq!(cut, Err(CUT_SHORT.text()), "{record:?} cut at {end}");
        }
    }
    assert_eq!(StateRecord::decode(&mut Bytes::from_static(b"\x7f")), Err(UnknownKind.text()));
}
