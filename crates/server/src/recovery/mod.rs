//! A new cluster out of what one directory or one backup holds, while no node runs: `kuberaft recover` and
//! `kuberaft snapshot restore`. What that means is decided in [`membership`](crate::membership); how it survives a crash,
//! in [`NewData`].

mod alive;
#[path = "../../../backup/src/etcd/import.rs"]
mod etcd;
#[path = "../../../backup/src/restore/ownership.rs"]
mod ownership;
#[path = "../../../backup/src/restore/restoration.rs"]
pub(crate) mod restoration;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;

use crate::k8s;
use crate::kv::Record;
use crate::membership::{
    InitialClusterError, Refounding, RefoundingSource, WasRemoved, first_revision, refound,
};
use crate::raft::Snapshot;
use crate::replica::Unappliable;
use crate::replica::recovery::{StoredReplica, Survivor, SurvivorError, survivor};
use crate::replica::snapshot::file::{About, FileError, SnapshotReader, Totals};
use crate::storage::internal::{Invocation, Marker, abandon_recovery};
use crate::storage::wal::Options;
use crate::storage::{
    AuditRecord, Cause, Checkpoint, DataDir, Identity, Lock, NewData, Opened, Place, PlaceMismatch, Remake,
    Staging, StorageError, claim_empty,
};
use crate::tls::TlsError;
use crate::types::{ClusterId, LogIndex, LogPosition, NodeId, Revision};

use alive::ask;
pub use alive::{OtherMember, PeerPods, PeerSources, Presence};
pub use etcd::EtcdSnapshot;
use ownership::Ownership;

/// Records are written to the new state so many at a time.
const RECORDS_AT_ONCE: usize = 1024;

