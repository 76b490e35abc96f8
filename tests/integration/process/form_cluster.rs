//! No data is not a new cluster: off loopback a node waits for `kuberaft form-cluster`, and a wrong `--data-dir` is refused.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use crate::harness::{Cluster, Node, Process, fail, program, succeed, until};

/// A host that is no IP address to kuberaft, so it counts as off loopback. The resolver makes 127.0.0.1 of it.
const NAMED_HOST: &str = "127.1";
const WAITS: &str = "a cluster forms only when it is told to";

fn off_loopback(size: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(size, flags);
    for node in &mut cluster.nodes {
        node.flags[3] = node.flags[3].replace("127.0.0.1", NAMED_HOST);
    }
    cluster
}

fn form(node: &Node) -> String {
    succeed(node.home(), &["form-cluster", "--data-dir", node.data().to_str().unwrap()])
}

fn fail_to_form(node: &Node) -> String {
    fail(node.home(), &["form-cluster", "--wait=500ms", "--data-dir", node.data().to_str().unwrap()], 1)
}

/// The founder has heard from all the others, so only the command is missing.
fn assert_waits(founder: &Node) {
    founder.gives_reason(WAITS);
    until("only the command is missing", || {
        founder.status()?.reasons.iter().any(|why| why.starts_with("this node has no data")).then_some(())
    });
    assert_eq!(founder.fetch("/v1/kv/key").0, 503);
}

#[test]
fn members_that_have_lost_all_disks_serve_no_empty_store() {
    let mut cluster = off_loopback(3, &[]);
    cluster.nodes.iter_mut().for_each(Node::start);
    assert_waits(&cluster.nodes[0]);
    let command = format!("`kuberaft form-cluster --data-dir {}`", cluster.nodes[0].data().display());
    let (status, reasons) = cluster.nodes[0].fetch("/readyz");
    assert!(status == 503 && reasons.contains(&command), "{reasons}");
    until("the log names the command", || cluster.nodes[0].log().contains(&command).then_some(()));
    cluster.nodes[1].gives_reason("`kuberaft form-cluster` on the machine of 1");
    assert!(fail_to_form(&cluster.nodes[1]).contains("on the machine of 1"));

    form(&cluster.nodes[0]);
    cluster.ready();
    cluster.nodes[0].put("key", "kept").unwrap();
    assert!(form(&cluster.nodes[0]).contains("nothing was changed"));
    assert_eq!(cluster.nodes[1].fetch("/v1/kv/key"), (200, "kept".into()));

    cluster.nodes.iter_mut().for_each(Node::kill_and_empty);
    cluster.nodes.iter_mut().for_each(Node::start);
    assert_waits(&cluster.nodes[0]);
}

#[test]
fn an_order_ends_with_its_command() {
    let mut cluster = off_loopback(2, &[]);
    assert!(fail_to_form(&cluster.nodes[0]).contains("check --data-dir"));
    assert!(!cluster.nodes[0].data().exists());

    cluster.nodes[0].start();
    cluster.nodes[0].gives_reason("waiting for 2 to respond");
    assert!(fail_to_form(&cluster.nodes[0]).contains("waiting for 2 to respond"));
    let notes = cluster.directory.path().join("notes");
    let mut command = program(&[], cluster.directory.path());
    command.args(["form-cluster", "--data-dir"]).arg(cluster.nodes[0].data());
    let mut killed = Process::start(command.stdout(Stdio::null()).stderr(fs::File::create(&notes).unwrap()));
    until("the order is given", || fs::read_to_string(&notes).ok()?.contains("waiting for 2").then_some(()));
    killed.kill();

    cluster.nodes[1].start();
    assert_waits(&cluster.nodes[0]);
}

