//! One generation of the state: a sled directory of its own, `state-<generation>`, and its [large values](super::large_values).
//!
//! # Why a directory and not a tree
//! Measured: 1 M rows of 190 bytes written and then rewritten to the 10,000 live ones (2 MB), eight times over. With
//! a tree for each generation in one sled directory, the space of dropped trees is reused in part and never given
//! back: 344 MiB after the first round, 360 to 448 MiB after later ones. A directory of its own is removed as files.
//! And what flushes the state's rows does not touch the file that holds the node's identity.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use kuberaft_core::kv::StateRecord;
use kuberaft_types::internal::Backoff;

use super::blocks::{Block, BlockReader, DecodeRecord, Last, first_key};
use super::database::{Database, guarded, trim_cache};
use super::large_values::LargeValues;
use super::value_files::{Located, ValueFiles};
use super::values::{BlockItem, RowStub, VALUES, large_row};
use super::{Contents, Recorded};
use crate::storage::StorageError;
use crate::storage::data_dir::sync;
use crate::storage::descriptors::wait_for;
use crate::storage::files::{FREED_BYTES, OsFiles};

const PREFIX: &str = "state-";
const BLOCKS: &str = "blocks";
/// The item of a generation's own `meta` that holds its newest checkpoint, if one came after the one that it was made
/// current with.
const CHECKPOINT: &str = "checkpoint";

/// Keys are made this many blocks ahead, with empty values. sled writes both halves of a leaf again when it splits it at 17 keys, so
/// each block would reach the disk three times. This way the leaf has split before it gets its blocks. Like any block above the
/// checkpoint, these keys are removed at the next start, also by earlier releases.
const BLOCKS_AHEAD: u64 = 20;

/// At a start, at most this many threads read values and make rows of them.
const LOADERS_MAX: usize = 8;
/// More than one, because a loader also waits for the disk and for page faults.
const LOADERS_PER_CORE: usize = 2;
/// Each loader is this many batches ahead. A batch ends at either of the next two limits.
const READ_AHEAD_BATCHES: usize = 4;
const BATCH_RECORDS: usize = 1024;
const BATCH_VALUE_BYTES: u64 = 512 << 10;

/// An open generation.
pub(super) struct Generation {
    pub(super) number: u64,
    path: PathBuf,
    pub(super) database: Database,
    blocks: super::sled_handle::SledHandle<sled::Tree>,
    block: Block,
    /// The first block whose key is not made yet.
    keyed_until: u64,
    pub(super) values: LargeValues,
    /// Of what was written, including what is not committed.
    pub(super) written: Contents,
    pub(super) last: Last,
}

impl Generation {
    /// Makes an empty one. Whether it is there after a crash is open until [`Generation::seal`].
    pub(super) fn create(data: &Path, number: u64, files: ValueFiles<OsFiles>) -> Result<Self, StorageError> {
        let path = path(data, number);
        let values = LargeValues::open(&path, 0, files)?;
        let made =
            Database::open(&path).and_then(|database| Self::new(number, path.clone(), database, values));
        if made.is_err() {
            // What there is of it takes space of a disk that may be full. If it stays, the next start removes it.
            wait_until_closed(&path);
            let _ = remove(&path);
        }
        made
    }

    /// Opens the one that was made current with `since`, and removes what was written above its newest checkpoint;
    /// returns that. Its value files are in `value_directory`.
    pub(super) fn open(
        (data, value_directory): (&Path, &Path),
        number: u64,
        since: &Recorded,
        repairs: bool,
    ) -> Result<(Self, Recorded), StorageError> {
        let path = path(data, number);
        let database = Database::open_existing(&path)?;
        let newest: Recorded = database.get(CHECKPOINT)?.unwrap_or_else(|| since.clone());
        if newest.applied < since.applied {
            let what =
                format!("it covers {}, but covered {} when it became current", newest.applied, since.applied);
            return Err(StorageError::damaged(&path, what));
        }
        let (single_bytes, files) = match &newest.values {
            Some(values) => (values.single_bytes, &values.files[..]),
            None => (newest.contents.value_bytes, &[][..]),
        };
        // Only a stub with a digest can do without its file, and only if there is a member to ask.
        let has_peers = newest.configuration.members().len() > 1;
        let tolerates = repairs && has_peers && single_bytes == 0;
        let files = ValueFiles::open_tolerant(OsFiles, value_directory, files, tolerates)?;
        let values = LargeValues::open(&path, single_bytes, files)?;
        let mut generation = Self::new(number, path, database, values)?;
        generation.written = newest.contents;
        generation.begin_behind(&newest);
        generation.remove_uncommitted()?;
        Ok((generation, newest))
    }

