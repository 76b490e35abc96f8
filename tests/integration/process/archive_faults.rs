//! The archive when its cluster goes back, its objects are damaged, or its archiver is away or stopped.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;

use super::archive::{archived, archiver, objects};
use crate::harness::{Cluster, Node, Port, exchange, fail, run, succeed, until};

pub(super) fn now() -> String {
    jiff::Timestamp::now().to_string()
}

/// The keys in the lines of an export, separated by spaces.
pub(super) fn keys(lines: &str) -> String {
    let key = |line| serde_json::from_str::<Value>(line).unwrap()["key"].as_str().unwrap().to_owned();
    lines.lines().map(key).collect::<Vec<_>>().join(" ")
}

fn export<'a>(flags: &[&'a str]) -> Vec<&'a str> {
    [&["export", "--from=archive"], flags].concat()
}

pub(super) fn restored(directory: &Path, flags: &[&str]) -> String {
    keys(&succeed(directory, &export(flags)))
}

pub(super) fn until_restored(directory: &Path, flags: &[&str], expected: &str) {
    until(format!("{flags:?} restores {expected:?}"), || {
        let output = run(directory, &export(flags));
        (output.status.success() && keys(&String::from_utf8_lossy(&output.stdout)) == expected).then_some(())
    });
}

pub(super) fn logged(directory: &Path) -> String {
    fs::read_to_string(directory.join("archiver.log")).unwrap()
}

pub(super) fn bases(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory.join("archive")).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|end| end == "snapshot")).collect();
    paths.sort();
    paths
}

pub(super) fn metric(port: &Port, name: &str) -> Option<u64> {
    let page = String::from_utf8(exchange(port, b"GET /metrics HTTP/1.0\r\n\r\n")).unwrap();
    page.lines().find_map(|line| line.strip_prefix(&format!("kuberaft_archive_{name} "))?.parse().ok())
}

/// Waits until backups get another name.
fn next_second() {
    let second = jiff::Timestamp::now().as_second();
    until("the next second", || (jiff::Timestamp::now().as_second() > second).then_some(()));
}

fn copy_volume(node: &Node, directory: &Path) {
    assert!(
        Command::new("cp").arg("-a").arg(node.data()).arg(directory.join("copy")).status().unwrap().success()
    );
}

fn put_volume_back(node: &mut Node, directory: &Path) {
    fs::remove_dir_all(node.data()).unwrap();
    fs::rename(directory.join("copy"), node.data()).unwrap();
    node.start();
    node.ready();
}

/// Starts one node, and waits until it has raised the feature level, so that all writes have a time.
pub(super) fn start_node() -> Cluster {
    let cluster = Cluster::start_with(1, &["--bcrypt-cost=4"]);
    until("the level has risen", || {
        cluster.nodes[0].status().filter(|status| status.cluster_feature_level == status.feature_level)
    });
    cluster
}

#[test]
fn a_volume_that_is_put_back_starts_a_timeline_and_both_histories_are_restored() {
    // The cluster's log is shorter than the archive in one case, and has the same index and term in the other.
    for is_watching in [true, false] {
        let mut cluster = start_node();
        let directory = &cluster.directory.path().to_owned();
        let port = Port::reserve();
        let process = archiver(&cluster, &["--metrics-addr", &port.address()]);
        archived(&cluster, 1, &[]);
        let node = &mut cluster.nodes[0];
        node.put("common", "v").unwrap();
        until_restored(directory, &[], "common");
        node.stop();
        copy_volume(node, directory);
        node.start();
        node.ready();
        node.put("lost-1", "v").unwrap();
        let abandoned = now();
        node.put("lost-2", "v").unwrap();
        until_restored(directory, &[], "common lost-1 lost-2");

        node.stop();
        if !is_watching {
            process.signal(Signal::STOP);
        }
        put_volume_back(node, directory);
        if is_watching {
            until_restored(directory, &[], "common");
        }
        node.put("new-1", "v").unwrap();
        node.put("new-2", "v").unwrap();
        process.signal(Signal::CONT);
        until_restored(directory, &[], "common new-1 new-2");

        assert_eq!((metric(&port, "rollbacks_total"), metric(&port, "timeline")), (Some(1), Some(2)));
        until_restored(directory, &["--to-revision=4", "--timeline=2"], "common new-1 new-2");
        assert_eq!(restored(directory, &["--timeline=1"]), "common lost-1 lost-2");
        assert_eq!(restored(directory, &["--to-time", &abandoned]), "common lost-1");
        assert_eq!(restored(directory, &["--to-revision=2"]), "common");
        assert!(fail(directory, &export(&["--to-revision=3"]), 2).contains("--timeline"));
        assert!(
            succeed(directory, &["snapshot", "list", "archive", "-o=table"]).contains("abandoned timeline 1")
        );
    }
}

