//! Roles, and whether their permissions cover a range of keys.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::kv::Keys;
use crate::kv::codec::EncodedPermissions;

/// What a request does with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Get, watch or compare them.
    Read,
    /// Put or delete them.
    Write,
}

/// What a permission allows. Writing does not include reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rights {
    /// Only [`Right::Read`].
    Read,
    /// Only [`Right::Write`].
    Write,
    /// Both.
    ReadWrite,
}

/// Rights on a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// What is allowed.
    pub rights: Rights,
    /// On which keys.
    pub keys: Keys,
}

/// A set of permissions that users can hold.
#[derive(Clone)]
pub struct Role {
    encoded: EncodedPermissions,
    is_declared: bool,
    /// Made when it is first needed, so that a series of grants does not pay for it each time.
    index: Arc<OnceLock<RoleIndex>>,
}

struct RoleIndex {
    permissions: Vec<Permission>,
    /// What the permissions cover, for each [`Right`]: sorted, and without overlap.
    covered: [Vec<(Bytes, CoverEnd)>; 2],
}

/// Where a covered range ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CoverEnd {
    Before(Bytes),
    Never,
}

impl CoverEnd {
    fn of(keys: &Keys) -> Self {
        match keys {
            Keys::One(key) => Self::Before([key, &[0][..]].concat().into()),
            Keys::Range { to, .. } => Self::Before(to.clone()),
            Keys::From(_) => Self::Never,
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Never => true,
        }
    }
}

impl Rights {
    fn include(self, right: Right) -> bool {
        matches!(
            (self, right),
            (Self::ReadWrite, _) | (Self::Read, Right::Read) | (Self::Write, Right::Write)
        )
    }
}

impl Permission {
    /// Whether it names at least one key.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.keys.first().is_empty() && self.keys.contains(self.keys.first())
    }
}

impl RoleIndex {
    /// `permissions` are sorted by their first key.
    fn new(permissions: Vec<Permission>) -> Self {
        let covered = [Right::Read, Right::Write].map(|right| {
            let mut spans: Vec<(Bytes, CoverEnd)> = Vec::new();
            for Permission { keys, .. } in permissions.iter().filter(|given| given.rights.include(right)) {
                match spans.last_mut() {
                    Some((_, end)) if end.is_after(keys.first()) => {
                        *end = CoverEnd::of(keys).max(end.clone());
                    }
                    _ => spans.push((keys.first().clone(), CoverEnd::of(keys))),
                }
            }
            spans.shrink_to_fit();
            spans
        });
        Self { permissions, covered }
    }
}

impl Role {
    /// Sorts the permissions by their first key.
    pub(in crate::kv) fn new(permissions: Vec<Permission>, is_declared: bool) -> Self {
        Self::of(EncodedPermissions::new(permissions), is_declared)
    }

    pub(super) fn of(encoded: EncodedPermissions, is_declared: bool) -> Self {
        Self { encoded, is_declared, index: Arc::default() }
    }

    pub(in crate::kv) fn encoded(&self) -> &EncodedPermissions {
        &self.encoded
    }

    fn index(&self) -> &RoleIndex {
        self.index.get_or_init(|| RoleIndex::new(self.encoded.decode()))
    }

    /// Its permissions, by their first key.
    #[must_use]
    pub fn permissions(&self) -> &[Permission] {
        &self.index().permissions
    }

    /// Whether it comes from a [`Declaration`](super::Declaration).
    #[must_use]
    pub fn is_declared(&self) -> bool {
        self.is_declared
    }

    /// Where the covered range ends that contains `key`; `None` if the key is not covered.
    pub(super) fn cover_of(&self, right: Right, key: &[u8]) -> Option<&CoverEnd> {
        let spans = &self.index().covered[right as usize];
        let (_, end) = spans[..spans.partition_point(|(first, _)| first <= key)].last()?;
        end.is_after(key).then_some(end)
    }
}

impl PartialEq for Role {
    fn eq(&self, other: &Self) -> bool {
        (&self.encoded, self.is_declared) == (&other.encoded, other.is_declared)
    }
}

impl Eq for Role {}

impl fmt::Debug for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut role = f.debug_struct("Role");
        role.field("permissions", &self.permissions()).field("is_declared", &self.is_declared);
        role.finish_non_exhaustive()
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
        })
    }
}