    fn new(
        number: u64,
        path: PathBuf,
        database: Database,
        values: LargeValues,
    ) -> Result<Self, StorageError> {
        let blocks = database.tree(BLOCKS)?;
        let (block, written, last) = (Block::default(), Contents::default(), Last::default());
        Ok(Self { number, path, database, blocks, block, keyed_until: 0, values, written, last })
    }

    /// Reads and verifies all blocks in `database`, without their large values.
    pub(super) fn contents_of(database: Database) -> Result<Contents, StorageError> {
        let path = database.path().to_owned();
        let values = LargeValues::open(&path, 0, ValueFiles::open(OsFiles, &path, &[])?)?;
        let generation = Self::new(0, path, database, values)?;
        Ok(generation.read_blocks(0, u64::MAX, StateRecord::decode, &mut drop)?.contents)
    }

    /// Blocks above the newest checkpoint are of one that a crash cut short; the log has their entries.
    fn remove_uncommitted(&self) -> Result<(), StorageError> {
        let mut is_changed = false;
        for key in self.blocks.range(first_key(self.written.blocks)..).keys() {
            guarded(&self.path, || key.and_then(|key| self.blocks.remove(key)))?;
            is_changed = true;
        }
        if is_changed { self.database.flush() } else { Ok(()) }
    }

    /// Records are taken only if they belong behind this checkpoint.
    pub(super) fn begin_behind(&mut self, checkpoint: &Recorded) {
        self.last = Last::of_checkpoint(checkpoint.revision, checkpoint.applied.index);
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// What sled's file takes.
    pub(super) fn sled_bytes(&self) -> Result<u64, StorageError> {
        self.database.size_bytes()
    }

    /// What `record` adds to the blocks, and to the large values.
    pub(super) fn sizes(record: &StateRecord) -> (usize, usize) {
        match large_row(record) {
            Some(row) => {
                let in_file = usize::try_from(row.stored_len().0).unwrap_or(usize::MAX);
                (RowStub::size_for(record, row.value_len()), in_file)
            }
            None => (record.size_bytes(), 0),
        }
    }

    /// As [`Database::make_room`].
    pub(super) fn make_room(&mut self, sled_bytes: u64) -> Result<bool, StorageError> {
        self.database.make_room(sled_bytes)
    }

    /// Adds a record, in rising order; says whether it was in order.
    pub(super) fn push(&mut self, record: &StateRecord) -> Result<bool, StorageError> {
        if !self.last.advance(record) {
            return Ok(false);
        }
        let stub = large_row(record).map(|row| self.values.files.push(row)).transpose()?;
        self.add_to_block(record, stub.as_ref()).map(|()| true)
    }

    /// As [`Generation::push`], for an item whose value is stored already.
    pub(super) fn push_stored(&mut self, stored: &BlockItem) -> Result<bool, StorageError> {
        if !self.last.advance(stored.record()) {
            return Ok(false);
        }
        let stub = if let BlockItem::Stub(stub) = stored { Some(stub) } else { None };
        self.add_to_block(stored.record(), stub).map(|()| true)
    }

    fn add_to_block(&mut self, record: &StateRecord, stub: Option<&RowStub>) -> Result<(), StorageError> {
        let bytes = stub.map_or(record.size_bytes(), |stub| RowStub::size_for(&stub.record, 0));
        if self.block.is_full_for(bytes) {
            self.write_block()?;
        }
        match stub {
            Some(stub) => self.block.push_stub(stub),
            None => self.block.push(record),
        }
        Ok(())
    }

    fn write_block(&mut self) -> Result<(), StorageError> {
        let pieces = self.block.take_pieces(&mut self.written);
        if pieces.is_empty() {
            return Ok(());
        }
        let next = self.written.blocks;
        for block in self.keyed_until.max(next)..next + BLOCKS_AHEAD {
            guarded(&self.path, || self.blocks.insert(first_key(block), &[]))?;
        }
        self.keyed_until = next + BLOCKS_AHEAD;
        for piece in pieces {
            guarded(&self.path, || {
                self.blocks.insert(piece.key, piece.value)?;
                trim_cache(&self.blocks, &piece.key)
            })?;
        }
        Ok(())
    }

    /// Makes what was written durable.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.write_block()?;
        self.values.files.flush()?;
        self.database.flush()
    }

