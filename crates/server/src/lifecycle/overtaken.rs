//! Finds out whether the cluster has moved on without this directory before the replica starts, and carries out such a
//! verdict. The decisions are those of [`membership::internal`](kuberaft_core::membership).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kuberaft_core::membership::{
    InitialCluster, Lineage, Local, LogSummary, Testimony, Verdict, awaited_at_start, is_bystander, on_call,
    on_call_when_empty, on_start,
};
use kuberaft_core::supervisor::names_to_ask;
use kuberaft_raft::Status;
use kuberaft_raft::internal::{Caution, Promised};
use kuberaft_replica::storage::data_dir::{
    displace, fork_path, record_fork, record_successor, recorded_fork, recorded_successor, successor_path,
};
use kuberaft_replica::storage::{AuditRecord, Cause, Lock, StorageError};
use kuberaft_runtime::driver::{Handle, ReplicaFailure, replica_facts};
use kuberaft_runtime::transport::{Resolver, Silence, Witness, who_answers};
use kuberaft_types::{ClusterId, LogIndex};
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use super::joining::Joining;
use super::{ServerError, kubernetes};
use crate::config::NodeSettings;

/// Longest delay of a start by members that neither respond nor refuse the connection, or that still read their logs.
const START_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the others are waited for once a leader has responded. It knows all that is committed.
const AFTER_LEADER_TIMEOUT: Duration = Duration::from_millis(200);
/// Pause before a member that still reads its log is asked again.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);
/// A sole voter waits so long for a listed node that takes connections and says nothing. It may be frozen, or another program.
const UNCLEAR_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a sole voter that restarts listens for such questions before it serves. Reading its log counts toward that.
const LISTEN_TIME: Duration = Duration::from_millis(400);

/// The calls since the peer port opened. The start judges the first ones, and the supervisor the rest.
pub(super) type WitnessCalls = Arc<tokio::sync::Mutex<broadcast::Receiver<Testimony>>>;

/// This node's side of the exchange of testimony.
pub(super) struct Inquiry {
    witness: Witness,
    local: Local,
    home: Option<String>,
    lineage: Lineage,
    pub(super) calls: WitnessCalls,
    /// Until when a sole voter listens for calls. `None` if its cluster is new, so that nothing can have outgrown it.
    listens_until: Option<Instant>,
}

impl Inquiry {
    pub(super) fn new(witness: Witness, local: Local, config: &NodeSettings, audit: &[AuditRecord]) -> Self {
        let mut lineage = Lineage::default();
        for record in audit {
            lineage.predecessors.push(record.old_cluster_id);
            // A copy replaces neither its original nor what that replaced.
            if record.cause == Cause::Adopted {
                lineage.originals.append(&mut lineage.predecessors);
            }
        }
        let home = config.kubernetes.as_ref().map(|settings| kubernetes::place(settings).to_string());
        let calls = Arc::new(witness.calls().into());
        Self { witness, local, home, lineage, calls, listens_until: None }
    }

    /// Begins to testify for a directory that belonged to `cluster_id` before this start.
    pub(super) fn resume(&mut self, cluster_id: ClusterId) {
        self.listens_until = Some(Instant::now() + LISTEN_TIME);
        self.testify(cluster_id, || None);
    }

    /// Testifies from now on as a member of `cluster_id`, whose log is as `log` says.
    pub(super) fn testify(
        &self,
        cluster_id: ClusterId,
        log: impl Fn() -> Option<LogSummary> + Send + Sync + 'static,
    ) {
        let fixed = Testimony {
            cluster_id,
            node_id: self.local.node_id,
            name: self.local.name.clone(),
            peer_addr: self.local.peer_addr.clone(),
            home: self.home.clone(),
            lineage: self.lineage.clone(),
            log: None,
            promised: Promised::default(),
            reached_at: None,
        };
        self.witness.testify(Arc::new(move || Testimony { log: log(), ..fixed.clone() }));
    }

    /// Testifies from now on to the state of a running replica.
    pub(super) fn testify_to(&self, handle: Handle) {
        self.testify(handle.status().cluster_id, move || Some(replica_facts(&handle.status()).log_summary()));
    }

    /// Waits for a call from a cluster that has a member in the place of this empty node. Returns that cluster's contacts.
    pub(super) async fn call_of_own_cluster(&self) -> BTreeMap<String, String> {
        let mut calls = self.calls.lock().await;
        loop {
            // The sender lives as long as the witness, so an error only means that older calls were dropped.
            if let Ok(caller) = calls.recv().await
                && let Some(contacts) = on_call_when_empty(&self.local, &caller)
            {
                return contacts;
            }
        }
    }

    pub(super) fn own(&self) -> Testimony {
        self.witness.own().expect("a member testifies before it asks or judges")
    }
}

