//! What etcd's `HashKV` would return, computed from a snapshot. etcd applies no write during that call, but does during a snapshot.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use crc32c::crc32c_append;
use kuberaft_replica::parts::snapshot::file::FileError;
use kuberaft_types::{Revision, RowRevision};
use prost::Message;
use ring::digest::{SHA256, digest};

use super::bolt::Bolt;
use super::import::{NO_REVISION, compact_revision, verify};
use super::messages::mvccpb::KeyValue;
use super::schema::{KEY_BUCKET, REVISION_BYTES, revision};
use crate::follow::ports::SourceHash;

#[derive(Default)]
struct KeyFate {
    /// Its row at the compact revision, if it existed then.
    base: Option<RowRevision>,
    has_changed_since: bool,
    exists: bool,
}

/// Returns the hash at the snapshot's last revision, by the rules of [`etcd_hash`](super::hash::etcd_hash). It keeps no value in memory.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn hash_of_snapshot(path: &Path) -> Result<SourceHash, FileError> {
    let mut file = File::open(path).map_err(FileError::Io)?;
    verify(&mut file, false)?;
    let bolt = Bolt::open(file)?;
    let missing = || FileError::Damaged { at: 0, what: "bucket `key` is missing".into() };
    let rows = bolt.bucket(KEY_BUCKET)?.ok_or_else(missing)?;
    let compacted = compact_revision(&bolt)?;
    let mut last = compacted.max(Revision::EMPTY_STORE);
    // By digest, since the keys themselves may fill the memory quota once more.
    let mut fates = BTreeMap::<[u8; 16], KeyFate>::new();
    bolt.each(&rows, &mut |place, row| {
        let at = revision(place).ok_or(NO_REVISION)?;
        last = last.max(at.main);
        let key = KeyValue::decode(row).map_err(|error| error.to_string())?.key;
        let mut name = [0; 16];
        name.copy_from_slice(&digest(&SHA256, &key).as_ref()[..16]);
        let fate = fates.entry(name).or_default();
        fate.exists = place.len() == REVISION_BYTES;
        if at.main <= compacted {
            fate.base = fate.exists.then_some(at);
        } else {
            fate.has_changed_since = true;
        }
        Ok(())
    })?;
    let is_empty = !fates.values().any(|fate| fate.exists);
    let counted = fates.into_values().filter(|fate| is_empty || !fate.has_changed_since);
    let mut base: Vec<_> = counted.filter_map(|fate| fate.base).collect();
    base.sort_unstable();
    let mut hash = crc32c_append(0, KEY_BUCKET);
    bolt.each(&rows, &mut |place, row| {
        let at = revision(place).ok_or(NO_REVISION)?;
        if at.main > compacted || base.binary_search(&at).is_ok() {
            hash = crc32c_append(crc32c_append(hash, place), row);
        }
        Ok(())
    })?;
    Ok(SourceHash { revision: last, compacted, hash })
}
