//! Backups in an object store: Amazon S3 and what speaks its protocol, Google Cloud Storage, Azure Blob Storage.
//!
//! Credentials come from the environment (`AWS_…`, `GOOGLE_…`, `AZURE_…`), from an AWS profile, or from the identity that the cloud
//! gives to a machine or pod. An object appears under its name when it is complete, never before.

use std::error::Error;
use std::ffi::OsString;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{iter, thread};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};
use jiff::SignedDuration;
use kuberaft_backup::StoredFile;
use kuberaft_client::tls::use_ring;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path as ObjectPath;
use object_store::{
    ClientConfigKey, ClientOptions, GetOptions, GetRange, ObjectMeta, ObjectStore, ObjectStoreExt,
    ObjectStoreScheme, WriteMultipart,
};
use reqwest::Url;

use crate::aws_profile::{has_credentials, profile_settings};
use crate::error::StoreError;
use crate::observer::{ArchiveNotice, ArchiveObserver, ByteProgress};
use crate::runtime::block_on;
use crate::store_client::{Retrying, StoreConnector};

/// A part of an upload. S3 allows 10,000 of them, at least 5 MiB each.
const PART_BYTES: usize = 8 << 20;
/// Parts that are sent at the same time.
const PARTS_MAX: usize = 4;
/// Pieces of a download that wait for their reader.
const PIECES_MAX: usize = 4;
/// A store that is silent for longer is asked again.
const SILENCE: Duration = Duration::from_secs(30);

/// A part of an object store: all objects whose names begin with the path of its URL, or one of them.
#[derive(Clone, Debug)]
pub struct Bucket {
    url: Url,
}

impl Bucket {
    /// `None` if this is a path of this machine.
    ///
    /// # Errors
    /// It is a URL of something else.
    pub(crate) fn at(path: &Path) -> Result<Option<Self>, StoreError> {
        let path = local_path(path)?;
        let Some(text) = path.to_str().filter(|text| text.contains("://")) else { return Ok(None) };
        let url: Url = text.parse().map_err(|error| invalid_url(text, error))?;
        match ObjectStoreScheme::parse(&url) {
            Ok((
                ObjectStoreScheme::AmazonS3
                | ObjectStoreScheme::GoogleCloudStorage
                | ObjectStoreScheme::MicrosoftAzure,
                _,
            )) => Ok(Some(Self { url })),
            _ => Err(StoreError::UnsupportedUrl(text.to_owned())),
        }
    }

    /// Whether it is the URL of one backup.
    pub(crate) fn is_backup(&self) -> bool {
        Path::new(self.url.path()).extension().is_some_and(|extension| extension == "snapshot")
    }

    pub(crate) fn place(&self) -> PathBuf {
        self.url.as_str().into()
    }

