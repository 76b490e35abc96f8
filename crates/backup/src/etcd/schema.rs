//! The buckets and keys of etcd's database that are both read and written.

use kuberaft_types::{Revision, RowRevision};

/// The bucket of all rows, by revision. etcd's hash of the store begins with this name.
pub const KEY_BUCKET: &[u8] = b"key";
pub(super) const META_BUCKET: &[u8] = b"meta";
pub(super) const LEASE_BUCKET: &[u8] = b"lease";
pub(super) const AUTH_BUCKET: &[u8] = b"auth";
pub(super) const USERS_BUCKET: &[u8] = b"authUsers";
pub(super) const ROLES_BUCKET: &[u8] = b"authRoles";
pub(super) const MEMBERS_BUCKET: &[u8] = b"members";
pub(super) const ALARM_BUCKET: &[u8] = b"alarm";

/// In the bucket `meta`: the last entry that the database has.
pub(super) const CONSISTENT_INDEX: &[u8] = b"consistent_index";
/// In the bucket `meta`, from etcd 3.5 on: that entry's term.
pub(super) const TERM: &[u8] = b"term";
/// In the bucket `meta`: the revisions of the last compaction that has finished, and of the last one that has begun.
pub(super) const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// In the bucket `auth`: one byte.
pub(super) const AUTH_ENABLED: &[u8] = b"authEnabled";
/// In the bucket `auth`: 8 bytes, big-endian.
pub(super) const AUTH_REVISION: &[u8] = b"authRevision";

/// The bucket of a snapshot in etcd's format that holds what etcd has no place for.
pub mod extras {
    /// Its name.
    pub const BUCKET: &[u8] = b"kuberaft";
    /// The key of the backup's description, as JSON.
    pub const ABOUT: &[u8] = b"about";
    /// The key of the users, roles and tenant quotas, as the state machine encodes them.
    pub const ACCESS: &[u8] = b"access";
    /// What the key of a lease's user begins with. The lease follows, and the value is the state machine's record.
    pub(crate) const OWNER: &[u8] = b"owner/";
}

/// 8 main revision, `_`, 8 sub revision, big-endian; `t` follows for a deletion.
pub(super) const REVISION_BYTES: usize = 17;

pub(super) fn revision_key(Revision(main): Revision, sub: u32) -> Vec<u8> {
    [main.to_be_bytes(), u64::from(sub).to_be_bytes()].join(&b'_')
}

pub(super) fn revision(bytes: &[u8]) -> Option<RowRevision> {
    let number = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
    // Those of kuberaft have room to count on from there.
    let main = number(0).filter(|main| *main < 1 << 62)?;
    Some(RowRevision { main: Revision(main), sub: u32::try_from(number(9)?).ok()? })
}
