//! `kuberaft dev`: a real cluster on this machine, each node a child process, all gone when this one ends.

mod scripted;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kuberaft_chaos::{
    ControlledCluster, Folder, LocalError, LocalNode, NODES_MAX, NodeProcess, STOP_TIMEOUT, ask_status,
    secret_flags,
};
use tokio::time::{Instant, sleep};

use super::client::block_on;
use super::progress::ProgressLine;
use super::signals::StopSignals;
use super::{CliError, browser, print};

/// First port unless told otherwise.
const BASE_PORT: u16 = 7000;
/// Time until a node that ended is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(10);
/// How long a node that is no member may take to become one again.
const REMOVED_PAUSE: Duration = Duration::from_secs(10);
/// A start usually takes less than this. Until then, what each node waits for is no news.
const USUAL_START: Duration = Duration::from_secs(5);
/// How often the nodes are looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

const FLAGS: &str = "Flags after -- are passed to every node, for example: kuberaft dev -- --log-level \
    debug\nEach node uses two ports, one for peers and one for clients, starting at --base-port.";

impl From<LocalError> for CliError {
    fn from(error: LocalError) -> Self {
        if error.is_usage() { Self::Usage(error.to_string()) } else { Self::Failed(error.to_string()) }
    }
}

/// The flags of `dev`.
#[derive(Clone, Debug, Args)]
#[command(after_help = FLAGS)]
pub(super) struct Dev {
    /// Number of nodes [default: 3, or the same as in the previous run]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u8>,

    /// Do not restart a node that exits
    ///
    /// By default it is restarted after ten seconds, as in Kubernetes.
    #[arg(long)]
    no_restart: bool,

    /// Delete the data of the previous run first
    #[arg(long)]
    fresh: bool,

    /// First port to use
    #[arg(long, value_name = "PORT", default_value_t = BASE_PORT)]
    base_port: u16,

    /// Directory for data and logs; data from a previous run is reused
    #[arg(long, value_name = "DIR", default_value = "./kuberaft-dev")]
    data_dir: PathBuf,

    /// Let a script control the nodes, with JSON on standard input and output
    ///
    /// The nodes get free ports, start and stop only on command, and are killed when the input ends. See docs/cli.md for
    /// the commands.
    #[arg(long, conflicts_with_all = ["base_port", "no_restart"])]
    scripted: bool,

    /// Flags passed to `serve` on every node
    #[arg(last = true, value_name = "SERVE FLAGS")]
    serve: Vec<OsString>,
}

/// Runs the cluster until Ctrl-C or SIGTERM.
pub(super) fn run(args: &Dev) -> Result<(), CliError> {
    kuberaft_replica::storage::refuse_foreign(&args.data_dir)?;
    let folder = Folder::open(&args.data_dir)?;
    let count = if args.fresh {
        args.nodes.unwrap_or(kuberaft_chaos::NODES_DEFAULT)
    } else {
        folder.node_count(args.nodes)?
    };
    let nodes = kuberaft_chaos::nodes(&args.data_dir, count, args.base_port)?;
    if !args.scripted {
        kuberaft_chaos::check_ports(&nodes)?;
    }
    // Behind all that can be refused.
    if args.fresh {
        folder.clear()?;
    }
    folder.mark(count)?;
    let mut flags = secret_flags(&args.data_dir, &args.serve)?;
    flags.extend(args.serve.iter().cloned());
    if args.scripted {
        return block_on(scripted::run(ControlledCluster::new(args.data_dir.clone(), flags), count));
    }
    block_on(async {
        let mut signals = StopSignals::new()?;
        let mut cluster = LocalCluster::start(nodes, &flags)?;
        let done = cluster.watch(&mut signals, args).await;
        cluster.stop(&mut signals).await;
        done
    })
}

/// All nodes, those that have ended included.
struct LocalCluster {
    nodes: Vec<NodeProcess>,
    /// What each node's `--initial-cluster` says.
    members: String,
    /// More flags of each node's `serve`.
    flags: Vec<OsString>,
    started: Instant,
}