    /// URL of what is called `name` there.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        format!("{}/{name}", self.url.as_str().trim_end_matches('/')).into()
    }

    /// The store, and the path of the URL in it.
    fn open(&self, retrying: Retrying) -> Result<(Box<dyn ObjectStore>, ObjectPath), StoreError> {
        use_ring();
        let (scheme, path) =
            ObjectStoreScheme::parse(&self.url).map_err(|error| invalid_url(self.url.as_str(), error))?;
        let prefix = match scheme {
            ObjectStoreScheme::GoogleCloudStorage => "GOOGLE_",
            ObjectStoreScheme::MicrosoftAzure => "AZURE_",
            _ => "AWS_",
        };
        let client = client_options(prefix, std::env::vars_os());
        let url = self.url.as_str();
        // The library reports a value that is no duration.
        let silence = client.get_config_value(&ClientConfigKey::ReadTimeout);
        let silence = silence
            .and_then(|given| given.parse().ok())
            .map_or(SILENCE, |given: SignedDuration| given.unsigned_abs());
        let connector =
            StoreConnector { url: url.to_owned(), silence, retrying, has_reported: Arc::default() };
        let retries = connector.retries();
        let store: object_store::Result<Box<dyn ObjectStore>> = match scheme {
            ObjectStoreScheme::GoogleCloudStorage => {
                let builder = GoogleCloudStorageBuilder::from_env()
                    .with_url(url)
                    .with_retry(retries)
                    .with_http_connector(connector);
                builder.with_client_options(client).build().map(|store| Box::new(store) as _)
            }
            ObjectStoreScheme::MicrosoftAzure => {
                let builder = MicrosoftAzureBuilder::from_env()
                    .with_url(url)
                    .with_retry(retries)
                    .with_http_connector(connector);
                builder.with_client_options(client).build().map(|store| Box::new(store) as _)
            }
            _ => {
                let builder = s3_builder()?.with_url(url).with_retry(retries).with_http_connector(connector);
                builder.with_client_options(client).build().map(|store| Box::new(store) as _)
            }
        };
        Ok((store.map_err(|error| self.failed("open", error))?, path))
    }

    pub(crate) fn connect(&self, retrying: Retrying) -> Result<OpenBucket, StoreError> {
        let (store, path) = self.open(retrying)?;
        Ok(OpenBucket { bucket: self.clone(), store, path })
    }

    fn failed(&self, action: &str, error: object_store::Error) -> StoreError {
        // The library's error does not say that it was the metadata service that failed.
        let uses_identity = self.url.scheme() == "s3" && !has_credentials(|name| std::env::var_os(name));
        let hint = if uses_identity {
            " (with the machine's identity: neither AWS_… variables nor ~/.aws have access keys)"
        } else {
            ""
        };
        StoreError::Object {
            hint,
            action: action.to_owned(),
            url: self.url.to_string(),
            error: Box::new(error),
        }
    }

    /// Begins an object that is called `name` there.
    pub(crate) async fn upload(&self, name: &str, retrying: Retrying) -> Result<Upload, StoreError> {
        let (store, path) = self.open(retrying)?;
        let path = path.join(name);
        let begun = store.put_multipart(&path).await.map_err(|error| self.failed("write to", error))?;
        let parts = WriteMultipart::new_with_chunk_size(begun, PART_BYTES);
        Ok(Upload { bucket: self.clone(), store, path, parts, written_bytes: 0 })
    }

    /// Reads the object of the URL, and reports its size to `progress`.
    pub(crate) fn read(self, progress: Option<Weak<dyn ByteProgress>>, retrying: Retrying) -> ObjectReader {
        let (pieces, received) = sync_channel(PIECES_MAX);
        // Restoring is not asynchronous, and takes its time between two pieces.
        thread::spawn(move || {
            let read: Result<(), StoreError> = block_on(async {
                let (store, path) = self.open(retrying)?;
                let failed = |error| self.failed("read", error);
                let mut object = store.get(&path).await.map_err(failed)?;
                let ObjectMeta { size, e_tag, .. } = object.meta.clone();
                if let Some(progress) = progress.as_ref().and_then(Weak::upgrade) {
                    progress.set_total(size);
                }
                loop {
                    let from = object.range.start;
                    let mut stream = object.into_stream();
                    let mut offset = from;
                    let error = loop {
                        let piece = match stream.next().await {
                            Some(Ok(piece)) => piece,
                            Some(Err(error)) => break error,
                            None => return Ok(()),
                        };
                        offset += piece.len() as u64;
                        if pieces.send(Ok(piece)).is_err() {
                            return Ok(());
                        }
                    };
                    // The library counts its time for retries from the request, so it has none left in a long download.
                    if offset == from || e_tag.is_none() {
                        return Err(failed(error));
                    }
                    let rest = GetOptions::new()
                        .with_range(Some(GetRange::Offset(offset)))
                        .with_if_match(e_tag.clone());
                    object = store.get_opts(&path, rest).await.map_err(failed)?;
                }
            });
            if let Err(error) = read {
                let _ = pieces.send(Err(io::Error::other(error)));
            }
        });
        ObjectReader { pieces: received, piece: Bytes::new() }
    }
}

/// Turns a `file://` URL into its path, and leaves anything else as it is.
pub(crate) fn local_path(path: &Path) -> Result<PathBuf, StoreError> {
    let Some(text) = path.to_str().filter(|text| text.starts_with("file://")) else {
        return Ok(path.to_owned());
    };
    let url: Url = text.parse().map_err(|error| invalid_url(text, error))?;
    // A `?` or `#` would silently cut off the rest of a name.
    let local = url.to_file_path().ok().filter(|_| url.query().or(url.fragment()).is_none());
    local.ok_or_else(|| StoreError::InvalidFileUrl(text.to_owned()))
}

