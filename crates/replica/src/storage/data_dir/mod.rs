//! The data directory: whose it is, and opening its parts in the right order.
//!
//! ```text
//! <data-dir>/lock         held while a node runs on it
//! <data-dir>/ballast      space for a start on a full disk: see `ballast.rs`
//! <data-dir>/data/        0700; absent: empty. Appears whole, with an identity in it
//! <data-dir>/data/sled/   identity, and which generation of the state counts
//! <data-dir>/data/state-<number>/   the applied state, a generation each
//! <data-dir>/data/values/ its large values
//! <data-dir>/data/wal/    the log; there once the node belongs to a cluster. May be a link: see `log_place.rs`
//! <data-dir>/data/notes, repairs, scrub   what a member can do without: see `notes.rs`
//! <data-dir>/data/formation   while the node waits for `kuberaft form-cluster`: see `formation.rs`
//! <data-dir>/data.damaged*/ what a repair has set aside: see `damaged.rs`
//! <data-dir>/data.removed/  the data of the node before, which its cluster removed: see `set_aside.rs`
//! <data-dir>/data.displaced/  the data of a node that ran alone while its cluster went on: see `overtaken.rs`
//! <data-dir>/data.before-recovery/  the data as it was before `kuberaft recover`: see `remade.rs`
//! <data-dir>/data.before-migration/ the data in an earlier format: see `migration.rs`
//! <data-dir>/unfinished-*  a restore or a recovery is running, or was killed: see `unfinished.rs`
//! ```
//!
//! Some files hold no data, and are ignored or written anew if they are damaged: `lock`, `ballast`, `wal/ready`, `wal/newest-*`,
//! `notes`, `repairs`, `scrub` and `contacts`. Losing `repairs` resets the daily limits on repairs, and a directory forgets that it
//! is a copy.
//!
//! # Joining a cluster, and a crash in between
//! The log is made first, whole, with the cluster's id in it; then the id is recorded. A log without a recorded
//! id is that crash, and opening records the id. (Or sled lost its end: then the log holds all, or begins above
//! the state, which is damage.) A recorded id without a log is damage.

mod audit;
mod damaged;
pub(super) mod foreign;
mod formation;
pub(super) mod log_place;
pub(super) mod member_mark;
mod migration;
mod nearby;
mod notes;
mod opened;
mod overtaken;
mod place;
mod remade;
mod set_aside;
pub(super) mod unfinished;

use std::ops::{ControlFlow, RangeInclusive};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) use audit::read as read_audit;
pub use audit::{AuditRecord, Cause};
pub(in crate::storage) use damaged::place_for_damaged_state;
pub use damaged::{
    DamageSigns, DamagedData, Examination, examine, is_read_error, is_state_error, loss_of, state_bytes,
    takes_new_files, works_again,
};
pub use foreign::{quoted, refuse_foreign};
pub use formation::{FormationInbox, FormationOrder};
use kuberaft_raft::{AppendEntries, Configuration};
use kuberaft_types::{ClusterId, NodeId};
pub use nearby::earlier_data;
pub use notes::{ScrubPlace, record_notes, record_repairs, recorded_notes, recorded_repairs};
pub use opened::{OpenedData, open_without_state};
pub use overtaken::{
    displace, fork_path, record_contacts, record_fork, record_successor, recorded_contacts, recorded_fork,
    recorded_successor, successor_path,
};
pub use place::Place;
pub use remade::{NewData, Remake, claim_empty, is_empty};
use serde::{Deserialize, Serialize};
pub use set_aside::{Tombstone, kept_aside, open_removed, set_aside};

use super::descriptors::wait_for;
use super::files::OsFiles;
use super::state::{Database, SledStore};
use super::wal::{Options, Owner, Wal};
use super::{Lock, StorageError, legacy};

/// The format that this version writes.
const FORMAT: u32 = 10;
/// Each of these only adds to what the state of the one before may hold, so raising the number is all the migration that they need.
/// The store then moves their large values in the background; see `state/large_values.rs`.
const FORMATS: RangeInclusive<u32> = 5..=FORMAT;
const IDENTITY: &str = "identity";
const INTENT: &str = "bootstrap_intent";

/// Who the node is that a data directory belongs to. One item of sled's tree `meta`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Layout of the directory.
    format: u32,
    /// Drawn when the directory was first used, or assigned when the node joins.
    pub node_id: NodeId,
    /// The name it was first used with.
    pub name: String,
    /// The cluster it belongs to, once it does.
    pub cluster_id: Option<ClusterId>,
    /// The node that was here before, until its cluster removed it: this one may join that cluster, never form one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired: Option<Tombstone>,
    /// Where in Kubernetes it is at home, if it ever was there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
}

