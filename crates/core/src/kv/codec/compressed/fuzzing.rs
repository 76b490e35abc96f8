//! What the fuzz target `compressed` runs: any bytes as an entry, as the records of a snapshot, as a frame, and as a value.

use bytes::Bytes;
use kuberaft_types::{FeatureLevel, LogIndex, LogTime};

use super::{EntryError, command_bytes, compress_entry, decode_entry, decode_outline};
use crate::kv::values::compression::{EXPANDED_BYTES_MAX, expand};
use crate::kv::{Command, Condition, Op, StateRecord, Store, Txn};

/// Nothing expands beyond what it declares, and what expands is stored and read back unchanged.
///
/// # Panics
/// It is not.
pub fn compressed(data: &[u8]) {
    let data = Bytes::copy_from_slice(data);
    as_entry(&data);
    if let Ok(records) = StateRecord::decode_all(data.clone()) {
        let bytes: usize = records.iter().map(StateRecord::size_bytes).sum();
        assert!(bytes <= data.len() + EXPANDED_BYTES_MAX);
        assert_eq!(stored(&records), data, "a record keeps its frame");
    }
    if let Some((length, frame)) = data.split_first_chunk() {
        let (length, mut value) = (usize::from(u16::from_le_bytes(*length)), Vec::new());
        let is_expanded = expand(frame, length, &mut value);
        assert!(value.capacity() <= length && (!is_expanded || value.len() == length));
    }
    let plain = entry_of(data.repeat(2).into());
    if let Some(entry) = compress_entry(&plain, 1) {
        assert_eq!(decode_entry(&entry).expect("it was just compressed").0.encode(), plain);
    }
}

fn as_entry(data: &Bytes) {
    let decoded = decode_entry(data);
    // Otherwise an entry that a replica has admitted to its log would stop it.
    assert_eq!(decode_outline(data).is_err(), matches!(decoded, Err(EntryError::Undecodable(_))));
    let Ok((submission, _)) = decoded else { return };
    assert!(submission.encode().len() <= command_bytes(data));
    let changes = applied(data);
    assert_eq!(StateRecord::decode_all(stored(&changes).into()), Ok(changes));
}

/// The changes of an entry in an empty store, with whole rows.
fn applied(entry: &Bytes) -> Vec<StateRecord> {
    let (submission, frames) = decode_entry(entry).expect("it was decoded before");
    let (mut store, mut changes) = (Store::default().with_stubs(1), Vec::new());
    let execute =
        |store: &mut Store| store.execute(FeatureLevel(0), LogIndex(1), LogTime(1), submission, &mut changes);
    // A refused entry has no changes, which is fine here.
    let _ = frames.lend(&mut store, execute);
    crate::kv::values::whole_records(changes.into_iter())
        .map(|record| record.expect("it is in memory"))
        .collect()
}

fn stored(records: &[StateRecord]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for record in records {
        record.encode_stored(&mut bytes);
    }
    bytes
}

fn entry_of(value: Bytes) -> Bytes {
    let mut txn = Txn::put("first".into(), value, Condition::Absent);
    let put = |key: &'static str, value: String| Op::Put {
        key: key.into(),
        value: Some(value.into()),
        lease: Some(kuberaft_types::LeaseId::NONE),
    };
    txn.success.extend([put("small", "value".into()), put("second", "image: nginx\n".repeat(40))]);
    Command::from(txn).encode()
}

/// An entry, its records, and a frame behind its length.
///
/// # Panics
/// Never: the samples compress.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let value: Vec<u8> =
        (0..60).flat_map(|port| format!("containerPort: {}\n", port * 37).into_bytes()).collect();
    let entry = compress_entry(&entry_of(value.clone().into()), 32).expect("it compresses");
    let frame = crate::kv::values::compression::compress(&value).expect("it compresses");
    let length = u16::try_from(value.len()).expect("it is short").to_le_bytes();
    vec![entry.to_vec(), stored(&applied(&entry)), [&length[..], &frame].concat()]
}
