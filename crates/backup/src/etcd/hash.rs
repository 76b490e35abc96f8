//! etcd's hash of all keys and their history. Equal revisions of equal stores have equal hashes, also if one is etcd's: so a
//! migration can be checked.

use crc32c::crc32c_append;
use kuberaft_core::kv::{Keys, RangeRequest, RevisionError, Row, RowChange, View};
use kuberaft_types::Revision;

use super::export::hash_row;
use super::schema::{KEY_BUCKET, revision_key};

/// The hash of all rows up to the revision `at`, by revision, as etcd computes it (`server/storage/mvcc/hash.go`). Of what the
/// compaction left, only the rows that are still there at `at` count; but all of them if there is no key at `at`.
///
/// # Errors
/// The revision is compacted, or yet to come.
pub fn etcd_hash(view: &View, at: Revision) -> Result<u32, RevisionError> {
    hash_through(view, at, false)
}

/// Returns the hash that etcd computes while it compacts to `at`. Unlike in [`etcd_hash`], a deletion at `at` counts as a key,
/// because the compaction keeps it.
///
/// # Errors
/// The revision is compacted, or yet to come.
pub fn etcd_compaction_hash(view: &View, at: Revision) -> Result<u32, RevisionError> {
    let mut rows = view.changes(at)?.map(RowChange::row).take_while(|row| row.mod_revision() == at);
    hash_through(view, at, rows.any(Row::is_deletion))
}

fn hash_through(view: &View, at: Revision, keeps_deletion: bool) -> Result<u32, RevisionError> {
    let compacted = view.compact_revision();
    let all_keys = RangeRequest { at, count_only: true, ..RangeRequest::new(Keys::prefix(b"")) };
    // To etcd, the empty rows are versions of one key that is never deleted. So a compaction leaves only the last.
    let mut empty: Vec<Revision> =
        view.access().empty_rows().iter().copied().filter(|row| *row <= at).collect();
    let last = empty.last().copied();
    empty.retain(|row| *row > compacted || Some(*row) == last);
    let mut base = Vec::new();
    if compacted > Revision(0) {
        base = view.compacted_rows_at(at)?;
        if base.is_empty() && empty.is_empty() && !keeps_deletion && view.range(&all_keys)?.count == 0 {
            base = view.compacted_rows_at(compacted)?;
        }
    }
    let later =
        view.changes(compacted.next())?.map(RowChange::row).take_while(|row| row.mod_revision() <= at);
    let hash_empty = |hash, revision| crc32c_append(hash, &revision_key(revision, 0));
    let mut empty = empty.into_iter().peekable();
    let mut hash = crc32c_append(0, KEY_BUCKET);
    for row in base.into_iter().chain(later) {
        while let Some(earlier) = empty.next_if(|empty| *empty < row.mod_revision()) {
            hash = hash_empty(hash, earlier);
        }
        hash = hash_row(hash, row);
    }
    Ok(empty.fold(hash, hash_empty))
}
