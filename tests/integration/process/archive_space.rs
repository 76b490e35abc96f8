//! An archive with less space than its retention needs.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::archive::{archived, archiver, start_archiver};
use super::archive_faults::{bases, logged, metric};
use crate::harness::{Cluster, Port, SmallDisk, noise, program, succeed, until};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 64 << 10;
const SHORTENED: &str = "it now reaches back to";

/// Writes `count` values that do not compress to four keys, and drops the history, so that a base stays small.
fn overwrite(cluster: &Cluster, count: u64) -> u64 {
    let node = &cluster.nodes[0];
    let first = until("the node has a status", || node.status()).revision.0;
    let put = |at: u64| node.put(&format!("key-{}", at % 4), noise(at + 1, VALUE_BYTES)).unwrap().revision.0;
    let revision = (first..first + count).map(put).fold(0, u64::max);
    cluster.insist(&["compact", &revision.to_string()], &[]);
    revision
}

fn bytes_below(path: &Path) -> u64 {
    // The archiver may remove a file at any time.
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)))
        .map(|(path, metadata)| if metadata.is_dir() { bytes_below(&path) } else { metadata.len() })
        .sum()
}

/// Waits until a restore from `place` gives the keys that the cluster has now.
fn until_current(cluster: &Cluster, place: &Path, flags: &[&str]) {
    let live = cluster.command(&["export"]).stdout;
    let export = [&["export", "--from", place.to_str().unwrap()], flags].concat();
    until("the newest state is restored", || (cluster.command(&export).stdout == live).then_some(()));
}

#[test]
fn an_archive_keeps_what_fits_in_max_bytes_and_says_how_far_back_that_is() {
    let cluster = Cluster::start(1);
    let directory = cluster.directory.path();
    let place = directory.join("archive");
    let port = Port::reserve();
    let flags = ["--keep-for=168h", "--max-bytes=4194304", &format!("--metrics-addr={}", port.address())];
    let mut running = archiver(&cluster, &flags);
    archived(&cluster, 1, &[]);
    for round in 0..40 {
        archived(&cluster, overwrite(&cluster, 4), &[]);
        if round == 20 {
            running.kill();
            running = archiver(&cluster, &flags);
        }
        // Bases are two seconds apart, so the newest state alone may exceed the budget until the next one.
        until("the archive is within its budget", || (bytes_below(&place) <= 4 * MIB).then_some(()));
    }
    until_current(&cluster, &place, &[]);
    assert!(logged(directory).contains(SHORTENED), "{}", logged(directory));
    assert_eq!(metric(&port, "damaged_objects_total"), Some(0));

    // The first revisions are gone, and the time that the metric names is not.
    assert!(!cluster.command(&["export", "--from=archive", "--to-revision=2"]).status.success());
    until("the earliest time is restored", || {
        let from = metric(&port, "restorable_from_timestamp_seconds")?;
        let time = format!("--to-time={}", jiff::Timestamp::from_second(from.try_into().unwrap()).unwrap());
        cluster.command(&["export", "--from=archive", &time]).status.success().then_some(())
    });
}

#[test]
fn an_archiver_recovers_on_a_full_volume_and_then_stays_clear_of_its_end() {
    let cluster = Cluster::start(1);
    let directory = cluster.directory.path();
    // Only lends its directory and its mount namespace.
    let mut host = Cluster::prepare(1, &[]);
    let host = &mut host.nodes[0];
    // Its headroom is more than one round of writes adds to the log and to a base.
    let Some(disk) = SmallDisk::hold(host, 12 * MIB) else { return };
    let to = format!("--to={}", host.data().display());
    let start = |flags: &[&str]| {
        start_archiver(program(&host.wrapper, directory), &cluster, &[&[to.as_str()], flags].concat())
    };
    let place = disk.path("");
    let write = || {
        overwrite(&cluster, 4);
        until_current(&cluster, &place, &[]);
    };

    let unlimited = start(&["--base-interval=1s"]);
    until("the volume has several bases", || {
        write();
        (logged(directory).matches("saved the base backup").count() >= 3 || disk.free_bytes() < 2 * MIB)
            .then_some(())
    });
    drop(unlimited);
    disk.fill_but(0);
    fs::remove_file(directory.join("archiver.log")).unwrap();

    let _limited = start(&["--keep-for=168h", "--max-bytes=10737418240"]);
    write();
    let recovery = logged(directory);
    disk.free();
    for _ in 0..60 {
        write();
    }
    let log = logged(directory);
    let since = &log[recovery.len()..];
    assert!(since.contains(SHORTENED) && !since.contains("No space left"), "{log}");
}

