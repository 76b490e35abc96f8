//! A folder or an object store, as the archive sees it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use kuberaft_backup::{
    ArchiveStore, Keyring, RestoreError, StoreFailure, StoreFailureKind, StoreRequest, StoredFile,
    UnsealError, describe, verify_chunks,
};
use kuberaft_replica::parts::archive::{Replay, ReplayGoal};
use kuberaft_replica::parts::snapshot::file::{About, FileError};

use crate::bucket::OpenBucket;
use crate::error::{ReadError, StoreError};
use crate::observer::ArchiveObserver;
use crate::runtime::on_thread;
use crate::shelf::Shelf;
use crate::sink::HEAD_BYTES_MAX;
use crate::store_client::Retrying;
use crate::{folder, source};

/// An open shelf. Use it within one runtime, to which its connections belong.
pub struct ShelfStore<'a> {
    shelf: &'a Shelf,
    bucket: Option<OpenBucket>,
    retrying: Retrying,
    keyring: &'a Keyring,
    observer: &'a dyn ArchiveObserver,
    /// The backups whose heads were read before the first write, and whether that failed only because there is no key at all.
    locked: RefCell<BTreeMap<String, bool>>,
    has_written: Cell<bool>,
    /// Takes the large values of a backup that is loaded.
    pub(crate) scratch: Option<PathBuf>,
}

impl<'a> ShelfStore<'a> {
    /// Opens a shelf, without contacting it.
    ///
    /// # Errors
    /// The settings of its object store are wrong.
    pub fn open(
        shelf: &'a Shelf,
        keyring: &'a Keyring,
        observer: &'a dyn ArchiveObserver,
    ) -> Result<Self, StoreError> {
        Self::open_with(shelf, keyring, observer, Retrying::Patiently(observer.retry_reporter()))
    }

    pub(crate) fn open_with(
        shelf: &'a Shelf,
        keyring: &'a Keyring,
        observer: &'a dyn ArchiveObserver,
        retrying: Retrying,
    ) -> Result<Self, StoreError> {
        let bucket = match shelf {
            Shelf::Folder(_) => None,
            Shelf::Bucket(bucket) => Some(bucket.connect(retrying)?),
        };
        Ok(Self {
            shelf,
            bucket,
            retrying,
            keyring,
            observer,
            locked: RefCell::default(),
            has_written: Cell::default(),
            scratch: None,
        })
    }

    /// Whether the newest backup of the cluster that has the log object `path` needs a key, and there is none. An archiver with
    /// a budget also reads the backups of other clusters, which say nothing about that.
    fn is_newest_locked(&self, path: &str) -> bool {
        let cluster = path.rsplit('/').nth(1).unwrap_or_default();
        let locked = self.locked.borrow();
        locked.iter().rfind(|(name, _)| name.contains(cluster)).is_some_and(|(_, is_locked)| *is_locked)
    }

    /// Writes `stored`, which is `content` or its ciphertext.
    async fn put_object(
        &self,
        bucket: &OpenBucket,
        name: &str,
        stored: Bytes,
        content: &Bytes,
    ) -> Result<StoredFile, StoreError> {
        let refusal = match bucket.put(name, stored).await {
            Err(error) if is_refusal(&error) => error,
            written => return written,
        };
        // A bucket with a retention lock refuses to overwrite, so it refuses for ever a write whose response was lost.
        let Ok(found) = bucket.get(name).await else { return Err(refusal) };
        let file = StoredFile {
            name: name.rsplit('/').next().unwrap_or(name).to_owned(),
            bytes: found.len() as u64,
            version: None,
        };
        if unseal(self.keyring, found).is_ok_and(|found| found == *content) { Ok(file) } else { Err(refusal) }
    }

