//! Runs this member's [`BulletinBoard`]: carries its bulletins, stores its notes, and gives its conclusions to the service.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::internal::{BoardInput, Bulletin, BulletinBoard, Notes, SILENCE_MAX};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::listening::Listening;
use super::versions::level_of;
use super::vitals::VitalsWatch;
use crate::driver::internal::successions;
use crate::driver::{self, Handle};
use crate::service::Service;
use crate::service::internal::{backup_unix_ms, keep_assessing, set_facts};
use crate::storage::data_dir::internal::{record_notes, recorded_notes};
use crate::supervision::Spawned;
use crate::transport::internal::{heard_bulletins, post_bulletin};
use crate::transport::{PeerDirectory, Peers};
use crate::types::Term;

/// Until a failed write of the notes is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The running exchange.
pub(super) struct Bulletins {
    /// Its receiver is dropped once the last notes are stored.
    stop: watch::Sender<bool>,
    _tasks: [Spawned; 2],
}

impl Bulletins {
    /// Starts the exchange, for a replica whose log ended in `log_term` before it started.
    pub(super) fn start(node: &Listening, replica: Handle, peers: Peers, log_term: Term) -> Self {
        let root = node.config.data_dir.clone();
        let notes = recorded_notes(&root);
        let (latest, to_store) = watch::channel(notes.clone());
        let level = node.config.raft.feature_level;
        let board =
            BulletinBoard::new(replica.identity().1, level, node.config.finalize_after, notes, log_term);
        let service = Arc::clone(&node.service);
        let assessing = node.tasks.spawn("findings", keep_assessing(Arc::clone(&service)));
        let vitals = VitalsWatch::new(node, replica.clone());
        let exchange = BulletinExchange {
            board,
            vitals,
            replica,
            peers,
            directory: node.directory.clone(),
            service,
            latest,
        };
        let (stop, mut stopped) = watch::channel(false);
        // On the clients' threads, a busy leader would take its own load for sickness.
        let _on_peer_threads = node.peer_io.enter();
        let task = node.tasks.spawn("bulletins", async move {
            // Side by side, so that a slow disk delays no bulletin.
            tokio::join!(exchange.run(&mut stopped), keep_storing(&root, to_store));
            drop(stopped);
            std::future::pending::<()>().await;
        });
        Self { stop, _tasks: [assessing, task] }
    }

    /// Stores the last notes. Without the latest term in them, the next start would suspect a rollback.
    pub(super) async fn finish(self) {
        self.stop.send_replace(true);
        self.stop.closed().await;
    }
}

struct BulletinExchange {
    board: BulletinBoard,
    vitals: VitalsWatch,
    replica: Handle,
    peers: Peers,
    directory: PeerDirectory,
    service: Arc<Service>,
    latest: watch::Sender<Notes>,
}

impl BulletinExchange {
    async fn run(mut self, stopped: &mut watch::Receiver<bool>) {
        let mut leaders = successions(&self.replica);
        loop {
            let pause = self.round();
            tokio::select! {
                () = sleep(pause) => {}
                Ok(()) = leaders.changed() => {}
                _ = stopped.changed() => break,
            }
        }
        self.round();
    }

    fn round(&mut self) -> Duration {
        let heard = heard_bulletins(&self.peers, SILENCE_MAX).into_iter();
        let mut heard: BTreeMap<_, _> =
            heard.filter_map(|(id, at, bytes)| Some((id, (at, Bulletin::decode(&bytes)?)))).collect();
        let status = self.replica.status();
        let (health, remedies) = self.vitals.round(&status, &mut heard);
        let heard = heard.into_iter().map(|(id, (_, bulletin))| (id, bulletin)).collect();
        let succession = *successions(&self.replica).borrow();
        let mut output = self.board.round(&BoardInput {
            now: driver::now(),
            unix_ms: driver::unix_ms(),
            configuration: &status.configuration,
            ailing: &remedies.ailing,
            backup_unix_ms: backup_unix_ms(&self.service),
            succession,
            heard: &heard,
            level_of: &|id| level_of(&self.directory, id),
        });
        output.bulletin.health = Some(health);
        post_bulletin(&self.peers, &output.bulletin.encode().into());
        if let Some(to) = remedies.hand_over {
            self.vitals.hand_over(&status, to);
        }
        set_facts(&self.service, output.facts);
        if *self.latest.borrow() != *self.board.notes() {
            self.latest.send_replace(self.board.notes().clone());
        }
        output.pause.min(remedies.next_round.since(driver::now()))
    }
}

/// Stores each change of the notes, until their sender is dropped.
async fn keep_storing(root: &Path, mut latest: watch::Receiver<Notes>) {
    let mut is_stored = true;
    loop {
        match timeout(RETRY_INTERVAL, latest.changed()).await {
            Ok(Err(_closed)) => return,
            Err(_unchanged) if is_stored => continue,
            _ => {}
        }
        let notes = latest.borrow_and_update().clone();
        let root = root.to_owned();
        let Ok(result) = spawn_blocking(move || record_notes(&root, &notes)).await else { return };
        if is_stored && let Err(error) = &result {
            tracing::warn!(%error, "cannot store the record of elections and upgrades; retrying");
        }
        is_stored = result.is_ok();
    }
}
