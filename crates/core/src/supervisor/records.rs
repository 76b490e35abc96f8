//! Keeps the notes and the record of repairs on the disk up to date, one write at a time.

use kuberaft_types::Instant;

use super::timers::{STORE_RETRY, Timer, VALUE_EVENT_INTERVAL};
use super::{Action, Errand, Step};
use crate::bulletin::Notes;
use crate::health::{RepairKind, RepairRecord};

pub(super) struct Records {
    pub(super) record: RepairRecord,
    stored: (Notes, RepairRecord),
    storing: Option<(Notes, RepairRecord)>,
    has_failed: bool,
    values_announced_at: Option<Instant>,
}

impl Records {
    pub(super) fn new(notes: Notes, stored: RepairRecord) -> Self {
        let mut record = stored.clone();
        // With repairs off, a member may run although it once asked to be replaced, or was taken for a copy.
        (record.successor, record.is_copy) = (None, false);
        Self { record, stored: (notes, stored), storing: None, has_failed: false, values_announced_at: None }
    }

    pub(super) fn count(&mut self, step: &mut Step<'_>) {
        for (kind, count) in step.storage.repaired.iter().filter(|(_, count)| **count > 0) {
            self.record.add(*kind, *count, step.steady_unix_ms);
            if *kind == RepairKind::Value {
                if self.values_announced_at.is_some_and(|at| step.now.since(at) < VALUE_EVENT_INTERVAL) {
                    continue;
                }
                self.values_announced_at = Some(step.now);
            }
            step.start(Errand::Announce(*kind));
        }
        self.record.note_contacts(&step.replica.configuration);
    }

    pub(super) fn is_record_stored(&self) -> bool {
        self.stored.1 == self.record
    }

    pub(super) fn store(&mut self, step: &mut Step<'_>, notes: &Notes) {
        if step.timers.is_pending(Timer::Store, step.now) || self.storing.is_some() {
            return;
        }
        let new_notes = (self.stored.0 != *notes).then(|| Box::new(notes.clone()));
        let record = (self.stored.1 != self.record).then(|| self.record.clone());
        if new_notes.is_some() || record.is_some() {
            self.storing = Some((notes.clone(), self.record.clone()));
            step.start(Errand::Store { notes: new_notes, record });
        }
    }

    pub(super) fn end_store(&mut self, step: &mut Step<'_>, is_stored: bool) {
        let had_failed = std::mem::replace(&mut self.has_failed, !is_stored);
        if let Some(stored) = self.storing.take().filter(|_| is_stored) {
            self.stored = stored;
            return;
        }
        step.set(Timer::Store, STORE_RETRY);
        if !had_failed {
            step.actions.push(Action::Warn(
                "cannot store the record of elections, upgrades and repairs; retrying".into(),
            ));
        }
    }
}