/// The cluster that this node is about to form: recorded before anyone is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapIntent {
    /// The id that the cluster will have.
    pub cluster_id: ClusterId,
    /// Its first configuration.
    pub configuration: Configuration,
}

/// A locked data directory with an identity.
pub struct DataDir {
    data: PathBuf,
    lock: Lock,
    database: Database,
    identity: Identity,
    intent: Option<BootstrapIntent>,
    options: Options,
    log_place: log_place::LogPlace,
}

impl DataDir {
    /// Opens the data directory `root` of the node `name`, and makes it if it is not there. `wait` is called
    /// while another process holds the lock: see [`Lock::acquire`]. Afterwards [`DataDir::identity`] is durable.
    /// A directory of an earlier format is migrated.
    ///
    /// # Errors
    /// Any [`StorageError`]; [`StorageError::Identity`] if the directory was first used under another name, or by etcd,
    /// or if it is empty and lies above or below a node's data.
    pub fn open(
        root: &Path,
        name: &str,
        options: Options,
        wait: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<Self, StorageError> {
        refuse_foreign(root)?;
        nearby::refuse_misplaced(root)?;
        fs::create_dir_all(root).map_err(StorageError::disk("create", root))?;
        let lock = Lock::acquire(root, wait)?;
        let data = root.join("data");
        migration::discard_uncommitted(root)?;
        set_aside::finish(root)?;
        unfinished::refuse_interrupted(root)?;
        if !exists(&data)? {
            create(root, &data, name)?;
        }
        // Also if it was there: the process that made it may have been killed right before this.
        sync_with_parents(root)?;
        let mut database = Database::open_existing(&data.join("sled"))?;
        let mut identity = read_identity(&database, &data)?;
        if identity.name != name {
            let what = format!("it was first used as {:?}, not {name:?}", identity.name);
            return Err(StorageError::Identity { path: root.to_owned(), what });
        }
        if let Some(tombstone) = database.get(set_aside::TOMBSTONE)? {
            drop(database);
            set_aside::replace(root, name, tombstone)?;
            database = Database::open_existing(&data.join("sled"))?;
            identity = read_identity(&database, &data)?;
        }
        let opened = Self::opened(root, lock, database, identity, options)?;
        opened.check_shadowed(root)?;
        Ok(opened)
    }

    /// Opens the data directory `root` of whatever node, which must not be running. One of an earlier format is migrated.
    ///
    /// # Errors
    /// Any [`StorageError`]; [`StorageError::Locked`] while a node runs on it; [`StorageError::NoData`] if there is none;
    /// [`StorageError::Identity`] if its node was removed from its cluster.
    pub fn open_existing(root: &Path, options: Options) -> Result<Self, StorageError> {
        let refused = |what: &str| StorageError::Identity { path: root.to_owned(), what: what.to_owned() };
        let data = root.join("data");
        if !exists(&data)? && !remade::is_unfinished(root)? && !exists(&root.join(migration::WHOLE))? {
            refuse_foreign(root)?;
            return Err(StorageError::NoData(root.to_owned()));
        }
        let lock = Lock::acquire(root, &mut |_| ControlFlow::Break(()))?;
        migration::discard_uncommitted(root)?;
        set_aside::finish(root)?;
        let database = Database::open_existing(&data.join("sled"))?;
        let identity = read_identity(&database, &data)?;
        if database.get::<Tombstone>(set_aside::TOMBSTONE)?.is_some() {
            return Err(refused("its node was removed from its cluster"));
        }
        Self::opened(root, lock, database, identity, options)
    }

    /// Whether the node whose data directory is `root` has made its log.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    pub fn has_log(root: &Path) -> Result<bool, StorageError> {
        Wal::exists(&OsFiles, &root.join("data").join("wal"))
    }

    fn opened(
        root: &Path,
        lock: Lock,
        mut database: Database,
        mut identity: Identity,
        options: Options,
    ) -> Result<Self, StorageError> {
        let data = root.join("data");
        if identity.is_legacy() {
            migration::migrate(root, database, &identity, options)?;
            database = Database::open_existing(&data.join("sled"))?;
            identity = read_identity(&database, &data)?;
        }
        let mut opened = Self::at(data, lock, database, identity, options)?;
        opened.raise_format()?;
        Ok(opened)
    }

    fn at(
        data: PathBuf,
        lock: Lock,
        database: Database,
        identity: Identity,
        options: Options,
    ) -> Result<Self, StorageError> {
        let intent = database.get(INTENT)?;
        let mut opened =
            Self { data, lock, database, identity, intent, options, log_place: log_place::LogPlace::AsFound };
        log_place::lock_linked(&opened.data, &mut opened.lock)?;
        opened.settle_cluster()?;
        Ok(opened)
    }