impl Joining {
    /// Asks the other members before the replica starts, so that an outdated directory neither votes nor serves first.
    pub(super) async fn ask_before_start(
        &self,
        cluster_id: ClusterId,
        status: Status,
    ) -> Result<Caution, Verdict> {
        let log = LogSummary::from(status);
        self.addresses.configure(&log.configuration);
        let is_alone = log.configuration.other_voters(self.local.node_id).next().is_none();
        self.inquiry.testify(cluster_id, move || Some(log.clone()));
        let own = self.inquiry.own();
        let listed = self.addresses.listed().members().iter().filter(|_| self.kubernetes.is_none());
        let mut names =
            names_to_ask(&own, &listed.map(|member| member.name.clone()).collect::<Vec<_>>(), |_| None);
        let resolver = self.addresses.known_resolver();
        if is_alone {
            // The other pods may be members that this directory has never heard of.
            names.extend(self.await_listed(&own, &resolver).await);
        }
        let answers = Mutex::new(BTreeMap::new());
        let ask = async |name: &String| loop {
            let answer = self
                .inquiry
                .witness
                .ask(name, &resolver, 0)
                .await
                .filter(|answer| !is_bystander(&own, name, answer))?;
            let leader = answer.log.as_ref().map(|log| log.leader);
            let leads = answer.cluster_id == cluster_id && leader == Some(Some(answer.node_id));
            answers.lock().insert(name.clone(), answer);
            if leader.is_some() {
                return Some(leads);
            }
            sleep(STARTING_INTERVAL).await;
        };
        let mut asked: FuturesUnordered<_> = names.iter().map(|name| ask(name)).collect();
        let mut deadline = Instant::now() + START_TIMEOUT;
        while let Ok(Some(leads)) = timeout_at(deadline, asked.next()).await {
            if leads == Some(true) {
                deadline = deadline.min(Instant::now() + AFTER_LEADER_TIMEOUT);
            }
        }
        drop(asked);
        let answers = answers.into_inner();
        let caution = on_start(&own, &answers.into_values().collect::<Vec<_>>())?;
        // A sole voter serves at once, and may know nobody to ask. If its cluster has grown, the members are calling.
        if let Some(until) = self.inquiry.listens_until.filter(|_| is_alone && self.kubernetes.is_none())
            && let Ok(verdict) = timeout_at(until, self.judge_calls()).await
        {
            return Err(verdict);
        }
        Ok(caution)
    }

    /// Waits, after a restart, for one of [`awaited_at_start`], and for the testimony of any node that is up. Returns the names of the other listed nodes, or pods.
    async fn await_listed(&self, own: &Testimony, resolver: &Resolver) -> Vec<String> {
        let (began, mut is_logged) = (Instant::now(), false);
        loop {
            let list = match &self.kubernetes {
                Some(kubernetes) => {
                    timeout_at(Instant::now() + START_TIMEOUT, kubernetes.stateful_set().pods())
                        .await
                        .ok()
                        .flatten()
                }
                None => Some(self.addresses.listed().clone()),
            };
            let Some(list) = list else { return Vec::new() };
            let mut awaited: Vec<String> = Vec::new();
            // One that has lost its configuration with its state cannot serve alone.
            let has_voters = own.log.as_ref().is_some_and(|log| !log.configuration.voters.is_empty());
            if self.inquiry.listens_until.is_some() && has_voters {
                let is_any_up;
                (is_any_up, awaited) =
                    self.survey_listed(own, &list, resolver, began.elapsed() < UNCLEAR_TIMEOUT).await;
                if awaited.is_empty() && !is_any_up {
                    awaited.extend(awaited_at_start(own, &list).into_iter().map(str::to_owned));
                }
            }
            if awaited.is_empty() {
                return list.others(&own.name).map(|other| other.name.clone()).collect();
            }
            let way_out = if self.kubernetes.is_some() {
                "scale to one replica"
            } else {
                "list only this node in --initial-cluster"
            };
            let why = format!(
                "waiting for one of {} to respond: this node is the only voter that its data knows, and the data may be a copy \
                 from before they joined. Start one of them, or {way_out}",
                awaited.join(", ")
            );
            if !std::mem::replace(&mut is_logged, true) {
                tracing::warn!("{why}");
            }
            self.listening.service.set_waiting(Some(why));
            sleep(LISTEN_TIME).await;
        }
    }

    /// Returns whether a node of the list responds, and those that are up but cannot testify yet: they are of this cluster and still
    /// read their logs or, if that `counts_unclear`, they take connections and say nothing.
    async fn survey_listed(
        &self,
        own: &Testimony,
        list: &InitialCluster,
        resolver: &Resolver,
        counts_unclear: bool,
    ) -> (bool, Vec<String>) {
        let (mut is_any_up, mut pending) = (false, Vec::new());
        for (name, hello) in who_answers(&self.local, list, resolver, &self.settings).await {
            is_any_up |= hello.is_ok();
            let is_pending = match hello {
                Ok(hello) if hello.cluster_id == Some(own.cluster_id) => self
                    .inquiry
                    .witness
                    .ask(&name, resolver, 0)
                    .await
                    .is_some_and(|answer| answer.log.is_none()),
                Ok(_) => false,
                Err(silence) => silence == Silence::Unclear && counts_unclear,
            };
            pending.extend(is_pending.then_some(name));
        }
        (is_any_up, pending)
    }

