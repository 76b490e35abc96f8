//! The one task that runs this member's [`Supervisor`]: it measures, calls a step, and carries out the actions.
//!
//! It runs on the peers' threads, where no load of clients can make it late, and it waits for nothing but the next reason for a step.

mod errands;
mod place;

use std::path::Path;
use std::sync::Arc;

use kuberaft_core::kv::ValuePeers;
use kuberaft_core::supervisor::{
    Action, Ending, Errand, Halt, Measurements, News, Supervisor, SupervisorStart,
};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::data_dir::{is_state_error, recorded_notes, recorded_repairs};
use kuberaft_runtime::driver;
use kuberaft_runtime::driver::{Handle, ReplicaFailure, SupervisedReplica, replica_facts};
use kuberaft_runtime::supervision::Spawned;
use kuberaft_runtime::transport::{PeerDirectory, Peers, RepairPort};
use kuberaft_types::LogPosition;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::errands::Errands;
use super::ServerError;
use super::joining::Joining;

/// News from other tasks that wait for a step. Peers repeat what is dropped.
const NEWS_MAX: usize = 64;

/// What keeps a replica from going on, with the error that the process would exit with.
pub(super) struct Halted(Halt, Box<ServerError>);

impl Halted {
    /// `root` is the data directory.
    pub(super) fn of(error: ServerError, root: &Path) -> Self {
        let halt = match &error {
            ServerError::Replica(ReplicaFailure::Removed { index }) => Halt::Removed(*index),
            ServerError::Replica(
                ReplicaFailure::Storage(StorageError::Damaged(_)) | ReplicaFailure::DataLost,
            ) => Halt::Damage,
            ServerError::Replica(ReplicaFailure::Storage(error)) if is_state_error(root, error) => {
                Halt::Installation
            }
            _ => Halt::Fatal,
        };
        Self(halt, error.into())
    }
}

/// The supervisor's decision to end the replica.
pub(super) struct Dismissal {
    pub(super) ending: Ending,
    /// The error of the [`Halted`] that it answers.
    pub(super) cause: Option<ServerError>,
}

/// The running task.
pub(super) struct Supervision {
    pub(super) dismissals: mpsc::Receiver<Dismissal>,
    halts: mpsc::Sender<Halted>,
    /// Its receiver is dropped once the last records are stored.
    stop: watch::Sender<bool>,
    _task: Spawned,
    /// The replica holds it only weakly.
    _values: Arc<dyn ValuePeers>,
}

impl Supervision {
    /// Starts to supervise a replica whose log begins after `before_log`. The node must still testify as it did before the replica ran.
    pub(super) fn start(node: &Joining, replica: &Handle, peers: Peers, before_log: LogPosition) -> Self {
        let (listening, config) = (&node.listening, &node.listening.config);
        let listed = node.addresses.listed().members().iter().map(|member| member.name.clone());
        let start = SupervisorStart {
            raft: &config.raft,
            finalize_after: config.finalize_after,
            repairs: config.repairs,
            testimony: node.inquiry.own(),
            before_log,
            listed: node.kubernetes.is_none().then(|| listed.collect()),
            notes: recorded_notes(&config.data_dir),
            record: recorded_repairs(&config.data_dir),
            earlier: node.restart.earlier.clone(),
        };
        let values = peers.clone().value_peers(listening.peer_io.clone());
        if let Some(repairs) = SupervisedReplica(replica).repairs() {
            repairs.fetch_from(&values);
        }
        let ((news_in, news), (dismiss, dismissals)) = (mpsc::channel(NEWS_MAX), mpsc::channel(NEWS_MAX));
        let state = listening.service.oversight.connect(news_in.clone());
        let port =
            RepairPort { replica: replica.clone(), metrics: listening.metrics.clone(), state, news: news_in };
        node.peer_service.serve_repairs(port);
        let (halts, halted) = mpsc::channel(1);
        let task = SupervisorTask {
            supervisor: Supervisor::new(driver::now(), driver::unix_ms(), start),
            errands: Arc::new(Errands::new(node, replica.clone())),
            under_way: JoinSet::new(),
            is_storing: false,
            directory: listening.directory.clone(),
            peers,
            dismiss,
            halted,
            cause: None,
        };
        node.inquiry.testify_to(replica.clone());
        let (stop, stopped) = watch::channel(false);
        let _on_peer_threads = listening.peer_io.enter();
        Self {
            dismissals,
            halts,
            stop,
            _task: listening.tasks.spawn("supervisor", task.run(news, stopped)),
            _values: values,
        }
    }

