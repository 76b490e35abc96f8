//! Copies a sled directory that is in use, as a crash would leave it.
//!
//! sled only appends to a segment, and gives it a new header when it uses it again. So after one slow copy, only the segments with
//! a new header and the one that was being written have to be copied again.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::database::segment_bytes;
use crate::storage::StorageError;
use crate::storage::descriptors::wait_for;
use crate::storage::files::File as _;
use crate::storage::wal::Pacer;

/// A checksum, the segment's place in sled's log, and the stable place, each scrambled.
type SledSegmentHead = [u8; 20];
const PIECE_BYTES: usize = 512 << 10;

/// Dropping it removes the copy.
pub(super) struct SledCopy {
    from: PathBuf,
    pub(super) path: PathBuf,
    source: File,
    target: File,
    segment_bytes: u64,
    heads: Vec<SledSegmentHead>,
    /// The offsets of the segments that are to be copied.
    stale: Vec<u64>,
}

fn place_in_log(head: &SledSegmentHead) -> i64 {
    let place = head[4..].first_chunk().map_or(0, |bytes| i64::from_le_bytes(*bytes)) ^ i64::MAX;
    // Zeros are no header.
    if place == i64::MAX { -1 } else { place }
}

impl SledCopy {
    /// Copies the small files, which sled writes only when it opens the directory.
    pub(super) fn begin(from: &Path, path: &Path) -> Result<Self, StorageError> {
        let open = |name: &Path| {
            wait_for(name, || File::open(name))
                .inspect(File::forget_cached)
                .map_err(StorageError::of_read(name))
        };
        let source = open(&from.join("db"))?;
        let _ = fs::remove_dir_all(path);
        let target = fs::create_dir(path).and_then(|()| wait_for(path, || File::create(path.join("db"))));
        let copy = Self {
            from: from.to_owned(),
            path: path.to_owned(),
            source,
            target: target.map_err(StorageError::disk("create", path))?,
            segment_bytes: segment_bytes(from).max(PIECE_BYTES) as u64,
            heads: Vec::new(),
            stale: Vec::new(),
        };
        for entry in wait_for(from, || fs::read_dir(from)).map_err(StorageError::of_read(from))? {
            let name = entry.map_err(StorageError::of_read(from))?.file_name();
            if name == "conf" || name.to_string_lossy().starts_with("snap.") {
                let mut content = Vec::new();
                open(&from.join(&name))?.read_to_end(&mut content).map_err(StorageError::of_read(from))?;
                wait_for(path, || fs::write(path.join(&name), &content))
                    .map_err(StorageError::disk("write", path))?;
            }
        }
        Ok(copy)
    }

    /// Finds the segments that have changed since the last call, and returns their number. For an exact copy, sled must be at rest
    /// during each call, and during the last [`SledCopy::catch_up`].
    pub(super) fn survey(&mut self) -> Result<usize, StorageError> {
        let length = self.source.metadata().map_err(StorageError::of_read(&self.from))?.len();
        self.target.set_len(length).map_err(StorageError::disk("write", &self.path))?;
        let earlier = std::mem::take(&mut self.heads);
        let written = earlier.iter().max_by_key(|head| place_in_log(head));
        self.stale.clear();
        for offset in (0..length.div_ceil(self.segment_bytes)).map(|number| number * self.segment_bytes) {
            let mut head = SledSegmentHead::default();
            FileExt::read_at(&self.source, &mut head, offset).map_err(StorageError::of_read(&self.from))?;
            if earlier.get(self.heads.len()) != Some(&head) || written == Some(&head) {
                self.stale.push(offset);
            }
            self.heads.push(head);
        }
        Ok(self.stale.len())
    }

    /// Has the next survey find all segments.
    pub(super) fn start_over(&mut self) {
        self.heads.clear();
    }

    /// Copies those segments. Returns false if `pace` has ended that.
    pub(super) fn catch_up(&self, mut pace: Option<Pacer<'_>>) -> Result<bool, StorageError> {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        for offset in
            self.stale.iter().flat_map(|start| (*start..start + self.segment_bytes).step_by(PIECE_BYTES))
        {
            piece.clear();
            let mut source = &self.source;
            let read = source
                .seek(SeekFrom::Start(offset))
                .and_then(|_| source.take(PIECE_BYTES as u64).read_to_end(&mut piece));
            read.map_err(StorageError::of_read(&self.from))?;
            self.target.write_all_at(&piece, offset).map_err(StorageError::disk("write", &self.path))?;
            if let Some(pace) = pace.as_mut().filter(|_| !piece.is_empty()) {
                // Opening the copy flushes it, and the log's flushes would wait behind all of it at once.
                self.target.sync_data().map_err(StorageError::disk("fdatasync", &self.path))?;
                if pace(piece.len()).is_break() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

impl Drop for SledCopy {
    fn drop(&mut self) {
        // What stays is removed by the next copy, or the next start.
        let mut remains = super::generation::Remains::of_closed(self.path.clone());
        while remains.shrink().unwrap_or(false) {}
    }
}