    /// Makes what was written durable, and the directory itself.
    pub(super) fn seal(&mut self) -> Result<(), StorageError> {
        self.flush()?;
        // sled itself never flushes `conf`, without which it cannot read the rest.
        for file in ["conf", "db"] {
            sync(&self.path.join(file))?;
        }
        sync(&self.path)?;
        sync(parent(&self.path))
    }

    /// Makes what was written durable as the checkpoint `recorded`, whose contents are filled in.
    pub(super) fn commit(&mut self, mut recorded: Recorded) -> Result<Recorded, StorageError> {
        self.write_block()?;
        // Before sled gets the record: it may write it at any time.
        self.values.files.flush()?;
        recorded.contents = self.written;
        recorded.values = Some(self.values.recorded());
        self.database.put(CHECKPOINT, &recorded)?;
        self.database.flush()?;
        Ok(recorded)
    }

    /// Returns the items from block `from` on, until they have at least `effort_max` of [`Contents::effort`], and the number
    /// of the next block.
    pub(super) fn read(&self, from: u64, effort_max: u64) -> Result<(Vec<BlockItem>, u64), StorageError> {
        let mut items = Vec::new();
        let reader = self.read_blocks(from, effort_max, StateRecord::decode, &mut |item| items.push(item))?;
        Ok((items, reader.contents.blocks))
    }

    /// Returns the reader, which knows what was read.
    fn read_blocks(
        &self,
        from: u64,
        effort_max: u64,
        decode: DecodeRecord,
        take: &mut dyn FnMut(BlockItem),
    ) -> Result<BlockReader, StorageError> {
        let mut reader = BlockReader::from_block(from, decode);
        let mut pieces = self.blocks.range(first_key(from)..);
        // An empty one was made ahead. If it should be a block, the contents are not those of the checkpoint.
        while let Some((key, value)) = guarded(&self.path, || pieces.next().transpose())?
            && !value.is_empty()
        {
            reader.piece(&key, &value, take).map_err(|what| self.damaged(what))?;
            guarded(&self.path, || trim_cache(&self.blocks, &key))?;
            if reader.is_at_end() && reader.contents.effort() >= effort_max {
                break;
            }
        }
        if reader.is_at_end() { Ok(reader) } else { Err(self.damaged("the last block is truncated")) }
    }

    /// Hands out all records. One thread reads the blocks and deals out batches to loaders, which add the values. The caller takes
    /// the batches from the loaders in the same turn.
    pub(super) fn read_all(
        &self,
        decode: DecodeRecord,
        take: &mut dyn FnMut(StateRecord),
    ) -> Result<BlockReader, StorageError> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let count = if self.values.size_bytes() == 0 { 1 } else { LOADERS_MAX.min(cores * LOADERS_PER_CORE) };
        std::thread::scope(|scope| {
            let start = |_| {
                let (batches_in, batches) = sync_channel::<Vec<Located<File>>>(READ_AHEAD_BATCHES);
                let (loaded_in, loaded) = sync_channel(READ_AHEAD_BATCHES);
                scope.spawn(move || {
                    let mut buffer = Vec::new();
                    batches
                        .into_iter()
                        .all(|batch| loaded_in.send(Located::load(&batch, &mut buffer)).is_ok())
                });
                (batches_in, loaded)
            };
            let (inputs, loaded): (Vec<_>, Vec<_>) = (0..count).map(start).unzip();
            let reading = scope.spawn(move || {
                let mut turns = inputs.iter().cycle();
                // Fails only if the caller has given up.
                self.read_batches(decode, &mut |batch| drop(turns.next().map(|loader| loader.send(batch))))
            });
            let mut batches = loaded.iter().cycle().map_while(|loader| loader.recv().ok());
            let taken =
                batches.try_for_each(|batch| batch.map(|records| records.into_iter().for_each(&mut *take)));
            drop(loaded);
            let read = reading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            taken.map(|()| read)
        })
    }

    /// Reads all blocks, finds the values of their stubs, and hands out the items in batches.
    fn read_batches(
        &self,
        decode: DecodeRecord,
        deal: &mut dyn FnMut(Vec<Located<File>>),
    ) -> Result<BlockReader, StorageError> {
        let mut values = self.values.reader()?;
        let (mut batch, mut value_bytes) = (Vec::new(), 0);
        let mut failure = None;
        let read = self.read_blocks(0, u64::MAX, decode, &mut |item| {
            if let BlockItem::Stub(stub) = &item {
                self.values.note(stub);
            }
            let located = if failure.is_none() { values.locate(item) } else { Ok(None) };
            let Ok(Some(located)) = located.map_err(|error| failure = Some(error)) else { return };
            value_bytes += located.value_bytes();
            batch.push(located);
            if batch.len() == BATCH_RECORDS || value_bytes >= BATCH_VALUE_BYTES {
                value_bytes = 0;
                deal(std::mem::take(&mut batch));
            }
        })?;
        deal(batch);
        failure.map_or_else(|| values.finish(), Err).map(|()| read)
    }

    pub(super) fn damaged(&self, what: &str) -> StorageError {
        StorageError::damaged(&self.path, what)
    }

    /// Closes it. Its directory and its value files are still there.
    pub(super) fn close(self) -> (Remains, ValueFiles<OsFiles>) {
        let Self { path, database, blocks, values, .. } = self;
        drop((database, blocks));
        (Remains::of_closed(path), values.files)
    }
}