    /// Reads no more of a backup than its head needs, on the connections that are open.
    async fn describe_object(&self, bucket: &OpenBucket, name: &str) -> Result<About, ReadError> {
        let mut pieces = bucket.stream(name).await?;
        let mut stored = Vec::new();
        let mut wanted_bytes = 1;
        loop {
            let piece = pieces.next().await.transpose()?;
            stored.extend_from_slice(piece.as_deref().unwrap_or_default());
            let is_all = piece.is_none() || stored.len() > HEAD_BYTES_MAX;
            if stored.len() < wanted_bytes && !is_all {
                continue;
            }
            let opened = self.keyring.open(Box::new(Cursor::new(stored.clone()))).map_err(FileError::Io);
            match opened.and_then(|from| describe(from)) {
                Ok(about) => return Ok(about),
                Err(error) if is_all || lacks_key(&error) => {
                    return Err(RestoreError::file(&self.display(name), error).into());
                }
                Err(_) => wanted_bytes = stored.len() * 2,
            }
        }
    }
}

fn request<'a, T>(work: impl Future<Output = Result<T, ReadError>> + 'a) -> StoreRequest<'a, T> {
    work.map(|result| result.map_err(|error| StoreFailure { kind: kind_of(&error), cause: Arc::new(error) }))
        .boxed_local()
}

impl ArchiveStore for ShelfStore<'_> {
    fn display(&self, path: &str) -> PathBuf {
        if path.is_empty() { self.shelf.place() } else { self.shelf.join(path) }
    }

    fn list(&self, below: String) -> StoreRequest<'_, Vec<StoredFile>> {
        request(async move {
            if let Some(bucket) = &self.bucket {
                return Ok(bucket.list(&below).await?);
            }
            let path = self.display(&below);
            match on_thread(move || folder::list(&path)).await {
                // The log's folder comes with its first object.
                Err(error) if !below.is_empty() && kind_of_store(&error) == StoreFailureKind::Missing => {
                    Ok(Vec::new())
                }
                listed => Ok(listed?),
            }
        })
    }

    fn folders(&self, below: String) -> StoreRequest<'_, Vec<String>> {
        request(async move {
            let path = self.display(&below);
            Ok(match &self.bucket {
                Some(bucket) => bucket.folders(&below).await?,
                None => on_thread(move || folder::folders(&path)).await?,
            })
        })
    }

    fn free_bytes(&self) -> StoreRequest<'_, Option<u64>> {
        request(async move {
            if self.bucket.is_some() {
                return Ok(None);
            }
            let path = self.display("");
            Ok(Some(on_thread(move || folder::free_bytes(&path)).await?))
        })
    }

    fn get(&self, name: String) -> StoreRequest<'_, Bytes> {
        request(async move {
            let fetched = match &self.bucket {
                Some(bucket) => Some(bucket.get(&name).await?),
                None => None,
            };
            let path = self.display(&name);
            let keyring = self.keyring.clone();
            let read = move || {
                let stored = fetched.map_or_else(|| std::fs::read(&path).map(Bytes::from), Ok);
                stored
                    .and_then(|stored| unseal(&keyring, stored))
                    .map_err(|error| StoreError::file("read", &path, error))
            };
            Ok(on_thread(read).await?)
        })
    }

    fn put(&self, name: String, content: Bytes) -> StoreRequest<'_, StoredFile> {
        request(async move {
            // The archiver would repair such an archive with a base in plain text, and a forgotten flag must not cause that.
            if !self.has_written.get() && self.is_newest_locked(&name) {
                return Err(StoreError::WouldBePlain(self.display("")).into());
            }
            self.has_written.set(true);
            let stored = if self.keyring.is_empty() {
                content.clone()
            } else {
                let mut sealer = self.keyring.sealer();
                let mut ciphertext = sealer.seal(&content);
                ciphertext.extend_from_slice(&sealer.finish());
                ciphertext.into()
            };
            let path = self.display(&name);
            Ok(match &self.bucket {
                Some(bucket) => self.put_object(bucket, &name, stored, &content).await?,
                None => on_thread(move || folder::put(&path, &stored)).await?,
            })
        })
    }

    fn remove(&self, name: String) -> StoreRequest<'_, ()> {
        request(async move {
            let path = self.display(&name);
            let removed = match &self.bucket {
                Some(bucket) => bucket.remove(&name).await,
                None => {
                    on_thread(move || {
                        std::fs::remove_file(&path).map_err(|error| StoreError::file("remove", &path, error))
                    })
                    .await
                }
            };
            removed.or_else(|error| {
                if kind_of_store(&error) == StoreFailureKind::Missing { Ok(()) } else { Err(error.into()) }
            })
        })
    }

    fn describe(&self, name: String) -> StoreRequest<'_, About> {
        request(async move {
            let path = self.display(&name);
            let keyring = self.keyring.clone();
            let retrying = self.retrying;
            let described = match &self.bucket {
                Some(bucket) => self.describe_object(bucket, &name).await,
                None => on_thread(move || source::about(&path, &keyring, retrying)).await,
            };
            let is_locked = matches!(&described, Err(ReadError::Backup(RestoreError::File { error, .. })) if lacks_key(error));
            if !self.has_written.get() {
                self.locked.borrow_mut().insert(name, is_locked && self.keyring.is_empty());
            }
            described
        })
    }

    fn verify(&self, name: String) -> StoreRequest<'_, About> {
        let path = self.display(&name);
        let keyring = self.keyring.clone();
        let retrying = self.retrying;
        request(on_thread(move || {
            let verified = verify_chunks(source::open(&path, &keyring, retrying)?);
            Ok(verified.map_err(|error| RestoreError::file(&path, error))?.0)
        }))
    }

    fn load(&self, name: String, goal: ReplayGoal) -> StoreRequest<'_, Replay> {
        request(async move {
            let path = self.display(&name);
            let (mut from, _) = source::open_whole(&path, self.keyring, self.observer)?;
            Ok(Replay::begin_with(&mut from, goal, self.scratch.as_deref())
                .map_err(|error| RestoreError::file(&path, error))?)
        })
    }
}

