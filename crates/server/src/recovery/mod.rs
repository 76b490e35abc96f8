//! A new cluster out of what one directory holds, while no node runs: `kuberaft recover`. What that means is decided in
//! [`membership`](kuberaft_core::membership); `kuberaft-backup` writes the new data, as it does for a restore.

mod alive;
mod interruption;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use alive::ask;
pub use alive::{OtherMember, PeerPods, PeerSources, Presence};
use kuberaft_backup::{Ownership, RestoreError, Succession, new_cluster_id};
use kuberaft_client::tls::TlsError;
use kuberaft_core::membership::{InitialClusterError, Refounding, RefoundingSource, refound};
use kuberaft_raft::{Configuration, Snapshot};
use kuberaft_replica::parts::Unappliable;
use kuberaft_replica::parts::recovery::{StoredReplica, Survivor, SurvivorError, survivor};
use kuberaft_replica::storage::data_dir::{OpenedData, open_removed};
use kuberaft_replica::storage::wal::Options;
use kuberaft_replica::storage::{
    AuditRecord, Cause, DataDir, Identity, Lock, Place, PlaceMismatch, Remake, StorageError,
};
use kuberaft_types::{ClusterId, LogIndex, NodeId};
use serde::Serialize;

use crate::k8s;

/// Why nothing was recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The data directory cannot be read, or the new one cannot be written.
    #[error(transparent)]
    Data(#[from] RestoreError),
    /// An entry that this program cannot apply.
    #[error(transparent)]
    Unappliable(#[from] Unappliable),
    /// An entry that is to be skipped, and need not be.
    #[error("{0}")]
    NotSkipped(String),
    /// There is nothing that a cluster could be made of.
    #[error("{} holds nothing to recover: {what}", path.display())]
    Nothing {
        /// The data directory.
        path: PathBuf,
        /// Why.
        what: &'static str,
    },
    /// The members' list makes no sense.
    #[error(transparent)]
    Members(#[from] InitialClusterError),
    /// What the other members are asked by.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl RecoveryError {
    /// As of [`StorageError::exit_code`]; 5 for a node that was removed, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Data(error) => error.exit_code(),
            Self::Unappliable(_) => 3,
            Self::NotSkipped(_) | Self::Nothing { .. } | Self::Members(_) | Self::Tls(_) => 1,
        }
    }
}

impl From<StorageError> for RecoveryError {
    fn from(error: StorageError) -> Self {
        Self::Data(error.into())
    }
}

impl From<SurvivorError> for RecoveryError {
    fn from(error: SurvivorError) -> Self {
        match error {
            SurvivorError::Storage(error) => error.into(),
            SurvivorError::Unappliable(error) => Self::Unappliable(error),
            SurvivorError::NotSkipped { .. } => Self::NotSkipped(error.to_string()),
        }
    }
}

/// Where and as whom a recovered directory continues.
#[derive(Clone, Debug, Default)]
pub struct RecoveryTarget {
    /// Where in Kubernetes it will be used, if there.
    pub place: Option<Place>,
    /// The node's name, if it is to be another one.
    pub name: Option<String>,
    /// It may be at home elsewhere, and have another name: it is a copy, or was moved.
    pub adopt: bool,
    /// Entries to leave out, since no program can apply them.
    pub skip: BTreeSet<LogIndex>,
}

/// What `recover` would do: everything is known, nothing is changed yet. Holds the directory's lock.
pub struct Recovery {
    root: PathBuf,
    lock: Lock,
    /// Whose data it is.
    pub identity: Identity,
    /// The name that the node will have.
    pub name: String,
    /// Where in Kubernetes it will be at home.
    pub place: Option<Place>,
    cause: Cause,
    /// The cluster that it is of.
    pub old_cluster_id: ClusterId,
    /// The cluster that it will be of.
    pub cluster_id: ClusterId,
    /// What it holds.
    pub survivor: Survivor,
    /// The entries that are left out.
    pub skipped: BTreeSet<LogIndex>,
    /// What becomes of the members.
    pub plan: Refounding,
    /// The other members of the old cluster, by id.
    pub others: BTreeMap<NodeId, OtherMember>,
    /// Whether the cluster needs a recovery.
    pub majority: Majority,
    audit: Vec<AuditRecord>,
    /// The entry that removed the node from the old cluster.
    removed_by: Option<LogIndex>,
}