#[test]
fn a_time_is_exact_although_the_member_restarted_while_the_archiver_was_away() {
    let mut cluster = start_node();
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    process.kill();
    let node = &mut cluster.nodes[0];
    node.put("a", "v").unwrap();
    let between = now();
    node.put("b", "v").unwrap();
    node.stop();
    let down = now();
    node.start();
    node.ready();
    node.put("c", "v").unwrap();
    let _process = archiver(&cluster, &[]);
    let directory = cluster.directory.path();
    until_restored(directory, &[], "a b c");
    assert_eq!(restored(directory, &["--to-time", &between]), "a");
    assert_eq!(restored(directory, &["--to-time", &down]), "a b");
}

#[test]
fn a_time_beyond_the_end_is_an_error_unless_the_cluster_was_idle_or_the_end_is_accepted() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("old", "v").unwrap();
    archived(&cluster, 2, &[]);
    let idle = now();
    process.terminate();
    cluster.nodes[0].put("new", "v").unwrap();
    let beyond = now();
    assert_eq!(restored(directory, &["--to-time", &idle]), "old");
    assert!(fail(directory, &export(&["--to-time", &beyond]), 1).contains("--accept-end"));
    fail(
        directory,
        &["snapshot", "restore", "archive", "--name=1", "--data-dir=no", "--to-time", &beyond],
        1,
    );
    assert!(!directory.join("no").exists());
    assert_eq!(restored(directory, &["--to-time", &beyond, "--accept-end"]), "old");
}

#[test]
fn a_damaged_newest_base_is_bypassed_and_replaced() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let mut process = archiver(&cluster, &["--base-interval=1s"]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("a", "v").unwrap();
    until("a second base", || (archived(&cluster, 2, &[]) == 2).then_some(()));
    process.terminate();
    // Only a log that ends after the base's second shows that nothing is missing.
    next_second();
    let mut process = archiver(&cluster, &[]);
    cluster.nodes[0].put("b", "v").unwrap();
    archived(&cluster, 3, &[]);
    process.terminate();
    let newest = bases(directory).pop().unwrap();
    let whole = fs::read(&newest).unwrap();
    for damaged in [&whole[..whole.len() - 20], &[]] {
        fs::write(&newest, damaged).unwrap();
        let output = run(directory, &export(&[]));
        let told = String::from_utf8(output.stderr).unwrap();
        assert_eq!(keys(&String::from_utf8(output.stdout).unwrap()), "a b", "{told}");
        assert!(
            told.contains("warning") && told.contains(newest.file_name().unwrap().to_str().unwrap()),
            "{told}"
        );
        assert_eq!(run(directory, &["snapshot", "list", "archive", "--verify"]).status.code(), Some(1));
    }
    cluster.nodes[0].put("c", "v").unwrap();
    let _process = archiver(&cluster, &[]);
    assert_eq!(archived(&cluster, 4, &[]), 4, "the newest base is a new one");
}

#[test]
fn no_reader_passes_over_a_newer_backup_that_it_cannot_read() {
    for has_log in [true, false] {
        let cluster = start_node();
        let directory = cluster.directory.path();
        let save =
            |flags: &[&str]| cluster.insist(&[&["snapshot", "save", "--to=archive"], flags].concat(), &[]);
        cluster.nodes[0].put("early", "v").unwrap();
        if has_log {
            let mut process = archiver(&cluster, &[]);
            until_restored(directory, &["--to-time", &now()], "early");
            process.terminate();
        } else {
            save(&[]);
        }
        next_second();
        cluster.nodes[0].put("late", "v").unwrap();
        save(&[]);
        assert_eq!(restored(directory, &[]), "early late");

        let newest = bases(directory).pop().unwrap();
        let whole = fs::read(&newest).unwrap();
        let without_key = b"age-encryption.org/v1\n-> X25519 ";
        for unreadable in [&whole[..whole.len() - 20], &whole[..20], without_key] {
            fs::write(&newest, unreadable).unwrap();
            for reader in [
                &["export", "--from=archive"][..],
                &["get", "early", "--from=archive"],
                &["history", "early", "--from=archive"],
                &["snapshot", "restore", "archive", "--name=1", "--data-dir=new"],
            ] {
                let told = fail(directory, reader, 1);
                assert!(told.contains("--accept-end"), "{reader:?}: {told}");
            }
            assert!(!directory.join("new").exists());
            assert_eq!(restored(directory, &["--accept-end"]), "early");
            succeed(directory, &["history", "early", "--from=archive", "--accept-end"]);
        }
    }
}

