//! Finds a member whose record of elections is up to date.

use std::collections::BTreeSet;
use std::time::Duration;

use kuberaft_client::client::internal::{ElectionsReport, elections};
use kuberaft_client::client::{ClientError, ClusterClient};
use tokio::time::{Instant, sleep, timeout};

use crate::cli::CliError;
use crate::cli::client::ClientFlags;
use crate::cli::outcome::Outcome;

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

    /// Asks one member. During an upgrade, it passes over those that lack the route.
    async fn ask(&mut self) -> Result<ElectionsReport, CliError> {
        let (endpoints, mut old) = (self.flags.endpoints.all()?, BTreeSet::new());
        for _ in &endpoints {
            match elections(&mut self.cluster).await {
                Err(ClientError::Problem(problem)) if problem.status == 404 => {
                    old.insert(self.cluster.endpoint().to_owned());
                    self.move_on()?;
                }
                result => return result.map_err(|error| self.flags.explain(&error)),
            }
        }
        // The client passes over a member that is down, so an old one has responded in its place.
        let addresses = endpoints.iter().map(|endpoint| endpoint.address.to_string());
        let silent: Vec<_> = addresses.filter(|address| !old.contains(address)).collect();
        Err(if silent.is_empty() {
            CliError::Failed(format!(
                "the members at {} are too old for this command; their /metrics may have the record, as kuberaft_election_*",
                self.flags.endpoints.names()
            ))
        } else {
            let why = format!(
                "no response from {}, and the other members are too old for this command",
                silent.join(", ")
            );
            CliError::Detailed(Outcome::Unavailable, why)
        })
    }

    fn move_on(&mut self) -> Result<(), CliError> {
        self.first += 1;
        self.cluster = self.flags.cluster_from(self.first)?;
        Ok(())
    }
}
