//! A cluster of child processes on this machine, which talk to each other through relays.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use kuberaft_client::tls::Connector;
use rustix::process::{Pid, Signal};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::time::timeout;

use crate::faults::{Direction, StrikeKind};
use crate::health::ClusterHealth;
use crate::local::{LocalError, LocalNode, NodeProcess, STOP_TIMEOUT, reserve_port, secret_flags};
use crate::relays::{RelayMode, RelaySpeed, Relays};
use crate::target::{FaultError, FaultTarget};
use crate::throttle::Throttle;
use crate::under_tls::UnderTls;
use crate::{Names, NamesError, Reach};

/// What can be done to it. The first is what is done to whom alone is named.
pub const KINDS: [StrikeKind; 10] = [
    StrikeKind::Kill,
    StrikeKind::Stop,
    StrikeKind::Pause,
    StrikeKind::Slow,
    StrikeKind::Cut(Direction::Both),
    StrikeKind::Cut(Direction::Out),
    StrikeKind::Cut(Direction::In),
    StrikeKind::Refuse,
    StrikeKind::Wipe,
    StrikeKind::Corrupt,
];

/// What is done unless told otherwise.
pub const DEFAULT: [&str; 14] = [
    "kill:leader",
    "kill:follower",
    "kill:two",
    "kill:all",
    "stop:leader",
    "stop:follower",
    "pause:leader",
    "pause:follower",
    "cut:leader",
    "cut:follower",
    "cut-out:leader",
    "cut-in:leader",
    "refuse:leader",
    "wipe:random",
];

