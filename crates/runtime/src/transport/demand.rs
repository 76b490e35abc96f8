//! Whether this member's clients need to see each commit at once.
//!
//! A follower otherwise learns of a commit with the next append or heartbeat, which saves a message for each lone write.

use std::time::Duration;

use tokio::time::Instant;

use crate::metrics::Metrics;

/// For so long after a stale read, the leader tells this member of each commit.
pub const STALE_READS_REMEMBERED: Duration = Duration::from_mins(1);

/// What one stream to a peer knows of this member's clients.
#[derive(Default)]
pub(super) struct CommitDemand {
    stale_reads: u64,
    last_stale_read: Option<Instant>,
}

impl CommitDemand {
    pub(super) fn exists(&mut self, metrics: &Metrics) -> bool {
        let stale_reads = metrics.kv_stale_reads_total.get();
        if std::mem::replace(&mut self.stale_reads, stale_reads) != stale_reads {
            self.last_stale_read = Some(Instant::now());
        }
        self.last_stale_read.take_if(|at| at.elapsed() > STALE_READS_REMEMBERED);
        self.last_stale_read.is_some() || metrics.kv_watchers.get() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_lasts_for_a_while_after_each_stale_read() {
        let (metrics, mut demand) = (Metrics::new(), CommitDemand::default());
        for _ in 0..2 {
            assert!(!demand.exists(&metrics));
            metrics.kv_stale_reads_total.inc();
            assert!(demand.exists(&metrics));
            tokio::time::advance(STALE_READS_REMEMBERED).await;
            assert!(demand.exists(&metrics));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }
}
