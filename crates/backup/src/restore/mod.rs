//! Makes a data directory of a backup, or of what a surviving node holds, while no node runs. What becomes of the members is
//! decided in `membership`; how it survives a crash, in [`NewData`].

pub(crate) mod error;
pub(crate) mod ownership;
pub(crate) mod restoration;
mod succeeding;
pub(crate) mod survivor;

use std::io::{self, Read};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use kuberaft_core::kv::OldFences;
use kuberaft_core::membership::{Refounding, RefoundingSource, first_revision, refound};
use kuberaft_raft::Snapshot;
use kuberaft_replica::parts::snapshot::file::{About, SnapshotReader, Totals};
use kuberaft_replica::storage::wal::Options;
use kuberaft_replica::storage::{AuditRecord, Cause, Checkpoint, Lock, NewData, Place, Remake};
use kuberaft_types::{ClusterId, LogPosition, NodeId, Revision};

use self::error::RestoreError;
use self::ownership::Ownership;
use self::succeeding::{OldState, SucceedingState};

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
    /// What is left to be done about the owner of the files, or about a fence.
    pub warning: Option<String>,
}

/// An empty directory that was taken for a restore.
pub struct ClaimedDirectory<'a> {
    /// Its path.
    pub root: &'a Path,
    /// Its lock.
    pub lock: &'a Lock,
    /// Its owner from before it was taken.
    pub ownership: Option<Ownership>,
}

/// A backup of which only the description has been read, so that the caller can still refuse it.
pub struct OpenBackup<'a> {
    file: &'a Path,
    reader: SnapshotReader<Box<dyn Read + 'a>>,
}

impl<'a> OpenBackup<'a> {
    /// Begins to read the backup `from`, which messages call `file`.
    ///
    /// # Errors
    /// [`RestoreError::File`].
    pub fn new(file: &'a Path, from: Box<dyn Read + 'a>) -> Result<Self, RestoreError> {
        let reader = SnapshotReader::open(from).map_err(|error| RestoreError::file(file, error))?;
        Ok(Self { file, reader })
    }

    /// The cluster that it is of.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.reader.about().cluster_id
    }

    /// Makes a directory the data of a new node `name`: the only voter of a new cluster with this state, at home in `place`, if
    /// that is in Kubernetes. The cluster also begins above `issued`, a revision that the backup does not know of.
    ///
    /// # Errors
    /// [`RestoreError`]; the directory is as it was then.
    pub fn restore(
        self,
        directory: ClaimedDirectory<'_>,
        issued: Revision,
        name: &str,
        place: Option<Place>,
    ) -> Result<Restored, RestoreError> {
        self.install(directory, Some(issued), name, place)
    }

    /// As [`Self::restore`], for a follower: all revisions stay those of the source.
    ///
    /// # Errors
    /// As there.
    pub fn seed(
        self,
        directory: ClaimedDirectory<'_>,
        name: &str,
        place: Option<Place>,
    ) -> Result<Restored, RestoreError> {
        self.install(directory, None, name, place)
    }

    fn install(
        self,
        ClaimedDirectory { root, lock, ownership }: ClaimedDirectory<'_>,
        issued: Option<Revision>,
        name: &str,
        place: Option<Place>,
    ) -> Result<Restored, RestoreError> {
        let Self { file, mut reader } = self;
        let failed = |error| RestoreError::file(file, error);
        let about = reader.about().clone();
        let needed = about.configuration.feature_level;
        if !kuberaft_core::bulletin::is_supported(needed) {
            let why = format!(
                "snapshot {} needs feature level {needed}, and this version supports {}: restore it with a newer version, or \
                 choose a backup from before the upgrade was finalized",
                file.display(),
                kuberaft_core::consensus::FEATURE_LEVEL
            );
            return Err(io::Error::new(io::ErrorKind::Unsupported, why).into());
        }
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
        // An import has no time.
        let saved_us = Some(about.taken_unix_ms.saturating_mul(1_000)).filter(|saved_us| *saved_us > 0);
        let mut fence_warning = None;
        let (staging, snapshot, revision) = if let Some(issued) = issued {
            let old = OldState::new(about.revision, about.taken_unix_ms, about.time, OldFences::Lifted);
            let first = raised(about.revision.max(issued), saved_us)?;
            let content = reader
                .restore(SucceedingState::new(new.stage_state()?, first, &plan, old))
                .map_err(failed)?;
            fence_warning = content.staging.warning;
            (content.staging.staging, content.snapshot, raised(content.revision.max(issued), saved_us)?)
        } else {
            let content = reader.restore(new.stage_state()?).map_err(failed)?;
            (content.staging, content.snapshot, content.revision)
        };
        new.install_state(staging, checkpoint(snapshot, revision, &plan), &plan.record())?;
        let warning = warnings(ownership, fence_warning);
        Ok(Restored { about, totals: reader.totals(), cluster_id, node_id, revision, warning })
    }
}

/// Gives the files back to their owner, and returns what the user must know about that and about a fence.
fn warnings(ownership: Option<Ownership>, fence: Option<&str>) -> Option<String> {
    let owner = ownership.and_then(|owner| owner.restore());
    owner
        .into_iter()
        .chain(fence.map(str::to_owned))
        .reduce(|first, second| format!("{first}. Also, {second}"))
}

/// A revision above every one that clients may have seen before. A revision or an `ETag` from before then never fits a
/// key that the new cluster writes.
fn raised(last: Revision, saved_us: Option<u64>) -> Result<Revision, RestoreError> {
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
) -> Result<AuditRecord, RestoreError> {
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

/// Draws the id of a new cluster. It is never zero, which stands for no cluster.
///
/// # Errors
/// The system provides no random numbers.
pub fn new_cluster_id() -> io::Result<ClusterId> {
    loop {
        match random()? {
            0 => {}
            id => return Ok(ClusterId(id)),
        }
    }
}
