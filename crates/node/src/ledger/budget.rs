//! Hands out shares of one resource, and queues those who must wait.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use kuberaft_platform::metrics::{Histogram, Metrics, MutexMeter};
use kuberaft_types::SMALL_REQUEST_BYTES;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use super::pools::{Amounts, Pool, Pools};
use super::total::{Total, resident_bytes_max};
use super::{Holder, Resource};
use crate::request_error::{ErrorCode, RequestError};

/// A resource of which clients take shares. Those who wait take turns, and a reserve serves those who hold little.
#[derive(Debug)]
pub struct Budget(Arc<BudgetState>);

#[derive(Debug)]
struct BudgetState {
    resource: Resource,
    total: Arc<Total>,
    book: Mutex<Book>,
    is_calm: AtomicBool,
    /// How often somebody had to wait, and how often that ended with a share of the common pool.
    waits: AtomicU64,
    turns: AtomicU64,
    refusals: AtomicUsize,
    /// Measures acquisitions, and the time that requests wait.
    meters: Option<(MutexMeter, Histogram)>,
}

/// A holder, and whether the requests are small. Each such queue is served in order.
type QueueKey = (Holder, bool);

#[derive(Debug, Default)]
struct Book {
    pools: Pools,
    /// The waiters, by ticket. A queue is here for as long as it is in `rotation`, even if it has become empty.
    queues: HashMap<QueueKey, BTreeMap<u64, (usize, oneshot::Sender<Amounts>)>>,
    rotation: VecDeque<QueueKey>,
}

/// A part of a [`Budget`], given back when it is dropped.
#[derive(Debug, Default)]
pub struct Share {
    owner: Option<(Budget, Holder)>,
    amounts: Amounts,
}

/// What the metrics show of a budget.
pub(super) struct Usage {
    pub(super) used: usize,
    pub(super) bound: usize,
    pub(super) capacity: usize,
    pub(super) refusals: usize,
}

/// A place in a queue, which is given up on drop.
struct Waiter<'a> {
    budget: &'a Budget,
    key: QueueKey,
    ticket: u64,
    granted: oneshot::Receiver<Amounts>,
}

impl Book {
    /// Serves the queues in turn, until no first waiter fits.
    fn serve(&mut self) {
        // A large request would starve if every smaller one could pass it. Only those who hold less than its sender may.
        let (mut least_blocked, mut at) = (usize::MAX, 0);
        while let Some(key) = self.rotation.get(at) {
            let Some(first) = self.queues.get_mut(key).and_then(BTreeMap::first_entry) else {
                self.queues.remove(key);
                self.rotation.remove(at);
                continue;
            };
            let (holder, held) = (&key.0, self.pools.held_by(&key.0).total());
            let Some(amounts) = self.pools.take(holder, first.get().0, held < least_blocked) else {
                if *holder != Holder::Strangers {
                    least_blocked = least_blocked.min(held);
                }
                at += 1;
                continue;
            };
            // A waiter leaves the queue before it drops its receiver.
            let _ = first.remove().1.send(amounts);
            let served = self.rotation.remove(at);
            self.rotation.extend(served);
        }
    }
}

impl Budget {
    #[cfg(test)]
    pub(crate) fn new(resource: Resource, bound: usize, metrics: Option<&Metrics>) -> Self {
        Self::within(Arc::default(), resource, bound, metrics)
    }

    pub(super) fn within(
        total: Arc<Total>,
        resource: Resource,
        bound: usize,
        metrics: Option<&Metrics>,
    ) -> Self {
        let meters = metrics.map(|metrics| {
            let waited = metrics.write_stage_duration_seconds.with_label_values(&["memory"]);
            (MutexMeter::new(metrics, "budget"), waited)
        });
        let budget = Self(Arc::new(BudgetState {
            resource,
            total,
            book: Mutex::default(),
            is_calm: AtomicBool::new(true),
            waits: AtomicU64::new(0),
            turns: AtomicU64::new(0),
            refusals: AtomicUsize::new(0),
            meters,
        }));
        budget.change_bound(|_| bound);
        budget
    }

