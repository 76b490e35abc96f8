//! Finds out whether the cluster has moved on without this directory: once before the replica starts, and for as long as it
//! runs. The decisions are those of [`membership::internal`](crate::membership::internal).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::broadcast;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};

use super::ServerError;
use super::joining::Joining;
use super::kubernetes;
use crate::config::NodeSettings;
use crate::driver::internal::{log_summary, successions};
use crate::driver::{Handle, ReplicaFailure};
use crate::membership::internal::{
    LeaderCheck, Lineage, LogSummary, Testimony, Verdict, awaited_at_start, is_bystander, on_answer, on_call,
    on_list, on_start,
};
use crate::membership::{Astray, HelloAnswer, InitialCluster, Local};
use crate::raft::Status;
use crate::raft::internal::{Caution, Promised};
use crate::storage::data_dir::internal::{
    displace, fork_path, record_fork, record_successor, recorded_fork, recorded_successor, successor_path,
};
use crate::storage::{AuditRecord, Cause, Lock, StorageError};
use crate::transport::internal::{Witness, stream_changes};
use crate::transport::{Resolver, who_answers};
use crate::types::{ClusterId, LogIndex};

/// Longest delay of a start by members that neither respond nor refuse the connection, or that still read their logs.
const START_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the others are waited for once a leader has responded. It knows all that is committed.
const AFTER_LEADER_TIMEOUT: Duration = Duration::from_millis(200);
/// Pause before a member that still reads its log is asked again.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);
/// Pause between questions to a member that does not respond. It may be about to start with a disk that knows no other member.
const ASK_INTERVAL: Duration = Duration::from_millis(100);
/// The same while there is nobody to ask, unless a write, an election or a stream gives a reason to look sooner.
const CALM_INTERVAL: Duration = Duration::from_secs(2);
/// Other nodes without a stream are asked in one of so many rounds.
const ROUNDS_PER_ASK: usize = 5;
/// How long a sole voter that restarts listens for such questions before it serves. Reading its log counts toward that.
const LISTEN_TIME: Duration = Duration::from_millis(400);
/// A member is also asked while its stream is this new: it may have come back with another disk.
const NEW_STREAM: Duration = Duration::from_secs(2);

