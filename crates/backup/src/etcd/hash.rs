//! etcd's hash of all keys and their history. Equal revisions of equal stores have equal hashes, also if one is etcd's: so a
//! migration can be checked.

use crc32c::crc32c_append;

use super::export::hash_row;
use super::schema::KEY_BUCKET;
use crate::kv::{Keys, RangeRequest, RevisionError, Row, RowChange, View};
use crate::types::Revision;

/// The hash of all rows up to the revision `at`, by revision, as etcd computes it (`server/storage/mvcc/hash.go`). Of what the
/// compaction left, only the rows that are still there at `at` count; but all of them if there is no key at `at`.
///
/// # Errors
/// The revision is compacted, or yet to come.
pub fn etcd_hash(view: &View, at: Revision) -> Result<u32, RevisionError> {
    let compacted = view.compact_revision();
    let rows =
        |at| view.range(&RangeRequest { at, ..RangeRequest::new(Keys::prefix(b"")) }).map(|found| found.rows);
    let mut base = Vec::new();
    if compacted > Revision(0) {
        base = rows(at)?;
        if base.is_empty() {
            base = rows(compacted)?;
        }
        base.retain(|row| row.mod_revision() <= compacted);
        base.sort_unstable_by_key(Row::revision);
    }
    let hash = base.iter().fold(crc32c_append(0, KEY_BUCKET), hash_row);
    let later = view.changes(compacted.next())?.map(RowChange::row);
    Ok(later.take_while(|row| row.mod_revision() <= at).fold(hash, hash_row))
}
