//! Access control in a cluster that is made of another one's data.

use super::Access;
use crate::kv::AccessRecord;
use crate::types::LogIndex;

/// Only a restore takes the auth revision this far: each change of a user or role adds one.
const RESTORED_REVISION_MIN: u64 = 1_000_000_000;

/// Returns the state of `old`, or an empty one at the first entry, in which all logins before the auth revision `first` are void.
///
/// A JWT names no cluster, only the auth revision of its login. The old cluster may have gone on after the backup, so `first` must
/// lie above all that it reached, as the first revision of the keys does.
///
/// # Panics
/// Never: a record is checked when it is decoded, and keeps its size here.
#[must_use]
pub fn without_logins(old: Option<&AccessRecord>, first: u64) -> AccessRecord {
    let mut access = old.map_or_else(Access::default, |old| old.decode_access().expect("it was checked"));
    access.revision = first.max(access.revision.saturating_add(1));
    access.disabled_at = access.revision;
    access.follow.restore();
    AccessRecord::new(&access, old.map_or(LogIndex(1), AccessRecord::index)).expect("it has not grown")
}

/// Returns whether a restored cluster has yet to reach the auth revision of a login. If `access` is current, another cluster has issued
/// the token, such as one that was restored with a clock that ran ahead. No change of a password would void it.
///
/// Other clusters accept such a token, as etcd does: those who sign their own JWTs rely on it.
#[must_use]
pub fn is_ahead_of_restored(access: &Access, login: u64) -> bool {
    access.disabled_at >= RESTORED_REVISION_MIN && login > access.revision
}
