//! A program that knows only the released items runs a replica's parts on the real disk.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use super::{ApplyOutput, Opened, SledState, Stored, ValueFile, recover_from_disk};
use crate::kv::access::{AccessChange, AccessError};
use crate::kv::{Record, Row, Submission, Work};
use crate::raft::{self, AppendEntries, ApplyInput, Committed, Entry, HardState, Payload};
use crate::replica::Checkpointer;
use crate::replica::recovery::{RecoveredReplica, StoredReplica};
use crate::storage::files::OsFiles;
use crate::storage::wal::Options;
use crate::storage::{DataDir, Lock};
use crate::types::{
    ClusterId, Instant, IoId, LeaseId, LogIndex, LogTime, ProposalId, Revision, RowRevision, Term,
};

fn open(root: &Path) -> DataDir {
    DataDir::open(root, "one", Options::default(), &mut |_| ControlFlow::Break(())).unwrap()
}

fn start(directory: DataDir) -> (RecoveredReplica<OsFiles, SledState>, Lock) {
    let Opened { lock, identity, wal, recovered: found, state } = directory.into_parts().unwrap();
    let disk = StoredReplica { node_id: identity.node_id, wal, found, state };
    (recover_from_disk(disk, raft::Settings::default(), 1, Instant(0)).unwrap(), lock)
}

fn entry(index: u64, change: AccessChange) -> Entry {
    let command = Submission { principal: None, shown: Vec::new(), work: Work::Access(change) }.encode();
    Entry { term: Term(1), index: LogIndex(index), time: LogTime(index), payload: Payload::Command(command) }
}

#[test]
fn a_denial_is_an_answer_and_a_role_is_an_outcome_that_survives_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let entries = vec![entry(1, AccessChange::Enable), entry(2, AccessChange::AddRole("reader".into()))];
    let hard_state = HardState { term: Term(1), voted_for: None };
    let first = AppendEntries {
        io: IoId(1),
        truncate_from: None,
        hard_state,
        commit_index: LogIndex(0),
        entries: entries.clone(),
    };
    let mut directory = open(root.path());
    directory.join(ClusterId(1), Some(&first)).unwrap();
    let (mut replica, lock) = start(directory);

    let committed =
        entries.into_iter().map(|entry| Committed { proposal: Some(ProposalId(entry.index.0)), entry });
    let mut out = ApplyOutput::default();
    replica.apply.handle(vec![ApplyInput::Entries(committed.collect())], &mut out).unwrap();
    let denials: Vec<_> = out.answers.iter().map(|(_, answer)| AccessError::of(answer)).collect();
    assert_eq!(denials, [Some(AccessError::NoRootUser), None]);
    assert!(matches!(&out.changes[..], [Record::Outcome(outcome)] if outcome.is_access()));

    let changes = replica.apply.changes(out.changes, out.installed);
    let mut checkpointer = Checkpointer::new(Instant(0), Duration::ZERO, replica.apply.view_wanted());
    let written = checkpointer.work(Instant(1), [changes].into_iter(), &mut *replica.state.lock().unwrap());
    assert_eq!(written.unwrap().map(|at| at.index), Some(LogIndex(2)));
    drop((replica, lock));

    let (replica, _lock) = start(open(root.path()));
    assert_eq!((replica.checkpoint, replica.apply.store().digest()), (LogIndex(2), out.digest));
    assert!(replica.apply.store().access().roles().contains_key("reader"));
}

#[test]
fn a_stub_resolves_to_its_row() {
    let directory = tempfile::tempdir().unwrap();
    let at = RowRevision { main: Revision(2), sub: 0 };
    let row = Row::put(at, b"key", b"value", Revision(2), 1, LeaseId(0));
    let mut file = ValueFile::empty(OsFiles, directory.path());
    let stub = Stored::Stub(file.push(&row).unwrap());
    file.flush().unwrap();
    assert!(matches!(stub.record(), Record::Row(row) if row.value().is_empty()));
    assert_eq!(stub.value_bytes(), 5);
    assert_eq!(file.resolve(vec![stub], &mut Vec::new()).unwrap(), [Record::Row(row)]);
}