fn invalid_url(url: &str, error: impl Error + Send + Sync + 'static) -> StoreError {
    StoreError::InvalidUrl { url: url.to_owned(), error: Box::new(error) }
}

/// The options of the HTTP client. They replace what the library has read from the environment, so that is read again here.
fn client_options(prefix: &str, environment: impl Iterator<Item = (OsString, OsString)>) -> ClientOptions {
    // Time limits are for silence: a large object takes as long as it takes. Only an endpoint that the user names is without TLS.
    let defaults =
        ClientOptions::new().with_timeout_disabled().with_read_timeout(SILENCE).with_allow_http(true);
    let given = environment.filter_map(|(name, value)| {
        let key: ClientConfigKey = name.to_str()?.strip_prefix(prefix)?.to_ascii_lowercase().parse().ok()?;
        Some((key, value.into_string().ok()?))
    });
    given.fold(defaults, |options, (key, value)| options.with_config(key, value))
}

/// The settings of S3: the variables, and a profile for what they leave open.
fn s3_builder() -> Result<AmazonS3Builder, StoreError> {
    let mut builder = AmazonS3Builder::from_env();
    for (key, value) in profile_settings(|name| std::env::var_os(name))? {
        if builder.get_config_value(&key).is_none() {
            builder = builder.with_config(key, value);
        }
    }
    // The library would use `DeleteObjects` even for one object, and not every compatible store has that.
    Ok(if std::env::var_os("AWS_DISABLE_BULK_DELETE").is_none() {
        builder.with_disable_bulk_delete(true)
    } else {
        builder
    })
}

/// The objects below a URL, with connections that stay open.
pub(crate) struct OpenBucket {
    bucket: Bucket,
    store: Box<dyn ObjectStore>,
    path: ObjectPath,
}

impl OpenBucket {
    fn path(&self, below: &str) -> ObjectPath {
        below.split_terminator('/').fold(self.path.clone(), ObjectPath::join)
    }

    /// Lists a folder, without those below it.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<StoredFile>, StoreError> {
        let found = self.store.list_with_delimiter(Some(&self.path(folder))).await;
        let objects = found.map_err(|error| self.bucket.failed("list", error))?.objects;
        let file = |object: &ObjectMeta| {
            Some(stored_file(object.location.filename()?, object.size, object.e_tag.as_deref()))
        };
        Ok(objects.iter().filter_map(file).collect())
    }

    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let found = self.store.list_with_delimiter(Some(&self.path(folder))).await;
        let prefixes = found.map_err(|error| self.bucket.failed("list", error))?.common_prefixes;
        Ok(prefixes.iter().filter_map(|prefix| Some(prefix.filename()?.to_owned())).collect())
    }

    pub(crate) async fn put(&self, name: &str, content: Bytes) -> Result<StoredFile, StoreError> {
        let path = self.path(name);
        let bytes = content.len() as u64;
        let put = self
            .store
            .put(&path, content.into())
            .await
            .map_err(|error| self.bucket.failed("write to", error))?;
        Ok(stored_file(path.filename().unwrap_or_default(), bytes, put.e_tag.as_deref()))
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        let got = async { self.store.get(&self.path(name)).await?.bytes().await };
        got.await.map_err(|error| self.bucket.failed(&format!("read {name} in"), error))
    }

    pub(crate) async fn stream(
        &self,
        name: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, StoreError>>, StoreError> {
        let failed = move |error| self.bucket.failed(&format!("read {name} in"), error);
        Ok(self.store.get(&self.path(name)).await.map_err(failed)?.into_stream().map_err(failed))
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), StoreError> {
        let removed = self.store.delete(&self.path(name)).await;
        removed.map_err(|error| self.bucket.failed(&format!("remove {name} in"), error))
    }
}

fn stored_file(name: &str, bytes: u64, e_tag: Option<&str>) -> StoredFile {
    // Some stores quote a tag in a response and not in a listing.
    let version = e_tag.map(|tag| BuildHasherDefault::<DefaultHasher>::new().hash_one(tag.trim_matches('"')));
    StoredFile { name: name.to_owned(), bytes, version }
}