    /// Returns another handle of this budget.
    pub(crate) fn shared(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    pub(crate) fn change_bound(&self, change: impl FnOnce(usize) -> usize) {
        let reserves = self.0.resource.row().reserves;
        self.update(|book| book.pools.resize(change(book.pools.sizes.of(Pool::Common)), reserves));
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        let mut book = self.0.book.lock();
        book.pools.is_short = self.is_short();
        book
    }

    /// Whether this resource takes memory, and clients hold too much of that in total.
    pub(super) fn is_critical(&self) -> bool {
        self.0.total.is_critical()
    }

    /// Refuses a call that may wait for hours if that would use up what is left for requests.
    pub(super) fn check_room_for_wait(&self, holder: &Holder) -> Result<(), RequestError> {
        if self.is_calm() || self.book().pools.has_room_for_wait(holder) {
            return Ok(());
        }
        Err(self.refusal(holder))
    }

    pub(super) fn is_short(&self) -> bool {
        self.0.total.is_exceeded() && self.0.resource.unit_bytes() > 0
    }

    fn update<T>(&self, change: impl FnOnce(&mut Book) -> T) -> T {
        let mut book = self.book();
        let _held = self.0.meters.as_ref().map(|(meter, _)| meter.hold(()));
        let (before, unit) = (book.pools.used.total(), self.0.resource.unit_bytes());
        let result = change(&mut book);
        self.0.total.change(before * unit, book.pools.used.total() * unit);
        let is_calm = book.pools.used.total() <= book.pools.sizes.of(Pool::Common) / 4;
        self.0.is_calm.store(is_calm, Ordering::Relaxed);
        result
    }

    fn share(&self, holder: &Holder, amounts: Amounts) -> Share {
        Share { owner: Some((self.shared(), holder.clone())), amounts }
    }

    /// Takes `amount` if there is room now.
    pub(crate) fn try_acquire(&self, holder: &Holder, amount: usize) -> Result<Share, RequestError> {
        self.take_if_free(holder, amount).ok_or_else(|| self.refusal(holder))
    }

    /// As [`Budget::try_acquire`], for a caller that has another way than to refuse.
    pub(crate) fn take_if_free(&self, holder: &Holder, amount: usize) -> Option<Share> {
        let taken = self.update(|book| book.pools.take(holder, amount.max(1), book.rotation.is_empty()))?;
        Some(self.share(holder, taken))
    }

    /// Charges for what exists already, even beyond the limit. The caller must bound the excess.
    pub(crate) fn overdraw(&self, holder: &Holder, amount: usize) -> Share {
        self.share(holder, self.update(|book| book.pools.charge(holder, Pool::Common, amount)))
    }

    /// Waits its turn for `amount`, at most until `deadline`. What is larger than the limit gets all of it.
    pub(crate) async fn acquire(
        &self,
        holder: &Holder,
        amount: usize,
        deadline: Instant,
    ) -> Result<Share, RequestError> {
        self.acquire_unless(holder, amount, || sleep_until(deadline)).await
    }

    /// As [`Budget::acquire`], but waits for as long as the queues advance at least once in each `patience`.
    pub(crate) async fn take_in_turn(
        &self,
        holder: &Holder,
        amount: usize,
        patience: Duration,
    ) -> Result<Share, RequestError> {
        let stands_still = || async move {
            loop {
                let before = self.0.turns.load(Ordering::Relaxed);
                sleep(patience).await;
                if self.0.turns.load(Ordering::Relaxed) == before {
                    return;
                }
            }
        };
        self.acquire_unless(holder, amount, stands_still).await
    }

    async fn acquire_unless<F: Future<Output = ()>>(
        &self,
        holder: &Holder,
        amount: usize,
        too_late: impl FnOnce() -> F,
    ) -> Result<Share, RequestError> {
        let mut waiter = match self.update(|book| self.take_or_queue(book, holder, amount)) {
            Ok(amounts) => return Ok(self.share(holder, amounts)),
            Err(waiter) => waiter,
        };
        let _timer = self.0.meters.as_ref().map(|(_, waited)| waited.start_timer());
        tokio::select! {
            biased;
            Ok(amounts) = &mut waiter.granted => {
                self.0.turns.fetch_add((amounts.of(Pool::Common) > 0).into(), Ordering::Relaxed);
                Ok(self.share(holder, amounts))
            }
            // Waiting is rare. The box keeps the future of each request small.
            () = Box::pin(too_late()) => Err(self.refusal(holder)),
        }
    }

    fn take_or_queue(&self, book: &mut Book, holder: &Holder, amount: usize) -> Result<Amounts, Waiter<'_>> {
        let amount = amount.max(self.0.resource.row().least).min(book.pools.limit_of(holder)).max(1);
        if book.rotation.is_empty()
            && let Some(amounts) = book.pools.take(holder, amount, true)
        {
            return Ok(amounts);
        }
        let key = (holder.clone(), amount <= SMALL_REQUEST_BYTES);
        let (ticket, (grant, granted)) = (self.0.waits.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        let queue = book.queues.entry(key.clone()).or_insert_with(|| {
            book.rotation.push_back(key.clone());
            BTreeMap::new()
        });
        queue.insert(ticket, (amount, grant));
        if queue.len() == 1 {
            book.serve();
        }
        Err(Waiter { budget: self, key, ticket, granted })
    }

    /// Counts a refusal, and says what is exhausted and how much of it `holder` has.
    pub(crate) fn refusal(&self, holder: &Holder) -> RequestError {
        self.count_refusal();
        let (held, limit) = {
            let pools = &self.book().pools;
            (pools.held_by(holder).total(), pools.limit_of(holder))
        };
        RequestError::new(
            ErrorCode::Overloaded,
            self.0.resource.row().refusal(holder, held, limit, self.is_short()),
        )
    }

    pub(crate) fn count_refusal(&self) {
        self.0.refusals.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether the process has so much memory that clients get less.
    pub(crate) fn is_resident_high(&self, least_bytes: usize) -> bool {
        kuberaft_runtime::resident_bytes()
            .is_some_and(|resident| resident > resident_bytes_max(self.0.total.limit()).max(least_bytes))
    }

    /// Whether at most a quarter is in use, and memory is not short. It takes no lock.
    pub(crate) fn is_calm(&self) -> bool {
        self.0.is_calm.load(Ordering::Relaxed) && !self.is_short()
    }

    /// What `holder` has, and the most that it could take now.
    pub(crate) fn held_and_room(&self, holder: &Holder) -> (usize, usize) {
        let pools = &self.book().pools;
        (pools.held_by(holder).total(), pools.room_for(holder))
    }

    pub(crate) fn has_waiters(&self) -> bool {
        self.book().queues.values().any(|queue| !queue.is_empty())
    }

    /// How often somebody had to wait so far.
    pub(crate) fn waits(&self) -> u64 {
        self.0.waits.load(Ordering::Relaxed)
    }

    /// What is taken, without the reserves.
    pub(crate) fn taken_bytes(&self) -> usize {
        self.book().pools.used.of(Pool::Common)
    }

    /// The limit, without the reserves.
    pub(crate) fn bound(&self) -> usize {
        self.book().pools.sizes.of(Pool::Common)
    }

    /// Returns everybody who has a share, with its amount.
    pub(super) fn holders(&self) -> Vec<(Holder, usize)> {
        self.book().pools.holders().collect()
    }

    pub(super) fn usage(&self) -> Usage {
        let Pools { sizes, used, .. } = self.book().pools;
        let refusals = self.0.refusals.load(Ordering::Relaxed);
        Usage { used: used.total(), bound: sizes.of(Pool::Common), capacity: sizes.total(), refusals }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if self.granted.is_terminated() {
            return;
        }
        self.budget.update(|book| {
            // The grant may have come just as the waiter gave up.
            if let Ok(amounts) = self.granted.try_recv() {
                book.pools.release(&self.key.0, amounts);
            } else if let Some(queue) = book.queues.get_mut(&self.key) {
                queue.remove(&self.ticket);
            }
            book.serve();
        });
    }
}

impl Share {
    pub(crate) fn amount(&self) -> usize {
        self.amounts.total()
    }

    /// Adds a share of the same budget and holder.
    pub(crate) fn merge(&mut self, mut other: Self) {
        self.amounts.add(std::mem::take(&mut other.amounts));
        self.owner = self.owner.take().or(other.owner.take());
    }

    /// Releases what exceeds `amount`.
    pub(crate) fn shrink_to(&mut self, amount: usize) {
        let excess = self.amount().saturating_sub(amount);
        if let (Some((budget, holder)), 1..) = (&self.owner, excess) {
            let released = self.amounts.split_off(excess);
            budget.update(|book| {
                book.pools.release(holder, released);
                book.serve();
            });
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