    /// Asks the supervisor what becomes of a replica that has halted.
    pub(super) async fn judge(&mut self, halted: Halted) -> Dismissal {
        let unheard = self.halts.send(halted).await.err().map(|unsent| *unsent.0.1);
        // What it has decided before it knew no longer counts.
        while let Some(dismissal) = self.dismissals.recv().await {
            if dismissal.cause.is_some() {
                return dismissal;
            }
        }
        Dismissal { ending: Ending::Exit, cause: unheard }
    }

    /// Stores the last records. Without the latest term in them, the next start would suspect a rollback.
    pub(super) async fn finish(self) {
        self.stop.send_replace(true);
        self.stop.closed().await;
    }
}

struct SupervisorTask {
    supervisor: Supervisor,
    errands: Arc<Errands>,
    under_way: JoinSet<Result<Option<News>, Halted>>,
    is_storing: bool,
    directory: PeerDirectory,
    peers: Peers,
    dismiss: mpsc::Sender<Dismissal>,
    halted: mpsc::Receiver<Halted>,
    /// Of the halt that this step takes.
    cause: Option<ServerError>,
}

impl SupervisorTask {
    async fn run(mut self, mut told: mpsc::Receiver<News>, mut stop: watch::Receiver<bool>) {
        let errands = Arc::clone(&self.errands);
        let (mut streams, mut calls) = (self.directory.stream_changes(), errands.calls.lock().await);
        let mut news = None;
        loop {
            let is_last = *stop.borrow_and_update();
            self.step(news.into_iter().collect());
            if is_last && !self.is_storing {
                break;
            }
            news = tokio::select! {
                () = sleep(self.supervisor.next_deadline().since(driver::now())) => None,
                () = SupervisedReplica(&errands.replica).needs_attention() => None,
                Ok(()) = streams.changed() => None,
                Ok(()) = stop.changed() => None,
                Some(halted) = self.halted.recv() => Some(self.news_of(halted)),
                Some(news) = told.recv() => Some(news),
                caller = calls.recv() => caller.ok().map(|caller| News::Called(caller.into())),
                Some(ended) = self.under_way.join_next() => match ended {
                    Ok(ended) => ended.unwrap_or_else(|halted| Some(self.news_of(halted))),
                    // Without its news, a part of supervision would stand still. The end of this task ends the process.
                    Err(_panicked) => return,
                },
            };
        }
        drop(calls);
        drop((self, errands, stop));
        std::future::pending::<()>().await;
    }

    fn news_of(&mut self, Halted(halt, cause): Halted) -> News {
        self.cause = Some(*cause);
        News::Halted(halt)
    }

    fn step(&mut self, news: Vec<News>) {
        self.is_storing &= !matches!(news[..], [News::Stored(_)]);
        let replica = SupervisedReplica(&self.errands.replica);
        let measured = Measurements {
            unix_ms: driver::unix_ms(),
            replica: replica_facts(&replica.0.status()),
            succession: replica.succession(),
            storage: replica.take_storage_facts(),
            bulletins: &self.peers.heard_bulletins(),
            link_to: &|id| self.directory.link_to(id),
        };
        for action in self.supervisor.step(driver::now(), &measured, news) {
            match action {
                Action::Advise(advice) => replica.advise(advice),
                Action::Ration(ration) => replica.ration(ration),
                Action::Post(bulletin) => self.peers.post_bulletin(&bulletin.encode().into()),
                Action::Publish(state) => self.errands.service.oversight.publish(state),
                Action::Warn(what) => tracing::warn!("{what}"),
                Action::Report { begun, ended } => self.errands.report(&begun, &ended),
                Action::End(ending) => {
                    drop(self.dismiss.try_send(Dismissal { ending, cause: self.cause.take() }));
                }
                Action::Errand(errand) => {
                    self.is_storing |= matches!(errand, Errand::Store { .. });
                    let runtime = self.errands.runtime_for(&errand);
                    self.under_way.spawn_on(Arc::clone(&self.errands).run(errand), &runtime);
                }
            }
        }
    }
}
