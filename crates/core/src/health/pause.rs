//! The pause between transfers of leadership that nobody asked for. All members share it, because each transfer has another sender.
//!
//! Leading causes load, so under equal limits every successor looks slow. Load moves with the leadership, whereas sickness stays
//! with the member. So a transfer is *unproven* until its sender has stayed slow as a follower, and only unproven ones delay the
//! next transfer for health. All of them delay a move to the preferred zone.

use std::time::Duration;

use kuberaft_types::Instant;
use serde::{Deserialize, Serialize};

use super::series::millis;

/// By the number of unproven transfers. No hour has more than three.
const HEALTH_PAUSES: [Duration; 4] =
    [Duration::ZERO, Duration::from_secs(30), Duration::from_mins(16), Duration::from_mins(64)];
/// Doubles with each transfer, up to 64 minutes.
const ZONE_PAUSE: Duration = Duration::from_secs(30);
const DOUBLINGS_MAX: u8 = 7;
const FORGOTTEN_AFTER: Duration = Duration::from_hours(6);

/// The recent transfers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TransferRecord {
    /// Rises with each change. The highest wins.
    version: u64,
    count: u8,
    unproven: u8,
    /// An age and not a time, so that clocks need not agree.
    age_ms: u32,
    /// What was left of the pause for health at the last transfer.
    wait_ms: u32,
}

#[derive(Default)]
pub(super) struct TransferPause {
    record: TransferRecord,
    /// When `record` had its age.
    as_of: Instant,
}

impl TransferPause {
    fn current(&self, now: Instant) -> TransferRecord {
        let age_ms = self.record.age_ms.saturating_add(millis(now.since(self.as_of)));
        if age_ms >= millis(FORGOTTEN_AFTER) {
            return TransferRecord { version: self.record.version, ..TransferRecord::default() };
        }
        TransferRecord { age_ms, ..self.record }
    }

    pub(super) fn to_share(&self, now: Instant) -> Option<TransferRecord> {
        (self.record.version > 0).then(|| self.current(now))
    }

    pub(super) fn merge(&mut self, received_at: Instant, theirs: TransferRecord) {
        if theirs.version > self.record.version {
            *self = Self { record: theirs, as_of: received_at };
        }
    }

    fn change(&mut self, now: Instant, change: impl FnOnce(&mut TransferRecord)) {
        *self = Self { record: self.current(now), as_of: now };
        self.record.version = self.record.version.saturating_add(1);
        change(&mut self.record);
    }

    pub(super) fn note_transfer(&mut self, now: Instant, is_unproven: bool) {
        self.change(now, |record| {
            record.count = record.count.saturating_add(1);
            record.wait_ms = record.wait_ms.saturating_sub(std::mem::take(&mut record.age_ms));
            if is_unproven {
                record.unproven = record.unproven.saturating_add(1);
                record.wait_ms =
                    millis(HEALTH_PAUSES[usize::from(record.unproven).min(HEALTH_PAUSES.len() - 1)]);
            }
        });
    }

    pub(super) fn note_proven(&mut self, now: Instant) {
        self.change(now, |record| {
            record.unproven = record.unproven.saturating_sub(1);
            record.wait_ms = 0;
        });
    }

    pub(super) fn allows_health_transfer(&self, now: Instant) -> bool {
        let record = self.current(now);
        record.age_ms >= record.wait_ms
    }

    pub(super) fn allows_zone_transfer(&self, now: Instant) -> bool {
        let TransferRecord { count, age_ms, wait_ms, .. } = self.current(now);
        count == 0 || age_ms >= wait_ms.max(millis(ZONE_PAUSE) << count.min(DOUBLINGS_MAX))
    }
}
