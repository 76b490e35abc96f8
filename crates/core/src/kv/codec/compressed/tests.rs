//! An entry with compressed values does what the plain one does, and no false length gets past its outline.

use kuberaft_raft::{Entry, Payload};
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision, Term};

use super::*;
use crate::kv::access::Principal;
use crate::kv::digest::mix;
use crate::kv::follow::MirroredRevision;
use crate::kv::{
    COMPRESSION_LEVEL, Command, Condition, IdempotencyKey, Row, StateRecord, is_access_change, whole_records,
};
use crate::wall_time::{WallTime, with_time};

fn text(word: &str) -> Bytes {
    word.repeat(2000 / word.len()).into()
}

fn put(key: &'static str, value: Bytes) -> Op {
    Op::Put { key: key.into(), value: Some(value), lease: Some(LeaseId::NONE) }
}

/// Both branches put the key `a`, with values of the same length.
fn mixed(condition: Condition) -> Submission {
    let noise: Vec<u8> = (0..250).flat_map(|at| mix(at).to_le_bytes()).collect();
    let nested = Txn { success: [put("nested", text("deep"))].into_iter().collect(), ..Txn::default() };
    let mut txn = Txn::put("a".into(), text("then"), condition);
    txn.success.extend([put("empty", Bytes::new()), put("noise", noise.into()), Op::Txn(nested.into())]);
    txn.failure.push(put("a", text("else")));
    let command = Command { action: txn.into(), idempotency_key: IdempotencyKey::new("once").ok() };
    Submission { principal: Some(Principal::Member), shown: Vec::new(), work: Work::Command(command) }
}

fn compressed(submission: &Submission) -> Bytes {
    compress_entry(&submission.encode(), 1024).unwrap()
}

fn applied(entry: &Bytes) -> (Store, Vec<StateRecord>) {
    let (submission, frames) = decode_entry(entry).unwrap();
    let (mut store, mut changes) = (Store::default().with_stubs(512), Vec::new());
    let execute = |store: &mut Store| {
        store.execute(COMPRESSION_LEVEL, LogIndex(1), LogTime(1), submission, &mut changes)
    };
    frames.lend(&mut store, execute).unwrap();
    (store, changes)
}

#[test]
fn the_state_is_that_of_the_plain_entry_and_only_takes_less_space() {
    for (condition, shrunk) in [(Condition::Absent, &["a", "nested"][..]), (Condition::Present, &["a"])] {
        let submission = mixed(condition);
        let ((store, changes), (plain, plain_changes)) =
            (applied(&compressed(&submission)), applied(&submission.encode()));
        assert_eq!(
            (store.hash(), store.size_bytes(), &changes),
            (plain.hash(), plain.size_bytes(), &plain_changes)
        );
        let rows = store.rows_by_revision();
        let found: Vec<_> = rows.iter().filter(|row| row.is_compressed()).map(Row::key).collect();
        assert_eq!(found, shrunk.iter().map(|key| key.as_bytes()).collect::<Vec<_>>());

        let mut bytes = Vec::new();
        whole_records(store.state_records()).for_each(|record| record.unwrap().encode_stored(&mut bytes));
        assert_eq!(bytes.len() as u64, store.stored_bytes().0 + 4 * shrunk.len() as u64);
        assert!(StateRecord::decode_all(bytes.into()).unwrap().into_iter().eq(plain.state_records()));
    }
}

#[test]
fn an_entry_needs_the_level_and_counts_as_the_plain_one() {
    let submission = mixed(Condition::Always);
    for add_time in [|data: &Bytes| data.clone(), |data: &Bytes| with_time(WallTime(7), data)] {
        let (entry, plain) = (add_time(&compressed(&submission)), add_time(&submission.encode()));
        assert!(entry.len() < plain.len() / 3);
        assert_eq!(Command::feature_level(&entry), COMPRESSION_LEVEL);
        assert_eq!(Submission::decode(&entry).as_ref(), Ok(&submission));
        let size = |data| {
            crate::consensus::entry_bytes(&Entry {
                term: Term(1),
                index: LogIndex(1),
                time: LogTime(1),
                payload: Payload::Command(data),
            })
        };
        assert_eq!(size(entry), size(plain));
    }
    let small = Command::from(Txn::put("a".into(), "a".repeat(1023).into(), Condition::Always));
    assert_eq!(compress_entry(&small.encode(), 1024), None);
    assert_eq!(Command::decode(&compress_entry(&small.encode(), 1023).unwrap()), Ok(small));
}

#[test]
fn the_revisions_that_a_secondary_copies_are_compressed_too() {
    let (create_revision, lease) = (Revision(2), LeaseId::NONE);
    let changes = vec![MirroredChange::Put {
        key: "a".into(),
        value: text("copy"),
        lease,
        create_revision,
        version: 1,
    }];
    let mirror = FollowChange::Mirror(vec![MirroredRevision { revision: Revision(2), changes }]);
    let submission =
        Submission { work: Work::Access(AccessChange::Follow(mirror.into())), ..mixed(Condition::Always) };
    let entry = compressed(&submission);
    assert!(!is_access_change(&entry));
    assert_eq!(Submission::decode(&entry), Ok(submission));
}

#[test]
fn a_changed_bit_in_a_value_never_changes_what_is_written() {
    let submission = mixed(Condition::Always);
    let entry = compressed(&submission).to_vec();
    let values_at = HEAD_BYTES + u32::from_le_bytes(entry[5..9].try_into().unwrap()) as usize;
    // Behind the place of the first value, which is as unprotected as the rest of an outline.
    let first_end = values_at + VALUE_HEAD_BYTES + usize::from(entry[values_at + 12]);
    let mut garbled = 0;
    for bit in 8 * (values_at + 4)..8 * first_end {
        let mut changed = entry.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        let changed = Bytes::from(changed);
        match decode_entry(&changed) {
            Ok((found, _)) => assert_eq!(found, submission),
            Err(EntryError::Garbled) => garbled += usize::from(decode_outline(&changed).is_ok()),
            Err(EntryError::Undecodable(error)) => assert_eq!(decode_outline(&changed), Err(error)),
        }
    }
    assert!(garbled > 100, "{garbled}");
}

#[test]
fn lengths_that_add_up_to_more_than_an_entry_are_refused_unread() {
    let plain = Command::from(Txn::put("a".into(), text("text"), Condition::Always)).encode();
    let mut entry = compress_entry(&plain, 1).unwrap().to_vec();
    let (outline_bytes, claimed) = (plain.len() - 2000, 3_000_000_000_u32);
    entry[1..5].copy_from_slice(&(claimed + u32::try_from(outline_bytes).unwrap()).to_le_bytes());
    entry[HEAD_BYTES + outline_bytes + 4..][..4].copy_from_slice(&claimed.to_le_bytes());
    assert_eq!(decode_outline(&entry.into()), Err(CommandError("compressed values with a false length")));
}

#[test]
fn records_that_expand_beyond_a_chunk_are_refused() {
    let plain = Command::from(Txn::put("a".into(), vec![0; 1 << 20].into(), Condition::Always)).encode();
    let (_, changes) = applied(&compress_entry(&plain, 1).unwrap());
    let mut record = Vec::new();
    whole_records(changes.into_iter()).for_each(|each| each.unwrap().encode_stored(&mut record));
    assert_eq!(StateRecord::decode_all(record.repeat(11).into()).map(|records| records.len()), Ok(11));
    assert!(StateRecord::decode_all(record.repeat(12).into()).is_err());
}
