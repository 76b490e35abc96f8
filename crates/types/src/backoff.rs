//! The pauses between the attempts of an operation that is retried.

use std::time::Duration;

/// A sequence of pauses that double up to a maximum. It has no clock: the caller sleeps, and decides when to give up.
///
/// The constants are named after what is waited for. Use one of them instead of a pause of your own.
#[derive(Clone, Debug)]
pub struct Backoff {
    next: Duration,
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// A resource of this machine: a lock, a file descriptor, room in a pipe.
    pub const LOCAL: Self = Self::millis(2, 20);
    /// A leader, or an entry that is about to be committed. The maximum is a small part of an election timeout, because it adds
    /// to the latency of a request.
    pub const LEADER: Self = Self::millis(5, 50);
    /// Any member, after all have failed once. It starts at its maximum, so that many clients do not flood a struggling cluster.
    pub const ENDPOINTS: Self = Self::millis(100, 100);
    /// Another writer, who changed the same object in between.
    pub const CONFLICT: Self = Self::millis(100, 100);
    /// A request to another service that has failed, and may succeed the next time.
    pub const REQUEST: Self = Self::millis(500, 500);
    /// The end of an outage, which may last for long.
    pub const OUTAGE: Self = Self::millis(1_000, 1_000);

    const fn millis(first: u64, max: u64) -> Self {
        Self::between(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// For pauses that are settings.
    #[must_use]
    pub const fn between(first: Duration, max: Duration) -> Self {
        Self { next: first, first, max }
    }

    /// Returns the pause to make after a failed attempt, and lengthens the next one.
    pub fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.max);
        pause
    }

    /// Returns the first pause, for a caller that keeps no state between attempts.
    #[must_use]
    pub const fn first(&self) -> Duration {
        self.first
    }

    /// Starts over, after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// Returns the pauses, until they add up to at least `patience`.
    pub fn within(mut self, mut patience: Duration) -> impl Iterator<Item = Duration> {
        std::iter::from_fn(move || {
            let pause = (!patience.is_zero()).then(|| self.pause())?;
            patience = patience.saturating_sub(pause);
            Some(pause)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_and_start_over() {
        let mut backoff = Backoff::LEADER;
        assert_eq!([(); 6].map(|()| backoff.pause().as_millis()), [5, 10, 20, 40, 50, 50]);
        backoff.reset();
        assert_eq!(backoff.pause().as_millis(), 5);
    }

    #[test]
    fn patience_is_used_up_whole() {
        let within =
            |millis| Backoff::LOCAL.within(Duration::from_millis(millis)).map(|pause| pause.as_millis());
        assert_eq!(within(31).collect::<Vec<_>>(), [2, 4, 8, 16, 20]);
        assert_eq!(within(0).count(), 0);
    }
}
