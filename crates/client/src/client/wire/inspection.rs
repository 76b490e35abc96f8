//! Responses that describe the store: a key's history, folders, a lease's remaining time, and usage.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{KeyEntry, Text, WatchEvent};
use crate::types::{LeaseId, Revision};

/// One page of the changes of a key, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryPage {
    /// The store's revision when the page was read.
    pub revision: Revision,
    /// Changes before this revision were compacted, except for the one that set the value which the key had then.
    pub compact_revision: Revision,
    /// One event for each change.
    pub events: Vec<WatchEvent>,
    /// When those revisions were made, in RFC 3339. One that is compacted, or that an older version has made, has no time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub times: BTreeMap<Revision, String>,
    /// The `since` of the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Revision>,
}

/// One page of the folders and keys directly below a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct FolderListing {
    /// In byte order.
    pub folders: Vec<FolderSize>,
    /// In byte order, without values.
    pub keys: Vec<KeySize>,
    /// The cursor of the next page, if there is one.
    #[serde(default)]
    pub cursor: Option<String>,
}

/// The keys that share a prefix which ends in `/`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct FolderSize {
    /// Includes the `/`.
    pub prefix: Text,
    /// The number of keys, at any depth.
    pub count: u64,
    /// Bytes of those keys and their values. `None` if the server did not scan that many keys.
    pub bytes: Option<u64>,
}

/// A key in a [`FolderListing`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct KeySize {
    /// The key and its revisions.
    #[serde(flatten)]
    pub entry: KeyEntry,
    /// Bytes of the key and its value.
    pub bytes: u64,
}

/// A lease, and when it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaseTime {
    /// Its id.
    pub lease: LeaseId,
    /// The time to live that each renewal restores.
    pub ttl_seconds: u64,
    /// Whole seconds until it expires.
    pub remaining_seconds: u64,
}

impl LeaseTime {
    #[doc(hidden)]
    #[must_use]
    pub fn new(lease: LeaseId, ttl_seconds: u64, remaining_seconds: u64) -> Self {
        Self { lease, ttl_seconds, remaining_seconds }
    }
}

/// How much a node's store holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoreUsage {
    /// The number of keys.
    pub keys: u64,
    /// Bytes of keys, values and leases, as the quota counts them.
    pub bytes: u64,
    /// Bytes of earlier revisions.
    pub history_bytes: u64,
    /// The limit for `bytes`; 0 until a leader has set it.
    pub quota_bytes: u64,
}
