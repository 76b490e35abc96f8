//! The archived log of a cluster in a folder or an object store.

use std::fs;
use std::io::{Cursor, ErrorKind, Read};
use std::path::PathBuf;

use bytes::Bytes;

use crate::backup::{Keyring, LogObject};
use crate::bucket::OpenBucket;
use crate::error::StoreError;
use crate::file;
use crate::shelf::Shelf;
use crate::types::ClusterId;

/// The archived log of one cluster.
pub(crate) struct LogShelf {
    /// Its path or URL.
    pub(crate) place: PathBuf,
    bucket: Option<OpenBucket>,
    keyring: Keyring,
}

impl LogShelf {
    /// Use it within one runtime, to which its connections belong.
    pub(crate) fn open(shelf: &Shelf, cluster_id: ClusterId, keyring: &Keyring) -> Result<Self, StoreError> {
        let below = LogObject::folder(cluster_id);
        let bucket = match shelf {
            Shelf::Folder(_) => None,
            Shelf::Bucket(bucket) => Some(bucket.below(&below)?),
        };
        Ok(Self { place: shelf.join(&below), bucket, keyring: keyring.clone() })
    }

    pub(crate) fn path(&self, object: LogObject) -> PathBuf {
        self.place.join(object.name())
    }

    /// All objects, by their first entry.
    pub(crate) async fn list(&self) -> Result<Vec<LogObject>, StoreError> {
        let names = match &self.bucket {
            Some(bucket) => bucket.list().await?,
            None => match fs::read_dir(&self.place) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                entries => {
                    let entries = entries.and_then(Iterator::collect::<Result<Vec<_>, _>>);
                    let entries = entries.map_err(|error| StoreError::file("read", &self.place, error))?;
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
    pub(crate) async fn put(&self, object: LogObject, pages: &[u8]) -> Result<(), StoreError> {
        let mut sealer = self.keyring.sealer();
        let mut bytes = sealer.seal(pages);
        bytes.extend(sealer.finish());
        if let Some(bucket) = &self.bucket {
            return bucket.put(&object.name(), bytes).await;
        }
        fs::create_dir_all(&self.place).map_err(|error| StoreError::file("create", &self.place, error))?;
        file::write(&self.path(object), &bytes)
    }

    /// Returns the pages of an object.
    pub(crate) async fn get(&self, object: LogObject) -> Result<Bytes, StoreError> {
        let failed = |error| StoreError::file("read", &self.path(object), error);
        let stored = match &self.bucket {
            Some(bucket) => bucket.get(&object.name()).await?,
            None => fs::read(self.path(object)).map_err(failed)?.into(),
        };
        let mut pages = Vec::new();
        self.keyring
            .open(Box::new(Cursor::new(stored)))
            .and_then(|mut from| from.read_to_end(&mut pages))
            .map_err(failed)?;
        Ok(pages.into())
    }

    pub(crate) async fn remove(&self, object: LogObject) -> Result<(), StoreError> {
        match &self.bucket {
            Some(bucket) => bucket.remove(&object.name()).await,
            None => fs::remove_file(self.path(object))
                .map_err(|error| StoreError::file("remove", &self.path(object), error)),
        }
    }
}
