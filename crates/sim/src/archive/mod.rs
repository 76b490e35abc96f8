//! The archive under faults: production's archiver, restore and retention, with a simulated store and a simulated cluster.
//!
//! An archiver only reads from its cluster. So [`history`] first runs the cluster under all of its usual faults and records it,
//! and [`members`] plays that back. [`faults`] adds those of the [`store`] and of the archivers, and [`checks`] restores.

mod checks;
mod faults;
mod history;
mod members;
mod process;
mod store;
#[cfg(test)]
mod tests;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Duration;

use kuberaft_backup::ArchiveBug;
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use self::checks::Checker;
use self::faults::{ArchiveFault, ArchiveSetup};
use self::process::ArchiverProcess;
use self::world::World;
use crate::invariants::{Broken, CheckResult};
use crate::run::{RunFailure, RunOutcome, RunPlan, panic_message};
use crate::stream::Stream;

/// The longest pause between two attempts at a base backup is a minute.
const PATIENCE: Duration = Duration::from_mins(3);

/// Runs a plan with an archive; `keep` keeps all that happens, for a reader.
#[must_use]
pub fn run_archive(plan: &RunPlan, keep: bool) -> RunOutcome {
    run_with(plan, None, keep)
}

fn run_with(plan: &RunPlan, bug: Option<ArchiveBug>, keep: bool) -> RunOutcome {
    let world = Rc::new(World::new(plan, ArchiveSetup::from_seed(plan.seed, bug), keep));
    let mut runner = Runner {
        checker: Checker::new(Rc::clone(&world), plan.seed),
        archivers: (0..world.setup.archivers).map(|_| None).collect(),
        world: Rc::clone(&world),
        random: Stream::Archive.of(plan.seed),
        faults: 0,
    };
    let ended = catch_unwind(AssertUnwindSafe(|| runner.run(plan.time)));
    let ended = ended
        .unwrap_or_else(|panic| Err(Broken { rule: "an impossible state", what: panic_message(&*panic) }));
    let mut trace = world.trace.borrow_mut();
    RunOutcome {
        hash: trace.hash(),
        events: world.histories.iter().map(|history| history.events).sum(),
        simulated: world.now().since(Instant(0)),
        elections: world.histories.iter().map(|history| history.elections).sum(),
        committed: world.history().states.len() as u64,
        operations: runner.checker.restores,
        faults: runner.faults,
        failure: ended.err().map(|Broken { rule, what }| RunFailure {
            at: world.now(),
            rule: rule.to_owned(),
            what,
        }),
        happenings: trace.take(),
    }
}

struct Runner {
    world: Rc<World>,
    archivers: Vec<Option<ArchiverProcess>>,
    checker: Checker,
    random: Random,
    faults: u64,
}

impl Runner {
    fn run(&mut self, time: Duration) -> CheckResult {
        if let Some(broken) = self.world.histories.iter().find_map(|history| history.broken.clone()) {
            return Err(broken);
        }
        while self.world.now() < Instant(0).after(time) {
            for slot in 0..self.archivers.len() {
                if self.archivers[slot].is_none() && self.random.chance(self.world.setup.restarts) {
                    self.start(slot);
                }
            }
            let pause = Duration::from_micros(self.random.between(1, 1_000_000));
            self.run_for(pause)?;
            self.check()?;
            if self.random.chance(self.world.setup.strikes) {
                self.strike();
            }
        }
        self.must_recover()?;
        self.must_prune_when_full()
    }

    fn start(&mut self, slot: usize) {
        self.archivers[slot] = Some(ArchiverProcess::start(&self.world, slot));
    }

    fn run_for(&mut self, duration: Duration) -> CheckResult {
        let end = self.world.now().after(duration);
        loop {
            for slot in &mut self.archivers {
                let Some(ended) = slot.as_mut().and_then(ArchiverProcess::poll) else { continue };
                let process = slot.take().expect("it was polled");
                self.world.note(|| format!("an archiver has stopped: {ended:?}"));
                if ended.is_ok() {
                    self.checker.stopped(&process.status)?;
                }
            }
            if !self.world.advance(end) {
                return Ok(());
            }
        }
    }

    fn check(&mut self) -> CheckResult {
        self.checker.any_target()?;
        self.checker.retention()?;
        self.archivers.iter().flatten().try_for_each(|process| self.checker.window(&process.status))
    }

    /// Once the faults have ended, an archiver reaches the present, and a restore gives it.
    fn must_recover(&mut self) -> CheckResult {
        self.world.calm_down();
        let calm = self.world.now();
        while self.world.now() < calm.after(PATIENCE) {
            if self.archivers[0].is_none() {
                self.start(0);
            }
            self.run_for(Duration::from_secs(1))?;
            let first = self.archivers[0].as_ref().map(|process| &process.status);
            if first.is_some_and(|status| {
                status.stopped_at.get().is_none() && self.checker.is_up_to_date(status, calm)
            }) {
                self.check()?;
                return self.must_have_newest();
            }
        }
        Err(Broken {
            rule: "liveness",
            what: format!("no archiver has reached the present within {PATIENCE:?}"),
        })
    }

    fn must_have_newest(&mut self) -> CheckResult {
        let process = self.archivers[0].as_ref().expect("it runs, and nothing stops it any more");
        self.checker.newest(&process.status, self.world.now())
    }

    /// A store that takes nothing is still pruned.
    fn must_prune_when_full(&mut self) -> CheckResult {
        let schedule = self.world.setup.schedule;
        let Some(keep_for) = schedule.keep_for.filter(|_| self.world.setup.has(ArchiveFault::StoreFull))
        else {
            return Ok(());
        };
        self.run_for(schedule.base_interval + Duration::from_secs(3))?;
        self.world.store.borrow_mut().capacity = Some(0);
        self.run_for(keep_for + schedule.interval * 10 + Duration::from_secs(2))?;
        self.checker.pruned()?;
        self.must_have_newest()
    }
}