    async fn judge_calls(&self) -> Verdict {
        let is_listed_alone =
            self.kubernetes.is_none() && self.addresses.listed().others(&self.local.name).next().is_none();
        let mut calls = self.inquiry.calls.lock().await;
        loop {
            // The sender lives as long as the witness, so an error only means that older calls were dropped.
            if let Ok(caller) = calls.recv().await
                && let Some(verdict) = on_call(&self.inquiry.own(), &caller, is_listed_alone)
            {
                return verdict;
            }
        }
    }

    /// Returns the contacts through which a displaced node rejoins.
    ///
    /// # Errors
    /// Any other verdict, which ends the process.
    pub(super) async fn accept(&self, verdict: Verdict) -> Result<BTreeMap<String, String>, ServerError> {
        let (root, own) = (self.listening.config.data_dir.clone(), self.inquiry.own().cluster_id);
        self.listening.service.set_waiting(Some("the cluster has moved on without this node's data".into()));
        match verdict {
            Verdict::Displaced { witness, cluster_id, contacts } => {
                let what = if cluster_id == own {
                    "this data directory is an earlier copy, from when this node knew no other voter"
                } else {
                    "this node runs a cluster of its own in the place of a member that lost its data"
                };
                tracing::warn!(witness, %cluster_id, "{what}: setting the data aside, to join that cluster again");
                Ok(contacts)
            }
            Verdict::Superseded { witness, successor } => {
                tracing::error!(witness, %successor, "this node's cluster was recovered or restored without it");
                let error = superseded(&root, own, successor);
                // Otherwise a restart would serve the old state whenever the successor is out of reach.
                let recorded = spawn_blocking(move || record_successor(&root, successor)).await;
                if let Err(error) = recorded.map_err(io::Error::other)? {
                    tracing::warn!(%error, "cannot record the successor in the data directory");
                }
                Err(error)
            }
            Verdict::WentBack { witness, promised, holds } => {
                tracing::error!(
                    "this data directory is an earlier copy, or its disk lost flushed data: it is at term {}, entry {}, \
                     but this node acknowledged term {}, entry {} to {witness}",
                    holds.term,
                    holds.index,
                    promised.term,
                    promised.index
                );
                Err(ReplicaFailure::DataLost.into())
            }
            Verdict::Forked { witness, committed } => {
                tracing::error!(witness, "another member's log lacks entries that this node has committed");
                let error = forked(&root, committed);
                // Once the others have trimmed their logs, nothing shows the loss, and a snapshot would replace this data.
                let recorded = spawn_blocking(move || record_fork(&root, committed)).await;
                if let Err(error) = recorded.map_err(io::Error::other)? {
                    tracing::warn!(%error, "cannot record the loss in the data directory");
                }
                Err(error)
            }
        }
    }
}

/// Refuses a directory whose node has learned in an earlier run that it must not go on.
pub(super) fn check_not_overtaken(root: &Path, own: ClusterId) -> Result<(), ServerError> {
    recorded_successor(root)?.map_or(Ok(()), |successor| Err(superseded(root, own, successor)))?;
    recorded_fork(root)?.map_or(Ok(()), |committed| Err(forked(root, committed)))
}

fn forked(root: &Path, committed: LogIndex) -> ServerError {
    let what = format!(
        "the cluster lacks its committed entry {committed}, because a majority of the members went back to earlier copies. \
         The data is untouched, and may hold the only copy of later writes. To keep those, stop the other members and run \
         `kuberaft recover` here. To join the others instead, move the directory aside. No node starts on it while the \
         marker file {} exists",
        fork_path(root).display()
    );
    StorageError::Identity { path: root.to_owned(), what }.into()
}

fn superseded(root: &Path, own: ClusterId, successor: ClusterId) -> ServerError {
    let what = format!(
        "it belongs to cluster {own}, which was replaced by cluster {successor} in a recovery or restore. The data is \
         untouched, and may hold writes that the new cluster lacks. To join the new cluster, move the directory aside and \
         start this node again. To return to the old cluster instead, stop the new one and remove the marker file {}",
        successor_path(root).display()
    );
    StorageError::Identity { path: root.to_owned(), what }.into()
}

/// Sets the data of a displaced node aside. Nothing may use the directory any more.
pub(super) async fn set_aside(
    config: &NodeSettings,
    lock: Lock,
    contacts: BTreeMap<String, String>,
) -> Result<(), ServerError> {
    let (root, name) = (config.data_dir.clone(), config.name.to_string());
    let displaced = spawn_blocking(move || displace(&root, &lock, &name, &contacts));
    let aside = displaced.await.map_err(io::Error::other)??;
    tracing::warn!(
        path = %aside.display(),
        "this node's data was set aside; it holds the only copy of any write that this node acknowledged on its own"
    );
    Ok(())
}