#[test]
fn no_reader_passes_over_the_end_of_a_log_that_it_cannot_read() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("early", "v").unwrap();
    until_restored(directory, &[], "early");
    cluster.nodes[0].put("late", "v").unwrap();
    process.terminate();
    let newest = objects(&directory.join("archive")).pop().unwrap();
    fs::write(&newest, "damaged").unwrap();
    assert!(fail(directory, &["history", "late", "--from=archive"], 1).contains("--accept-end"));

    // A later format has other names, also for its heartbeats.
    for file in fs::read_dir(newest.parent().unwrap()).unwrap().map(|file| file.unwrap().path()) {
        if file >= newest {
            fs::rename(&file, file.with_extension("x3.log")).unwrap();
        }
    }
    let told = fail(directory, &export(&[]), 1);
    assert!(told.contains("unknown format") && told.contains("--accept-end"), "{told}");
    assert_eq!(restored(directory, &["--accept-end"]), "early");
}

#[test]
fn the_earliest_restorable_time_stays_when_the_archiver_of_an_idle_cluster_restarts() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    cluster.nodes[0].put("a", "v").unwrap();
    let reported = [(); 2].map(|()| {
        let (port, began) = (Port::reserve(), jiff::Timestamp::now().as_second().unsigned_abs());
        let mut process = archiver(&cluster, &["--base-interval=1s", "--metrics-addr", &port.address()]);
        until_restored(directory, &["--to-time", &now()], "a");
        until("it has taken later bases", || {
            metric(&port, "base_timestamp_seconds").filter(|taken| *taken > began + 2)
        });
        let from = metric(&port, "restorable_from_timestamp_seconds").unwrap();
        process.terminate();
        from
    });
    assert_eq!(reported[0], reported[1]);
    let earliest = jiff::Timestamp::from_second(reported[1].cast_signed()).unwrap().to_string();
    assert_eq!(restored(directory, &["--to-time", &earliest]), "a");
}

#[test]
fn a_running_archiver_finds_damaged_and_lost_objects_and_repairs_the_archive() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let port = Port::reserve();
    let _process = archiver(&cluster, &["--metrics-addr", &port.address()]);
    archived(&cluster, 1, &[]);
    let harms: [fn(&Path); 2] = [
        |object| fs::write(object, vec![0; fs::read(object).unwrap().len()]).unwrap(),
        |object| fs::remove_file(object).unwrap(),
    ];
    for (count, harm) in (1..).zip(harms) {
        let revision = cluster.nodes[0].put("key", "v").unwrap().revision.0;
        until_restored(directory, &["--to-time", &now()], "key");
        harm(&objects(&directory.join("archive")).pop().unwrap());
        until("the damage is counted", || {
            metric(&port, "damaged_objects_total").filter(|found| *found == count)
        });
        until("a new base", || (archived(&cluster, revision, &[]) == revision).then_some(()));
        assert_eq!(restored(directory, &[]), "key");
    }
    let verified = run(directory, &["snapshot", "list", "archive", "--verify"]);
    let told = String::from_utf8(verified.stderr).unwrap();
    assert!(
        !verified.status.success() && told.contains("damaged") && told.contains("lacks entries"),
        "{told}"
    );
}

#[test]
fn a_stopped_archiver_asks_another_member_or_fails() {
    let mut cluster = Cluster::start(3);
    let directory = &cluster.directory.path().to_owned();
    let process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    process.signal(Signal::STOP);
    cluster.nodes[0].stop();
    cluster.insist(&["put", "last", "v"], &[]);
    process.signal(Signal::TERM);
    process.signal(Signal::CONT);
    assert!(process.output().status.success(), "{}", logged(directory));
    assert_eq!(restored(directory, &[]), "last");

    let process = archiver(&cluster, &[]);
    until_restored(directory, &["--to-time", &now()], "last");
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    process.signal(Signal::TERM);
    assert_eq!(process.output().status.code(), Some(1));
    assert!(logged(directory).contains("the latest writes may be missing"));
}

#[test]
fn the_retention_of_backups_leaves_the_bases_of_an_archive() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let _process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("a", "v").unwrap();
    archived(&cluster, 2, &[]);
    let second = jiff::Timestamp::now().as_second();
    until("backups get another name", || (jiff::Timestamp::now().as_second() > second).then_some(()));
    let url = format!("file://{}/archive", directory.display());
    let saved = cluster.command(&["snapshot", "save", "--to", &url, "--keep=1"]);
    let told = String::from_utf8(saved.stderr).unwrap();
    assert!(saved.status.success() && told.contains("1 of the expired backups stay"), "{told}");
    assert_eq!(succeed(directory, &["export", "--from", &url, "--to-revision=1"]), "");
}

