//! An archiver as a process. Dropping it kills it, at whatever step it is.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, poll_fn};
use kuberaft_backup::{ArchiveClock, Archiver, ArchiverEvent, RestorableWindow, StopError};
use kuberaft_core::wall_time::WallTime;
use kuberaft_types::{ClusterId, Instant};

use super::members::SimMembers;
use super::store::SimStore;
use super::world::{World, wall_at};

/// What can be seen of an archiver from outside.
pub(super) struct ArchiverStatus {
    pub(super) store: SimStore,
    /// What its metrics say.
    pub(super) window: Cell<Option<(ClusterId, RestorableWindow)>>,
    /// When it got the signal to stop.
    pub(super) stopped_at: Cell<Option<Instant>>,
}

pub(super) struct ArchiverProcess {
    pub(super) status: Rc<ArchiverStatus>,
    running: LocalBoxFuture<'static, Result<(), StopError>>,
    woken: Arc<Woken>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct SimClock<'a> {
    world: &'a World,
    slot: usize,
}

impl ArchiveClock for SimClock<'_> {
    fn wall(&self) -> WallTime {
        wall_at(self.world.now(), self.world.clock_days[self.slot].get())
    }

    fn elapsed(&self) -> Duration {
        self.world.now().since(Instant(0))
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'_, ()> {
        self.world.sleep(duration).boxed_local()
    }
}

impl ArchiverProcess {
    pub(super) fn start(world: &Rc<World>, slot: usize) -> Self {
        world.note(|| format!("a{slot} starts"));
        let status = Rc::new(ArchiverStatus {
            store: SimStore::new(world, false),
            window: Cell::default(),
            stopped_at: Cell::default(),
        });
        let running = run(Rc::clone(world), slot, Rc::clone(&status)).boxed_local();
        Self { status, running, woken: Arc::new(Woken(true.into())) }
    }

    /// Runs it until it waits. Returns how it has ended, if it has.
    pub(super) fn poll(&mut self) -> Option<Result<(), StopError>> {
        while self.woken.0.swap(false, Ordering::Relaxed) {
            let waker = Waker::from(Arc::clone(&self.woken));
            if let Poll::Ready(ended) = self.running.poll_unpin(&mut Context::from_waker(&waker)) {
                return Some(ended);
            }
        }
        None
    }

    pub(super) fn stop(&self, now: Instant) {
        self.status.stopped_at.update(|at| at.or(Some(now)));
        self.woken.wake_by_ref();
    }
}

async fn run(world: Rc<World>, slot: usize, status: Rc<ArchiverStatus>) -> Result<(), StopError> {
    let report = |event: ArchiverEvent<'_>| match event {
        ArchiverEvent::Assessed { cluster_id, window, .. } => {
            let window = window.map(|window| (cluster_id, window));
            if status.window.replace(window) != window {
                world.note(|| format!("a{slot}: {window:?}"));
            }
        }
        ArchiverEvent::BaseSaved(about) => {
            world.note(|| format!("a{slot}: a base at {}, revision {}", about.position, about.revision));
        }
        ArchiverEvent::Retrying(error) => world.note(|| format!("a{slot}: {error}")),
        ArchiverEvent::Stored { .. } | ArchiverEvent::CaughtUp { .. } => {}
        event => world.note(|| format!("a{slot}: {event:?}")),
    };
    let archiver = Archiver {
        store: &status.store,
        source: &SimMembers { world: Rc::clone(&world), store: &status.store },
        clock: &SimClock { world: &world, slot },
        schedule: world.setup.schedule,
        report: &report,
        bug: world.setup.bug,
    };
    archiver
        .run(poll_fn(|_| status.stopped_at.get().map_or(Poll::Pending, |_| Poll::Ready(()))).boxed_local())
        .await
}
