//! Moves rows together in memory.
//!
//! An allocator keeps blocks of one size in slabs, and can give a slab to another size only once it is empty. So the few keys that
//! survive a large delete keep all of its memory from keys of other sizes. Copying them fills the first slabs and empties the rest.
//! Nothing that can be read changes, so each member decides for itself when to do it.

use bytes::Bytes;

use super::{Keys, Row, Store};

/// Keys per step, during which readers wait: less than half a millisecond.
const STEP_KEYS: usize = 512;
/// The allocator hands out first what was freed last, which are the scattered blocks. Freeing many at once overflows that cache.
const VACATED_BYTES_MAX: u64 = 8 << 20;

/// One pass over all keys. The store may change between its steps.
#[derive(Default)]
pub struct Relocation {
    next: Bytes,
    vacated: Vec<Row>,
    vacated_bytes: u64,
    pinned_bytes: u64,
}

impl Relocation {
    /// Moves the rows of the next keys. Returns false after the last one.
    pub fn step(&mut self, store: &mut Store) -> bool {
        let rest = Keys::From(std::mem::take(&mut self.next));
        let mut rows: Vec<Row> = store.newest_rows(&rest).take(STEP_KEYS + 1).cloned().collect();
        let next = rows.drain(rows.len().min(STEP_KEYS)..).next();
        // Later rows are in the history too. They were allocated after all that was freed, so they lie together anyway.
        let compacted = store.compact_revision();
        for row in rows.into_iter().filter(|row| row.mod_revision() < compacted && !row.is_deletion()) {
            if store.now.relocate(&row) {
                self.vacated_bytes += row.footprint();
                self.vacated.push(row);
            } else {
                self.pinned_bytes += row.footprint();
            }
        }
        next.map(|row| self.next = Bytes::copy_from_slice(row.key())).is_some()
    }

    /// Frees the old copies if they are many. That takes milliseconds, so it is apart from the step and its lock.
    pub fn free_vacated(&mut self) {
        if self.vacated_bytes >= VACATED_BYTES_MAX {
            self.vacated.clear();
            self.vacated_bytes = 0;
        }
    }

    /// What the rows take that were left in place, because a backup or a response has them and a copy would only add memory.
    #[must_use]
    pub fn pinned_bytes(&self) -> u64 {
        self.pinned_bytes
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{FeatureLevel, LeaseId, LogIndex, LogTime};

    use super::*;
    use crate::kv::{Action, Command, Op, Txn};

    const KEYS: usize = 2 * STEP_KEYS + 1;
    const LEASE: LeaseId = LeaseId(7);

    /// Every second key has the lease, and all are older than the compact revision but `recent`.
    fn store() -> Store {
        let put =
            |key: String, lease| Op::Put { key: key.into(), value: Some("v".into()), lease: Some(lease) };
        let txn = |success| Action::from(Txn { success, ..Txn::default() });
        let old = (0..KEYS).map(|number| put(number.to_string(), [LeaseId::NONE, LEASE][number % 2]));
        let actions = [
            Action::Grant { lease: LEASE, ttl_seconds: 60 },
            txn(old.collect()),
            txn([put("recent".into(), LEASE)].into()),
            Action::Compact(kuberaft_types::Revision(3)),
        ];
        let mut store = Store::default();
        for (index, action) in (1..).zip(actions) {
            let submission = Command::from(action).into();
            store
                .execute(FeatureLevel(12), LogIndex(index), LogTime(0), submission, &mut Vec::new())
                .unwrap();
        }
        while store.sweep() {}
        store
    }

    fn addresses<'a>(rows: impl Iterator<Item = &'a Row>) -> Vec<usize> {
        rows.map(|row| row.key().as_ptr().addr()).collect()
    }

    /// Returns how many rows have moved.
    fn relocate(store: &mut Store, pass: &mut Relocation) -> usize {
        let all = Keys::prefix(b"");
        let before = addresses(store.rows(&all));
        while pass.step(store) {}
        addresses(store.rows(&all)).into_iter().zip(before).filter(|(now, before)| now != before).count()
    }

    #[test]
    fn old_rows_move_and_the_state_stays_the_same() {
        let (mut store, unmoved, mut pass) = (store(), store(), Relocation::default());
        assert_eq!(relocate(&mut store, &mut pass), KEYS);
        assert!(pass.vacated.iter().all(|row| row.owners() == 1), "nobody else has the old copies");
        assert_eq!((store.hash(), store.rows_by_revision()), (unmoved.hash(), unmoved.rows_by_revision()));
        assert!(store.lease(LEASE).unwrap().rows().eq(unmoved.lease(LEASE).unwrap().rows()));
    }

    #[test]
    fn rows_that_a_reader_has_stay_where_they_are() {
        let (mut store, mut pass) = (store(), Relocation::default());
        let view = store.view();
        assert_eq!(relocate(&mut store, &mut pass), 0);
        assert_eq!(pass.pinned_bytes() + view.get(b"recent").unwrap().footprint(), view.rows_footprint());
    }
}
