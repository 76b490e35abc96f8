//! The first of three endpoints accepts connections and never responds, while the other two have a leader.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Command;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_client::client::ClusterClient;
use kuberaft_client::client::wire::Text;
use kuberaft_types::{Condition, Revision};
use rustix::process::Signal;

use crate::harness::{Cluster, Folder, Port, Process, Watch, program, runtime, succeed, until};

/// Each of three endpoints has a third of it.
const TIMEOUT: Duration = Duration::from_secs(9);
/// A busy machine must not cause an election, which a write without an idempotency key may not survive.
const STEADY: &str = "--election-timeout=3s";

/// Commands that only save `--endpoints`, that have a test of their own below, or that run only against a Helm release.
const ELSEWHERE: [&str; 6] =
    ["archive", "chaos-watch", "context-set", "rotate-administrator", "rotate-ca", "rotate-password"];

/// Commands with their arguments. The groups run side by side. After `=>` is a part of the error, if the command must fail:
/// only a live member can have given that reason. The test fills in the words in capitals.
const SIDE_BY_SIDE: &[&[&str]] = &[
    &["put a 1", "get a", "edit a", "history a", "del a"],
    &["put b 1 --ttl 1h", "ttl b", "list", "du", "export"],
    &["elections"],
    &["import keys.jsonl", "txn txn.json", "watch first --since 1 --count 1", "compact 2"],
    &["lease grant 600", "lease keep-alive --once LEASE", "lease list", "lease revoke LEASE"],
    &["lock job --ttl 60 -- true", "elect chief me --ttl 60 -- true", "top", "ui"],
    &[
        "user add ann --new-password-file password",
        "user passwd ann --new-password-file password",
        "user get ann",
        "user list",
        "user delete ann",
    ],
    &["role add team", "role grant team read a", "role get team", "role revoke team a", "role delete team"],
    &[
        "user add bob --no-password",
        "role add crew",
        "user grant bob crew",
        "user revoke bob crew",
        "role list",
    ],
    &[
        "quota set small --prefix q/ --max-keys 5",
        "quota list",
        "quota delete small",
        "auth apply --dry-run access.json",
    ],
    &["whoami", "auth status", "auth can-i read a", "user add root --new-password-file password"],
    &[
        "follow status",
        "follow forward => 409",
        "follow promote --yes => 409",
        "follow abort => 409",
        "member list",
    ],
    &["status", "log-level => failed on 1 of 3 nodes"],
    &["report report.tar.gz", "snapshot save saved.snapshot"],
    &["bench --duration 0s --requests 9 --clients 3 --keys 3 --timeout 9s"],
];

/// These change what all others depend on.
const IN_ORDER: &[&str] = &[
    "follow fence --yes",
    "follow fence --lift --yes",
    "member finalize-upgrade",
    "member demote HUNG",
    "member promote LIVE => is already a voter",
    "member remove HUNG",
    "member add later --id 00000000000000ab --peer-addr UNUSED --learner",
    "transfer-leader",
    "user grant root root",
    "auth enable",
    "auth login --user root --password secret",
    "auth disable --user root --password secret",
];

/// A cluster whose first endpoint hangs.
struct Outage {
    cluster: Cluster,
    hung: usize,
    endpoints: Vec<String>,
}

impl Outage {
    /// Returns the cluster, before its member hangs.
    fn prepare() -> Self {
        let cluster = Cluster::start_with(3, &[STEADY]);
        let hung = cluster.other(cluster.leader());
        let mut endpoints = cluster.addresses();
        endpoints.swap(0, hung);
        Self { cluster, hung, endpoints }
    }

    fn begin(&mut self) {
        self.cluster.nodes[self.hung].pause();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = program(&[], self.cluster.directory.path());
        command.args(line.split(' ')).env("KUBERAFT_ENDPOINTS", self.endpoints.join(","));
        command.env("KUBERAFT_TIMEOUT", format!("{}s", TIMEOUT.as_secs())).env("VISUAL", "sed -i s/1/2/");
        command
    }

    /// Runs a case of the tables, and returns what is wrong with its result.
    fn fault(&self, case: &str, placeholders: &[(&str, String)]) -> Option<String> {
        let case = placeholders.iter().fold(case.to_owned(), |case, (name, value)| case.replace(name, value));
        let (line, refusal) = case.split_once(" => ").map_or((&*case, None), |(line, why)| (line, Some(why)));
        let output = self.command(line).output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let has_worked = refusal.map_or(output.status.success(), |why| said.contains(why));
        // A report has a folder for each endpoint.
        let address = &self.endpoints[0];
        let is_named = said.contains(address) || said.contains(&address.replace(':', "_"));
        (!has_worked || !is_named).then(|| format!("{case}: {}\n{said}", output.status))
    }
}

/// Returns the commands that take `--endpoints`, as `lease-grant`. The man pages are made from clap's tree of commands.
fn client_commands() -> BTreeSet<String> {
    let folder = Folder::new();
    succeed(folder.path(), &["man", "pages"]);
    let pages = fs::read_dir(folder.path().join("pages")).unwrap().map(|entry| entry.unwrap().path());
    pages
        .filter(|page| fs::read_to_string(page).unwrap().contains(r"[\fB\-\-endpoints\fR]"))
        .map(|page| page.file_stem().unwrap().to_str().unwrap().replacen("kuberaft-", "", 1))
        .collect()
}

