//! Lists keys as folders: those below a prefix, grouped up to their next `/`.
//!
//! The index counts a folder and skips it in logarithmic time. Only its size needs a scan, so that work has a limit.

use bytes::Bytes;
use kuberaft_core::kv::{Keys, RangeRequest, Row, View};
use kuberaft_types::{Consistency, Revision};
use tokio::time::Instant;

use super::KeyOps;
use crate::service::{Permit, RequestError};

/// Rows that one listing may scan for sizes: a few tenths of a second.
const SCANNED_ROWS_MAX: u64 = 2_000_000;
/// Rows that are read between two checks for cancellation.
const BATCH_ROWS: u64 = 4_096;
/// A page ends with the name that makes it this long.
const NAME_BYTES_MAX: usize = 1 << 20;

/// The keys that share a prefix, which ends in `/`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FolderUsage {
    pub(crate) prefix: Bytes,
    pub(crate) count: u64,
    /// Bytes of the keys and their values. `None` if there are too many to scan.
    pub(crate) bytes: Option<u64>,
}

/// One page of the folders and keys directly below a prefix.
#[derive(Debug, Default)]
pub(crate) struct FolderPage {
    pub(crate) revision: Revision,
    /// All keys below the prefix, at any depth and on any page.
    pub(crate) count: u64,
    pub(crate) folders: Vec<FolderUsage>,
    pub(crate) rows: Vec<Row>,
    /// The first key of the next page.
    pub(crate) next: Option<Bytes>,
}

impl KeyOps {
    /// Returns at most `limit` folders and keys below `prefix`, starting at the key `from`, which must have that prefix.
    pub(crate) async fn folders(
        &self,
        permit: &Permit,
        (prefix, from): (Bytes, Bytes),
        (depth, limit): (usize, usize),
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<FolderPage, RequestError> {
        let keys = Keys::prefix(&prefix);
        let view = self.reading(permit, &keys, consistency, false, deadline).await?.view();
        let list = move |is_cancelled: &dyn Fn() -> bool| {
            FolderScan { view: &view, depth, rows_left: SCANNED_ROWS_MAX, is_cancelled }
                .page(&prefix, from, limit)
        };
        let page = self.scan(permit, deadline, list).await?;
        let measured: u64 =
            page.folders.iter().filter(|folder| folder.bytes.is_some()).map(|folder| folder.count).sum();
        permit.trace.note(|notes| notes.read(&keys, measured + page.rows.len() as u64));
        Ok(page)
    }
}

/// Its methods return `None` once the read is cancelled.
struct FolderScan<'a> {
    view: &'a View,
    /// A folder's name has this many `/` after the prefix. At least 1.
    depth: usize,
    rows_left: u64,
    is_cancelled: &'a dyn Fn() -> bool,
}

impl FolderScan<'_> {
    fn page(&mut self, prefix: &[u8], mut from: Bytes, limit: usize) -> Option<FolderPage> {
        let all = Keys::prefix(prefix);
        let mut page = FolderPage {
            revision: self.view.revision(),
            count: self.view.count(&all),
            ..FolderPage::default()
        };
        let mut name_bytes = 0;
        while let Some(row) = self.rows(&all, from, 1)?.pop() {
            if page.folders.len() + page.rows.len() == limit || name_bytes >= NAME_BYTES_MAX {
                page.next = Some(row.shared_key());
                break;
            }
            let mut slashes = row.key()[prefix.len()..].iter().enumerate().filter(|(_, byte)| **byte == b'/');
            if let Some((at, _)) = slashes.nth(self.depth - 1) {
                let name = &row.key()[..prefix.len() + at];
                // `0` is the byte after `/`.
                from = [name, b"0"].concat().into();
                page.folders.push(self.usage([name, b"/"].concat().into())?);
            } else {
                from = after(&row);
                page.rows.push(row);
            }
            name_bytes += from.len();
        }
        Some(page)
    }

    fn usage(&mut self, prefix: Bytes) -> Option<FolderUsage> {
        let keys = Keys::prefix(&prefix);
        let count = self.view.count(&keys);
        let Some(rows_left) = self.rows_left.checked_sub(count) else {
            return Some(FolderUsage { prefix, count, bytes: None });
        };
        self.rows_left = rows_left;
        let (mut bytes, mut from) = (0, prefix.clone());
        loop {
            let rows = self.rows(&keys, from, BATCH_ROWS)?;
            let Some(last) = rows.last() else { break };
            from = after(last);
            bytes += rows.iter().map(|row| (row.key().len() + row.value_len()) as u64).sum::<u64>();
        }
        Some(FolderUsage { prefix, count, bytes: Some(bytes) })
    }

    /// The first rows of `keys` that are not below `from`.
    fn rows(&self, keys: &Keys, from: Bytes, limit: u64) -> Option<Vec<Row>> {
        if (self.is_cancelled)() {
            return None;
        }
        let from = from.max(keys.first().clone());
        let rest = match keys {
            Keys::Range { to, .. } => Keys::Range { from, to: to.clone() },
            Keys::One(_) | Keys::From(_) => Keys::From(from),
        };
        let found = self.view.range(&RangeRequest { limit, ..RangeRequest::new(rest) });
        Some(found.expect("a view can always be read at its own revision").rows)
    }
}

/// The lowest key above that of `row`.
fn after(row: &Row) -> Bytes {
    [row.key(), &[0]].concat().into()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kuberaft_core::kv::{Condition, Txn};
    use kuberaft_runtime::driver::MemoryReplica;

    use super::*;
    use crate::service::{Service, ServiceSettings};

    #[tokio::test]
    async fn a_folder_beyond_the_scan_limit_has_a_count_and_no_size() {
        let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
        service.start_on(&replica);
        let deadline = Instant::now() + Duration::from_hours(1);
        for key in ["a/1", "a/2", "b/1", "b/2", "c/1"] {
            let put = Txn::put(key.into(), "v".into(), Condition::Always);
            service.keys.write(&Permit::default(), put.into(), deadline).await.unwrap();
        }
        let view = service.local.loaded_store(deadline).await.unwrap().view();
        let page = |is_cancelled| {
            FolderScan { view: &view, depth: 1, rows_left: 3, is_cancelled }.page(b"", Bytes::new(), 9)
        };
        let usage: Vec<_> =
            page(&|| false).unwrap().folders.iter().map(|one| (one.count, one.bytes)).collect();
        assert_eq!(usage, [(2, Some(8)), (2, None), (1, Some(4))]);
        assert!(page(&|| true).is_none());
    }
}
