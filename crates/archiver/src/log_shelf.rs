//! The objects of an archived log: `log/<cluster>/<first>-<last>.log`, next to the backups of a folder or an object store.

use std::fs;
use std::io::{Cursor, ErrorKind, Read};
use std::path::PathBuf;

use bytes::Bytes;

use super::super::CliError;
use super::super::file::{self, failed};
use super::bucket::OpenBucket;
use super::keyring::Keyring;
use super::shelf::Shelf;
use crate::types::{ClusterId, LogIndex};

/// The entries `first..=last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogObject {
    pub(super) first: LogIndex,
    pub(super) last: LogIndex,
    pub(super) bytes: u64,
}

impl LogObject {
    fn name(self) -> String {
        format!("{:020}-{:020}.log", self.first.0, self.last.0)
    }

    fn parse(name: &str, bytes: u64) -> Option<Self> {
        let (first, last) = name.strip_suffix(".log")?.split_once('-')?;
        let object = Self { first: LogIndex(first.parse().ok()?), last: LogIndex(last.parse().ok()?), bytes };
        (object.name() == name && object.first <= object.last && object.last.0 < u64::MAX).then_some(object)
    }
}

/// The objects that continue the log after `index` without a gap. `objects` are sorted, and may overlap.
pub(super) fn chain(objects: &[LogObject], mut index: LogIndex) -> Vec<LogObject> {
    let continues = |object: &LogObject| {
        let continues = object.first <= index.next() && object.last > index;
        index = if continues { object.last } else { index };
        continues
    };
    objects.iter().copied().filter(continues).collect()
}

/// The archived log of one cluster.
pub(super) struct LogShelf {
    /// Its path or URL.
    place: PathBuf,
    bucket: Option<OpenBucket>,
    keyring: Keyring,
}

impl LogShelf {
    /// Use it within one runtime, to which its connections belong.
    pub(super) fn open(shelf: &Shelf, cluster_id: ClusterId, keyring: &Keyring) -> Result<Self, CliError> {
        let below = format!("log/{cluster_id}");
        let bucket = match shelf {
            Shelf::Folder(_) => None,
            Shelf::Bucket(bucket) => Some(bucket.below(&below)?),
        };
        Ok(Self { place: shelf.join(&below), bucket, keyring: keyring.clone() })
    }

    pub(super) fn path(&self, object: LogObject) -> PathBuf {
        self.place.join(object.name())
    }

    /// All objects, by their first entry.
    pub(super) async fn list(&self) -> Result<Vec<LogObject>, CliError> {
        let names = match &self.bucket {
            Some(bucket) => bucket.list().await?,
            None => match fs::read_dir(&self.place) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                entries => {
                    let entries = entries.and_then(Iterator::collect::<Result<Vec<_>, _>>);
                    let entries = entries.map_err(|error| failed("read", &self.place, &error))?;
                    let named = |entry: fs::DirEntry| {
                        Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()))
                    };
                    entries.into_iter().filter_map(named).collect()
                }
            },
        };
        let mut objects: Vec<_> =
            names.iter().filter_map(|(name, bytes)| LogObject::parse(name, *bytes)).collect();
        objects.sort_unstable();
        Ok(objects)
    }

    /// Writes an object, which gets its name only when it is complete.
    pub(super) async fn put(&self, object: LogObject, pages: &[u8]) -> Result<(), CliError> {
        let mut sealer = self.keyring.sealer();
        let mut bytes = sealer.seal(pages);
        bytes.extend(sealer.finish());
        if let Some(bucket) = &self.bucket {
            return bucket.put(&object.name(), bytes).await;
        }
        fs::create_dir_all(&self.place).map_err(|error| failed("create", &self.place, &error))?;
        file::write(&self.path(object), &bytes)
    }

    /// Returns the pages of an object.
    pub(super) async fn get(&self, object: LogObject) -> Result<Bytes, CliError> {
        let failed = |error| failed("read", &self.path(object), &error);
        let stored = match &self.bucket {
            Some(bucket) => bucket.get(&object.name()).await?,
            None => fs::read(self.path(object)).map_err(failed)?.into(),
        };
        let mut pages = Vec::new();
        self.keyring
            .open(Cursor::new(stored))
            .and_then(|mut from| from.read_to_end(&mut pages))
            .map_err(failed)?;
        Ok(pages.into())
    }

    pub(super) async fn remove(&self, object: LogObject) -> Result<(), CliError> {
        match &self.bucket {
            Some(bucket) => bucket.remove(&object.name()).await,
            None => fs::remove_file(self.path(object))
                .map_err(|error| failed("remove", &self.path(object), &error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_skips_what_two_archivers_wrote_twice_and_ends_at_a_gap() {
        let object = |(first, last)| LogObject { first: LogIndex(first), last: LogIndex(last), bytes: 0 };
        let objects = [(1, 4), (5, 9), (5, 12), (10, 11), (13, 20), (22, 30)].map(object);
        assert_eq!(chain(&objects, LogIndex(6)), [(5, 9), (5, 12), (13, 20)].map(object));
        assert_eq!(chain(&objects, LogIndex(21)), [object((22, 30))]);
        assert_eq!(LogObject::parse(&objects[1].name(), 0), Some(objects[1]));
        assert_eq!(LogObject::parse("5-9.log", 0), None);
    }
}