/// Why no cluster was made.
#[derive(Debug, thiserror::Error)]
pub enum RefoundError {
    /// The data directory.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// An entry that this program cannot apply.
    #[error(transparent)]
    Unappliable(#[from] Unappliable),
    /// An entry that is to be skipped, and need not be.
    #[error("{0}")]
    NotSkipped(String),
    /// The backup.
    #[error("snapshot {} {error}", path.display())]
    File {
        /// Its path.
        path: PathBuf,
        /// What is wrong with it.
        error: FileError,
    },
    /// There is nothing that a cluster could be made of.
    #[error("{} holds nothing to recover: {what}", path.display())]
    Nothing {
        /// The data directory.
        path: PathBuf,
        /// Why.
        what: &'static str,
    },
    /// The node is no member.
    #[error(transparent)]
    WasRemoved(#[from] WasRemoved),
    /// The members' list makes no sense.
    #[error(transparent)]
    Members(#[from] InitialClusterError),
    /// What the other members are asked by.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The operating system refused something.
    #[error("{0}")]
    System(#[from] io::Error),
}

impl RefoundError {
    /// As of [`StorageError::exit_code`]; 5 for a node that was removed, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Storage(error) | Self::File { error: FileError::Storage(error), .. } => error.exit_code(),
            Self::Unappliable(_) => 3,
            Self::WasRemoved(_) => 5,
            Self::NotSkipped(_)
            | Self::File { .. }
            | Self::Nothing { .. }
            | Self::Members(_)
            | Self::Tls(_)
            | Self::System(_) => 1,
        }
    }
}

impl From<SurvivorError> for RefoundError {
    fn from(error: SurvivorError) -> Self {
        match error {
            SurvivorError::Storage(error) => Self::Storage(error),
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
/// # Errors
/// [`RefoundError`]; [`StorageError::Locked`] while a node runs on the directory; [`StorageError::Place`] and
/// [`StorageError::Identity`] if it is at home elsewhere, or has another name, and is not to be adopted.
pub fn survey(root: &Path, target: RecoveryTarget, peers: PeerSources) -> Result<Recovery, RefoundError> {
    let data = DataDir::open_existing(root, Options::default())?;
    // Opening migrates an earlier format, whether or not the recovery is carried out.
    if root.join("data.before-migration").exists()
        && let Some(warning) = Ownership::of(root).and_then(|owner| owner.restore())
    {
        tracing::warn!("{warning}");
    }
    let nothing = |what| RefoundError::Nothing { path: root.to_owned(), what };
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
    let Opened { lock, identity, wal, recovered: found, state } = data.into_parts()?;
    let survivor = survivor(StoredReplica { node_id: identity.node_id, wal, found, state }, &skip)?;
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
    })?;
    let pod = peers.pods.as_ref().zip(place.as_ref()).map(|(pods, place)| as_pod(&name, place, pods));
    let others = ask(&identity, old_cluster_id, configuration, peers, pod)?;
    let is = |id: NodeId, presence| others.get(&id).is_some_and(|other| other.presence == presence);
    let lives = |id| id == identity.node_id || is(id, Presence::Running);
    let majority = match configuration.has_quorum(lives) {
        true => Majority::There,
        false if configuration.has_quorum(|id| lives(id) || is(id, Presence::Unknown)) => Majority::Unknown,
        false => Majority::Lost,
    };
    let cluster_id = new_cluster_id()?;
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
    })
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

    /// Marks the directory, so that no node starts on it if this process is killed.
    #[doc(hidden)]
    pub fn mark(&self, invocation: Invocation) -> Result<Marker, StorageError> {
        Marker::for_locked_recovery(&self.root, &self.lock, invocation)
    }

    /// Lets a node start on the old data again, also after an interrupted recovery.
    #[doc(hidden)]
    pub fn abandon(&self) -> Result<(), StorageError> {
        abandon_recovery(&self.root, &self.lock)
    }

    /// Does what is left of a recovery that was interrupted after it had replaced the data, which this one has surveyed.
    #[doc(hidden)]
    pub fn conclude(self) -> RecoveryOutcome {
        let before = Some(self.root.join("data.before-recovery")).filter(|before| before.exists());
        RecoveryOutcome { before, warning: Ownership::of(&self.root).and_then(|owner| owner.restore()) }
    }

    /// Does it.
    ///
    /// # Errors
    /// As any write, whereupon the directory is as it was.
    pub fn carry_out(self) -> Result<RecoveryOutcome, RefoundError> {
        let Self { root, lock, identity, name, place, cause, survivor, plan, mut audit, .. } = self;
        let (old_cluster_id, cluster_id) = (self.old_cluster_id, self.cluster_id);
        let record = record(cause, old_cluster_id, cluster_id, survivor.snapshot.position, &plan)?;
        audit.push(AuditRecord { from: identity.place, to: place.clone(), ..record });
        let remake = Remake { node_id: identity.node_id, name, cluster_id, place, audit };
        let ownership = Ownership::of(&root);
        let new = NewData::begin(&root, &lock, remake, Options::default())?;
        let mut staging = new.stage()?;
        let revision = raised(survivor.view.revision(), None)?;
        // The old cluster may have replaced uncommitted entries, and shown watchers other changes with the same revisions.
        // No position in such a history is safe to resume from.
        let may_have_forked = survivor.uncommitted() > 0 && !plan.dropped.is_empty();
        let mut batch = Vec::with_capacity(RECORDS_AT_ONCE);
        for record in survivor.view.records().chain(may_have_forked.then_some(Record::Compaction(revision))) {
            batch.push(record);
            if batch.len() == RECORDS_AT_ONCE {
                staging.write(&batch)?;
                batch.clear();
            }
        }
        staging.write(&batch)?;
        staging.seal()?;
        let before = new.install(staging, checkpoint(survivor.snapshot, revision, &plan), &plan.record())?;
        Ok(RecoveryOutcome { before, warning: ownership.and_then(|owner| owner.restore()) })
    }
}

/// What `snapshot restore` did.
#[derive(Clone, Debug)]
pub struct Restored {
    /// What the file said of itself.
    pub about: About,
    /// What it held.
    pub totals: Totals,
    /// The new cluster.
    pub cluster_id: ClusterId,
    /// Its only voter.
    pub node_id: NodeId,
    /// The revision that it begins with.
    pub revision: Revision,
    /// What is left to be done about the owner of the files.
    pub warning: Option<String>,
}

/// A backup that is read from its beginning to its end.
pub struct BackupReader<'a, R> {
    /// What it is called in messages.
    pub file: &'a Path,
    /// Its bytes.
    pub from: R,
}

/// Makes the directory `root`, which must be empty, the data of a new node `name`: the only voter of a new cluster whose
/// state is that of the snapshot `backup`, at home in `place`, if that is in Kubernetes. `may_replace` is asked with the
/// snapshot's cluster before anything is written.
///
/// # Errors
/// [`RefoundError`]; the directory is as it was then.
pub fn restore<E: From<RefoundError>>(
    backup: BackupReader<'_, impl Read>,
    root: &Path,
    name: &str,
    place: Option<Place>,
    may_replace: impl FnOnce(ClusterId) -> Result<(), E>,
) -> Result<Restored, E> {
    restore_above(Revision(0), backup, root, name, place, may_replace)
}

/// As [`restore`]; the new cluster also begins above `issued`, a revision that the backup does not know of.
///
/// # Errors
/// As [`restore`].
pub fn restore_above<E: From<RefoundError>>(
    issued: Revision,
    backup: BackupReader<'_, impl Read>,
    root: &Path,
    name: &str,
    place: Option<Place>,
    may_replace: impl FnOnce(ClusterId) -> Result<(), E>,
) -> Result<Restored, E> {
    let BackupReader { file, from } = backup;
    let reader =
        SnapshotReader::open(from).map_err(|error| RefoundError::File { path: file.to_owned(), error })?;
    may_replace(reader.about().cluster_id)?;
    let ownership = Ownership::of(root);
    let lock = claim_empty(root).map_err(RefoundError::from)?;
    Ok(restore_from(reader, issued, file, ClaimedDirectory { root, lock: &lock, ownership }, name, place)?)
}

