//! Whose leases are, and what a user holds of the resources that all users share.

use serde::{Deserialize, Serialize};

use super::LeaseEntry;

/// A lease, as listed by `GET /v1/leases`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedLease {
    /// Its id and time to live.
    #[serde(flatten)]
    pub entry: LeaseEntry,
    /// Who granted it, if that is recorded and the caller is that user or root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// How many keys are attached to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// Whole seconds until it expires. Secondaries do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_seconds: Option<u64>,
}

impl From<LeaseEntry> for ListedLease {
    fn from(entry: LeaseEntry) -> Self {
        Self { entry, user: None, keys: None, remaining_seconds: None }
    }
}

/// The body of `GET /v1/leases`, with the users that [`LeasesReport`](super::LeasesReport) leaves out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaseListing {
    /// All leases, by id.
    pub leases: Vec<ListedLease>,
}

/// What a user holds. Its limits fall as other users hold more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UserUsage {
    /// The leases that it has granted.
    pub leases: u64,
    /// From this number on, it gets no further lease.
    pub max_leases: u64,
    /// What is remembered of its requests with an idempotency key.
    pub outcome_bytes: u64,
    /// Beyond this, its oldest outcomes are forgotten.
    pub max_outcome_bytes: u64,
}
