//! A follower and its promotion under faults: production's tasks, routing and apply, next to a simulated source.
//!
//! The other runs check consensus, so here the follower's log is a list. What consensus leaves open remains: members lag, deposed
//! leaders go on working, and a proposal or a call is lost, loses its response, or arrives seconds late.

mod clients;
mod ports;
#[cfg(test)]
mod tests;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use kuberaft_backup::follow::{FollowBug, lead};
use kuberaft_core::kv::follow::{FollowChange, FollowPhase};
use kuberaft_types::Instant;

use self::ports::SimMember;
use self::world::SharedWorld;
use crate::invariants::Broken;
use crate::run::{RunFailure, RunOutcome, RunPlan, panic_message};

/// Longer than any late call, and than what a task needs once the faults have ended.
const SETTLING: Duration = Duration::from_secs(8);

/// Runs a plan with a follower; `keep` keeps all that happens, for a reader.
#[must_use]
pub fn run_follow(plan: &RunPlan, keep: bool) -> RunOutcome {
    run_with(plan, None, keep)
}

fn run_with(plan: &RunPlan, bug: Option<FollowBug>, keep: bool) -> RunOutcome {
    let shared = SharedWorld::new(plan, bug, keep);
    shared.spawn(operate(shared.clone(), plan.time));
    for _ in 0..plan.clients.unwrap_or(3) {
        shared.spawn(clients::run(shared.clone()));
    }
    let events = catch_unwind(AssertUnwindSafe(|| execute(&shared)));
    let mut world = shared.lock();
    let events = events.unwrap_or_else(|panic| {
        world.check(false, "an impossible state", || panic_message(&*panic));
        0
    });
    // They refer to the world.
    world.spawned.clear();
    let at = Instant(0).after(world.now);
    RunOutcome {
        hash: world.trace.hash(),
        events,
        simulated: world.now,
        elections: world.elections,
        committed: world.log.len() as u64,
        operations: world.operations,
        faults: world.faults,
        failure: world.broken.take().map(|Broken { rule, what }| RunFailure {
            at,
            rule: rule.to_owned(),
            what,
        }),
        happenings: world.trace.take(),
    }
}

/// Polls the task whose sleep ends first, until the first task has ended. Returns the number of polls.
fn execute(shared: &SharedWorld) -> u64 {
    let mut tasks: Vec<(Duration, BoxFuture<'static, ()>)> = Vec::new();
    let mut polls = 0;
    loop {
        let mut world = shared.lock();
        let now = world.now;
        tasks.extend(world.spawned.drain(..).map(|task| (now, task)));
        let next = (0..tasks.len()).min_by_key(|at| tasks[*at].0).expect("the first task is there");
        world.now = tasks[next].0;
        world.wake_at = Duration::MAX;
        drop(world);
        polls += 1;
        let has_ended = tasks[next].1.poll_unpin(&mut Context::from_waker(Waker::noop())).is_ready();
        if has_ended && next == 0 || shared.lock().broken.is_some() {
            return polls;
        }
        tasks[next].0 = shared.lock().wake_at;
        if has_ended {
            drop(tasks.remove(next));
        }
    }
}

/// Lets some member lead for `time`. Then it is killed, wherever it is.
fn elect(shared: &SharedWorld, time: Duration) {
    let member = SimMember::any(shared);
    shared.lock().elections += 1;
    shared.spawn(async move {
        select(Box::pin(lead(&member, Duration::from_secs(3))), Box::pin(member.world.sleep(time))).await;
    });
}

/// The administrator, and the faults.
async fn operate(shared: SharedWorld, time: Duration) {
    let mut election_at = Duration::ZERO;
    while shared.now() < time && !shared.lock().is_promoted() {
        if shared.now() >= election_at {
            // The two draws leave gaps between some leaders, and let others overlap.
            elect(&shared, shared.millis(50, 4_000));
            election_at = shared.now() + shared.millis(50, 3_000);
        }
        shared.sleep(shared.millis(1, 200)).await;
        shared.lock().strike();
    }
    shared.lock().failures = 0;
    elect(&shared, 4 * SETTLING);
    if !shared.lock().is_promoted() {
        let _ = shared.lock().command(FollowChange::Abort);
        shared.sleep(SETTLING).await;
        let mut world = shared.lock();
        let is_open = world.fences.is_empty() && world.link().phase == FollowPhase::Following;
        world.check(is_open, "an abort lifts the fence", || "the source is still fenced".into());
        let _ = world.command(FollowChange::Promote);
    }
    shared.sleep(SETTLING).await;
    let mut world = shared.lock();
    let link = world.link();
    let has_ended =
        if link.fault.is_some() { world.is_damaged && world.fences.is_empty() } else { world.is_promoted() };
    world.check(has_ended, "liveness", || format!("the follower ends as {link:?}"));
}
