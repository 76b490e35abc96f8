//! Whether this member's clients make stale reads, and so should see each commit at once.
//!
//! A follower otherwise learns of a commit with the next append or heartbeat, which saves a message for each lone write.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const REMEMBERED: Duration = Duration::from_mins(1);

/// When the last stale read was served. The service notes that, and the transport tells the leader. Clones share it.
#[derive(Clone, Default)]
pub struct StaleReaders(Arc<Mutex<Option<Instant>>>);

impl StaleReaders {
    /// Notes a stale read, and returns whether it is the first for a while.
    #[must_use]
    pub fn note_read(&self) -> bool {
        let before = self.0.lock().replace(Instant::now());
        !is_recent(before)
    }

    pub(crate) fn exist(&self) -> bool {
        is_recent(*self.0.lock())
    }
}

fn is_recent(read: Option<Instant>) -> bool {
    read.is_some_and(|read| read.elapsed() <= REMEMBERED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn they_exist_for_a_while_after_each_stale_read() {
        let readers = StaleReaders::default();
        for _ in 0..2 {
            assert!(!readers.exist());
            assert!(readers.note_read() && !readers.note_read());
            tokio::time::advance(REMEMBERED).await;
            assert!(readers.exist());
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }
}