/// Why there is no local cluster to strike.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    #[error("cannot create a temporary directory: {0}; specify one with --dir")]
    NoTemporaryFolder(io::Error),
    #[error("cannot use {}: {error}", path.display())]
    Folder { path: PathBuf, error: io::Error },
    #[error("{} is not empty: specify a new directory, because its nodes will be killed and wiped", path.display())]
    FolderNotEmpty { path: PathBuf },
    #[error("cannot prepare the cluster: {0}")]
    Ports(io::Error),
    #[error(transparent)]
    Names(#[from] NamesError),
    #[error(transparent)]
    Secret(#[from] LocalError),
    #[error(transparent)]
    Start(#[from] FaultError),
}

/// The folder that holds data and logs.
pub enum DataFolder {
    /// Deleted at the end, unless it is needed to find out what went wrong.
    Temporary(TempDir),
    /// The user's; stays.
    Given(PathBuf),
}

impl DataFolder {
    /// # Errors
    /// It cannot be made, or something is in it.
    pub fn open(given: Option<&Path>) -> Result<Self, PrepareError> {
        let Some(path) = given else {
            let made = tempfile::Builder::new().prefix("kuberaft-chaos-").tempdir();
            return made.map(Self::Temporary).map_err(PrepareError::NoTemporaryFolder);
        };
        let failed = |error| PrepareError::Folder { path: path.to_owned(), error };
        fs::create_dir_all(path).map_err(failed)?;
        if fs::read_dir(path).map_err(failed)?.next().is_some() {
            return Err(PrepareError::FolderNotEmpty { path: path.to_owned() });
        }
        Ok(Self::Given(path.to_owned()))
    }

    fn path(&self) -> &Path {
        match self {
            Self::Temporary(folder) => folder.path(),
            Self::Given(path) => path,
        }
    }

    /// Lets a temporary folder go, or keeps it. Returns where data and logs are left.
    fn close(self, keep: bool) -> Option<PathBuf> {
        match self {
            Self::Temporary(folder) => keep.then(|| folder.keep()),
            Self::Given(path) => Some(path),
        }
    }
}

/// How long a wiped node's name is held, instead of a minute.
const REPLACE_AFTER: &str = "--replace-after=10s";

/// The cluster. Its nodes end with it.
pub struct DevCluster {
    members: Vec<DevMember>,
    relays: Relays,
    throttle: Option<Throttle>,
    corruptions: usize,
    folder: DataFolder,
    reach: Arc<dyn Reach>,
    flags: Vec<OsString>,
}

struct DevMember {
    node: LocalNode,
    /// Its `--initial-cluster`: the others by their relays.
    list: String,
    /// None while it is meant to be down.
    running: Option<NodeProcess>,
    is_paused: bool,
    /// Bound and never listened on: nobody else is given these ports while the node is down.
    _ports: [TcpSocket; 2],
}

impl DevCluster {
    /// Starts so many nodes, `round_trip` apart. `flags` are for the `serve` of each; if they turn TLS on for clients, `tls` is how nodes are
    /// verified.
    ///
    /// # Errors
    /// No port, no process.
    pub async fn start(
        count: u8,
        round_trip: Duration,
        folder: DataFolder,
        flags: Vec<OsString>,
        tls: Option<Connector>,
    ) -> Result<Self, PrepareError> {
        let failed = PrepareError::Ports;
        let names: Vec<String> = (1..=count).map(|number| number.to_string()).collect();
        let mut ports = Vec::new();
        for name in &names {
            let (client, peer) = (reserve_port().map_err(failed)?, reserve_port().map_err(failed)?);
            ports.push((name.clone(), client, peer));
        }
        let peers: Vec<_> = ports.iter().map(|(name, _, (_, peer))| (name.clone(), *peer)).collect();
        let clients = ports.iter().map(|(name, (_, client), _)| (name.clone(), client.to_string())).collect();
        let names_of = Names::fixed(clients).await?;
        let mut reach: Arc<dyn Reach> = Arc::new(names_of);
        if let Some(tls) = tls {
            let host_of = Box::new(|_: &str| Some(Ipv4Addr::LOCALHOST.to_string()));
            reach = Arc::new(UnderTls::new(reach, tls, host_of));
        }
        let speed = RelaySpeed { delay: round_trip / 2, bytes_per_second: None };
        let relays = Relays::start(&peers, speed).await.map_err(failed)?;
        let directory = folder.path().to_owned();
        let member = |(name, client, peer): (String, (TcpSocket, SocketAddr), (TcpSocket, SocketAddr))| {
            let listed =
                names.iter().map(|to| format!("{to}/{}", relays.address(&name, to).unwrap_or(peer.1)));
            let list = listed.collect::<Vec<_>>().join(",");
            let node = LocalNode::new(&directory, name, client.1, peer.1);
            DevMember { node, list, running: None, is_paused: false, _ports: [client.0, peer.0] }
        };
        let members = ports.into_iter().map(member).collect();
        // A node that told others where it is would be reached past its relays.
        let secret = secret_flags(&directory, &flags)?;
        // A wiped node joins again within the time that its fault has.
        let is_given = |flag: &OsString| flag.to_string_lossy().starts_with("--replace-after");
        let replace = (!flags.iter().any(is_given)).then(|| REPLACE_AFTER.into());
        let own = std::iter::once("--hide-peer-addr".into()).chain(replace);
        let flags = own.chain(secret).chain(flags).collect();
        let mut cluster = Self { throttle: None, corruptions: 0, members, relays, folder, reach, flags };
        cluster.start_those_down()?;
        Ok(cluster)
    }

    /// Ends all nodes, those that do not within [`STOP_TIMEOUT`] or once `hurry` completes by force. Returns where data
    /// and logs are left, if they are.
    pub async fn end(mut self, keep: bool, hurry: impl Future<Output = ()>) -> Option<PathBuf> {
        self.end_throttle().await;
        let mut running: Vec<NodeProcess> =
            self.members.iter_mut().filter_map(|member| member.running.take()).collect();
        for node in &running {
            node.terminate();
            // Of those that are paused nothing ends.
            node.signal(Signal::CONT);
        }
        self.relays.heal();
        let ended = async {
            for node in &mut running {
                node.wait().await;
            }
        };
        tokio::select! {
            () = ended => {}
            () = tokio::time::sleep(STOP_TIMEOUT) => {}
            () = hurry => {}
        }
        for node in running.iter_mut().filter(|node| node.ended.is_none()) {
            node.kill().await;
        }
        drop(running);
        self.folder.close(keep)
    }

    fn struck<'a>(&'a mut self, victims: &'a [String]) -> impl Iterator<Item = &'a mut DevMember> {
        self.members.iter_mut().filter(|member| victims.contains(&member.node.name))
    }

    fn start_those_down(&mut self) -> Result<(), FaultError> {
        for member in self.members.iter_mut().filter(|member| member.running.is_none()) {
            let started = NodeProcess::start(member.node.clone(), &member.list, &self.flags);
            let failed = |error| FaultError::Start { node: member.node.name.clone(), error };
            member.running = Some(started.map_err(failed)?);
        }
        Ok(())
    }

    /// Ends the victims at once.
    async fn kill(&mut self, victims: &[String]) {
        for member in self.struck(victims) {
            member.signal(Signal::KILL);
        }
        for member in self.struck(victims) {
            if let Some(running) = &mut member.running {
                running.kill().await;
            }
            member.running = None;
        }
    }

    /// Asks the victims to end and waits until they have.
    async fn stop(&mut self, victims: &[String]) -> Result<(), FaultError> {
        for member in self.struck(victims) {
            member.signal(Signal::TERM);
        }
        for member in self.struck(victims) {
            let Some(running) = &mut member.running else { continue };
            if timeout(STOP_TIMEOUT, running.wait()).await.is_err() {
                return Err(FaultError::DidNotStop { node: member.node.name.clone(), limit: STOP_TIMEOUT });
            }
            if !running.ended.is_some_and(|status| status.success()) {
                return Err(FaultError::Exited { obituary: running.obituary() });
            }
            member.running = None;
        }
        Ok(())
    }

    async fn end_throttle(&mut self) {
        if let Some(throttle) = self.throttle.take() {
            throttle.end().await;
        }
    }

    fn pause(&mut self, victims: &[String]) {
        for member in self.struck(victims) {
            member.is_paused = true;
            member.signal(Signal::STOP);
        }
    }

    async fn wipe(&mut self, victims: &[String]) -> Result<(), FaultError> {
        self.kill(victims).await;
        for member in self.struck(victims) {
            fs::remove_dir_all(&member.node.data)
                .map_err(|error| FaultError::Wipe { path: member.node.data.clone(), error })?;
        }
        Ok(())
    }
}

impl DevMember {
    fn signal(&self, signal: Signal) {
        if let Some(running) = &self.running {
            running.signal(signal);
        }
    }
}

impl FaultTarget for DevCluster {
    fn reach(&self) -> Arc<dyn Reach> {
        Arc::clone(&self.reach)
    }

    fn service(&self) -> Option<Arc<dyn Reach>> {
        None
    }

    fn look_interval(&self) -> Duration {
        Duration::from_millis(50)
    }

    async fn look(&mut self) -> Result<ClusterHealth, FaultError> {
        for running in self.members.iter_mut().filter_map(|member| member.running.as_mut()) {
            if running.has_just_ended() || running.ended.is_some() {
                return Err(FaultError::Exited { obituary: running.obituary() });
            }
        }
        Ok(ClusterHealth::ask(&self.reach, self.reach.members()).await)
    }

    async fn strike(&mut self, kind: &StrikeKind, victims: &[String]) -> Result<(), FaultError> {
        match kind {
            StrikeKind::Kill => self.kill(victims).await,
            StrikeKind::Stop => self.stop(victims).await?,
            StrikeKind::Wipe => self.wipe(victims).await?,
            StrikeKind::Corrupt => {
                self.kill(victims).await;
                let turn = self.corruptions;
                self.corruptions += 1;
                for path in self.struck(victims).map(|member| member.node.data.clone()) {
                    crate::corrupt::corrupt(&path, turn)
                        .map_err(|error| FaultError::Corrupt { path, error })?;
                }
            }
            StrikeKind::Pause => self.pause(victims),
            StrikeKind::Slow => {
                self.pause(victims);
                let ids = self.struck(victims).filter_map(|member| member.running.as_ref()?.id());
                let ids = ids.filter_map(|id| Pid::from_raw(id.try_into().ok()?)).collect();
                self.throttle = Some(Throttle::start(ids));
            }
            StrikeKind::Cut(direction) => self.relays.set(victims, *direction, RelayMode::Silent),
            StrikeKind::Refuse => self.relays.set(victims, Direction::Both, RelayMode::Refused),
            StrikeKind::Delete | StrikeKind::Force | StrikeKind::Command(_) => {
                return Err(FaultError::Unsupported { kind: kind.clone(), target: "local processes" });
            }
        }
        self.start_those_down()
    }

    fn lasts(&self, kind: &StrikeKind) -> bool {
        matches!(kind, StrikeKind::Pause | StrikeKind::Slow | StrikeKind::Cut(_) | StrikeKind::Refuse)
    }

    async fn heal(&mut self) -> Result<(), FaultError> {
        self.end_throttle().await;
        self.relays.heal();
        for member in self.members.iter_mut().filter(|member| member.is_paused) {
            member.is_paused = false;
            member.signal(Signal::CONT);
        }
        self.start_those_down()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;
    use crate::faults::parse;

    #[test]
    fn the_default_faults_are_faults() {
        for word in DEFAULT {
            parse(word, &KINDS).unwrap();
        }
    }

    #[test]
    fn a_folder_must_be_empty_and_only_ours_is_deleted() {
        let outer = tempfile::tempdir().unwrap();
        let path = outer.path().join("new");
        assert_eq!(DataFolder::open(Some(&path)).unwrap().close(false), Some(path.clone()));
        fs::write(path.join("notes"), "mine").unwrap();
        let message = DataFolder::open(Some(&path)).err().unwrap().to_string();
        assert!(message.contains("is not empty"), "{message}");

        let temporary = |keep: bool| {
            let folder = DataFolder::open(None).unwrap();
            let path = folder.path().to_owned();
            (path, folder.close(keep))
        };
        let (path, left) = temporary(false);
        assert!(!path.exists() && left.is_none());
        let (path, left) = temporary(true);
        assert!(path.exists() && left.as_ref() == Some(&path));
        fs::remove_dir(path).unwrap();
    }

    #[tokio::test]
    async fn a_reserved_port_is_free_for_the_node_alone() {
        let (socket, address) = reserve_port().unwrap();
        assert!(TcpStream::connect(address).await.is_err(), "nobody listens yet");
        let listener = tokio::net::TcpListener::bind(address).await.unwrap();
        TcpStream::connect(address).await.unwrap();
        drop((listener, socket));
    }
}