#[test]
fn the_first_node_of_a_grown_cluster_rejoins_after_losing_its_disk() {
    let mut cluster = off_loopback(1, &["--admit=anyone"]);
    cluster.nodes[0].flags.push("--form-cluster=true".into());
    cluster.start_all();
    cluster.nodes[0].flags.pop();
    cluster.nodes[0].put("key", "kept").unwrap();
    for _ in 0..2 {
        let later = cluster.prepare_later(&[0], &["--join=auto", "--replace-after=3s"]);
        cluster.nodes[later].start();
    }
    cluster.settled(&["1", "2", "3"]);

    cluster.nodes[0].kill_and_empty();
    cluster.nodes[1..].iter_mut().for_each(Node::pause);
    cluster.nodes[0].start();
    assert_waits(&cluster.nodes[0]);
    cluster.nodes[1..].iter_mut().for_each(Node::go_on);
    cluster.ready();
    assert_eq!(cluster.nodes[0].fetch("/v1/kv/key"), (200, "kept".into()));
    assert!(!cluster.nodes[0].data().join("data.displaced").exists());
}

#[test]
fn the_command_makes_no_second_cluster_next_to_one_that_exists() {
    let mut cluster = off_loopback(3, &["--replace-after=3s"]);
    cluster.nodes.iter_mut().for_each(Node::start);
    form(&cluster.nodes[0]);
    cluster.ready();
    cluster.nodes[0].put("key", "kept").unwrap();
    cluster.nodes[0].kill_and_empty();
    cluster.nodes[0].start();
    form(&cluster.nodes[0]);
    cluster.ready();
    assert_eq!(cluster.nodes[0].fetch("/v1/kv/key"), (200, "kept".into()));
}

#[test]
fn a_secondary_is_seeded_only_when_it_is_told_to() {
    let source = Cluster::start(1);
    source.nodes[0].put("key", "copied").unwrap();
    let mut secondary = off_loopback(1, &[&format!("--follow={}", source.addresses()[0])]);
    secondary.nodes[0].start();
    assert_waits(&secondary.nodes[0]);
    form(&secondary.nodes[0]);
    secondary.ready();
    until("the key is there", || (secondary.nodes[0].fetch("/v1/kv/key").1 == "copied").then_some(()));
}

#[test]
fn a_data_directory_above_or_below_the_data_is_refused() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    node.put("key", "kept").unwrap();
    node.stop();
    for wrong in ["kuberaft-data", ".", "kuberaft-data/1/new", "kuberaft-data/1/data/wal"] {
        let arguments: Vec<_> = node.flags.iter().map(String::as_str).collect();
        let error = fail(node.home(), &[&["serve", "--data-dir", wrong], &arguments[..]].concat(), 5);
        assert!(error.contains("kuberaft-data/1 holds a node's data"), "{wrong}: {error}");
        assert!(!node.home().join(wrong).join("data").exists(), "{wrong}");
    }
    node.start();
    node.ready();
    assert_eq!(node.fetch("/v1/kv/key"), (200, "kept".into()));
}

#[test]
fn a_node_next_to_a_backup_or_to_data_that_was_set_aside_waits_even_on_loopback() {
    let mut cluster = Cluster::start(1);
    assert!(cluster.command(&["snapshot", "save", "saved"]).status.success());
    let node = &mut cluster.nodes[0];
    node.stop();
    fs::rename(node.data().join("data"), node.data().join("data.old")).unwrap();
    node.start();
    node.gives_reason("data.old holds earlier data");

    node.kill_and_empty();
    fs::create_dir(node.data()).unwrap();
    fs::rename(node.home().join("saved"), node.data().join("saved")).unwrap();
    node.start();
    node.gives_reason("saved holds earlier data");
    form(node);
    node.ready();
}

#[test]
fn the_image_keeps_the_default_data_directory_in_its_volume() {
    let dockerfile = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("Dockerfile")).unwrap();
    let stage = dockerfile.rsplit("\nFROM ").next().unwrap();
    let instructions = stage.lines().filter_map(|line| line.split_once(' '));
    let found: Vec<_> =
        instructions.filter(|(name, _)| ["USER", "WORKDIR", "VOLUME"].contains(name)).collect();
    // Only in this order does the user own the volume.
    let [("USER", _), ("WORKDIR", working), ("VOLUME", volume)] = found[..] else { panic!("{found:?}") };
    assert_eq!(working, volume);
    assert!(Cluster::start(1).nodes[0].data().join("data/wal").is_dir(), "it is below the working directory");
}