/// Takes out the names whose time has come.
fn due(restarts: &mut Vec<(Instant, String)>) -> Vec<String> {
    let now = Instant::now();
    restarts.extract_if(.., |(at, _)| *at <= now).map(|(_, name)| name).collect()
}

/// Says what is waited for, given the nodes that are not ready, each with its reasons.
fn awaited(lacking: &[(&String, String)], waited: Duration) -> String {
    if waited < USUAL_START {
        return "the cluster to start".into();
    }
    let describe = |(name, why): &(&String, String)| {
        if why.is_empty() { format!("node {name}") } else { format!("node {name} ({why})") }
    };
    lacking.iter().map(describe).collect::<Vec<_>>().join(", ")
}

impl LocalCluster {
    fn start(nodes: Vec<LocalNode>, extra: &[OsString]) -> Result<Self, CliError> {
        let members = kuberaft_chaos::initial_cluster(&nodes);
        let start = |node: LocalNode| {
            let name = node.name.clone();
            NodeProcess::start(node, &members, extra)
                .map_err(|error| CliError::Failed(format!("cannot start node {name}: {error}")))
        };
        let nodes = nodes.into_iter().map(start).collect::<Result<_, _>>()?;
        Ok(Self { nodes, members, flags: extra.to_vec(), started: Instant::now() })
    }

    /// Says when the cluster is ready and when a node ends. Returns when told to end or when no node is left.
    async fn watch(&mut self, signals: &mut StopSignals, args: &Dev) -> Result<(), CliError> {
        let mut progress = ProgressLine::new();
        let mut announced = false;
        let mut restarts = Vec::new();
        loop {
            tokio::select! {
                () = signals.next() => return Ok(()),
                () = sleep(LOOK_INTERVAL) => {}
            }
            for node in &mut self.nodes {
                if node.has_just_ended() {
                    progress.clear();
                    note!("{}", node.obituary());
                    if !args.no_restart {
                        note!("restarting node {} in {RESTART_PAUSE:?}", node.node.name);
                        restarts.push((Instant::now() + RESTART_PAUSE, node.node.name.clone()));
                    }
                }
            }
            for name in due(&mut restarts) {
                self.restart(&name);
            }
            if self.running().next().is_none() {
                return Err(CliError::Failed("all nodes have exited".to_owned()));
            }
            if !announced {
                let waiting = tokio::select! {
                    () = signals.next() => return Ok(()),
                    waiting = self.waiting_for() => waiting,
                };
                match waiting {
                    Readiness::Over { leader, removed } => {
                        progress.clear();
                        for name in removed {
                            note!(
                                "node {name} was removed from the cluster. Add it again with `kuberaft \
                                 member add`, or start over with --fresh"
                            );
                        }
                        // The nodes run, whether it can be said or not.
                        let _ = print::text(&self.announcement(&leader, args));
                        browser::offer(format!("http://{}/ui", self.first_client()));
                        announced = true;
                    }
                    Readiness::For(what) => progress.waiting_for(&what),
                }
            }
        }
    }

    /// Starts a node that ended, with its data.
    fn restart(&mut self, name: &str) {
        let Some(at) = self.nodes.iter().position(|node| node.node.name == name) else { return };
        match NodeProcess::start(self.nodes[at].node.clone(), &self.members, &self.flags) {
            Ok(node) => self.nodes[at] = node,
            Err(error) => note!("cannot restart node {name}: {error}"),
        }
    }

    fn running(&self) -> impl Iterator<Item = &NodeProcess> {
        self.nodes.iter().filter(|node| node.ended.is_none())
    }

    /// Where clients reach the first node that runs.
    fn first_client(&self) -> &str {
        let first = self.running().next().or(self.nodes.first());
        &first.expect("a cluster has a node").node.client
    }