/// This node's side of the exchange of testimony.
pub(super) struct Inquiry {
    witness: Witness,
    local: Local,
    home: Option<String>,
    lineage: Lineage,
    /// The latest answer of each node that is being asked, by name.
    known: Mutex<BTreeMap<String, Testimony>>,
    /// The calls since the peer port opened.
    calls: tokio::sync::Mutex<broadcast::Receiver<Testimony>>,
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
        let calls = witness.calls().into();
        Self { witness, local, home, lineage, known: Mutex::default(), calls, listens_until: None }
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
        self.testify(handle.status().cluster_id, move || Some(log_summary(&handle)));
    }

    /// Judges what the nodes of the member list say of their clusters.
    pub(super) fn judge_list(
        &self,
        list: &InitialCluster,
        answers: &BTreeMap<String, HelloAnswer>,
    ) -> Astray {
        on_list(&self.own(), list, answers, &self.known.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn own(&self) -> Testimony {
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
        let mut names = self.names_to_ask(&own);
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
            answers.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone(), answer);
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
        let answers = answers.into_inner().unwrap_or_else(PoisonError::into_inner);
        let caution = on_start(&own, &answers.into_values().collect::<Vec<_>>())?;
        // A sole voter serves at once, and may know nobody to ask. If its cluster has grown, the members are calling.
        if let Some(until) = self.inquiry.listens_until.filter(|_| is_alone && self.kubernetes.is_none())
            && let Ok(verdict) = timeout_at(until, self.judge_calls()).await
        {
            return Err(verdict);
        }
        Ok(caution)
    }

    /// Waits, after a restart, for one of [`awaited_at_start`]. Returns the names of the other listed nodes, or pods.
    async fn await_listed(&self, own: &Testimony, resolver: &Resolver) -> Vec<String> {
        let mut is_logged = false;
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
            let awaited = awaited_at_start(own, &list);
            if self.inquiry.listens_until.is_none()
                || awaited.is_empty()
                || self.is_any_up(own, &list, resolver).await
            {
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

    /// Whether a node of the list responds, and none of this cluster is still reading its log.
    async fn is_any_up(&self, own: &Testimony, list: &InitialCluster, resolver: &Resolver) -> bool {
        let mut is_any_up = false;
        for (name, hello) in who_answers(&self.local, list, resolver, &self.settings).await {
            let Ok(hello) = hello else { continue };
            if hello.cluster_id == Some(own.cluster_id)
                && self
                    .inquiry
                    .witness
                    .ask(&name, resolver, 0)
                    .await
                    .is_some_and(|answer| answer.log.is_none())
            {
                return false;
            }
            is_any_up = true;
        }
        is_any_up
    }

    /// Returns once another node proves that this one must not go on.
    pub(super) async fn overtaken(&self, replica: &Handle) -> Verdict {
        tokio::select! {
            verdict = self.judge_calls() => verdict,
            verdict = self.keep_asking(replica) => verdict,
        }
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

    async fn keep_asking(&self, replica: &Handle) -> Verdict {
        let known = || self.inquiry.known.lock().unwrap_or_else(PoisonError::into_inner);
        let resolver = &self.addresses.known_resolver();
        let ask = |name: String, attempt: usize| async move {
            (self.inquiry.witness.ask(&name, resolver, attempt).await, name)
        };
        let mut ticks = interval(ASK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Each node is asked on its own, so that one that hangs delays no other.
        let mut asked = FuturesUnordered::new();
        let mut awaited = BTreeSet::<String>::new();
        let mut round = 0_usize;
        let mut leaders = LeaderCheck::new(self.inquiry.own());
        let mut revisions = replica.revision();
        let mut elections = successions(replica);
        let mut streams = stream_changes(&self.listening.directory);
        let mut calm_rounds = 0;
        loop {
            let next_round = async {
                // Not after the first, because a change is announced just before the status shows it.
                if calm_rounds >= 2 {
                    tokio::select! {
                        Ok(()) = revisions.changed() => {}
                        Ok(()) = elections.changed() => {}
                        Ok(()) = streams.changed() => {}
                        () = sleep(CALM_INTERVAL) => {}
                    }
                    calm_rounds = 0;
                }
                ticks.tick().await
            };
            tokio::select! {
                Some((answer, name)) = asked.next() => {
                    let (answer, name): (Option<Testimony>, String) = (answer, name);
                    awaited.remove(&name);
                    let Some(answer) = answer else {
                        known().remove(&name);
                        continue;
                    };
                    let own = self.inquiry.own();
                    if let Some(verdict) = on_answer(&own, &answer).filter(|_| !is_bystander(&own, &name, &answer)) {
                        return verdict;
                    }
                    known().insert(name, answer);
                    let answers: Vec<_> = known().values().cloned().collect();
                    if let Some(verdict) = leaders.judge(&answers) {
                        return verdict;
                    }
                }
                _ = next_round => {
                    let own = self.inquiry.own();
                    let mut names = self.names_to_ask(&own);
                    names.extend(leaders.observe(&own));
                    known().retain(|name, _| names.contains(name));
                    calm_rounds = if names.is_empty() { calm_rounds + 1 } else { 0 };
                    for name in names {
                        // A pod finds its peers by itself, so it need not be called in a hurry.
                        let is_missed = self.kubernetes.is_none() && is_member(&own, &name) && !known().contains_key(&name);
                        if (is_missed || round.is_multiple_of(ROUNDS_PER_ASK)) && awaited.insert(name.clone()) {
                            asked.push(ask(name, round));
                        }
                    }
                    round += 1;
                }
            }
        }
    }

    /// The members and listed nodes, except those that a stream has long been open to: a stream proves the same cluster.
    fn names_to_ask(&self, own: &Testimony) -> BTreeSet<String> {
        let listed = self.addresses.listed().members().iter().filter(|_| self.kubernetes.is_none());
        let mut names: BTreeSet<String> = listed.map(|member| member.name.clone()).collect();
        for (id, member) in own.log.iter().flat_map(|log| log.configuration.members()) {
            if self.listening.directory.connected_for(id).is_some_and(|open| open > NEW_STREAM) {
                names.remove(&member.name);
            } else {
                names.insert(member.name.clone());
            }
        }
        names.remove(&own.name);
        names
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

fn is_member(own: &Testimony, name: &str) -> bool {
    own.log.iter().any(|log| log.configuration.members().values().any(|member| member.name == name))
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
