//! The last applied state of each second of the wall clock, for the archive of the log.

use std::collections::VecDeque;
use std::sync::Arc;

use kuberaft_replica::parts::archive::StateStamp;
use kuberaft_types::LogIndex;
use parking_lot::{Mutex, MutexGuard};

/// Seconds with writes that are remembered. An archiver that is further behind gets no times for its entries.
const STAMPS_MAX: usize = 20_000;

/// The newest stamps, by rising index. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Stamps(Arc<Mutex<VecDeque<StateStamp>>>);

impl Stamps {
    /// Notes the state after a batch. It replaces an earlier one of the same second.
    pub(super) fn note(&self, stamp: StateStamp) {
        let mut stamps = self.lock();
        if stamps.back().is_some_and(|last| last.index == stamp.index) {
            return;
        }
        stamps.pop_back_if(|last| last.unix_ms / 1_000 == stamp.unix_ms / 1_000);
        if stamps.len() == STAMPS_MAX {
            stamps.pop_front();
        }
        stamps.push_back(stamp);
    }

    /// The stamps from an index on, and the last applied index.
    pub(super) fn since(&self, from: LogIndex) -> (Vec<StateStamp>, LogIndex) {
        let stamps = self.lock();
        let later = stamps.range(stamps.partition_point(|stamp| stamp.index < from)..);
        (later.copied().collect(), stamps.back().map_or(LogIndex(0), |last| last.index))
    }

    pub(super) fn latest(&self) -> Option<StateStamp> {
        self.lock().back().copied()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<StateStamp>> {
        self.0.lock()
    }
}
