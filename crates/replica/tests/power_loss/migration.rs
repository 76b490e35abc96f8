//! Power loss at any moment of the migration of a data directory from an earlier format.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::Path;

use flate2::read::GzDecoder;
use kuberaft_plant::Planted;
use kuberaft_replica::parts::recovery::{StoredReplica, survivor};
use kuberaft_replica::storage::DataDir;
use kuberaft_replica::storage::data_dir::OpenedData;

use super::disk::{Disk, Luck};
use super::recorder::{self, Operation};
use super::run::options;
use super::{ALONE, temporary};

/// A member with a checkpoint, a vote, and a log that ends in an entry that is not known to be committed.
const MEMBER: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/0.1.0/d7f9d58-three-nodes/2.tar.gz");

/// Unpacks the old directory durably.
fn unpack(root: &Path) {
    let mut paths = vec![root.to_owned()];
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(MEMBER).unwrap()));
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = root.join(entry.path().unwrap().components().collect::<std::path::PathBuf>());
        if entry.header().entry_type().is_dir() {
            fs::create_dir(&path).unwrap();
        } else {
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            File::create(&path).unwrap().write_all_at(&content, 0).unwrap();
        }
        paths.push(path);
    }
    for path in paths {
        File::open(path).unwrap().sync_all().unwrap();
    }
}

fn open(root: &Path) -> DataDir {
    DataDir::open(root, "2", options(Planted::NONE), &mut |_| ControlFlow::Break(())).unwrap()
}

/// Starts on the directory, and describes all that a member must keep.
fn content(root: &Path) -> String {
    let OpenedData { identity, wal, recovered: found, state, lock: _lock } =
        OpenedData::of(open(root)).unwrap();
    let all =
        survivor(StoredReplica { node_id: identity.node_id, wal, found, state }, &BTreeSet::new()).unwrap();
    assert_eq!(all.view.get(b"late").unwrap().value(), b"in-the-log");
    assert!(all.hard_state.voted_for.is_some() && all.uncommitted() == 1);
    format!("{identity:?} {:?} {:?} {:016x}", all.hard_state, all.snapshot, all.view.hash())
}

#[test]
fn a_migration_survives_power_loss_at_every_step() {
    let _alone = ALONE.lock();
    let place = temporary();
    recorder::begin(place.path());
    unpack(place.path());
    let begun = recorder::recorded();
    drop(open(place.path()));
    let journal = recorder::end();
    let expected = content(place.path());

    let (mut disk, mut stages) = (Disk::default(), BTreeSet::new());
    for (at, operation) in journal.iter().enumerate() {
        // Just before a flush, the most is at stake. Just after one of the root, a new stage is certain to be there.
        let follows_rename = at > begun && matches!(journal[at - 1], Operation::Flush(0));
        if at >= begun && (follows_rename || matches!(operation, Operation::Flush(_))) {
            let image = temporary();
            disk.image(image.path(), &mut Luck::new(at as u64));
            stages.insert(["data", "data.new", "data.migrated"].map(|name| image.path().join(name).exists()));
            assert_eq!(content(image.path()), expected, "power lost at operation {at}");
        }
        disk.take(operation);
    }
    let all = [[true, true, false], [true, false, true], [false, false, true]];
    assert!(all.iter().all(|stage| stages.contains(stage)), "only these were interrupted: {stages:?}");
}