    /// What the running nodes lack to be ready.
    async fn waiting_for(&self) -> Readiness {
        let mut lacking = Vec::new();
        let mut leader = None;
        let mut members = BTreeSet::new();
        for NodeProcess { node, .. } in self.running() {
            match ask_status(&node.client).await {
                Some(status) if status.healthy => {
                    leader = leader.or(status.leader.and_then(|leader| leader.name));
                    members
                        .extend(status.voters.into_iter().chain(status.learners).map(|member| member.name));
                }
                Some(status) => lacking.push((&node.name, status.reasons.join("; "))),
                None => lacking.push((&node.name, "no response yet".to_owned())),
            }
        }
        // What is no member any more is not waited for: it was removed.
        let is_member = |name: &str| members.is_empty() || members.iter().any(|member| member == name);
        let (lacking, removed): (Vec<_>, Vec<_>) = lacking.into_iter().partition(|(name, _)| is_member(name));
        if lacking.is_empty() && (removed.is_empty() || self.started.elapsed() >= REMOVED_PAUSE) {
            let removed = removed.into_iter().map(|(name, _)| name.clone()).collect();
            return Readiness::Over { leader: leader.unwrap_or_else(|| "unknown".to_owned()), removed };
        }
        let lacking: Vec<_> = lacking.into_iter().chain(removed).collect();
        Readiness::For(awaited(&lacking, self.started.elapsed()))
    }

    /// Stops all nodes; those that do not within [`STOP_TIMEOUT`], or by a second Ctrl-C, are killed.
    async fn stop(&mut self, signals: &mut StopSignals) {
        let running = self.running().count();
        if running == 0 {
            return;
        }
        note!("stopping {running} {}", if running == 1 { "node" } else { "nodes" });
        for node in self.running() {
            node.terminate();
        }
        let all_ended = async {
            for node in &mut self.nodes {
                node.wait().await;
            }
        };
        tokio::select! {
            () = all_ended => return,
            () = sleep(STOP_TIMEOUT) => {}
            () = signals.next() => {}
        }
        for node in &mut self.nodes {
            if node.ended.is_none() {
                note!("node {} did not stop; killing it", node.node.name);
                node.kill().await;
            }
        }
    }

    fn announcement(&self, leader: &str, args: &Dev) -> String {
        let program = std::env::args().next().unwrap_or_else(|| "kuberaft".to_owned());
        let clients: Vec<_> = self.nodes.iter().map(|node| node.node.client.as_str()).collect();
        let endpoints = match args.base_port {
            // What the client commands ask anyway.
            BASE_PORT => String::new(),
            _ => format!(" --endpoints {}", clients.join(",")),
        };
        let first = self.first_client();
        let node = |NodeProcess { node, .. }: &NodeProcess| {
            format!("  node {}   clients http://{}   log {}", node.name, node.client, node.log.display())
        };
        let nodes: Vec<_> = self.nodes.iter().map(node).collect();
        format!(
            "\
{running} of {count} nodes run; the leader is node {leader}

{nodes}

  write  curl -X PUT http://{first}/v1/kv/greeting --data-binary hello
         {program} put greeting hello{endpoints}
  read   curl http://{first}/v1/kv/greeting
         {program} get greeting{endpoints}
  look   http://{first}/ui
         {program} status{endpoints}

Ctrl-C stops all nodes. The data stays in {dir} for the next time; --fresh deletes it.
",
            running = self.running().count(),
            count = clients.len(),
            nodes = nodes.join("\n"),
            dir = args.data_dir.display()
        )
    }
}

/// Whether the cluster is ready.
enum Readiness {
    Over { leader: String, removed: Vec<String> },
    For(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_are_named_only_once_a_start_takes_long_and_never_with_an_empty_reason() {
        let names = ["1", "2"].map(String::from);
        let lacking = [(&names[0], String::new()), (&names[1], "no leader".into())];
        assert_eq!(awaited(&lacking, Duration::from_secs(1)), "the cluster to start");
        assert_eq!(awaited(&lacking, USUAL_START), "node 1, node 2 (no leader)");
    }

    #[test]
    fn the_default_ports_are_the_clients_default_endpoints() {
        let nodes = kuberaft_chaos::nodes(std::path::Path::new("dir"), 3, BASE_PORT).unwrap();
        let clients: Vec<_> = nodes.into_iter().map(|node| node.client).collect();
        assert_eq!(clients.join(","), crate::cli::endpoints::DEFAULT);
    }
}
