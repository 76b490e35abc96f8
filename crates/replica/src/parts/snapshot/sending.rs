//! Sending a snapshot: where to begin, when to try again after a break, and when there is no point in it.

use std::time::Duration;

/// Tries in a row that bring the receiver no further.
const TRIES: usize = 5;
/// Pause before the second of them; doubled from then on.
const PAUSE: Duration = Duration::from_millis(100);

/// A snapshot on its way out. Each try offers it, and then sends the chunks that the receiver lacks.
#[derive(Debug, Default)]
pub struct Sending {
    /// Those that failed since the receiver got further.
    tries: usize,
    /// The furthest chunk that the receiver was found to lack.
    reached: Option<u64>,
}

impl Sending {
    /// Tries in a row that brought the receiver no further.
    #[must_use]
    pub fn tries(&self) -> usize {
        self.tries
    }

    /// The receiver lacks the chunks from this one on.
    pub fn lacks(&mut self, first: u64) {
        if Some(first) > self.reached {
            (self.tries, self.reached) = (0, Some(first));
        }
    }

    /// A try has failed: returns the pause before the next one, or `None` if there shall be none. `is_final` if the
    /// receiver [does not want it](super::Refused::is_final); `leads` if this node still leads in the snapshot's term.
    pub fn failed(&mut self, is_final: bool, leads: bool) -> Option<Duration> {
        let pause = PAUSE * (1 << self.tries);
        self.tries += 1;
        (!is_final && leads && self.tries < TRIES).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_ends_when_its_tries_bring_the_receiver_no_further() {
        let mut sending = Sending::default();
        let pauses = |sending: &mut Sending| -> Vec<_> {
            std::iter::from_fn(|| sending.failed(false, true)).map(|pause| pause.as_millis()).collect()
        };
        assert_eq!(sending.failed(false, true), Some(PAUSE));
        sending.lacks(3);
        assert_eq!(sending.failed(false, true), Some(PAUSE), "it was reached");
        // Its receiver restarted and lacks everything again.
        sending.lacks(0);
        assert_eq!(pauses(&mut sending), [200, 400, 800]);
    }

    #[test]
    fn nobody_tries_again_what_is_not_wanted() {
        assert_eq!(Sending::default().failed(true, true), None, "by the receiver");
        assert_eq!(Sending::default().failed(false, false), None, "by the next leader");
    }
}
