//! The state of an etcd, from the file that `etcdctl snapshot save` writes or from the data directory of a stopped member.
//!
//! It becomes a backup of kuberaft, so that from there on it is verified and restored as any other one.

use std::fs::File;
use std::io::{self, PipeReader, Read};
use std::path::Path;

use kuberaft_core::consensus::FEATURE_LEVEL;
use kuberaft_core::kv::access::Access;
use kuberaft_core::kv::follow::seeded;
use kuberaft_core::kv::{AccessRecord, LeaseRecord, Row, StateRecord, Store, View};
use kuberaft_raft::{Configuration, Snapshot};
use kuberaft_replica::parts::snapshot::Cut;
use kuberaft_replica::parts::snapshot::file::{About, FileError, Save};
use kuberaft_replica::storage::state::Scratch;
use kuberaft_types::{
    ClusterId, FeatureLevel, LeaseId, LogIndex, LogPosition, LogTime, NodeId, Revision, RowRevision, Session,
    Term,
};
use prost::Message;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::bolt::{self, Bolt};
use super::messages::leasepb;
use super::messages::mvccpb::KeyValue;
use super::schema::{self, KEY_BUCKET, REVISION_BYTES, extras, revision};
use super::{limits, member, users};
use crate::restore::error::RestoreError;
use crate::stream::piped;

/// The whole state counts as the effect of one entry.
const FIRST: LogPosition = LogPosition { index: LogIndex(1), term: Term(1) };
/// etcd's file has whole pages. So one that is so much longer has a checksum at its end.
const SECTOR_BYTES: u64 = 512;

/// What the user vouches for, because etcd's files cannot show it.
#[derive(Clone, Copy, Debug, Default)]
pub struct EtcdTrust {
    /// The file is whole, although it has no valid checksum.
    pub skips_checksum: bool,
    /// The data directory is that of a member that was shut down cleanly.
    pub was_stopped_cleanly: bool,
}

/// What was found in a snapshot of etcd.
pub struct EtcdSnapshot {
    pub(super) view: View,
    /// If kuberaft wrote it.
    origin: Option<About>,
    /// Authentication is enabled.
    pub has_users: bool,
    /// Says which part of the history is left out and why, if any is.
    pub history_warning: Option<String>,
    /// What else of a data directory is left out.
    pub log_warnings: Vec<String>,
}

impl EtcdSnapshot {
    /// Bytes at the beginning of a file that [`Self::begins_with`] needs.
    pub const HEAD_BYTES: usize = bolt::HEAD_BYTES;

    /// Whether a file that begins with these bytes is a database of etcd.
    #[must_use]
    pub fn begins_with(head: &[u8]) -> bool {
        bolt::begins_with(head)
    }

    /// The size of a snapshot, or of the database in a data directory; 0 if it is not known.
    #[must_use]
    pub fn file_bytes(path: &Path) -> u64 {
        let databases = ["member/snap/db", "snap/db"].map(|database| path.join(database));
        let database = databases.iter().find(|database| database.is_file());
        database.map_or(path, |database| database).metadata().map_or(0, |metadata| metadata.len())
    }

    /// As [`Self::open`], with the large values in files in `scratch`.
    ///
    /// # Errors
    /// As there.
    pub fn open(path: &Path, trust: EtcdTrust, scratch: Option<&Path>) -> Result<Self, RestoreError> {
        let (member, is_folder) = (member::folder_of(path), path.is_dir());
        let mut log_warnings = Vec::new();
        let mut open = || {
            let database = match &member {
                Some(member) => member.join("snap/db"),
                None if path.metadata().map_err(FileError::Io)?.is_file() => path.to_owned(),
                None => {
                    let why = "it is neither a snapshot from `etcdctl snapshot save` nor a data directory \
                        with member/snap/db";
                    return Err(FileError::Io(io::Error::other(why)));
                }
            };
            let mut file = File::open(database).map_err(FileError::Io)?;
            member::lock(&file)?;
            verify(&mut file, trust.skips_checksum || is_folder)?;
            let bolt = Bolt::open(file)?;
            if let Some(member) = member.as_ref().filter(|member| is_folder || member.join("wal").exists()) {
                log_warnings = member::check_log(member, &bolt, trust.was_stopped_cleanly)?;
            }
            read(&bolt, scratch)
        };
        let (view, origin) = open().map_err(|error| RestoreError::file(path, error))?;
        if let Some(keys) = limits::large_values(&view) {
            return Err(RestoreError::TooLarge {
                path: path.to_owned(),
                keys,
                bytes_max: limits::ROW_BYTES_MAX,
            });
        }
        let (view, history_warning) = limits::without_large_history(view);
        Ok(Self { has_users: view.access().is_enabled(), view, origin, history_warning, log_warnings })
    }

    /// Lists the keys that have more than `bytes_max` bytes, each on a new line; `None` if there are none.
    #[must_use]
    pub fn long_keys(&self, bytes_max: usize) -> Option<String> {
        limits::long_keys(&self.view, bytes_max)
    }

