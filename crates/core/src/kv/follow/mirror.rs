//! Copies one revision of the source, whole or not at all.

use std::collections::BTreeMap;

use bytes::Bytes;
use kuberaft_types::{LeaseId, LogIndex, Revision, RowRevision};

use super::FollowFault;
use crate::kv::{Keys, Lease, LeaseRecord, Row, StateRecord, Store, View};

/// A watch shows no grants, so a lease has this TTL until the source has named it. Only a forced promotion lets it run.
const PROVISIONAL_SECONDS: u64 = 3600;
/// An upper bound for what an encoded change takes besides its key and value.
const CHANGE_BYTES: usize = 48;

/// All events of one revision, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct MirroredRevision {
    pub revision: Revision,
    pub changes: Vec<MirroredChange>,
}

/// One or more events.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum MirroredChange {
    Put {
        key: Bytes,
        value: Bytes,
        lease: LeaseId,
        create_revision: Revision,
        version: u64,
    },
    /// A range stands for the keys that it had before the revision.
    Delete(Keys),
    /// The same for the keys of a lease.
    DeleteLeased(LeaseId),
}

/// Whether a follower has seen keys of this lease, but not its TTL since.
#[must_use]
pub fn is_provisional(lease: &Lease) -> bool {
    lease.record().remaining_seconds == 0
}

impl MirroredChange {
    fn deleted_key(&self) -> Option<&[u8]> {
        if let Self::Delete(Keys::One(key)) = self { Some(key) } else { None }
    }
}

impl MirroredRevision {
    /// Returns an upper bound for its encoding.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let bytes = |change: &MirroredChange| match change {
            MirroredChange::Put { key, value, .. } => key.len() + value.len(),
            MirroredChange::Delete(keys) => keys.size_bytes(),
            MirroredChange::DeleteLeased(_) => 0,
        };
        self.changes.iter().map(|change| CHANGE_BYTES + bytes(change)).sum()
    }

    /// Replaces deletions by their lease or their ranges, since one small request can delete more keys than fit into an entry.
    /// `before` is the state that it follows.
    pub fn fold_deletions(&mut self, before: &View) {
        let first = self.changes.first().and_then(MirroredChange::deleted_key);
        if let Some(lease) = first.and_then(|key| before.lease(before.get(key)?.lease()))
            && lease
                .rows()
                .map(|row| Some(row.key()))
                .eq(self.changes.iter().map(MirroredChange::deleted_key))
        {
            self.changes = vec![MirroredChange::DeleteLeased(lease.record().id)];
            return;
        }
        let mut rest = std::mem::take(&mut self.changes).into_iter().peekable();
        while let Some(mut change) = rest.next() {
            if let MirroredChange::Delete(Keys::One(from)) = &change
                && before.get(from).is_some()
            {
                let later = Keys::From(from.clone());
                let run = before
                    .rows(&later)
                    .skip(1)
                    .take_while(|row| rest.next_if(|next| next.deleted_key() == Some(row.key())).is_some());
                if let Some(last) = run.last() {
                    change = MirroredChange::Delete(Keys::Range {
                        from: from.clone(),
                        to: [last.key(), &[0]].concat().into(),
                    });
                }
            }
            self.changes.push(change);
        }
    }

    /// Returns its rows, unless an event does not follow from `before`. Then the source has dropped an earlier one.
    fn rows(&self, before: &View) -> Option<Vec<Row>> {
        let mut rows = Vec::with_capacity(self.changes.len());
        let mut places = (0..).map(|sub| RowRevision { main: self.revision, sub });
        for change in &self.changes {
            let deleted: Vec<&[u8]> = match change {
                MirroredChange::Put { key, value, lease, create_revision, version } => {
                    let frame = before.frames.of(value);
                    let value = (&value[..], frame.as_deref());
                    rows.push(Row::put_with_frame(
                        places.next()?,
                        key,
                        value,
                        *create_revision,
                        *version,
                        *lease,
                    ));
                    continue;
                }
                MirroredChange::Delete(Keys::One(key)) => vec![key],
                MirroredChange::Delete(keys) => before.rows(keys).map(Row::key).collect(),
                MirroredChange::DeleteLeased(id) => before.lease(*id)?.rows().map(Row::key).collect(),
            };
            rows.extend(deleted.into_iter().zip(&mut places).map(|(key, at)| Row::deletion(at, key)));
        }
        // A nested transaction can change a key twice.
        let mut newest = BTreeMap::new();
        let fits = rows.iter().all(|row| {
            let there = newest
                .insert(row.key(), row)
                .or_else(|| before.get(row.key()))
                .filter(|there| !there.is_deletion());
            let expected =
                there.map_or((self.revision, 1), |there| (there.create_revision(), there.version() + 1));
            if row.is_deletion() {
                there.is_some()
            } else {
                !row.key().is_empty() && expected == (row.create_revision(), row.version())
            }
        });
        (fits && !rows.is_empty()).then_some(rows)
    }
}

impl Store {
    pub(super) fn mirror(
        &mut self,
        index: LogIndex,
        mirrored: &MirroredRevision,
        changes: &mut Vec<StateRecord>,
    ) -> Result<(), FollowFault> {
        let next = self.revision().next();
        if mirrored.revision < next {
            return Ok(());
        }
        if mirrored.revision > next {
            return Err(FollowFault::Gap(next));
        }
        for row in mirrored.rows(self).ok_or(FollowFault::Mismatch(next))? {
            let id = row.lease();
            // A lease without keys may have ended unseen, and its ID may have been granted again with another TTL.
            if id != LeaseId::NONE && self.lease(id).is_none_or(|lease| lease.key_count() == 0) {
                let ttl_seconds =
                    self.lease(id).map_or(PROVISIONAL_SECONDS, |lease| lease.record().ttl_seconds);
                self.change_lease(LeaseRecord { index, id, ttl_seconds, remaining_seconds: 0 }, changes);
            }
            let change = self.now.change(row.key(), |_| row.clone());
            self.note(change, &mut row.revision(), changes);
        }
        Ok(())
    }
}
