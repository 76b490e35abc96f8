//! Who takes a snapshot: each keeps what was overwritten meanwhile in memory, so there are few at a time, and one that is
//! taken slowly ends when another client wants its place.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::ledger::{Budget, Holder, Share};
use crate::service::RequestError;

/// A client that takes less, averaged over [`ServiceSettings::snapshot_pace_time`](crate::service::ServiceSettings), may keep its slot only
/// while nobody else wants it.
const PACE_BYTES_PER_S: u64 = 1 << 20;

/// The snapshots that are being sent.
#[derive(Debug)]
pub(crate) struct SnapshotSlots {
    budget: Budget,
    taken: Mutex<Vec<Arc<ActiveDownload>>>,
}

/// A slot, free again when it is dropped.
#[derive(Debug)]
pub(crate) struct DownloadSlot {
    slots: Arc<SnapshotSlots>,
    taken: Arc<ActiveDownload>,
    _share: Share,
}

#[derive(Debug)]
struct ActiveDownload {
    pace: Mutex<DownloadRate>,
    ended: watch::Sender<bool>,
}

/// How fast a client takes its snapshot.
#[derive(Debug)]
struct DownloadRate {
    over: Duration,
    since: Instant,
    bytes: u64,
    /// When the client last took something.
    moved: Instant,
    /// Whether the latest whole period was slow.
    was_slow: bool,
}

impl SnapshotSlots {
    pub(super) fn new(budget: Budget) -> Arc<Self> {
        Arc::new(Self { budget, taken: Mutex::default() })
    }

    /// A slot. If there is none, a client that is slow loses its own.
    ///
    /// # Errors
    /// `overloaded`: there is none, or the slow one's did not become free before `deadline`.
    pub(crate) async fn take(
        self: &Arc<Self>,
        holder: &Holder,
        over: Duration,
        deadline: Instant,
    ) -> Result<DownloadSlot, RequestError> {
        let share = match self.budget.take_if_free(holder, 1) {
            Some(share) => share,
            None if self.end_slow_one() => self.budget.acquire(holder, 1, deadline).await?,
            None => return Err(self.budget.refusal(holder)),
        };
        let now = Instant::now();
        let pace = Mutex::new(DownloadRate { over, since: now, bytes: 0, moved: now, was_slow: false });
        let taken = Arc::new(ActiveDownload { pace, ended: watch::Sender::new(false) });
        self.lock().push(Arc::clone(&taken));
        Ok(DownloadSlot { slots: Arc::clone(self), taken, _share: share })
    }

    /// Whether a snapshot is being sent.
    #[cfg(test)]
    pub(crate) fn is_in_use(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Tells the slow one that has been at it for longest to end; false if none is slow.
    fn end_slow_one(&self) -> bool {
        let all = self.lock();
        let slow = all.iter().find(|taken| *taken.ended.borrow() || taken.pace().must_yield(Instant::now()));
        if slow.is_some_and(|slow| !slow.ended.send_replace(true)) {
            tracing::warn!("aborted a snapshot: its client reads slowly, and another client needs its slot");
        }
        slow.is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<ActiveDownload>>> {
        self.taken.lock()
    }
}

impl ActiveDownload {
    fn pace(&self) -> MutexGuard<'_, DownloadRate> {
        self.pace.lock()
    }
}

impl DownloadSlot {
    /// The client has taken so much more.
    pub(super) fn took(&self, bytes: usize) {
        self.taken.pace().took(Instant::now(), bytes as u64);
    }

    /// Says true once another client gets this slot.
    pub(super) fn ended(&self) -> watch::Receiver<bool> {
        self.taken.ended.subscribe()
    }
}

impl Drop for DownloadSlot {
    fn drop(&mut self) {
        self.slots.lock().retain(|taken| !Arc::ptr_eq(taken, &self.taken));
    }
}

impl DownloadRate {
    fn took(&mut self, now: Instant, bytes: u64) {
        self.close_period(now);
        self.bytes += bytes;
        self.moved = now;
    }

    /// Whether the client is slow, or has taken nothing for half a period.
    fn must_yield(&mut self, now: Instant) -> bool {
        self.is_slow(now) || now.saturating_duration_since(self.moved) >= self.over / 2
    }

    fn is_slow(&mut self, now: Instant) -> bool {
        self.close_period(now);
        self.was_slow
    }

    fn close_period(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.since);
        if elapsed >= self.over {
            let expected = u128::from(PACE_BYTES_PER_S) * elapsed.as_millis() / 1000;
            self.was_slow = u128::from(self.bytes) < expected;
            (self.since, self.bytes) = (now, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::ErrorCode;

    const HOUR: Duration = Duration::from_hours(1);
    const MS: Duration = Duration::from_millis(1);

    #[tokio::test]
    async fn a_slow_client_keeps_its_slot_until_another_wants_it() {
        let slots = SnapshotSlots::new(Budget::new(crate::ledger::Resource::Snapshots, 2, None));
        let soon = || Instant::now() + Duration::from_millis(50);
        let fast = slots.take(&Holder::default(), HOUR, soon()).await.unwrap();
        let slow = slots.take(&Holder::default(), HOUR, soon()).await.unwrap();
        assert_eq!(
            slots.take(&Holder::default(), HOUR, soon()).await.unwrap_err().code,
            ErrorCode::Overloaded
        );
        drop(slow);
        // As if hours had passed without a byte.
        let slow = slots.take(&Holder::default(), MS, soon()).await.unwrap();
        let ending = tokio::spawn(async move {
            slow.ended().wait_for(|ended| *ended).await.unwrap();
        });
        let next = loop {
            if let Ok(turn) = slots.take(&Holder::default(), HOUR, soon()).await {
                break turn;
            }
        };
        ending.await.unwrap();
        assert!(!*fast.ended().borrow());
        drop((fast, next));
        assert!(!slots.is_in_use());
    }

    #[test]
    fn the_pace_is_that_of_the_latest_whole_period() {
        let (start, minute) = (Instant::now(), Duration::from_mins(1));
        let mut pace = DownloadRate { over: minute, since: start, bytes: 0, moved: start, was_slow: false };
        pace.took(start + minute / 2, 1);
        assert!(!pace.is_slow(start + minute / 2), "too early to say");
        assert!(pace.is_slow(start + minute));
        pace.took(start + minute, 60 << 20);
        assert!(pace.is_slow(start + minute), "until the next period has ended");
        assert!(!pace.is_slow(start + 2 * minute));
        assert!(pace.is_slow(start + 3 * minute), "nothing was taken in this one");
    }
}
