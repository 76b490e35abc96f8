//! Counts the time of leases, and renews them: in memory if they are active, and otherwise with an entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kuberaft_core::kv::{Action, Command, KnownLeader, LeaseTimer, LogProgress};
use kuberaft_core::supervisor::WitnessedTime;
use kuberaft_runtime::driver::{Handle, LeaseCall, Refusal, RefusalReason, WriteSource};
use kuberaft_types::LeaseId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};

use super::renewals::batch_renewals;
use super::{ErrorCode, RequestError};
use crate::ledger::{Budget, Holder, Share};

/// Time between two looks for leases that have ended.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);
/// How long the entry that ends leases may take. If it fails, it is proposed again.
const EXPIRY_TIMEOUT: Duration = Duration::from_millis(500);
/// After it has checked or ended leases, a node pauses so many times as long as that took. Clients' writes come first.
const REST: u32 = 4;

/// Counts the time of leases, and renews them.
pub(super) struct LeaseKeeper {
    replica: Handle,
    pub(super) timer: Arc<Mutex<LeaseTimer>>,
    /// `budget` bounds it.
    renewals: mpsc::UnboundedSender<Renewal>,
    budget: Budget,
    /// Set when a renewal is refused for overload, and cleared by each count.
    was_overloaded: Arc<AtomicBool>,
}

/// Leases to be renewed, and who waits for them.
struct Renewal {
    leases: Vec<LeaseId>,
    share: Share,
    done: oneshot::Sender<Result<(), RequestError>>,
}

impl LeaseKeeper {
    /// Keeps the leases of a replica until that stops.
    pub(super) fn start(replica: &Handle, renewal_timeout: Duration, budget: Budget) -> Self {
        let timer = Arc::new(Mutex::new(LeaseTimer::new(replica.renewals().clone())));
        let was_overloaded = Arc::default();
        tokio::spawn(count(replica.clone(), Arc::clone(&timer), Arc::clone(&was_overloaded)));
        let (renewals, waiting) = mpsc::unbounded_channel();
        let proposer = replica.clone();
        let count_leases = |renewal: &Renewal| renewal.leases.len();
        tokio::spawn(batch_renewals(waiting, count_leases, move |batch| {
            renew(proposer.clone(), batch, renewal_timeout)
        }));
        Self { replica: replica.clone(), timer, renewals, budget, was_overloaded }
    }

    /// Renews leases, together with others for which this is asked at the same time.
    pub(super) async fn renew(
        &self,
        holder: &Holder,
        mut leases: Vec<LeaseId>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let share = self.budget.acquire(holder, leases.len(), deadline).await.inspect_err(|_| {
            // A tenant that floods its own share must not keep everyone's leases from expiring.
            self.was_overloaded.fetch_or(!matches!(holder, Holder::User(_)), Ordering::Relaxed);
        })?;
        self.renew_in_memory(&mut leases, deadline).await?;
        if leases.is_empty() {
            return Ok(());
        }
        let (done, is_done) = oneshot::channel();
        // If this fails, `done` is dropped.
        let _ = self.renewals.send(Renewal { leases, share, done });
        let outcome = match timeout_at(deadline, is_done).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_stopped)) => Err(Refusal::unknown(RefusalReason::NoLeader).into()),
            Err(_elapsed) => Err(Refusal::unknown(RefusalReason::Timeout).into()),
        };
        if outcome.as_ref().is_err_and(|error| error.code.general() == ErrorCode::Overloaded) {
            self.was_overloaded.store(true, Ordering::Relaxed);
        }
        outcome
    }

    /// Renews the active ones of `leases`, and leaves those that need an entry.
    async fn renew_in_memory(&self, leases: &mut Vec<LeaseId>, deadline: Instant) -> Result<(), Refusal> {
        let mut active = Vec::new();
        if let Some(store) = self.replica.store() {
            leases.retain(|id| store.active_lease(*id).inspect(|lease| active.push(*lease)).is_none());
        }
        if active.is_empty() {
            return Ok(());
        }
        let call = LeaseCall { renewed: active.clone(), ..LeaseCall::default() };
        let confirmed =
            self.replica.lease_barrier(call, deadline.saturating_duration_since(Instant::now())).await;
        if let Err(Refusal { reason, .. }) = confirmed
            && Instant::now() >= deadline
        {
            return Err(Refusal::unknown(reason));
        }
        // After any other refusal the log takes them, because a proposal waits for the next leader.
        if let Some(store) = confirmed.ok().and_then(|()| self.replica.store()) {
            active.retain(|lease| !self.replica.renewals().has_renewed(*lease, &store));
        }
        leases.extend(active.iter().map(|lease| lease.id));
        Ok(())
    }
}

/// Renews the leases of a batch with one entry.
async fn renew(replica: Handle, batch: Vec<Renewal>, timeout: Duration) {
    let mut leases: Vec<LeaseId> = batch.iter().flat_map(|renewal| &renewal.leases).copied().collect();
    // Apply then visits each lease once, in the order of its tree.
    leases.sort_unstable();
    leases.dedup();
    let command = Command::from(Action::Renew(leases)).encode();
    let outcome = match replica.submit(WriteSource::System, command, timeout).await {
        Ok(answer) => answer.map(drop).map_err(RequestError::from),
        Err(refusal) => Err(refusal.into()),
    };
    for Renewal { done, share: _share, .. } in batch {
        let _ = done.send(outcome.clone());
    }
}

/// Counts the time of leases until the replica stops. Whenever this node leads, it ends those whose time is over.
async fn count(replica: Handle, timer: Arc<Mutex<LeaseTimer>>, was_overloaded: Arc<AtomicBool>) {
    let (revision, begin) = (replica.revision(), Instant::now());
    let (mut ticks, mut time) = (interval(COUNT_INTERVAL), WitnessedTime::default());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while revision.has_changed().is_ok() {
        ticks.tick().await;
        loop {
            let (status, applied_index) = (replica.status(), replica.applied_index());
            let leader = KnownLeader::new(status.node_id, status.term, status.leader, status.has_quorum);
            let started = Instant::now();
            let (actions, is_behind) = {
                // While a snapshot loads, the timer pauses. That can only make a lease end later.
                let Some(view) = replica.store().map(|store| store.view()) else { break };
                let mut timer = timer.lock();
                timer.take_renewals();
                // Last, so that no renewal that this count sees begins before it came.
                let now = time.advance(kuberaft_types::Instant(0).after(begin.elapsed()));
                let refuses = was_overloaded.swap(false, Ordering::Relaxed)
                    || status.is_space_low
                    || replica.rejects_growth();
                let (commit_index, last_index) = (status.commit_index, status.last_log_index);
                timer.observe(now, LogProgress { commit_index, last_index, applied_index, refuses });
                (timer.count(now, leader, &view), timer.is_behind())
            };
            for action in actions {
                // If it fails, the timer returns it again.
                let _ =
                    replica.submit(WriteSource::System, Command::from(action).encode(), EXPIRY_TIMEOUT).await;
            }
            if !is_behind {
                break;
            }
            sleep(started.elapsed().saturating_mul(REST)).await;
        }
    }
}
