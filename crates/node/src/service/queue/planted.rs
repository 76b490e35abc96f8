//! A wrong rule that a test can give a service, to show that the proof on virtual time finds it.

use std::sync::atomic::Ordering;

use kuberaft_core::kv::CompareTarget;

use super::QueueOps;
use super::claim::{self, Written};

/// Makes a call that has ended delete its key, even if a later call relies on it.
pub fn plant_leaving_by_creation(queues: &QueueOps) {
    queues.leaves_by_creation.store(true, Ordering::Relaxed);
}

pub(super) fn still_own(queues: &QueueOps, written: Written) -> CompareTarget {
    if queues.leaves_by_creation.load(Ordering::Relaxed) {
        CompareTarget::CreateRevision(written.created)
    } else {
        claim::unchanged(queues, written)
    }
}