/// The directory of a generation that nobody needs any more.
pub(super) struct Remains(PathBuf);

/// A generation of this size is removed at once. An empty one has a few of sled's segments, mostly unwritten.
const SMALL_BYTES: u64 = 16 << 20;

impl Remains {
    /// Of a directory whose last handle has been dropped.
    pub(super) fn of_closed(path: PathBuf) -> Self {
        wait_until_closed(&path);
        Self(path)
    }

    /// Frees some of its space. False once nothing is left of it.
    pub(super) fn shrink(&mut self) -> Result<bool, StorageError> {
        let has_shrunk = |name| {
            let path = self.0.join(name);
            let shrink = || {
                let file = File::options().write(true).open(&path)?;
                let bytes = file.metadata()?.len();
                if bytes > SMALL_BYTES { file.set_len(bytes - FREED_BYTES).map(|()| true) } else { Ok(false) }
            };
            // Whatever keeps the file from being shrunk, it is to be removed.
            wait_for(&path, shrink).unwrap_or(false)
        };
        if has_shrunk(VALUES) || has_shrunk("db") { Ok(true) } else { remove(&self.0).map(|()| false) }
    }

    /// Frees all of it at once.
    pub(super) fn remove(self) -> Result<(), StorageError> {
        remove(&self.0)
    }
}

/// sled's threads write to the directory until a moment after the last handle is dropped, and release their lock
/// then. If they take long, what they leave is removed at the next start.
fn wait_until_closed(path: &Path) {
    const PATIENCE: Duration = Duration::from_secs(1);
    let Ok(file) = wait_for(&path.join("db"), || File::open(path.join("db"))) else { return };
    for pause in Backoff::LOCAL.within(PATIENCE) {
        // On NFS, an exclusive lock would need the file to be open for writing.
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(pause),
            Ok(()) | Err(TryLockError::Error(_)) => return,
        }
    }
}

pub(super) fn remove(path: &Path) -> Result<(), StorageError> {
    use std::io::ErrorKind::{DirectoryNotEmpty, NotFound};
    match wait_for(path, || fs::remove_dir_all(path)) {
        Err(error) if !matches!(error.kind(), NotFound | DirectoryNotEmpty) => {
            Err(StorageError::disk("remove", path)(error))
        }
        _ => sync(parent(path)),
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().expect("a generation is in the data directory")
}

/// Where a generation is.
pub(in crate::storage) fn path(data: &Path, number: u64) -> PathBuf {
    data.join(format!("{PREFIX}{number}"))
}

/// Numbers of the generations that are there, whole or not.
pub(in crate::storage) fn list(data: &Path) -> Result<Vec<u64>, StorageError> {
    let mut numbers = Vec::new();
    for entry in wait_for(data, || fs::read_dir(data)).map_err(StorageError::disk("list", data))? {
        let name = entry.map_err(StorageError::disk("list", data))?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Removes all generations but the current one.
pub(super) fn remove_others(data: &Path, current: u64) -> Result<(), StorageError> {
    for number in list(data)?.into_iter().filter(|number| *number != current) {
        remove(&path(data, number))?;
    }
    Ok(())
}