    /// Makes earlier programs refuse the directory, before anything is written that they cannot read.
    fn raise_format(&mut self) -> Result<(), StorageError> {
        let from = self.identity.format;
        if from < FORMAT {
            self.record_identity(Identity { format: FORMAT, ..self.identity.clone() })?;
            tracing::info!(
                from,
                to = FORMAT,
                "converted the data directory; releases that do not know this format cannot open it"
            );
        }
        Ok(())
    }

    /// What was done to the data other than by a running node, the oldest first.
    ///
    /// # Errors
    /// [`StorageError::Damaged`], [`StorageError::Disk`].
    pub fn audit(&self) -> Result<Vec<AuditRecord>, StorageError> {
        audit::read(&self.database)
    }

    /// Who the node is.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The cluster that this node was about to form, if it was.
    #[must_use]
    pub fn intent(&self) -> Option<&BootstrapIntent> {
        self.intent.as_ref()
    }

    /// Records durably what is about to be formed; replaces an earlier intent.
    ///
    /// # Errors
    /// As any write: [`StorageError::Disk`], [`StorageError::Damaged`].
    pub fn record_intent(&mut self, intent: BootstrapIntent) -> Result<(), StorageError> {
        self.database.put(INTENT, &intent)?;
        self.database.flush()?;
        self.intent = Some(intent);
        Ok(())
    }

    /// Gives a node without a cluster the id that was reserved for it, durably, and closes the directory.
    ///
    /// # Errors
    /// [`StorageError::Identity`] if it belongs to a cluster or has begun to form one; as any write.
    pub fn assign_id(mut self, node_id: NodeId) -> Result<(), StorageError> {
        if self.identity.cluster_id.is_some() || self.intent.is_some() {
            let what = format!("it was used in a cluster, so it cannot become node {node_id}");
            return Err(StorageError::Identity { path: self.data, what });
        }
        self.record_identity(Identity { node_id, ..self.identity.clone() })
    }

    /// Deletes the data of a node that has never had a cluster, so that a restore can take its place. Returns the lock.
    ///
    /// # Errors
    /// [`StorageError::Identity`] if it has had a cluster; [`StorageError::Disk`].
    pub fn into_empty(self) -> Result<Lock, StorageError> {
        if self.identity.cluster_id.is_some() || self.intent.is_some() {
            return Err(StorageError::Identity {
                path: self.data,
                what: "it was used in a cluster, so it cannot be seeded".into(),
            });
        }
        drop(self.database);
        // A crash must not leave half of it under its own name. The next start removes this one.
        let unused = self.data.with_file_name("data.new");
        let _ = fs::remove_dir_all(&unused);
        fs::rename(&self.data, &unused).map_err(StorageError::disk("rename", &self.data))?;
        sync_with_parents(&unused)?;
        Ok(self.lock)
    }

    /// Makes the node a member of `cluster_id`, durably and for good: makes its log, with `first` in it if given.
    /// Again with the same id it does nothing.
    ///
    /// # Errors
    /// [`StorageError::Identity`] if it belongs to another cluster; as any write.
    pub fn join(&mut self, cluster_id: ClusterId, first: Option<&AppendEntries>) -> Result<(), StorageError> {
        match self.identity.cluster_id {
            Some(recorded) if recorded == cluster_id => return Ok(()),
            Some(recorded) => {
                let what = format!("it belongs to cluster {recorded}, not {cluster_id}");
                return Err(StorageError::Identity { path: self.data.clone(), what });
            }
            None => {}
        }
        let owner = Owner { node_id: self.identity.node_id, cluster_id };
        drop(Wal::create(OsFiles, &self.wal_path(), owner, self.options, first)?);
        sync(&self.data)?;
        self.record_cluster(cluster_id)
    }

    fn wal_path(&self) -> PathBuf {
        self.data.join("wal")
    }

    fn record_cluster(&mut self, cluster_id: ClusterId) -> Result<(), StorageError> {
        self.record_identity(Identity { cluster_id: Some(cluster_id), ..self.identity.clone() })
    }

    fn record_identity(&mut self, identity: Identity) -> Result<(), StorageError> {
        self.database.put(IDENTITY, &identity)?;
        self.database.flush()?;
        self.identity = identity;
        Ok(())
    }

