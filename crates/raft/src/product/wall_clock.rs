//! The wall clock that a leader records in its batches.

use std::time::Duration;

use kuberaft_types::internal::WallTime;

use crate::Payload;
use crate::paper::node::Node;
use crate::types::Instant;

/// A clock that goes back by less is waited for. Waiting for any step would let a clock that was once years ahead stop the
/// log's time for years.
const WAITED_FOR: Duration = Duration::from_secs(1);

/// What the core knows of the time of day.
#[derive(Default)]
pub(crate) struct WallClock {
    /// The latest reading, and when it was taken. A core that is never given one records no times.
    pub(crate) reading: Option<(Instant, WallTime)>,
    recorded: WallTime,
}

impl Node {
    /// Puts the time in front of the first command of a batch, if all members can read it.
    pub(crate) fn record_time(&mut self, now: Instant, batch: &mut [Payload]) {
        let Some(stamps) = &self.log.commands.time_stamps else { return };
        let is_understood =
            self.log.configuration().is_some_and(|members| members.feature_level >= stamps.level);
        let clock = &mut self.product.wall_clock;
        if let Some((read_at, read)) = clock.reading.filter(|_| is_understood)
            && let Some(Payload::Command(first)) = batch.first_mut()
        {
            let time = read.after(now.since(read_at));
            let was_set_back = clock.recorded.since(time) > WAITED_FOR;
            clock.recorded = if was_set_back { time } else { time.max(clock.recorded) };
            *first = (stamps.add)(clock.recorded, first);
        }
    }
}
