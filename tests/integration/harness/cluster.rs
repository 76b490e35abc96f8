//! Some nodes that run together.

use std::process::Output;
use std::thread;

use super::{Folder, Node, Port, program, report, until};

/// Lines of each node's log that are shown when a test fails.
const LOG_LINES: usize = 40;

/// Some nodes; all of them end with it.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) directory: Folder,
}

impl Cluster {
    /// Starts `size` nodes by the short flags alone, and waits until all are ready.
    pub(crate) fn start(size: usize) -> Self {
        Self::start_with(size, &[])
    }

    pub(crate) fn start_with(size: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::prepare(size, flags);
        cluster.start_all();
        cluster
    }

    /// Starts all nodes and waits until they are ready.
    pub(crate) fn start_all(&mut self) {
        self.nodes.iter_mut().for_each(Node::start);
        self.ready();
        self.level_raised();
    }

    /// Waits for the change by which a new cluster's leader raises the feature level, so that no test races with it.
    fn level_raised(&self) {
        let statuses = || self.nodes.iter().map(Node::status).collect::<Option<Vec<_>>>();
        let raised_by = until("the feature level is raised", || {
            let statuses = statuses()?;
            // A new cluster takes on the highest level in one step. A recorded one goes no further than 7 until it is finalized.
            let level = statuses
                .iter()
                .map(|status| status.feature_level)
                .min()?
                .min(kuberaft_types::FeatureLevel(7));
            // A member that does not run holds the level back.
            let is_whole = statuses.iter().all(|status| status.voters.len() == statuses.len());
            let is_raised = statuses.iter().all(|status| status.cluster_feature_level >= level);
            let last = statuses.iter().map(|status| status.last_log_index).min();
            (is_raised || !is_whole).then_some(last.filter(|_| is_whole))
        });
        until("the feature level is committed", || {
            statuses()?.iter().all(|status| Some(status.commit_index) >= raised_by).then_some(())
        });
    }

    /// Nodes that are not started yet.
    pub(crate) fn prepare(size: usize, flags: &[&str]) -> Self {
        let directory = Folder::new();
        let ports: Vec<_> = (0..size).map(|_| (Port::reserve(), Port::reserve())).collect();
        let members: Vec<String> =
            ports.iter().zip(1..).map(|((_, peer), name)| format!("{name}/{}", peer.address())).collect();
        let members = members.join(",");
        let node = |(ports, name): ((Port, Port), usize)| {
            Node::new(&directory, &name.to_string(), ports, &members, flags)
        };
        Self { nodes: ports.into_iter().zip(1..).map(node).collect(), directory }
    }

    /// One more node, not started yet and in nobody's list, that is told of these nodes. Returns its place.
    pub(crate) fn prepare_later(&mut self, told: &[usize], flags: &[&str]) -> usize {
        let told = told.iter().map(|at| &self.nodes[*at]);
        let members: Vec<String> =
            told.map(|node| format!("{}/{}", node.name, node.peer.address())).collect();
        let name = (self.nodes.len() + 1).to_string();
        let ports = (Port::reserve(), Port::reserve());
        self.nodes.push(Node::new(&self.directory, &name, ports, &members.join(","), flags));
        self.nodes.len() - 1
    }

    /// What `kuberaft` with these arguments does, asked of all nodes.
    pub(crate) fn command(&self, arguments: &[&str]) -> Output {
        let mut command = program(&[], self.directory.path());
        command.args(arguments).env("KUBERAFT_ENDPOINTS", self.addresses().join(","));
        command.output().unwrap()
    }

    /// Runs a command until it succeeds; `done` are parts of refusals that say that an earlier try did it.
    pub(crate) fn insist(&self, arguments: &[&str], done: &[&str]) {
        until(format!("`kuberaft {}` succeeds", arguments.join(" ")), || {
            let output = self.command(arguments);
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            (output.status.success() || done.iter().any(|part| error.contains(part))).then_some(())
        });
    }

    /// Waits until a leader has these voters, no learners, and no change under way. Names of the voters.
    pub(crate) fn settled(&self, voters: &[&str]) {
        until(format!("the voters are {voters:?}"), || {
            let leads =
                |node: &&Node| node.status().is_some_and(|status| status.role == "leader" && status.healthy);
            let leader = self.nodes.iter().find(leads)?;
            let members = leader.ask(async |mut client| client.members().await).ok()?;
            let names: Vec<_> = members.voters.iter().map(|voter| voter.name.as_str()).collect();
            (names == voters && members.learners.is_empty() && !members.joint).then_some(())
        });
    }

    /// Waits until all nodes that run are ready.
    pub(crate) fn ready(&mut self) {
        self.nodes.iter_mut().filter(|node| node.is_running()).for_each(Node::ready);
    }

    /// Waits until there is a leader that a majority answers, and returns its place among the nodes.
    pub(crate) fn leader(&self) -> usize {
        until("a leader is there", || {
            let leads = |node: &Node| {
                let status = node.status().filter(|status| status.role == "leader" && status.healthy)?;
                Some(status.term)
            };
            let leaders = self.nodes.iter().enumerate().filter_map(|(at, node)| Some((leads(node)?, at)));
            leaders.max().map(|(_, at)| at)
        })
    }

    /// Some node other than `not`.
    pub(crate) fn other(&self, not: usize) -> usize {
        (not + 1) % self.nodes.len()
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.client.address()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let troubles: Vec<String> = self.nodes.iter_mut().filter_map(Node::trouble).collect();
        if !thread::panicking() && troubles.is_empty() {
            return;
        }
        for node in &self.nodes {
            let log = node.log();
            let lines: Vec<_> = log.lines().collect();
            let shown = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n      | ");
            report(format!("the end of node {}'s log:\n      | {shown}", node.name));
        }
        assert!(thread::panicking(), "the test did not notice: {}", troubles.join("; "));
    }
}
