//! The names everything else is written in: identifiers, terms, indexes, revisions, nodes' names and addresses. No logic.

mod address;
mod backoff;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzz_input;
mod health;
mod key_group;
mod password;
mod random;
mod shown;
mod table;
mod wall_time;
mod write;

use std::fmt;

pub use address::{Address, AddressError, Name, NameError};
pub use password::Password;
use serde::{Deserialize, Serialize};
pub use write::{Condition, Consistency, IdempotencyKey, IdempotencyKeyError, WriteOutcome};

/// For the other crates of the workspace. Not part of the API: it may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::address::split_scheme;
    pub use crate::backoff::Backoff;
    pub use crate::health::{Finding, HealthReport, Severity};
    pub use crate::key_group::{key_group, text_bytes};
    pub use crate::random::Random;
    pub use crate::shown::{escaped, on_one_line, shortened, shown_key, shown_message, shown_name};
    pub use crate::table::{Column, Table};
    pub use crate::wall_time::{CLOCK_TOLERANCE, WallTime};
}

/// Requests up to this size can use reserves of memory, so that large ones do not keep them out.
pub const SMALL_REQUEST_BYTES: usize = 16 << 10;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl $name {
            /// The value that follows this one.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }

            /// The value before this one; zero stays zero.
            #[must_use]
            pub fn prev(self) -> Self {
                Self(self.0.saturating_sub(1))
            }
        }
    };
}

macro_rules! identity {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[cfg_attr(any(test, feature = "fuzzing"), derive(Default))]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{self}")
            }
        }

        impl std::str::FromStr for $name {
            type Err = IdentityError;

            fn from_str(text: &str) -> Result<Self, IdentityError> {
                // `from_str_radix` alone takes a sign and any length.
                let is_shown_so = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
                let number = u64::from_str_radix(text, 16).ok().filter(|_| is_shown_so);
                number.map(Self).ok_or(IdentityError)
            }
        }

        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

/// A text that is no identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 16 hex digits")]
pub struct IdentityError;

identity! {
    /// A node: random, drawn when its data directory is first used, so that a directory that was
    /// emptied is another node and no vote is forgotten. Shown as 16 hex digits.
    NodeId
}
identity! {
    /// A cluster: random, drawn once when it is formed. Shown as 16 hex digits.
    ClusterId
}

identity! {
    /// A lease, to which keys can be attached; they are deleted with it. Random. Shown as 16 hex digits.
    LeaseId
}

impl LeaseId {
    /// No lease.
    pub const NONE: Self = Self(0);
}

number! {
    /// Raft's logical clock (paper, 5.1). The first election is term 1 or later; 0 means "none yet".
    Term
}
number! {
    /// The place of an entry in the log; the first entry is 1, 0 means "before the first".
    LogIndex
}
number! {
    /// One for each transaction that changed something. An empty store is at 1, and the first change makes 2.
    Revision
}
number! {
    /// One append handed to the log thread. Strictly rising within a process.
    IoId
}
number! {
    /// A write that waits for its outcome. Unique for the process and unlikely to be met again
    /// after a restart: the driver starts counting at a random place.
    ProposalId
}
number! {
    /// A read, or a batch of reads, that waits for its read index. Unique as `ProposalId` is.
    ReadId
}
number! {
    /// A request of an administrator that waits for its outcome: a change of members, a transfer of leadership.
    RequestId
}
number! {
    /// The log's own clock, in microseconds since the cluster was formed, as far as there were leaders to count
    /// them: each leader stamps the entries it makes, never below an earlier stamp. All replicas agree on it, and
    /// no wall clock is in it, so nothing that depends on it can expire early because a clock was set.
    LogTime
}
number! {
    /// A snapshot that was received whole and waits to be installed. Unique within a process.
    StagedId
}
number! {
    /// What a program understands of what others of its cluster write: a program of a level understands all that is
    /// below it, too. 0 is the level of the first release.
    FeatureLevel
}
number! {
    /// A Raft group among those that one process runs. Log and wire name it, so that there can be several one day.
    GroupId
}
number! {
    /// A membership of one node: the index of the entry that added it. A node that was removed and
    /// added again has another session, so that old acknowledgements do not count.
    Session
}

impl GroupId {
    /// The only group that this version runs.
    pub const ONLY: Self = Self(1);
}

impl Revision {
    /// That of a store that nothing was written to.
    pub const EMPTY_STORE: Self = Self(1);
}

/// A change's place in the history of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowRevision {
    /// All changes of one transaction share it.
    pub main: Revision,
    /// Place within the transaction, from 0.
    pub sub: u32,
}

impl RowRevision {
    /// The next place at which a change can be.
    #[must_use]
    pub fn next(self) -> Self {
        match self.sub.checked_add(1) {
            Some(sub) => Self { sub, ..self },
            None => Self { main: self.main.next(), sub: 0 },
        }
    }
}

impl fmt::Display for RowRevision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}

/// A digest of the applied state, to compare replicas by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StateDigest {
    /// How it is computed; digests of different schemes cannot be compared.
    pub scheme: u32,
    /// The digest.
    pub value: u64,
}

impl StateDigest {
    /// Whether the two can be compared, and are of different states.
    #[must_use]
    pub fn differs(self, other: Self) -> bool {
        self.scheme == other.scheme && self.value != other.value
    }
}

/// An entry's place and the term it was made in: what two logs are compared by (paper, 5.3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// Place in the log.
    pub index: LogIndex,
    /// Term of the entry at that place.
    pub term: Term,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// A point on the monotonic clock that the core is driven by, in microseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// This instant moved later; saturates.
    #[must_use]
    pub fn after(self, duration: std::time::Duration) -> Self {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(micros))
    }

    /// The time from `earlier` to this instant; zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> std::time::Duration {
        std::time::Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_read_as_it_is_shown_and_in_no_other_way() {
        assert_eq!(NodeId(0xabc).to_string().parse(), Ok(NodeId(0xabc)));
        assert_eq!("00000000000000AB".parse(), Ok(ClusterId(0xab)));
        for text in
            ["", "1", "+1", "+000000000000001", "-000000000000001", "0x00000000000001", "00000000000000001"]
        {
            assert_eq!(text.parse::<NodeId>(), Err(IdentityError), "{text}");
        }
    }
}
