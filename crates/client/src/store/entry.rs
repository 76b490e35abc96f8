//! What reads and watches return.

use std::borrow::Cow;

use bytes::Bytes;

use crate::client::wire::{ChangeEntry, KeyEntry, Text, WatchEvent};
use crate::types::{LeaseId, Revision};

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// The revision at which the key was created.
    pub create_revision: Revision,
    /// The revision of its last write.
    pub mod_revision: Revision,
    /// The number of writes since it was created.
    pub version: u64,
    /// The lease with which it expires.
    pub lease: Option<LeaseId>,
}

impl Entry {
    /// Returns the key as text, with U+FFFD for bytes that are not UTF-8.
    #[must_use]
    pub fn key_text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.key)
    }

    /// Returns the value as text, in the same way.
    #[must_use]
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.value)
    }
}

/// The keys with a prefix at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// A watch [`since`](super::WatchRequest::since) this revision continues the snapshot.
    pub revision: Revision,
    /// In the order of their keys, or the reverse if that was asked for.
    pub entries: Vec<Entry>,
}

/// All changes that one revision has made to the watched keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The revision.
    pub revision: Revision,
    /// In the order of the transaction.
    pub changes: Vec<Change>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// What it holds now, or `None` if it was deleted.
    pub entry: Option<Entry>,
    /// What a deleted key held, unless the history has dropped that.
    pub deleted: Option<Entry>,
}

impl From<KeyEntry> for Entry {
    fn from(KeyEntry { key, value, create_revision, mod_revision, version, lease }: KeyEntry) -> Self {
        Self { key: key.0, value: value.unwrap_or_default().0, create_revision, mod_revision, version, lease }
    }
}

impl From<Entry> for KeyEntry {
    fn from(Entry { key, value, create_revision, mod_revision, version, lease }: Entry) -> Self {
        Self { key: Text(key), value: Some(Text(value)), create_revision, mod_revision, version, lease }
    }
}

impl From<WatchEvent> for Event {
    fn from(WatchEvent { revision, changes }: WatchEvent) -> Self {
        let change = |change| match change {
            ChangeEntry::Put(entry) => {
                Change { key: entry.key.0.clone(), entry: Some(entry.into()), deleted: None }
            }
            ChangeEntry::Delete { key, previous } => {
                Change { key: key.0, entry: None, deleted: previous.map(Entry::from) }
            }
        };
        Self { revision, changes: changes.into_iter().map(change).collect() }
    }
}

impl From<Event> for WatchEvent {
    fn from(Event { revision, changes }: Event) -> Self {
        let change = |Change { key, entry, deleted }| match entry {
            Some(entry) => ChangeEntry::Put(entry.into()),
            None => ChangeEntry::Delete { key: Text(key), previous: deleted.map(KeyEntry::from) },
        };
        Self { revision, changes: changes.into_iter().map(change).collect() }
    }
}
