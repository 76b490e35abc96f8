//! Old records, commands and segment headers whose bytes are anything.

use bytes::{BufMut, Bytes};
use crc32c::crc32c;
use kuberaft_core::kv::{Command, MigratedState, Store};
use kuberaft_raft::Snapshot;
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{LogIndex, LogPosition, LogTime, Revision, Term};

use super::backup::LegacyBackup;
use super::log::{HEADER_BYTES, decode_command, decode_header};
use super::records::decode_stored;

/// The entry and the time that the records are a state of.
const COVERED: u64 = 100;

/// Reads a header, then records as a checkpoint's and as a backup's, then commands, which are applied to what was read.
pub fn legacy(data: &[u8]) {
    let mut input = Input::new(data);
    let mut header = input.long_bytes().to_vec();
    let _ = decode_header(&header);
    header.resize(HEADER_BYTES, 0);
    header.put_u32_le(crc32c(&header));
    let _ = decode_header(&header);

    let revision = Revision(input.byte().into());
    let records = Bytes::copy_from_slice(input.long_bytes());
    let mut commands = Vec::new();
    while !input.is_empty() {
        commands.extend(decode_command(Bytes::copy_from_slice(input.long_bytes())));
    }
    let stores = [from_checkpoint(records.clone(), revision), from_backup(records, revision)];
    for store in stores.into_iter().flatten() {
        go_on(store, &commands);
    }
}

fn from_checkpoint(mut records: Bytes, revision: Revision) -> Result<Store, &'static str> {
    let mut state = MigratedState::new(revision, LogIndex(COVERED), LogTime(COVERED));
    while !records.is_empty() {
        state.add_record(decode_stored(&mut records)?)?;
    }
    state.finish()
}

fn from_backup(records: Bytes, revision: Revision) -> Result<Store, &'static str> {
    let snapshot = Snapshot {
        position: LogPosition { index: LogIndex(COVERED), term: Term(1) },
        time: LogTime(COVERED),
        configuration: std::sync::Arc::default(),
        configuration_index: LogIndex(1),
    };
    let mut backup = LegacyBackup::new(&snapshot, revision);
    backup.add(records)?;
    backup.finish().map(|(store, _)| store)
}

/// A state that was accepted takes migrated commands, and its checkpoint and its snapshot restore it.
fn go_on(mut store: Store, commands: &[Command]) {
    let mut checkpoint: Vec<_> = store.state_records().collect();
    for (index, command) in (COVERED + 1..).zip(commands) {
        assert_eq!(Command::decode(&command.encode_migrated()).as_ref(), Ok(command));
        let _ = store.execute_migrated(LogIndex(index), LogTime(index), command.clone(), &mut checkpoint);
    }
    for records in [checkpoint, store.state_records().collect()] {
        let mut again = Store::at(store.revision());
        for record in records {
            again.load(record);
        }
        assert_eq!(again.hash(), store.hash());
    }
}

/// Inputs of [`legacy`] to begin with: one with an outcome as a checkpoint has it, one as a backup has it.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let words = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let header = [&b"kuberaft\x02\0\0\0\x01\0\0\0"[..], &words(&[1, 2, 1, 1, 0, 0, 0, 1, 1, 0, 0])].concat();
    let put = [&[1][..], &words(&[1, 1, 1]), b"\x01\0\0\0\x02\0\0\0kv1"].concat();
    let deletion = [&[1][..], &words(&[2, 0, 0]), b"\x01\0\0\0\xff\xff\xff\xffj"].concat();
    let outcome = [&[2][..], &words(&[5, 5, 77]), b"\x01\0\0\0"].concat();
    let answer = [&[2][..], &words(&[2])].concat();
    let commands: [&[u8]; 3] = [
        b"\x01\x81\x03\x01\0\0\0\0\0\0\0\x01m\x01\0\0\0kv2",
        b"\x01\x81\x01\x01n\x01\0\0\0k",
        b"\x01\x02\0\x01\0\0\0k",
    ];
    let with_length = |part: &[u8]| [&u16::try_from(part.len()).unwrap_or(0).to_le_bytes(), part].concat();
    let sample = |end: [&[u8]; 2]| {
        let records = [&put[..], &deletion, &outcome, end[0], end[1]].concat();
        [with_length(&header), vec![2], with_length(&records), commands.map(with_length).concat()].concat()
    };
    vec![sample([&answer, b"o"]), sample([b"o", &answer])]
}