#[test]
fn the_retention_of_backups_leaves_a_base_that_the_log_has_yet_to_reach() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    process.terminate();
    for file in fs::read_dir(directory.join("archive"))
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|path| path.is_file())
    {
        fs::remove_file(file).unwrap();
    }
    // The first of these is where an archiver would have put the base that its log lacks. The second is an ordinary backup.
    let url = format!("file://{}/archive", directory.display());
    for value in ["base", "expired", "newest"] {
        cluster.nodes[0].put("a", value).unwrap();
        let second = jiff::Timestamp::now().as_second();
        until("backups get another name", || (jiff::Timestamp::now().as_second() > second).then_some(()));
        assert!(cluster.command(&["snapshot", "save", "--to", &url, "--keep=1"]).status.success());
    }
    assert_eq!(succeed(directory, &["get", "a", "--from", &url, "--revision=2"]).trim(), "base");
    assert!(!run(directory, &["get", "a", "--from", &url, "--revision=3"]).status.success());
}

#[test]
fn enabling_authentication_warns_of_a_running_archiver() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    fs::write(directory.join("password"), "sesame").unwrap();
    fs::write(directory.join("users.yaml"), "users: [{name: root, roles: [root], passwordFile: password}]")
        .unwrap();
    cluster.insist(&["auth", "apply", "users.yaml"], &[]);
    let enable = || {
        let output = cluster.command(&["auth", "enable"]);
        assert!(output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    assert_eq!(enable(), "");
    cluster.insist(&["auth", "disable", "--user=root:sesame"], &[]);
    let mut process = archiver(&cluster, &[]);
    until("the archiver has reported", || {
        cluster.nodes[0].fetch("/v1/cluster").1.contains("interval_ms").then_some(())
    });
    assert!(enable().contains("--user and KUBERAFT_PASSWORD"));
    cluster.insist(&["put", "a", "v", "--user=root:sesame"], &[]);
    process.kill();
    let _process = archiver(&cluster, &["--user=root", "--password=sesame"]);
    until_restored(directory, &[], "a");
}

#[test]
fn an_archiver_without_a_key_writes_no_plain_text_and_one_with_a_new_key_goes_on() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    cluster.nodes[0].put("a", "v").unwrap();
    for key in ["lost", "new"] {
        succeed(directory, &["snapshot", "keygen", key]);
    }
    let mut process = archiver(&cluster, &["--encryption-key-file=lost"]);
    until_restored(directory, &["--encryption-key-file=lost", "--plaintext"], "a");
    process.terminate();
    let mut process = archiver(&cluster, &[]);
    until("it refuses", || {
        logged(directory).contains("nothing is written there in plain text").then_some(())
    });
    process.kill();
    assert!(bases(directory).iter().all(|base| fs::read(base).unwrap().starts_with(b"age-")));
    let _process = archiver(&cluster, &["--encryption-key-file=new"]);
    until_restored(directory, &["--encryption-key-file=new", "--plaintext"], "a");
}

#[test]
fn a_backup_after_a_rollback_is_not_mixed_up_with_the_abandoned_log() {
    let mut cluster = start_node();
    // Otherwise their entries could take the new history beyond the archived one.
    until("the quotas are set", || {
        cluster.nodes[0].metric::<u64>("kuberaft_kv_memory_quota_bytes").filter(|bytes| *bytes > 0)
    });
    let directory = &cluster.directory.path().to_owned();
    cluster.nodes[0].stop();
    copy_volume(&cluster.nodes[0], directory);
    cluster.start_all();
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("lost", "v").unwrap();
    process.terminate();
    cluster.nodes[0].stop();
    put_volume_back(&mut cluster.nodes[0], directory);
    let save = || {
        let second = jiff::Timestamp::now().as_second() + 1;
        until("a clearly later time", || (jiff::Timestamp::now().as_second() > second).then_some(()));
        cluster.insist(&["snapshot", "save", "--to=archive"], &[]);
    };
    save();
    assert!(fail(directory, &export(&[]), 2).contains("--timeline 1"));
    cluster.nodes[0].put("new", "v").unwrap();
    save();
    assert_eq!(restored(directory, &[]), "new");
    assert!(fail(directory, &export(&["--to-revision=2"]), 2).contains("--timeline 1"));
    assert_eq!(restored(directory, &["--timeline=1"]), "lost");
}
