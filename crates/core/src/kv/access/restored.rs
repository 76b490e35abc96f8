//! Access control in a cluster that is made of another one's data.

use kuberaft_types::{LogIndex, Revision};

use super::{Access, Logouts};
use crate::kv::AccessRecord;

/// Only a restore takes the auth revision this far: each change of a user or role adds one.
const RESTORED_REVISION_MIN: u64 = 1_000_000_000;

/// What becomes of the old cluster's fences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldFences {
    /// The new cluster continues the old one.
    Kept,
    /// It is made of a backup, which an administrator restores in order to use it.
    Lifted,
}

/// Returns the state of `old`, or an empty one at the first entry, in which all logins before the auth revision `first` are void.
/// It comes with a warning if a fence is involved.
///
/// A JWT names no cluster, only the auth revision of its login. The old cluster may have gone on after the backup, so `first` must
/// lie above all that it reached, as the first revision of the keys does.
///
/// # Panics
/// Never: a record is checked when it is decoded, and keeps its size here.
#[must_use]
pub fn without_logins(
    old: Option<&AccessRecord>,
    first: u64,
    fences: OldFences,
) -> (AccessRecord, Option<&'static str>) {
    let mut access = old.map_or_else(Access::default, |old| old.decode_access().expect("it was checked"));
    access.revision = first.max(access.revision.saturating_add(1));
    access.disabled_at = access.revision;
    access.logouts = Logouts::default();
    if fences == OldFences::Lifted {
        // Whether the new cluster is open is for its own declaration to say.
        access.is_switch_declared &= access.is_enabled;
    }
    let warning = access.follow.restore(fences);
    let index = old.map_or(LogIndex(1), AccessRecord::index);
    (AccessRecord::new(&access, index).expect("it has not grown"), warning)
}

impl Access {
    /// Adds what an etcd's file has besides users: the revisions of its rows without a key, and the IDs of its `CORRUPT` alarms.
    #[must_use]
    pub fn with_etcd_remains(mut self, empty_rows: Vec<Revision>, fences: Vec<u64>) -> Access {
        self.empty_rows.0 = empty_rows;
        self.follow.fences = fences;
        self
    }

    /// Returns the revisions of the rows without a key that this state has from an etcd, in rising order.
    #[must_use]
    pub fn empty_rows(&self) -> &[Revision] {
        &self.empty_rows.0
    }

    /// Returns whether a restored cluster has yet to reach the auth revision of a login. If it is current, another cluster has issued
    /// the token, such as one that was restored with a clock that ran ahead. No change of a password would void it.
    ///
    /// Other clusters accept such a token, as etcd does: those who sign their own JWTs rely on it.
    #[must_use]
    pub fn is_ahead_of_restored(&self, login: u64) -> bool {
        self.disabled_at >= RESTORED_REVISION_MIN && login > self.revision
    }
}
