//! What the archivers, the store and the checks share: virtual time, and the recorded cluster.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

use kuberaft_core::wall_time::WallTime;
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use super::faults::ArchiveSetup;
use super::history::{History, record_all};
use super::store::StoreState;
use crate::cluster::WALL_ORIGIN;
use crate::run::RunPlan;
use crate::stream::Stream;
use crate::trace::{Happening, Trace};

pub(super) const DAY_MICROS: u64 = 86_400_000_000;

/// Returns what a clock that is wrong by `days` shows at `at`.
pub(super) fn wall_at(at: Instant, days: i64) -> WallTime {
    WallTime((WALL_ORIGIN.0 + at.0).wrapping_add_signed(days * DAY_MICROS.cast_signed()))
}

/// Returns when a clock has shown `time`. Clocks are wrong by whole days, and a run is shorter than one.
pub(super) fn true_time(time: WallTime) -> Instant {
    Instant(time.0 % DAY_MICROS)
}

pub(super) struct World {
    pub(super) setup: ArchiveSetup,
    /// Each lasts until the next begins.
    pub(super) histories: Vec<History>,
    pub(super) store: RefCell<StoreState>,
    /// By how many days the clock of each archiver's machine is wrong.
    pub(super) clock_days: [Cell<i64>; 2],
    /// Draws latencies and the sizes of pages.
    pub(super) random: RefCell<Random>,
    pub(super) trace: RefCell<Trace>,
    now: Cell<Instant>,
    timers: RefCell<BTreeMap<Instant, Vec<Waker>>>,
}

impl World {
    pub(super) fn new(plan: &RunPlan, setup: ArchiveSetup, keep: bool) -> Self {
        let world = Self {
            histories: record_all(plan, &setup),
            setup,
            store: RefCell::default(),
            clock_days: Default::default(),
            random: Stream::ArchiveWorld.of(plan.seed).into(),
            trace: RefCell::default(),
            now: Cell::default(),
            timers: RefCell::default(),
        };
        if keep {
            world.trace.borrow_mut().keep();
        }
        world.note(|| format!("{:?}", world.setup));
        for history in &world.histories {
            let (id, begins, kept) =
                (history.cluster_id, history.begins, history.committed_by(history.begins));
            world.note(|| {
                format!(
                    "at {begins:?}, cluster {id} will go on from entry {kept} to {}",
                    history.states.len()
                )
            });
        }
        world
    }

    pub(super) fn now(&self) -> Instant {
        self.now.get()
    }

    pub(super) fn history(&self) -> &History {
        self.histories.iter().rfind(|history| history.begins <= self.now()).expect("the first begins at once")
    }

    pub(super) fn note(&self, what: impl FnOnce() -> String) {
        self.trace.borrow_mut().note(self.now(), [98, 0, 0], || Happening::Fault { what: what() });
    }

    pub(super) fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        let due = self.now().after(duration);
        let mut is_registered = false;
        poll_fn(move |context| {
            if self.now() >= due {
                return Poll::Ready(());
            }
            if !std::mem::replace(&mut is_registered, true) {
                self.timers.borrow_mut().entry(due).or_default().push(context.waker().clone());
            }
            Poll::Pending
        })
    }

    /// Waits for a message to travel, for up to `micros_max`.
    pub(super) fn latency(&self, micros_max: u64) -> impl Future<Output = ()> {
        self.sleep(Duration::from_micros(self.random.borrow_mut().between(100, micros_max)))
    }

    /// Fires the next timer. If there is none before `end`, it goes there and returns false.
    pub(super) fn advance(&self, end: Instant) -> bool {
        let mut timers = self.timers.borrow_mut();
        let Some(timer) = timers.first_entry().filter(|timer| *timer.key() <= end) else {
            self.now.set(end);
            return false;
        };
        self.now.set(*timer.key());
        timer.remove().into_iter().for_each(Waker::wake);
        true
    }

    pub(super) fn calm_down(&self) {
        self.note(|| "no more faults".to_owned());
        self.store.borrow_mut().capacity = None;
        for days in &self.clock_days {
            days.set(0);
        }
    }
}
