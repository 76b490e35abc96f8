//! A small file of etcd, and what becomes of damaged ones.

use std::io::Read as _;

use kuberaft_core::kv::{Action, Condition, Keys, RangeRequest, Row, Store, Txn};
use kuberaft_replica::parts::snapshot::file::SnapshotReader;
use kuberaft_types::{LogIndex, LogTime, Revision};

use super::hash::{etcd_compaction_hash, etcd_hash};
use super::import::EtcdSnapshot;
use crate::EtcdTrust;
use crate::restore::error::RestoreError;

/// What `etcdctl snapshot save` wrote of an etcd 3.7.3 with leases, deletions and a compaction.
const SAVED: &[u8] = include_bytes!("saved.db");

fn open(content: &[u8], unchecked: bool) -> Result<EtcdSnapshot, RestoreError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    EtcdSnapshot::open(file.path(), EtcdTrust { skips_checksum: unchecked, ..EtcdTrust::default() }, None)
}

#[test]
fn a_snapshot_has_keys_history_and_leases() {
    let view = open(SAVED, false).unwrap().view;
    let all = view.range(&RangeRequest::new(Keys::prefix(b""))).unwrap();
    let shown = |row: &Row| format!("{row:?}");
    let found: Vec<_> = all.rows.iter().map(shown).collect();
    let expected = [
        "9.0: a = 3 (version 3 since 2)",
        "10.0: b = 2 (version 1 since 10)",
        "6.0: leased = x (version 1 since 6, lease 2040a2a6d8230907)",
        "11.0: t1 = x (version 1 since 11)",
        "11.1: t2 = y (version 1 since 11)",
    ];
    assert_eq!(found, expected);
    let changes: Vec<_> =
        view.changes(Revision(6)).unwrap().take(3).map(|change| shown(change.row())).collect();
    assert_eq!(changes, [expected[2], "7.0: gone = 1 (version 1 since 7)", "8.0: delete gone"]);
    assert_eq!((view.compact_revision(), view.lease_count()), (Revision(6), 1));
}

#[test]
fn a_damaged_file_is_an_error_and_never_more() {
    for at in (0..SAVED.len()).step_by(37) {
        let mut damaged = SAVED.to_vec();
        damaged[at] ^= 0x55;
        assert!(open(&damaged, false).is_err(), "byte {at}");
        // What was not compared with its checksum may be anything.
        if let Ok(snapshot) = open(&damaged, true) {
            let mut backup = Vec::new();
            snapshot.into_backup().unwrap().read_to_end(&mut backup).unwrap();
            let _ = SnapshotReader::open(&backup[..]).unwrap().store();
        }
    }
    for end in (0..SAVED.len()).step_by(4096) {
        assert!(open(&SAVED[..end], false).is_err(), "{end} bytes");
        let _ = open(&SAVED[..end], true);
    }
}

#[test]
fn a_compaction_to_the_deletion_of_the_last_key_has_the_hash_of_etcd() {
    let mut store = Store::default();
    for action in [
        Txn::put("a".into(), "v".into(), Condition::Always).into(),
        Action::Compact(Revision(2)),
        Txn::delete("a".into(), Condition::Always).into(),
    ] {
        store.execute_command(LogIndex(1), LogTime(0), action.into(), &mut Vec::new()).unwrap();
    }
    // What etcd 3.7.3 returns for revision 3, before and after it compacts to it.
    assert_eq!(etcd_hash(&store, Revision(3)), Ok(40_785_394));
    assert_eq!(etcd_compaction_hash(&store, Revision(3)), Ok(3_681_333_679));
}
