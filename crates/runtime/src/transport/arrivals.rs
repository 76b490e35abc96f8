//! Watches the bytes of an incoming connection, so that a large message on a slow link does not look like silence.

use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// Between two reports on one message. It is well below any usual election timeout.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
/// HTTP/2's pings go on even if the peer's core has stopped, so a few bytes prove nothing.
const REPORT_BYTES_MIN: usize = 1 << 10;

/// What has arrived on one connection.
#[derive(Default)]
pub(super) struct Arrivals(Mutex<ArrivalState>);

#[derive(Default)]
struct ArrivalState {
    total_bytes: u64,
    /// What has come since the latest whole frame or report.
    partial: Option<Partial>,
    on_progress: Option<Box<dyn Fn() + Send>>,
}

struct Partial {
    since: Instant,
    bytes: usize,
}

impl Arrivals {
    /// Has `on_progress` called now and then while a frame is incomplete and growing.
    pub(super) fn report_to(&self, on_progress: impl Fn() + Send + 'static) {
        self.lock().on_progress = Some(Box::new(on_progress));
    }

    pub(super) fn note_bytes(&self, now: Instant, bytes: usize) {
        let mut state = self.lock();
        state.total_bytes += bytes as u64;
        let partial = state.partial.get_or_insert(Partial { since: now, bytes: 0 });
        partial.bytes += bytes;
        if partial.bytes >= REPORT_BYTES_MIN && now.duration_since(partial.since) >= REPORT_INTERVAL {
            *partial = Partial { since: now, bytes: 0 };
            if let Some(on_progress) = &state.on_progress {
                on_progress();
            }
        }
    }

    pub(super) fn note_frame(&self) {
        self.lock().partial = None;
    }

    pub(super) fn total_bytes(&self) -> u64 {
        self.lock().total_bytes
    }

    fn lock(&self) -> MutexGuard<'_, ArrivalState> {
        self.0.lock()
    }
}

impl std::fmt::Debug for Arrivals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Arrivals").field(&self.total_bytes()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn reports(bytes: usize, completes_frames: bool) -> usize {
        let arrivals = Arrivals::default();
        let (report, reports) = mpsc::channel();
        arrivals.report_to(move || report.send(()).unwrap());
        let start = Instant::now();
        for step in 0..=20 {
            arrivals.note_bytes(start + REPORT_INTERVAL / 2 * step, bytes);
            if completes_frames {
                arrivals.note_frame();
            }
        }
        reports.try_iter().count()
    }

    #[test]
    fn only_a_frame_that_keeps_growing_is_reported() {
        assert_eq!(reports(1400, false), 10);
        assert_eq!(reports(1400, true), 0, "the messages speak for themselves");
        assert_eq!(reports(17, false), 0, "pings");
    }
}