    fn settle_cluster(&mut self) -> Result<(), StorageError> {
        let wal = self.wal_path();
        match (self.identity.cluster_id, Wal::exists(&OsFiles, &wal)?) {
            (Some(_), true) | (None, false) => Ok(()),
            (Some(cluster_id), false) => {
                let what =
                    format!("the log is missing, although the node is a member of cluster {cluster_id}");
                Err(StorageError::damaged(&wal, what))
            }
            (None, true) => {
                let owner = Wal::owner(&OsFiles, &wal)?;
                if owner.node_id != self.identity.node_id {
                    let what =
                        format!("the log belongs to {owner}, but the directory to {}", self.identity.node_id);
                    return Err(StorageError::Identity { path: wal, what });
                }
                self.record_cluster(owner.cluster_id)
            }
        }
    }
}

/// Makes `data` with an identity in it, whole or not at all; durable once its name is.
fn create(root: &Path, data: &Path, name: &str) -> Result<(), StorageError> {
    let new = prepare(root, &Identity::new(root, name)?, &[])?;
    fs::rename(&new, data).map_err(StorageError::disk("rename", data))
}

/// Makes the names in a directory durable, and those that lead to it, as far up as its file system goes: the process
/// that made it, and the ones above it, need not have done that.
fn sync_with_parents(root: &Path) -> Result<(), StorageError> {
    sync(root)?;
    let absolute = fs::canonicalize(root).map_err(StorageError::disk("resolve", root))?;
    let disk = device(&absolute)?;
    for directory in absolute.ancestors().skip(1) {
        if device(directory)? != disk {
            break;
        }
        match sync(directory) {
            // One that this user may not even list is not one that this user made.
            Err(StorageError::Disk { source, .. }) if source.kind() == io::ErrorKind::PermissionDenied => {
                break;
            }
            done => done?,
        }
    }
    Ok(())
}

/// Which file system a directory is on.
fn device(path: &Path) -> Result<u64, StorageError> {
    fs::metadata(path).map(|found| found.dev()).map_err(StorageError::disk("stat", path))
}

impl Identity {
    /// Returns whether the directory has an earlier format, which opening it migrates.
    pub(super) fn is_legacy(&self) -> bool {
        self.format == legacy::DIRECTORY_FORMAT
    }

    /// A new node's.
    fn new(root: &Path, name: &str) -> Result<Self, StorageError> {
        let node_id = NodeId(random(root)?);
        Ok(Self {
            format: FORMAT,
            node_id,
            name: name.to_owned(),
            cluster_id: None,
            retired: None,
            place: None,
        })
    }
}

/// Makes a node's directory without a log, durable but for its name, which is returned.
fn prepare(root: &Path, identity: &Identity, audit: &[AuditRecord]) -> Result<PathBuf, StorageError> {
    let new = root.join("data.new");
    if exists(&new)? {
        fs::remove_dir_all(&new).map_err(StorageError::disk("remove", &new))?;
    }
    fs::DirBuilder::new().mode(0o700).create(&new).map_err(StorageError::disk("create", &new))?;
    let sled = new.join("sled");
    let database = Database::open(&sled)?;
    database.put(IDENTITY, identity)?;
    audit::write(&database, audit)?;
    SledStore::create(&database, &new)?;
    drop(database);
    // sled itself never flushes `conf`, without which it cannot read the rest.
    for file in ["conf", "db"].map(|name| sled.join(name)) {
        sync(&file)?;
    }
    sync(&sled)?;
    sync(&new)?;
    Ok(new)
}

fn random(path: &Path) -> Result<u64, StorageError> {
    getrandom::u64()
        .map_err(|error| StorageError::disk("generate a node id for", path)(io::Error::other(error)))
}

#[derive(Deserialize)]
struct StoredFormat {
    format: u32,
}

pub(super) fn read_identity(database: &Database, data: &Path) -> Result<Identity, StorageError> {
    let layout: Option<StoredFormat> = database.get(IDENTITY)?;
    let Some(StoredFormat { format }) = layout else {
        return Err(StorageError::damaged(&data.join("sled"), "the node's identity is missing"));
    };
    if !FORMATS.contains(&format) && format != legacy::DIRECTORY_FORMAT {
        return Err(StorageError::Format { path: data.to_owned(), found: format, supported: FORMAT });
    }
    Ok(database.get(IDENTITY)?.expect("read a moment ago"))
}

pub(super) fn exists(path: &Path) -> Result<bool, StorageError> {
    path.try_exists().map_err(StorageError::disk("stat", path))
}

/// Makes a file's content, or a directory's names, durable.
pub(super) fn sync(path: &Path) -> Result<(), StorageError> {
    wait_for(path, || fs::File::open(path))
        .and_then(|file| file.sync_all())
        .map_err(StorageError::disk("fsync", path))
}

#[cfg(test)]
mod tests;
