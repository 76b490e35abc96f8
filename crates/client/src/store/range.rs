//! Reads a part of a prefix.

use std::pin::Pin;

use bytes::Bytes;

use super::{Entry, Error, Snapshot, Store, copied};
use crate::client::connection::encode;
use crate::client::{ClientError, Listing};
use crate::link::Link;
use crate::types::Revision;

/// A read of some of the keys with a prefix, at one revision. Await it to run it.
#[derive(Clone, Debug)]
#[must_use = "a read does nothing until it is awaited"]
pub struct RangeRequest {
    link: Link,
    listing: Listing,
    part: Part,
}

#[derive(Clone, Debug, Default)]
struct Part {
    start: Option<Bytes>,
    end: Option<Bytes>,
    is_descending: bool,
    limit: Option<usize>,
}

impl Store {
    /// Begins a read of the keys with a prefix, which may be empty. The first job of a queue is `range("jobs/").limit(1)`.
    pub fn range(&self, prefix: impl AsRef<[u8]>) -> RangeRequest {
        let listing = Listing { prefix: copied(prefix), ..Listing::default() };
        RangeRequest { link: self.link.clone(), listing, part: Part::default() }
    }
}

impl RangeRequest {
    /// Leaves out the keys below `key`, which includes the prefix.
    pub fn start(mut self, key: impl AsRef<[u8]>) -> Self {
        self.part.start = Some(copied(key));
        self
    }

    /// Leaves out `key`, which includes the prefix, and those above it.
    pub fn end(mut self, key: impl AsRef<[u8]>) -> Self {
        self.part.end = Some(copied(key));
        self
    }

    /// Begins with the highest key.
    pub fn descending(mut self) -> Self {
        self.part.is_descending = true;
        self
    }

    /// Reads only the first `count` keys in the chosen order.
    pub fn limit(mut self, count: usize) -> Self {
        self.part.limit = Some(count);
        self
    }

    /// Leaves the values empty.
    pub fn keys_only(mut self) -> Self {
        self.listing.keys_only = true;
        self
    }

    /// Reads the keys as they were at `revision`. Fails with [`Compacted`](super::ErrorKind::Compacted) if that is gone.
    pub fn at(mut self, revision: Revision) -> Self {
        self.listing.revision = Some(revision);
        self
    }

    async fn run(self) -> Result<Snapshot, ClientError> {
        let part = &self.part;
        let (mut entries, mut cursor) = (Vec::new(), None::<String>);
        let mut page_keys = None;
        loop {
            // The API has no limit of 0, and the revision is still wanted.
            let limit = part.limit.map(|limit| (limit - entries.len()).max(1) as u64).or(page_keys);
            let listing = Listing { limit, ..self.listing.clone() };
            let page = self.link.list_with(&listing, cursor.as_deref(), &part.parameters()).await?;
            page_keys = Some(page.next_limit());
            entries.extend(page.keys.into_iter().map(Entry::from));
            entries.truncate(part.limit.unwrap_or(usize::MAX));
            cursor = page.cursor;
            if cursor.is_none() || part.limit == Some(entries.len()) {
                return Ok(Snapshot { revision: page.revision, entries });
            }
        }
    }
}

impl Part {
    fn parameters(&self) -> String {
        let bound = |name: &str, key: Option<&Bytes>| key.map(|key| format!("&{name}={}", encode(key)));
        let order = self.is_descending.then(|| "&descending=true".to_owned());
        [bound("start", self.start.as_ref()), bound("end", self.end.as_ref()), order]
            .into_iter()
            .flatten()
            .collect()
    }
}

impl IntoFuture for RangeRequest {
    type Output = Result<Snapshot, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.run().await?) })
    }
}
