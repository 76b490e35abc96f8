//! A local cluster whose nodes start and stop only on request, for `kuberaft dev --scripted`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use tokio::net::TcpSocket;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::{LocalNode, NODES_MAX, NodeProcess, ask_status, reserve_port};
use crate::relays::{Relay, RelayMode, RelaySpeed};

/// How long nodes may take to become ready or to stop. It is generous because tests share their machine.
const PATIENCE: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a request to a [`ControlledCluster`] failed.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error("there is no node {0}")]
    UnknownNode(String),
    #[error("a local cluster has at most {NODES_MAX} nodes")]
    TooManyNodes,
    #[error("cannot find a free port: {0}")]
    NoPort(io::Error),
    #[error("cannot start node {name}: {error}")]
    Start { name: String, error: io::Error },
    #[error("proxies must be set before the first node starts")]
    ProxyTooLate,
    #[error("there is no relay at {0}")]
    UnknownRelay(SocketAddr),
    #[error("no node is running; start one first")]
    NoneRunning,
    /// Holds [`NodeProcess::obituary`].
    #[error("{0}")]
    Exited(String),
    #[error("node {0} did not stop within {PATIENCE:?}")]
    StillRunning(String),
    #[error("node {name} is not ready after {PATIENCE:?}: {reason}")]
    NotReady { name: String, reason: String },
}

/// A node of a [`ControlledCluster`], running or not.
pub struct ControlledNode {
    pub node: LocalNode,
    /// `host:port` of its `--ops-addr`.
    pub ops: String,
    /// Stays after an exit that nobody asked for, so that [`ControlledCluster::wait`] can report it.
    process: Option<NodeProcess>,
    /// Where it connects in place of a peer's own address, by the peer's name.
    proxies: BTreeMap<String, SocketAddr>,
    /// Keeps other programs from getting its ports while it is down.
    _ports: [TcpSocket; 3],
}

impl ControlledNode {
    /// Returns the id of its process, if that is running.
    pub fn pid(&mut self) -> Option<u32> {
        let process = self.process.as_mut()?;
        process.has_just_ended();
        process.id()
    }
}

/// Nodes on free ports. A method that takes `name: Option<&str>` applies to that node, or else to all.
pub struct ControlledCluster {
    pub nodes: Vec<ControlledNode>,
    relays: Vec<Relay>,
    dir: PathBuf,
    flags: Vec<OsString>,
    has_started: bool,
}

impl ControlledCluster {
    /// Creates a cluster without nodes. `flags` are for the `serve` of each.
    #[must_use]
    pub fn new(dir: PathBuf, flags: Vec<OsString>) -> Self {
        Self { nodes: Vec::new(), relays: Vec::new(), dir, flags, has_started: false }
    }

    /// Adds a node, without starting it.
    ///
    /// # Errors
    /// The cluster is full, or no port is free.
    pub fn add(&mut self) -> Result<(), ControlError> {
        if self.nodes.len() >= usize::from(NODES_MAX) {
            return Err(ControlError::TooManyNodes);
        }
        let reserve = || reserve_port().map_err(ControlError::NoPort);
        let (client_port, client) = reserve()?;
        let (peer_port, peer) = reserve()?;
        let (ops_port, ops) = reserve()?;
        let name = (self.nodes.len() + 1).to_string();
        self.nodes.push(ControlledNode {
            node: LocalNode::new(&self.dir, name, client, peer),
            ops: ops.to_string(),
            process: None,
            proxies: BTreeMap::new(),
            _ports: [client_port, peer_port, ops_port],
        });
        Ok(())
    }

    /// Makes the node `name` connect to `proxy` in order to reach `peer`.
    ///
    /// # Errors
    /// A name is unknown, or a node has started, and so has advertised an address that bypasses the proxy.
    pub fn proxy(&mut self, name: &str, peer: &str, proxy: SocketAddr) -> Result<(), ControlError> {
        if self.has_started {
            return Err(ControlError::ProxyTooLate);
        }
        self.select(Some(peer))?;
        for member in self.select(Some(name))? {
            member.proxies.insert(peer.to_owned(), proxy);
        }
        Ok(())
    }

    /// Starts a relay to `target` that lasts as long as the cluster, and returns its address.
    ///
    /// # Errors
    /// No port is free.
    pub async fn relay(&mut self, target: SocketAddr, speed: RelaySpeed) -> Result<SocketAddr, ControlError> {
        let relay = Relay::start(target, speed).await.map_err(ControlError::NoPort)?;
        let address = relay.address();
        self.relays.push(relay);
        Ok(address)
    }

    /// Changes the mode of the relay that listens at `address`.
    ///
    /// # Errors
    /// There is no such relay.
    pub fn set_relay(&self, address: SocketAddr, mode: RelayMode) -> Result<(), ControlError> {
        let relay = self.relays.iter().find(|relay| relay.address() == address);
        relay.ok_or(ControlError::UnknownRelay(address))?.set(mode);
        Ok(())
    }

