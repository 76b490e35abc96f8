//! Large values that need not be in memory.
//!
//! For a large value, the store keeps a *stub*: a [`Row`] with the key, the metadata, and the value's length and checksum. Each stub
//! knows where its value is, so a read needs no lookup, and whoever holds a stub keeps its file readable.
//!
//! ```text
//! apply makes it          a checkpoint places it          evicted            a collection moves it
//! whole row, pinned  ──▶  whole row, file and offset  ◀──▶  file and offset  ──▶  another file and offset
//! ```
//!
//! A file may hold a value [compressed](compression). The cache holds it expanded, so a value is expanded once for all of its readers.
//!
//! Loading gives the very bytes that were stored, or an error. So no result depends on the cache, and this crate stays pure.

mod cache;
pub(super) mod compression;
mod load;
mod repair;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use cache::{CacheUsage, ValueCache};
use kuberaft_types::Revision;
pub use load::{Caching, load_rows, scrub_rows, verify_values, whole_records};
pub use repair::{
    ApplyHold, GIVE_UP_DISK_AFTER, GIVE_UP_FILE_AFTER, PeerCopy, Repairs, ValueName, ValuePeers,
    copy_for_peer,
};

use super::Row;

/// Values of at least this size leave the memory. The memory quota counts by it, so changing it needs a feature level.
pub const LARGE_VALUE_BYTES: usize = 512;

/// The offset of a value whose place in its file is not known.
pub const NOWHERE: u64 = 1 << 47;
const OFFSET_BYTES: usize = 6;

/// Why a value could not be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot read a value from {}: {what}", path.display())]
pub struct ValueError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong.
    pub what: String,
    /// Of which kind that is.
    pub fault: ValueFault,
    /// Why the other members were of no help.
    pub search: PeerSearch,
}

/// How a read of a value has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueFault {
    /// Other bytes are in its place.
    Changed,
    /// Its place is gone, or not known.
    Missing,
    /// The disk gave an error, which says nothing about the content.
    Disk,
    /// It was compacted, and its file has been freed.
    Revoked,
}

/// Why no peer has supplied a value. If their reasons differ, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerSearch {
    /// Repairs are off.
    NotAsked,
    /// All copies are damaged.
    Lost,
    /// A peer may still have it.
    Unanswered,
    /// The cluster no longer needs it.
    Compacted,
}

impl ValueError {
    /// Returns the error of a read, before any peer is asked.
    pub fn new(path: &Path, fault: ValueFault, what: impl Into<String>) -> Self {
        Self { path: path.to_owned(), what: what.into(), fault, search: PeerSearch::NotAsked }
    }
}

/// Reads one file of values.
pub trait ValueSource: Send + Sync + std::panic::RefUnwindSafe {
    /// Lets the disk work on these ranges side by side. A hint.
    fn announce(&self, _ranges: &[Range<u64>]) {}

    /// Returns the bytes of each range, and tells `on_read` its size as soon as it is read.
    ///
    /// # Errors
    /// The file cannot be read.
    fn read(&self, ranges: &[Range<u64>], on_read: &mut dyn FnMut(u64)) -> Result<Vec<Vec<u8>>, ValueError>;

    /// Returns the file's name, for messages.
    fn path(&self) -> &Path;

    /// Has the next read come from the disk, and not from the page cache. A hint.
    fn evict(&self) {}

    /// Writes verified values back to their offsets. Returns whether they are durable.
    fn restore(&self, _values: &[(u64, &[u8])]) -> bool {
        false
    }

    /// Has the whole file written anew.
    fn give_up(&self, _why: &str) {}

    /// Logs a value that is not repaired.
    fn report(&self, _error: &ValueError) {}
}

/// A file in which stubs have their values. Its count of references tells whether any still does.
pub struct ValueHome {
    /// The file.
    pub source: Arc<dyn ValueSource>,
    /// Where its values are cached.
    pub cache: Arc<ValueCache>,
}

impl ValueHome {
    /// Tells a stub where its value can be read. From then on, it may be evicted. A whole row stays as it is.
    pub fn place(self: &Arc<Self>, row: &Row, bytes: Range<u64>) {
        let Some(stored) = row.stored() else { return };
        let mut slot = stored.slot();
        // A false index must not make a read take more memory than the value.
        slot.length = u32::try_from(bytes.end - bytes.start).unwrap_or(u32::MAX).min(stored.length);
        slot.offset.copy_from_slice(&bytes.start.min(NOWHERE).to_le_bytes()[..OFFSET_BYTES]);
        let was_pinned = slot.home.replace(Arc::clone(self)).is_none();
        if was_pinned {
            // The frame was only on its way to the file.
            slot.whole = slot.whole.take().map(Row::without_frame);
        }
        let bytes = slot.whole.as_ref().filter(|_| was_pinned).map(cache::charge);
        drop(slot);
        if let Some(bytes) = bytes {
            self.cache.admit(stored, bytes, false);
        }
    }
}

/// What a stub has in place of its value.
pub(super) struct StoredValue {
    pub(super) digest: u64,
    pub(super) main: Revision,
    pub(super) length: u32,
    pub(super) crc: u32,
    slot: Mutex<ValueSlot>,
}

/// The cache counts a value exactly while it has both a whole row and a home.
#[derive(Default)]
struct ValueSlot {
    whole: Option<Row>,
    home: Option<Arc<ValueHome>>,
    offset: [u8; OFFSET_BYTES],
    /// In the file. The value is compressed exactly if this is below its own length.
    length: u32,
    /// The cache's clock when it was last evicted from probation; 0 for never.
    evicted_at: u32,
    was_hit: bool,
}

// The allocator's next size would add 16 bytes to every large value.
const _: () = assert!(size_of::<ValueSlot>() <= 32);

impl ValueSlot {
    fn bytes(&self) -> Range<u64> {
        let mut offset = [0; 8];
        offset[..OFFSET_BYTES].copy_from_slice(&self.offset);
        let offset = u64::from_le_bytes(offset);
        offset..offset + u64::from(self.length)
    }
}

impl StoredValue {
    pub(super) fn new(
        digest: u64,
        main: Revision,
        (length, crc): (u32, u32),
        whole: Option<Row>,
    ) -> Arc<Self> {
        Arc::new(Self {
            digest,
            main,
            length,
            crc,
            slot: Mutex::new(ValueSlot { whole, ..ValueSlot::default() }),
        })
    }

    fn slot(&self) -> MutexGuard<'_, ValueSlot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the whole row if it is in memory, unless only the file has its frame.
    fn as_stored(&self) -> Option<Row> {
        let slot = self.slot();
        slot.whole.clone().filter(|_| slot.home.is_none() || slot.length == self.length)
    }

    pub(super) fn hit(&self) -> Option<Row> {
        let mut slot = self.slot();
        // Watchers and the checkpoint read every new value, which says nothing of its later use.
        slot.was_hit = slot.whole.is_some() && slot.home.is_some();
        slot.whole.clone()
    }
}

impl Drop for StoredValue {
    fn drop(&mut self) {
        let slot = self.slot.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let (Some(whole), Some(home)) = (&slot.whole, &slot.home) {
            home.cache.release(whole);
        }
    }
}