/// Whether a majority of a cluster's voters is there, this node among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Majority {
    /// It is: the cluster needs no recovery.
    There,
    /// It may be: too many could not be asked.
    Unknown,
    /// It is not.
    Lost,
}

/// What `recover` did.
#[derive(Clone, Debug)]
pub struct RecoveryOutcome {
    /// Where the data is as it was before.
    pub before: Option<PathBuf>,
    /// What is left to be done about the owner of the files.
    pub warning: Option<String>,
}

/// Looks at the directory `root`, whose node must not be running, and asks the other members whether they live.
///
/// It takes the data of a removed node if there is no other. If the state `has_stubs`, its large values stay in their files.
///
/// # Errors
/// [`RecoveryError`]; [`StorageError::Locked`] while a node runs on the directory; [`StorageError::Place`] and
/// [`StorageError::Identity`] if it is at home elsewhere, or has another name, and is not to be adopted.
pub fn survey(
    root: &Path,
    target: RecoveryTarget,
    mut peers: PeerSources,
    has_stubs: bool,
) -> Result<Recovery, RecoveryError> {
    let opened = DataDir::open_existing(root, Options::default());
    // Opening migrates an earlier format, whether or not the recovery is carried out.
    if root.join("data.before-migration").exists()
        && opened.is_ok()
        && let Some(warning) = Ownership::of(root).and_then(|owner| owner.restore())
    {
        tracing::warn!("{warning}");
    }
    let refusal = match opened {
        Ok(data) => match survey_data(root, (data, None), target.clone(), &mut peers, has_stubs) {
            Err(refusal @ RecoveryError::Nothing { .. }) => refusal,
            surveyed => return surveyed,
        },
        Err(refusal @ StorageError::Identity { .. }) => refusal.into(),
        Err(error) => return Err(error.into()),
    };
    match open_removed(root, Options::default())? {
        Some((data, tombstone)) => {
            survey_data(root, (data, Some(tombstone.removed_by)), target, &mut peers, has_stubs)
        }
        None => Err(refusal),
    }
}

/// Takes `peers` only once it has found data.
fn survey_data(
    root: &Path,
    (data, removed_by): (DataDir, Option<LogIndex>),
    target: RecoveryTarget,
    peers: &mut PeerSources,
    has_stubs: bool,
) -> Result<Recovery, RecoveryError> {
    let nothing = |what| RecoveryError::Nothing { path: root.to_owned(), what };
    let RecoveryTarget { place, name, adopt, skip } = target;
    if !adopt {
        check_home(root, data.identity(), place.as_ref(), name.as_deref())?;
    }
    let cause = if adopt { Cause::Adopted } else { Cause::Recovered };
    let name = name.unwrap_or_else(|| data.identity().name.clone());
    let place = place.or_else(|| data.identity().place.clone());
    let old_cluster_id =
        data.identity().cluster_id.ok_or_else(|| nothing("its node has not joined a cluster yet"))?;
    let audit = data.audit()?;
    let OpenedData { lock, identity, wal, recovered: found, state } = OpenedData::of(data)?;
    if has_stubs {
        state.cache_values(0);
    }
    let mut survivor = survivor(StoredReplica { node_id: identity.node_id, wal, found, state }, &skip)?;
    // The new cluster shares no message with the one that removed this id, so it may have it again. It starts from this
    // configuration, which must not tell the node to set its data aside once more.
    let removed_by =
        Arc::make_mut(&mut survivor.snapshot.configuration).removed.remove(&identity.node_id).or(removed_by);
    let Snapshot { position, time, configuration, .. } = &survivor.snapshot;
    if position.index.0 == 0 || configuration.members().is_empty() {
        return Err(nothing("its node was added to a cluster, but has not received any data yet"));
    }
    let plan = refound(&RefoundingSource {
        node_id: identity.node_id,
        name: name.clone(),
        configuration: (**configuration).clone(),
        last: *position,
        time: *time,
    })
    .map_err(RestoreError::from)?;
    let pod = peers.pods.as_ref().zip(place.as_ref()).map(|(pods, place)| as_pod(&name, place, pods));
    let others = ask(&identity, old_cluster_id, configuration, std::mem::take(peers), pod)?;
    let majority = majority(configuration, identity.node_id, &others);
    let cluster_id = new_cluster_id().map_err(RestoreError::from)?;
    let root = root.to_owned();
    Ok(Recovery {
        root,
        lock,
        identity,
        name,
        place,
        cause,
        old_cluster_id,
        cluster_id,
        survivor,
        skipped: skip,
        plan,
        others,
        majority,
        audit,
        removed_by,
    })
}

