//! What a seed makes of the archivers, and what goes wrong for them.

use std::time::Duration;

use kuberaft_backup::{ArchiveBug, ArchiveSchedule};
use kuberaft_types::Instant;

use self::ArchiveFault as F;
use super::Runner;
use crate::stream::Stream;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchiveFault {
    /// All faults of the other runs.
    Cluster,
    /// The members retain no log for the archiver.
    ShortLog,
    /// All volumes go back to an earlier moment.
    Rollback,
    /// A cluster with a new ID takes the place of the old one.
    Restore,
    MemberClock,
    ArchiverClock,
    Kill,
    Stop,
    KeyLost,
    StoreSlow,
    StoreAway,
    StoreFull,
    /// The store goes back to an earlier copy.
    StorePutBack,
    ObjectLost,
    ObjectCut,
    /// A bit flips, and the listing stays the same.
    ObjectFlipped,
    /// An object gets the content of another.
    ObjectReplaced,
}

/// Those that are part of the recording.
const OF_CLUSTER: [ArchiveFault; 5] = [F::Cluster, F::ShortLog, F::Rollback, F::Restore, F::MemberClock];

#[derive(Debug)]
pub(super) struct ArchiveSetup {
    pub(super) schedule: ArchiveSchedule,
    pub(super) archivers: usize,
    /// Otherwise the members are of an older version.
    pub(super) logs_times: bool,
    /// In how many of a thousand steps a fault strikes, and an archiver that has ended starts again.
    pub(super) strikes: u32,
    pub(super) restarts: u32,
    pub(super) bug: Option<ArchiveBug>,
    faults: Vec<ArchiveFault>,
}

impl ArchiveSetup {
    pub(super) fn from_seed(seed: u64, bug: Option<ArchiveBug>) -> Self {
        let mut random = Stream::ArchiveFaults.of(seed);
        let logs_times = random.chance(900);
        // Each seed has only some kinds, because every kind weakens a check: damage excuses a failed restore, for example.
        let usual = [
            F::Cluster,
            F::ShortLog,
            F::Rollback,
            F::Kill,
            F::Stop,
            F::StoreSlow,
            F::StoreAway,
            F::StoreFull,
        ]
        .map(|kind| (kind, 500));
        let rare = [
            F::Restore,
            F::KeyLost,
            F::StorePutBack,
            F::ObjectLost,
            F::ObjectCut,
            F::ObjectFlipped,
            F::ObjectReplaced,
        ]
        .map(|kind| (kind, 150));
        let mut faults: Vec<_> = usual
            .into_iter()
            .chain(rare)
            .filter(|(_, share)| random.chance(*share))
            .map(|(kind, _)| kind)
            .collect();
        // If both clocks are days ahead, nothing tells that from days having passed.
        faults.extend(
            random.pick(&[None, None, Some(F::MemberClock), Some(F::ArchiverClock)]).filter(|_| logs_times),
        );
        let schedule = ArchiveSchedule {
            interval: Duration::from_millis(random.pick(&[300, 600, 1_500])),
            base_interval: Duration::from_secs(random.pick(&[3, 6, 20])),
            keep_for: random.pick(&[None, Some(2), Some(5), Some(10)]).map(Duration::from_secs),
            bytes_max: None,
        };
        Self {
            schedule,
            archivers: random.pick(&[1, 1, 2]),
            logs_times,
            strikes: random.pick(&[100, 300]),
            restarts: random.pick(&[200, 900]),
            bug,
            faults,
        }
    }

    pub(super) fn has(&self, kind: ArchiveFault) -> bool {
        self.faults.contains(&kind)
    }
}

impl Runner {
    pub(super) fn strike(&mut self) {
        let kinds: Vec<_> =
            self.world.setup.faults.iter().copied().filter(|kind| !OF_CLUSTER.contains(kind)).collect();
        if kinds.is_empty() {
            return;
        }
        let kind = self.random.pick(&kinds);
        let slot = self.random.index(self.archivers.len());
        let now = self.world.now();
        let until = Instant(now.0 + self.random.below(4_000_000));
        self.faults += 1;
        self.world.note(|| format!("{kind:?} (a{slot})"));
        let store = &mut *self.world.store.borrow_mut();
        match kind {
            F::ArchiverClock => {
                self.world.clock_days[slot].set(self.random.pick(&[0, 0, -5, 9, -4_000, 4_000]));
            }
            F::Kill => self.archivers[slot] = None,
            F::Stop => self.archivers[slot].iter().for_each(|process| process.stop(now)),
            F::StoreSlow => store.slow_until = until,
            F::StoreAway => store.away_until = until,
            F::StoreFull => {
                store.capacity = store.capacity.xor(Some(store.bytes() + self.random.index(3_000)));
            }
            F::KeyLost => {
                self.archivers.fill_with(|| None);
                store.key += 1;
                store.harms += 1;
            }
            F::StorePutBack if self.random.chance(500) => store.copy.clone_from(&store.files),
            F::StorePutBack => {
                store.files.clone_from(&store.copy);
                store.harms += 1;
            }
            _ => {
                let folder = self.random.pick(&["kuberaft-", "log/"]);
                let names: Vec<_> =
                    store.files.keys().filter(|name| name.starts_with(folder)).cloned().collect();
                let Some(newest) = names.len().checked_sub(1) else { return };
                let any = self.random.index(names.len());
                let name = &names[self.random.pick(&[any, newest])];
                let other = store.files[&names[self.random.index(names.len())]].content.clone();
                self.world.note(|| format!("that hits {name}"));
                store.harms += 1;
                store.has_rot |= kind == F::ObjectFlipped;
                let mut file = store.files.remove(name).expect("it was listed");
                let mut content = file.content.to_vec();
                let at = self.random.index(content.len().max(1));
                match kind {
                    F::ObjectCut => content.truncate(at),
                    F::ObjectFlipped => {
                        content.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << (at % 8));
                    }
                    F::ObjectReplaced => {
                        content = other.into();
                        file.version = now.0;
                    }
                    _ => return,
                }
                file.content = content.into();
                store.files.insert(name.clone(), file);
            }
        }
    }
}