fn unseal(keyring: &Keyring, stored: Bytes) -> io::Result<Bytes> {
    if !Keyring::is_sealed(&stored) {
        return Ok(stored);
    }
    let mut plaintext = Vec::with_capacity(stored.len());
    keyring.open(Box::new(Cursor::new(stored)))?.read_to_end(&mut plaintext)?;
    Ok(plaintext.into())
}

fn lacks_key(error: &FileError) -> bool {
    let FileError::Io(error) = error else { return false };
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref()),
        Some(UnsealError::NoKey | UnsealError::WrongKey)
    )
}

/// Returns whether the store has declined the request, and was not just unavailable.
pub(crate) fn is_refused(failure: &StoreFailure) -> bool {
    matches!(failure.cause.downcast_ref(), Some(ReadError::Store(error)) if is_refusal(error))
}

fn is_refusal(error: &StoreError) -> bool {
    use object_store::Error::{AlreadyExists, PermissionDenied};
    matches!(error, StoreError::Object { error, .. } if matches!(**error, PermissionDenied { .. } | AlreadyExists { .. }))
}

fn kind_of(error: &ReadError) -> StoreFailureKind {
    match error {
        ReadError::Store(error) => kind_of_store(error),
        ReadError::Backup(RestoreError::File { error: FileError::Io(error), .. }) => kind_of_io(error),
        ReadError::Backup(RestoreError::File { .. }) => StoreFailureKind::Unreadable,
        _ => StoreFailureKind::Unavailable,
    }
}

fn kind_of_store(error: &StoreError) -> StoreFailureKind {
    match error {
        StoreError::File { error, .. } => kind_of_io(error),
        StoreError::Object { error, .. } if matches!(**error, object_store::Error::NotFound { .. }) => {
            StoreFailureKind::Missing
        }
        _ => StoreFailureKind::Unavailable,
    }
}

/// A reader reports the failures of decryption and of a download as I/O errors.
fn kind_of_io(error: &io::Error) -> StoreFailureKind {
    match error.get_ref() {
        Some(inner) if inner.is::<UnsealError>() => StoreFailureKind::Unreadable,
        Some(inner) => inner.downcast_ref().map_or(StoreFailureKind::Unavailable, kind_of_store),
        None if error.kind() == io::ErrorKind::NotFound => StoreFailureKind::Missing,
        None => StoreFailureKind::Unavailable,
    }
}