/// A directory that was taken for a restore.
struct ClaimedDirectory<'a> {
    root: &'a Path,
    lock: &'a Lock,
    ownership: Option<Ownership>,
}

fn restore_from(
    mut reader: SnapshotReader<impl Read>,
    issued: Revision,
    file: &Path,
    ClaimedDirectory { root, lock, ownership }: ClaimedDirectory<'_>,
    name: &str,
    place: Option<Place>,
) -> Result<Restored, RefoundError> {
    let failed = |error| RefoundError::File { path: file.to_owned(), error };
    let about = reader.about().clone();
    let (node_id, cluster_id) = (NodeId(random()?), new_cluster_id()?);
    let plan = refound(&RefoundingSource {
        node_id,
        name: name.to_owned(),
        configuration: about.configuration.clone(),
        last: about.position,
        time: about.time,
    })?;
    let record = record(Cause::Restored, about.cluster_id, cluster_id, about.position, &plan)?;
    let audit = vec![AuditRecord { to: place.clone(), ..record }];
    let remake = Remake { node_id, name: name.to_owned(), cluster_id, place, audit };
    let new = NewData::begin(root, lock, remake, Options::default())?;
    let content = reader.restore(new.stage()?).map_err(failed)?;
    // An import has no time.
    let saved_us = Some(about.taken_unix_ms.saturating_mul(1_000)).filter(|saved_us| *saved_us > 0);
    let revision = raised(content.revision.max(issued), saved_us)?;
    new.install(content.staging, checkpoint(content.snapshot, revision, &plan), &plan.record())?;
    let warning = ownership.and_then(|owner| owner.restore());
    Ok(Restored { about, totals: reader.totals(), cluster_id, node_id, revision, warning })
}

/// A revision above every one that clients may have seen before. A revision or an `ETag` from before then never fits a
/// key that the new cluster writes.
fn raised(last: Revision, saved_us: Option<u64>) -> Result<Revision, RefoundError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(io::Error::other)?;
    let now_us = u64::try_from(now.as_micros()).unwrap_or(u64::MAX);
    Ok(first_revision(last, saved_us, now_us, random()?))
}

fn checkpoint(snapshot: Snapshot, revision: Revision, plan: &Refounding) -> Checkpoint {
    let Snapshot { position: _, time, configuration, configuration_index } = snapshot;
    Checkpoint {
        applied: plan.covered(),
        time,
        revision,
        configuration,
        configuration_index,
        installed: true,
    }
}

fn record(
    cause: Cause,
    old_cluster_id: ClusterId,
    cluster_id: ClusterId,
    last: LogPosition,
    plan: &Refounding,
) -> Result<AuditRecord, RefoundError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(io::Error::other)?;
    Ok(AuditRecord {
        unix_ms: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cause,
        old_cluster_id,
        cluster_id,
        last,
        dropped: plan.dropped.iter().map(|(id, name)| (*id, name.clone())).collect(),
        from: None,
        to: None,
    })
}

fn random() -> io::Result<u64> {
    getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
}

/// Zero stands for no cluster.
fn new_cluster_id() -> io::Result<ClusterId> {
    loop {
        match random()? {
            0 => {}
            id => return Ok(ClusterId(id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::CommandError;
    use crate::types::Term;

    #[test]
    fn every_cause_has_its_exit_code() {
        let path = || PathBuf::from("/data");
        let unappliable = Unappliable {
            position: LogPosition { index: LogIndex(7), term: Term(2) },
            source: CommandError("unknown version"),
        };
        let file = |error| RefoundError::File { path: path(), error };
        let causes = [
            (StorageError::damaged(&path(), "odd").into(), 3),
            (StorageError::Poisoned.into(), 4),
            (file(FileError::Storage(StorageError::Poisoned)), 4),
            (file(FileError::NotASnapshot), 1),
            (unappliable.into(), 3),
            (WasRemoved(LogIndex(7)).into(), 5),
            (RefoundError::NotSkipped("entry 7 can be applied".into()), 1),
            (RefoundError::Nothing { path: path(), what: "no log" }, 1),
            (InitialClusterError::Empty.into(), 1),
            (io::Error::from(io::ErrorKind::Other).into(), 1),
        ];
        for (cause, code) in causes {
            assert_eq!(cause.exit_code(), code, "{cause}");
        }
    }
}