fn majority(configuration: &Configuration, own: NodeId, others: &BTreeMap<NodeId, OtherMember>) -> Majority {
    let is = |id: NodeId, presence| others.get(&id).is_some_and(|other| other.presence == presence);
    let lives = |id| id == own || is(id, Presence::Running);
    match configuration.has_quorum(lives) {
        true => Majority::There,
        false if configuration.has_quorum(|id| lives(id) || is(id, Presence::Unknown)) => Majority::Unknown,
        false => Majority::Lost,
    }
}

fn as_pod(name: &str, place: &Place, peers: &PeerPods) -> k8s::PodSettings {
    k8s::PodSettings {
        namespace: place.namespace.clone(),
        pod: name.to_owned(),
        stateful_set: place.stateful_set.clone(),
        service: peers.service.clone(),
        // Neither is asked for here.
        latch: String::new(),
        members_max: 0,
        peer_port: peers.port,
    }
}

/// Whether the directory is of this place and name, as far as given.
fn check_home(
    root: &Path,
    identity: &Identity,
    place: Option<&Place>,
    name: Option<&str>,
) -> Result<(), StorageError> {
    let path = root.to_owned();
    if let (Some(home), Some(present)) = (&identity.place, place)
        && home != present
    {
        let (home, present) = (home.clone(), present.clone());
        return Err(StorageError::Place(Box::new(PlaceMismatch { path, home, present })));
    }
    match name {
        Some(name) if name != identity.name => {
            let what = format!("it was first used as {:?}, not {name:?}; --adopt renames it", identity.name);
            Err(StorageError::Identity { path, what })
        }
        _ => Ok(()),
    }
}

impl Recovery {
    /// The other members that are found so, by id, with their names.
    #[must_use]
    pub fn others_that_are(&self, presence: Presence) -> BTreeMap<NodeId, String> {
        let found = self.others.iter().filter(|(_, other)| other.presence == presence);
        found.map(|(id, other)| (*id, other.name.clone())).collect()
    }

    /// Does it.
    ///
    /// # Errors
    /// As any write, whereupon the directory is as it was.
    pub fn carry_out(self) -> Result<RecoveryOutcome, RecoveryError> {
        let Self { root, lock, identity, name, place, cause, survivor, plan, audit, .. } = self;
        let remake = Remake { node_id: identity.node_id, name, cluster_id: self.cluster_id, place, audit };
        let succession = Succession {
            cause,
            old_cluster_id: self.old_cluster_id,
            old_place: identity.place,
            plan,
            remake,
        };
        let (before, warning) = succession.install(&root, &lock, survivor)?;
        Ok(RecoveryOutcome { before, warning })
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use kuberaft_core::kv::CommandError;
    use kuberaft_core::membership::WasRemoved;
    use kuberaft_replica::parts::snapshot::file::FileError;
    use kuberaft_types::{LogPosition, Term};

    use super::*;

    #[test]
    fn every_cause_has_its_exit_code() {
        let path = || PathBuf::from("/data");
        let unappliable = Unappliable {
            position: LogPosition { index: LogIndex(7), term: Term(2) },
            source: CommandError("unknown version"),
        };
        let file = |error| RecoveryError::from(RestoreError::file(&path(), error));
        let causes = [
            (StorageError::damaged(&path(), "odd").into(), 3),
            (StorageError::Poisoned.into(), 4),
            (file(FileError::Storage(StorageError::Poisoned)), 4),
            (file(FileError::NotASnapshot), 1),
            (unappliable.into(), 3),
            (RestoreError::from(WasRemoved(LogIndex(7))).into(), 5),
            (RecoveryError::NotSkipped("entry 7 can be applied".into()), 1),
            (RecoveryError::Nothing { path: path(), what: "no log" }, 1),
            (InitialClusterError::Empty.into(), 1),
            (RestoreError::System(io::ErrorKind::Other.into()).into(), 1),
        ];
        for (cause, code) in causes {
            assert_eq!(cause.exit_code(), code, "{cause}");
        }
    }
}
