//! Roles, and whether their permissions cover a range of keys.

use std::fmt;

use bytes::Bytes;

use crate::kv::Keys;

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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    permissions: Vec<Permission>,
    is_declared: bool,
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

impl Role {
    /// Sorts the permissions by their first key.
    pub(in crate::kv) fn new(mut permissions: Vec<Permission>, is_declared: bool) -> Self {
        permissions.sort_by(|a, b| a.keys.first().cmp(b.keys.first()));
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
            spans
        });
        Self { permissions, is_declared, covered }
    }

    /// Its permissions, by their first key.
    #[must_use]
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }

    /// Whether it comes from a [`Declaration`](super::Declaration).
    #[must_use]
    pub fn is_declared(&self) -> bool {
        self.is_declared
    }

    /// Where the covered range ends that contains `key`; `None` if the key is not covered.
    pub(super) fn cover_of(&self, right: Right, key: &[u8]) -> Option<&CoverEnd> {
        let spans = &self.covered[right as usize];
        let (_, end) = spans[..spans.partition_point(|(first, _)| first <= key)].last()?;
        end.is_after(key).then_some(end)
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