/// What the store says, in its own words, or what kept it from being asked. The library adds the whole exchange.
pub(crate) fn reason(error: &object_store::Error) -> String {
    let causes: Vec<&dyn Error> =
        iter::successors(Some(error as &dyn Error), |&cause| cause.source()).collect();
    let told = |cause: &&dyn Error| {
        let text = cause.to_string();
        let part = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once("</")?.0.to_owned());
        Some(format!("{} ({})", part("Message")?, part("Code")?))
    };
    let innermost = || causes.last().map_or_default(ToString::to_string);
    causes.iter().find_map(told).unwrap_or_else(innermost)
}

/// An object that is being written. Unless it is finished or aborted, its parts stay in the store, unseen, until that removes them.
pub(crate) struct Upload {
    bucket: Bucket,
    store: Box<dyn ObjectStore>,
    path: ObjectPath,
    parts: WriteMultipart,
    written_bytes: u64,
}

impl Upload {
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let sent = self.parts.wait_for_capacity(PARTS_MAX).await;
        sent.map_err(|error| self.bucket.failed("write to", error))?;
        self.parts.write(bytes);
        self.written_bytes += bytes.len() as u64;
        Ok(())
    }

    /// Gives the object its name.
    pub(crate) async fn finish(self) -> Result<(), StoreError> {
        let Err(error) = self.parts.finish().await else { return Ok(()) };
        // If only the response was lost, the store no longer knows the upload when the request is repeated.
        let may_be_stored = matches!(error, object_store::Error::NotFound { .. });
        if may_be_stored
            && self.store.head(&self.path).await.is_ok_and(|found| found.size == self.written_bytes)
        {
            return Ok(());
        }
        Err(self.bucket.failed("write to", error))
    }

    /// Removes what was sent.
    pub(crate) async fn abort(self, observer: &dyn ArchiveObserver) {
        if let Err(error) = self.parts.abort().await {
            observer.notice(ArchiveNotice::PartsRemain {
                url: self.bucket.url.as_str(),
                reason: &reason(&error),
            });
        }
    }
}

/// An object that is read piece by piece.
pub(crate) struct ObjectReader {
    pieces: Receiver<io::Result<Bytes>>,
    piece: Bytes,
}

impl Read for ObjectReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.pieces.recv() {
                Ok(piece) => self.piece = piece?,
                // The other end is gone: that was all.
                Err(_) => return Ok(0),
            }
        }
        let count = self.piece.len().min(buffer.len());
        buffer[..count].copy_from_slice(&self.piece.split_to(count));
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(text: &str) -> Option<Bucket> {
        Bucket::at(Path::new(text)).unwrap()
    }

    #[test]
    fn urls_of_object_stores_are_told_from_paths() {
        assert!(bucket("backups").is_none() && bucket("/s3/backups").is_none());
        for url in
            ["s3://bucket/a", "gs://bucket", "az://container/a/", "https://s3.eu-west-1.amazonaws.com/b/a"]
        {
            assert!(bucket(url).is_some_and(|bucket| !bucket.is_backup()), "{url}");
        }
        assert!(bucket("s3://bucket/a.snapshot").unwrap().is_backup());
        for url in ["ftp://host/a", "http://host/a", "s3://", "file://backups/a", "file:///a#b"] {
            assert_eq!(Bucket::at(Path::new(url)).unwrap_err().exit_code(), 2, "{url}");
        }
    }

    #[test]
    fn the_client_takes_its_options_from_the_variables_of_its_store() {
        let environment = [("AWS_PROXY_URL", "http://127.0.0.1:3128"), ("AZURE_PROXY_EXCLUDES", "other")];
        let options =
            client_options("AWS_", environment.into_iter().map(|(name, value)| (name.into(), value.into())));
        assert_eq!(
            options.get_config_value(&ClientConfigKey::ProxyUrl).as_deref(),
            Some("http://127.0.0.1:3128")
        );
        assert_eq!(options.get_config_value(&ClientConfigKey::ProxyExcludes), None);
    }

    #[test]
    fn names_are_below_the_path_of_the_url() {
        for url in ["s3://bucket/a", "s3://bucket/a/"] {
            assert_eq!(bucket(url).unwrap().join("b"), Path::new("s3://bucket/a/b"));
        }
        assert_eq!(bucket("gs://bucket").unwrap().join("b"), Path::new("gs://bucket/b"));
    }
}