    /// Reads only the users and roles of a snapshot.
    ///
    /// # Errors
    /// It cannot be read, or is damaged.
    pub fn users(path: &Path) -> Result<Access, FileError> {
        let mut file = File::open(path).map_err(FileError::Io)?;
        verify(&mut file, false)?;
        users::read(&Bolt::open(file)?)
    }

    /// Makes it the first state of a cluster that follows `source`.
    ///
    /// # Errors
    /// The users are too large.
    pub fn following(self, source: ClusterId) -> io::Result<Self> {
        let view = seeded(self.view, source, FIRST.index).map_err(io::Error::other)?;
        Ok(Self { view, ..self })
    }

    /// The same state as a backup of kuberaft.
    ///
    /// # Errors
    /// The system has no pipe or thread left.
    pub fn into_backup(self) -> io::Result<PipeReader> {
        let is_recent = self.view.access_index() > LogIndex(0) || limits::has_large_rows(&self.view);
        // A new cluster starts at the highest level. From level 0 its first leader sees to that.
        let feature_level = if is_recent { FEATURE_LEVEL } else { FeatureLevel(0) };
        let mut snapshot = Snapshot {
            position: FIRST,
            time: LogTime(0),
            configuration: Configuration { feature_level, ..Configuration::default() }.into(),
            configuration_index: LogIndex(0),
        };
        let (mut cluster_id, mut node_id, mut taken_unix_ms) = (ClusterId(0), NodeId(0), 0);
        if let Some(about) = self.origin {
            (cluster_id, node_id, taken_unix_ms) = (about.cluster_id, about.node_id, about.taken_unix_ms);
            let About { position, time, configuration, configuration_index, .. } = about;
            snapshot = Snapshot { position, time, configuration: configuration.into(), configuration_index };
        }
        if self.view.access().follow().following().is_some() {
            // The source's members and level mean nothing to a follower.
            snapshot.configuration =
                Configuration { feature_level: FEATURE_LEVEL, ..Configuration::default() }.into();
        }
        let cut = Cut {
            to: NodeId(0),
            session: Session(0),
            term: snapshot.position.term,
            snapshot,
            view: self.view,
        };
        piped(Save::new(cut, cluster_id, node_id, 1, taken_unix_ms))
    }
}

/// Compares the checksum at the end of the file with its content.
pub(super) fn verify(file: &mut File, unchecked: bool) -> Result<(), FileError> {
    let bytes = file.metadata().map_err(FileError::Io)?.len();
    let Some(content_bytes) =
        bytes.checked_sub(SHA256_OUTPUT_LEN as u64).filter(|_| bytes % SECTOR_BYTES > 0)
    else {
        let why = "it has no checksum: it is either incomplete or a copy of a member's database. For a \
            copy, pass --skip-hash-check";
        return if unchecked { Ok(()) } else { Err(FileError::Io(io::Error::other(why))) };
    };
    let (mut digest, mut left, mut buffer) = (Context::new(&SHA256), content_bytes, vec![0; 1 << 20]);
    while left > 0 {
        let part = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        file.read_exact(&mut buffer[..part]).map_err(FileError::Io)?;
        digest.update(&buffer[..part]);
        left -= part as u64;
    }
    let mut expected = [0; SHA256_OUTPUT_LEN];
    file.read_exact(&mut expected).map_err(FileError::Io)?;
    if digest.finish().as_ref() == expected || unchecked {
        return Ok(());
    }
    Err(FileError::Damaged { at: content_bytes, what: "the file's checksum does not match".into() })
}

/// What kuberaft has added to a snapshot of its own. etcd keeps that bucket without updating it, so it counts only in a file
/// that has never had a member of etcd.
fn read_extras(bolt: &Bolt) -> Result<Option<(About, Access)>, FileError> {
    let (Some(about), Some(access)) =
        (bolt.value(extras::BUCKET, extras::ABOUT)?, bolt.value(extras::BUCKET, extras::ACCESS)?)
    else {
        return Ok(None);
    };
    if member::count_members(bolt)? > 0 {
        return Ok(None);
    }
    let damaged = |why: String| FileError::Damaged { at: 0, what: format!("bucket `kuberaft`: {why}") };
    let about = serde_json::from_slice(&about).map_err(|error| damaged(error.to_string()))?;
    Ok(Some((about, Access::decode(access.into()).map_err(|why| damaged(why.into()))?)))
}

pub(super) fn compact_revision(bolt: &Bolt) -> Result<Revision, FileError> {
    let mut compacted = Revision(0);
    if let Some(meta) = bolt.bucket(schema::META_BUCKET)? {
        bolt.each(&meta, &mut |key, value| {
            // A compaction that was only scheduled has hidden the earlier revisions, too.
            if schema::COMPACTIONS.contains(&key) {
                compacted = compacted.max(revision(value).ok_or("a compaction without a revision")?.main);
            }
            Ok(())
        })?;
    }
    Ok(compacted)
}

