//! A clock that stands still while its process does.

use kuberaft_types::Instant;

use super::timers::WITNESSED_STEP_MAX;

/// The time that a member has witnessed. While its host is paused, no client can renew a lease there.
#[derive(Debug, Default)]
pub struct WitnessedTime {
    looked_at: Option<Instant>,
    witnessed: Instant,
}

impl WitnessedTime {
    /// Returns the time on this clock. Call it several times a second.
    pub fn advance(&mut self, now: Instant) -> Instant {
        let passed = self.looked_at.replace(now).map_or_default(|before| now.since(before));
        self.witnessed = self.witnessed.after(passed.min(WITNESSED_STEP_MAX));
        self.witnessed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_as_one_late_look() {
        let mut time = WitnessedTime::default();
        let witnessed =
            [9_000, 9_250, 9_500, 69_500, 69_750].map(|ms| time.advance(Instant(ms * 1000)).0 / 1000);
        assert_eq!(witnessed, [0, 250, 500, 1_000, 1_250]);
    }
}