#[test]
fn every_client_command_passes_a_hung_first_endpoint_and_names_it() {
    let cases = || SIDE_BY_SIDE.iter().copied().flatten().chain(IN_ORDER);
    let commands = client_commands();
    assert!(commands.contains("lease-grant"), "{commands:?}");
    for command in commands.iter().filter(|command| !ELSEWHERE.contains(&command.as_str())) {
        let is_its = |case: &&str| format!("{}-", case.replace(' ', "-")).starts_with(&format!("{command}-"));
        assert!(cases().any(is_its), "`{command}` needs a case in this test");
    }

    let mut outage = Outage::prepare();
    for (name, content) in [
        ("keys.jsonl", r#"{"key": "imported", "value": "1"}"#),
        ("txn.json", r#"{"then": [{"put": {"key": "t", "value": "1"}}]}"#),
        ("access.json", r#"{"roles": [{"name": "declared"}]}"#),
        ("password", "secret"),
    ] {
        fs::write(outage.cluster.directory.path().join(name), content).unwrap();
    }
    outage.cluster.nodes[0].put("first", "1").unwrap();
    let granted = String::from_utf8(outage.cluster.command(&["lease", "grant", "1h"]).stdout).unwrap();
    let unused = Port::reserve();
    let placeholders = [
        ("LEASE", granted.split(' ').next().unwrap().to_owned()),
        ("HUNG", outage.cluster.nodes[outage.hung].name.clone()),
        ("LIVE", outage.cluster.nodes[outage.cluster.other(outage.hung)].name.clone()),
        ("UNUSED", unused.address()),
    ];
    outage.begin();

    let faults_of = |cases: &[&str]| -> Vec<_> {
        cases.iter().filter_map(|case| outage.fault(case, &placeholders)).collect()
    };
    let mut faults: Vec<_> = thread::scope(|scope| {
        let groups: Vec<_> = SIDE_BY_SIDE.iter().map(|group| scope.spawn(|| faults_of(group))).collect();
        groups.into_iter().flat_map(|group| group.join().unwrap()).collect()
    });
    faults.extend(faults_of(IN_ORDER));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_commands_that_run_until_a_signal_pass_a_hung_first_endpoint() {
    let mut outage = Outage::prepare();
    outage.begin();
    let (directory, hung) = (outage.cluster.directory.path(), &outage.endpoints[0]);

    let log = directory.join("archiver.log");
    let archiver = Process::start(outage.command("archive --to archive").stderr(File::create(&log).unwrap()));
    let watch = Watch::start(&outage.endpoints.join(","), &[]);
    until("the archiver has a base", || {
        let listed = program(&[], directory).args(["snapshot", "list", "archive"]).output().unwrap();
        String::from_utf8_lossy(&listed.stdout).contains(".snapshot").then_some(())
    });
    until("the archiver names the endpoint", || {
        fs::read_to_string(&log).unwrap().contains(hung).then_some(())
    });
    archiver.signal(Signal::TERM);
    let live = &outage.cluster.nodes[outage.cluster.other(outage.hung)];
    until("the workload writes", || live.status().filter(|status| status.revision > Revision(10)));
    drop(watch);
}

#[test]
fn the_library_writes_and_watches_past_a_member_that_hangs() {
    let mut outage = Outage::prepare();
    let mut connected = ClusterClient::new(&outage.endpoints, TIMEOUT).unwrap();
    let (mut new, watcher) = (connected.another(), connected.another());
    let written = runtime().block_on(connected.put(b"a", Bytes::from("1"), Condition::Always)).unwrap();
    outage.begin();
    runtime().block_on(async {
        // Its connection is open, and was last used a while ago.
        tokio::time::sleep(Duration::from_millis(200)).await;
        let mut watch = watcher.watch_key(b"a", Some(written.revision));
        let (put, lease, event) = tokio::join!(
            connected.put(b"a", Bytes::from("2"), Condition::Always),
            new.grant_lease(60),
            watch.next()
        );
        assert_eq!(put.unwrap().revision, event.unwrap().revision);
        assert_eq!(lease.unwrap().ttl_seconds, 60);
    });
}

/// A renewal waited for its share of the timeout, which was longer than the lease.
#[test]
fn a_lease_outlives_a_hang_of_the_member_that_renews_it() {
    let mut outage = Outage::prepare();
    let mut keeper = ClusterClient::new(&outage.endpoints, Duration::from_mins(5)).unwrap();
    let lease = runtime().block_on(keeper.grant_lease(12)).unwrap();
    outage.begin();
    runtime().block_on(async {
        let kept = tokio::time::timeout(Duration::from_secs(14), keeper.keep_lease(lease)).await;
        assert!(kept.is_err(), "the lease was lost: {kept:?}");
        keeper.lease_time(lease.lease).await.unwrap();
    });
}

#[test]
fn a_waiter_whose_member_hangs_gets_the_lock_once_it_is_free() {
    let mut outage = Outage::prepare();
    let mut holder = ClusterClient::new(&outage.endpoints[1..], TIMEOUT).unwrap();
    let mut waiter = ClusterClient::new(&outage.endpoints, Duration::from_secs(3)).unwrap();
    let (held, mut waiting) = runtime().block_on(async {
        let leases = [holder.grant_lease(600).await.unwrap(), holder.grant_lease(600).await.unwrap()];
        holder.join_lock("lock", Text::new(b"first"), leases[0]).await.unwrap();
        let ticket = waiter.join_lock("lock", Text::new(b"second"), leases[1]).await.unwrap();
        let mut waiting = Box::pin(async move { ticket.wait(&waiter).await });
        // It opens its watch meanwhile.
        assert!(tokio::time::timeout(Duration::from_secs(1), &mut waiting).await.is_err());
        (leases[0], waiting)
    });
    outage.begin();
    runtime().block_on(async {
        holder.revoke_lease(held.lease).await.unwrap();
        tokio::time::timeout(Duration::from_secs(35), &mut waiting).await.unwrap().unwrap();
    });
}