fn read(bolt: &Bolt, scratch: Option<&Path>) -> Result<(View, Option<About>), FileError> {
    let (origin, access) = read_extras(bolt)?.unzip();
    let missing = |name: &str| FileError::Damaged { at: 0, what: format!("bucket `{name}` is missing") };
    let keys = bolt.bucket(KEY_BUCKET)?.ok_or_else(|| missing("key"))?;
    let compacted = compact_revision(bolt)?;
    let mut leases = Vec::new();
    if let Some(bucket) = bolt.bucket(schema::LEASE_BUCKET)? {
        bolt.each(&bucket, &mut |_, value| {
            leases.extend(lease(value)?);
            Ok(())
        })?;
    }
    // The revision that the store is at must be known before the first row.
    let mut last = compacted.max(origin.as_ref().map_or(Revision::EMPTY_STORE, |about| about.revision));
    bolt.each(&keys, &mut |key, _| {
        last = last.max(revision(key).ok_or(NO_REVISION)?.main);
        Ok(())
    })?;
    let (mut scratch, mut store) = Scratch::with_store(scratch, last);
    if compacted > Revision(0) {
        store.load(StateRecord::Compaction(compacted));
    }
    for lease in leases {
        store.load(StateRecord::Lease(lease));
    }
    if origin.is_some() {
        load_owners(bolt, &mut store)?;
    }
    let mut before = RowRevision::default();
    let mut empty_rows = Vec::new();
    bolt.each(&keys, &mut |key, value| {
        let at = revision(key).ok_or(NO_REVISION)?;
        if at <= before {
            return Err(format!("a change of revision {at} after {before}"));
        }
        before = at;
        // `etcdutl snapshot restore --bump-revision` stores a revision without a change.
        if value.is_empty() {
            empty_rows.push(at.main);
        } else {
            scratch.load(&mut store, StateRecord::Row(row(at, key.len() > REVISION_BYTES, value)?));
        }
        Ok(())
    })?;
    empty_rows.dedup();
    // kuberaft's own file has one more empty row if its revision was raised, but only its extras say which ones it hashes.
    let access = match access {
        Some(access) => access,
        None => users::read(bolt)?.with_etcd_remains(empty_rows, fences(bolt)?),
    };
    if access != Access::default() {
        let record = AccessRecord::new(&access, FIRST.index)
            .map_err(|error| FileError::Io(io::Error::other(error)))?;
        store.load(StateRecord::Access(record));
    }
    Ok((store.view(), origin))
}

/// Returns the IDs of the alarms `CORRUPT`. The restore lifts them, but must say so: a follower may have taken over.
fn fences(bolt: &Bolt) -> Result<Vec<u64>, FileError> {
    const CORRUPT: i32 = 2;
    #[derive(Message)]
    struct StoredAlarm {
        #[prost(uint64, tag = "1")]
        member_id: u64,
        #[prost(int32, tag = "2")]
        kind: i32,
    }
    let mut fences = Vec::new();
    if let Some(alarms) = bolt.bucket(schema::ALARM_BUCKET)? {
        bolt.each(&alarms, &mut |key, _| {
            let alarm = StoredAlarm::decode(key).map_err(|error| error.to_string())?;
            fences.extend((alarm.kind == CORRUPT).then_some(alarm.member_id));
            Ok(())
        })?;
    }
    Ok(fences)
}

/// Gives the leases of kuberaft's own snapshot their users.
fn load_owners(bolt: &Bolt, store: &mut Store) -> Result<(), FileError> {
    let Some(bucket) = bolt.bucket(extras::BUCKET)? else { return Ok(()) };
    bolt.each(&bucket, &mut |key, value| {
        if key.starts_with(extras::OWNER) {
            let record @ StateRecord::Owner(_) = StateRecord::decode(&mut value.to_vec().into())? else {
                return Err("a lease's user that is another kind of record".into());
            };
            store.load(record);
        }
        Ok(())
    })
}

pub(super) const NO_REVISION: &str = "a change without a revision";

fn row(at: RowRevision, is_deletion: bool, value: &[u8]) -> Result<Row, String> {
    let found = KeyValue::decode(value).map_err(|error| error.to_string())?;
    if found.key.is_empty() {
        return Err("a change without a key".into());
    }
    if is_deletion {
        return Ok(Row::deletion(at, &found.key));
    }
    let number = |number: i64| u64::try_from(number).map_err(|_| "a negative number".to_owned());
    let (created, version) = (Revision(number(found.create_revision)?), number(found.version)?);
    Ok(Row::put(at, &found.key, &found.value, created, version, LeaseId(found.lease.cast_unsigned())))
}

/// A lease; `None` if it has no time left to live.
fn lease(value: &[u8]) -> Result<Option<LeaseRecord>, String> {
    let leasepb::Lease { id, ttl, remaining_ttl } =
        leasepb::Lease::decode(value).map_err(|error| error.to_string())?;
    let seconds = |seconds: i64| u64::try_from(seconds).ok().filter(|seconds| *seconds > 0);
    // A client may choose any id but 0, also a negative one.
    let (id @ 1.., Some(ttl_seconds)) = (id.cast_unsigned(), seconds(ttl)) else { return Ok(None) };
    let remaining_seconds = seconds(remaining_ttl).unwrap_or(ttl_seconds).min(ttl_seconds);
    Ok(Some(LeaseRecord { index: FIRST.index, id: LeaseId(id), ttl_seconds, remaining_seconds }))
}