    /// Starts nodes that are not running. `program` is what precedes `serve` on their command line; if it is empty,
    /// they run this program.
    ///
    /// # Errors
    /// The name is unknown, or the program cannot be run.
    pub fn start(&mut self, name: Option<&str>, program: &[String]) -> Result<(), ControlError> {
        let peers: Vec<LocalNode> = self.nodes.iter().map(|member| member.node.clone()).collect();
        let mut shared = self.flags.clone();
        if self.nodes.iter().any(|member| !member.proxies.is_empty()) {
            // Peers prefer the address that a node advertises to the one in their list.
            shared.push("--hide-peer-addr".into());
        }
        let mut has_started = false;
        let started = self.select(name)?.iter_mut().try_for_each(|member| {
            if member.pid().is_none() {
                let failed = |error| ControlError::Start { name: member.node.name.clone(), error };
                member.process = Some(spawn(member, &peers, &shared, program).map_err(failed)?);
                has_started = true;
            }
            Ok(())
        });
        self.has_started |= has_started;
        started
    }

    /// Stops nodes with SIGTERM, and waits until they have exited.
    ///
    /// # Errors
    /// The name is unknown, or a node does not exit with success.
    pub async fn stop(&mut self, name: Option<&str>) -> Result<(), ControlError> {
        let members = self.select(name)?;
        for process in members.iter().filter_map(|member| member.process.as_ref()) {
            process.terminate();
            // A paused process handles no signal.
            process.signal(Signal::CONT);
        }
        for member in members {
            let Some(process) = &mut member.process else { continue };
            if timeout(PATIENCE, process.wait()).await.is_err() {
                return Err(ControlError::StillRunning(member.node.name.clone()));
            }
            if !process.ended.is_some_and(|status| status.success()) {
                return Err(ControlError::Exited(process.obituary()));
            }
            member.process = None;
        }
        Ok(())
    }

    /// Kills nodes, and waits until they are gone.
    ///
    /// # Errors
    /// The name is unknown.
    pub async fn kill(&mut self, name: Option<&str>) -> Result<(), ControlError> {
        let victims: Vec<_> =
            self.select(name)?.iter_mut().filter_map(|member| member.process.take()).collect();
        // All at once, so that none outlives another by the time that an exit takes.
        for process in &victims {
            process.signal(Signal::KILL);
        }
        for mut process in victims {
            process.wait().await;
        }
        Ok(())
    }

    /// Waits until all running nodes are ready and follow the same one of them. Returns the name of that leader.
    ///
    /// # Errors
    /// No node is running, one has exited by itself, or it takes too long.
    pub async fn wait(&mut self) -> Result<String, ControlError> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            for process in self.nodes.iter_mut().filter_map(|member| member.process.as_mut()) {
                if process.has_just_ended() || process.ended.is_some() {
                    return Err(ControlError::Exited(process.obituary()));
                }
            }
            match self.agreed_leader().await {
                Err(ControlError::NotReady { .. }) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                done => return done,
            }
        }
    }

    async fn agreed_leader(&self) -> Result<String, ControlError> {
        let running: Vec<_> = self.nodes.iter().filter(|member| member.process.is_some()).collect();
        let mut agreed: Option<String> = None;
        for member in &running {
            let not_ready = |reason| ControlError::NotReady { name: member.node.name.clone(), reason };
            // The operations port needs neither TLS nor credentials, whatever the flags are.
            let status = ask_status(&member.ops).await.ok_or_else(|| not_ready("no response".to_owned()))?;
            if !status.healthy {
                return Err(not_ready(status.reasons.join("; ")));
            }
            // A follower stays ready for a moment after its leader was killed.
            let leader = status.leader.and_then(|leader| leader.name);
            let leader = leader.filter(|leader| running.iter().any(|member| member.node.name == *leader));
            let leader = leader.ok_or_else(|| not_ready("it follows no running node".to_owned()))?;
            if agreed.as_ref().is_some_and(|agreed| *agreed != leader) {
                return Err(not_ready("the nodes disagree about the leader".to_owned()));
            }
            agreed = Some(leader);
        }
        agreed.ok_or(ControlError::NoneRunning)
    }

    fn select(&mut self, name: Option<&str>) -> Result<&mut [ControlledNode], ControlError> {
        let Some(name) = name else { return Ok(&mut self.nodes) };
        let found = self.nodes.iter_mut().find(|member| member.node.name == name);
        found.map(std::slice::from_mut).ok_or_else(|| ControlError::UnknownNode(name.to_owned()))
    }
}

fn spawn(
    member: &ControlledNode,
    peers: &[LocalNode],
    shared: &[OsString],
    program: &[String],
) -> io::Result<NodeProcess> {
    let mut peers = peers.to_vec();
    for peer in &mut peers {
        if let Some(proxy) = member.proxies.get(&peer.name) {
            peer.peer = proxy.to_string();
        }
    }
    // It gets no process group of its own. Ctrl-C ends all nodes anyway, and a wrapper such as `setsid` would fork.
    let mut command = match program.first() {
        Some(first) => Command::new(first),
        None => Command::new(std::env::current_exe()?),
    };
    command.args(program.iter().skip(1));
    let mut flags = vec![format!("--ops-addr={}", member.ops).into()];
    flags.extend_from_slice(shared);
    NodeProcess::start_with(command, member.node.clone(), &super::initial_cluster(&peers), &flags)
}
