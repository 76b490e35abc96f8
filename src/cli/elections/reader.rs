//! Finds a member whose record of elections is up to date.

use std::time::Duration;

use kuberaft_client::client::ClusterClient;
use kuberaft_client::client::internal::{ElectionsReport, elections};
use tokio::time::{Instant, sleep, timeout};

use crate::cli::CliError;
use crate::cli::client::ClientFlags;

/// An ordinary election is over by then, and its winner waits no longer for the others' accounts of it.
const PENDING_MAX: Duration = Duration::from_secs(3);
const PENDING_INTERVAL: Duration = Duration::from_millis(50);
/// A member whose record is pending for so long may be cut off from a leader that the others have.
const MEMBER_PATIENCE: Duration = Duration::from_secs(1);

pub(super) struct RecordReader<'a> {
    flags: &'a ClientFlags,
    cluster: ClusterClient,
    /// The endpoint at which `cluster` began.
    first: usize,
}

impl<'a> RecordReader<'a> {
    pub(super) fn new(flags: &'a ClientFlags) -> Result<Self, CliError> {
        Ok(Self { flags, cluster: flags.cluster()?, first: 0 })
    }

    /// Returns the record. It is still pending if no member had a complete one within [`PENDING_MAX`].
    pub(super) async fn read(&mut self) -> Result<ElectionsReport, CliError> {
        let mut record = self.ask().await?;
        // Without a leader, what is known so far is worth more than an error.
        let _ = timeout(PENDING_MAX, self.complete(&mut record)).await;
        Ok(record)
    }

    async fn complete(&mut self, record: &mut ElectionsReport) -> Result<(), CliError> {
        let latest_term = |record: &ElectionsReport| record.elections.last().map(|election| election.term);
        let mut asked_since = Instant::now();
        while record.pending {
            sleep(PENDING_INTERVAL).await;
            if asked_since.elapsed() >= MEMBER_PATIENCE {
                self.move_on()?;
                asked_since = Instant::now();
            }
            let next = self.ask().await?;
            if !next.pending || latest_term(&next) >= latest_term(record) {
                *record = next;
            }
        }
        Ok(())
    }

    async fn ask(&mut self) -> Result<ElectionsReport, CliError> {
        elections(&mut self.cluster).await.map_err(|error| self.flags.explain(&error))
    }

    fn move_on(&mut self) -> Result<(), CliError> {
        self.first += 1;
        self.cluster = self.flags.cluster_from(self.first)?;
        Ok(())
    }
}