#[test]
fn an_archiver_catches_up_on_more_log_than_its_volume_holds() {
    let cluster = Cluster::start(1);
    let mut host = Cluster::prepare(1, &[]);
    let host = &mut host.nodes[0];
    let Some(disk) = SmallDisk::hold(host, 16 * MIB) else { return };
    let flags = [&format!("--to={}", host.data().display()), "--max-bytes=10Gi"];
    let start = || start_archiver(program(&host.wrapper, cluster.directory.path()), &cluster, &flags);
    let mut running = start();
    overwrite(&cluster, 4);
    until_current(&cluster, &disk.path(""), &[]);
    running.terminate();

    overwrite(&cluster, 40 * MIB / VALUE_BYTES as u64);
    let _running = start();
    until_current(&cluster, &disk.path(""), &[]);
    // A base alone would have the state above, but only the log has this one.
    overwrite(&cluster, 1);
    until_current(&cluster, &disk.path(""), &[]);
    let log = logged(cluster.directory.path());
    assert!(!log.contains("has a gap"), "{log}");
}

#[test]
fn a_budget_below_two_bases_is_reported_and_the_newest_state_stays_current() {
    let cluster = Cluster::start(1);
    let directory = cluster.directory.path();
    let port = Port::reserve();
    overwrite(&cluster, 4);
    let _running = archiver(&cluster, &["--max-bytes=300Ki", &format!("--metrics-addr={}", port.address())]);
    until("an old base has gone", || {
        overwrite(&cluster, 2);
        until_current(&cluster, &directory.join("archive"), &[]);
        logged(directory).contains(SHORTENED).then_some(())
    });
    assert!(logged(directory).contains("the archive is too small"), "{}", logged(directory));
    assert!(metric(&port, "errors_total") > Some(0));
}

#[test]
fn the_files_of_the_cluster_before_a_restore_go_only_when_space_is_short() {
    let old = Cluster::start(1);
    let place = old.directory.path().join("archive");
    let mut running = archiver(&old, &[]);
    archived(&old, 1, &[]);
    archived(&old, overwrite(&old, 16), &[]);
    running.terminate();
    let old_base = bases(old.directory.path()).remove(0);

    let mut new = Cluster::prepare(1, &[]);
    let data = format!("--data-dir={}", new.nodes[0].data().display());
    let restored = succeed(old.directory.path(), &["snapshot", "restore", "archive", "--name=1", &data]);
    let restored: Value = serde_json::from_str(&restored).unwrap();
    let of_new = format!("--cluster={}", restored["restored"]["cluster_id"].as_str().unwrap());
    new.start_all();
    let flags = [&format!("--to={}", place.display()), "--max-bytes=4Mi"];
    let _running = start_archiver(program(&[], new.directory.path()), &new, &flags);
    overwrite(&new, 1);
    until_current(&new, &place, &[&of_new]);
    assert!(old_base.exists());

    until("the old cluster has gone", || {
        overwrite(&new, 2);
        until_current(&new, &place, &[&of_new]);
        logged(new.directory.path()).contains("removed the last files of another cluster").then_some(())
    });
    assert!(!old_base.exists());
    until_current(&new, &place, &[]);
}
