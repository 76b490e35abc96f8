//! The base backups of an archive: when the next one is taken, and what is removed afterwards.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::super::CliError;
use super::super::client::block_on;
use super::archive_metrics::ArchiveMetrics;
use super::archiver::ArchiveFlags;
use super::keyring::Keyring;
use super::log_objects::{LogObject, LogShelf, chain};
use super::save::save_to;
use super::shelf::Shelf;
use super::source;
use crate::driver::unix_ms;
use crate::replica::snapshot::file::About;
use crate::types::{ClusterId, LogIndex};

/// A log of this size is replayed quickly, however small its base is.
const LOG_BYTES_MIN: u64 = 64 << 20;
/// The least time between two attempts. Backups of the same second would also have the same name.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(5);

/// Takes base backups on a thread of their own, so that the log keeps flowing.
pub(super) struct Bases {
    flags: ArchiveFlags,
    keyring: Keyring,
    metrics: Arc<ArchiveMetrics>,
    /// The newest one, and its size.
    newest: Option<(About, u64)>,
    /// The log is continuous only after this entry, so a base must include it.
    required: LogIndex,
    /// Bytes of log since the newest one began.
    log_bytes: u64,
    running: Option<JoinHandle<Result<(About, u64), CliError>>>,
    attempted_at: Option<Instant>,
}

impl Bases {
    /// Finds the newest base of a cluster, and whether `objects` continue it.
    pub(super) async fn resume(
        flags: &ArchiveFlags,
        keyring: &Keyring,
        metrics: &Arc<ArchiveMetrics>,
        cluster_id: ClusterId,
        objects: &[LogObject],
    ) -> Result<Self, CliError> {
        let shelf = Shelf::at(&flags.to)?;
        let newest = match shelf.backups().await?.into_iter().find(|backup| backup.is_of(cluster_id)) {
            Some(backup) => Some((source::about(&shelf.join(&backup.name), keyring)?, backup.bytes)),
            None => None,
        };
        let index = newest.as_ref().map_or(LogIndex(0), |(about, _)| about.position.index);
        let chain = chain(objects, index);
        let end = objects.iter().map(|object| object.last).max().unwrap_or_default();
        let is_continued = chain.last().map_or(index, |object| object.last) >= end;
        Ok(Self {
            flags: flags.clone(),
            keyring: keyring.clone(),
            metrics: Arc::clone(metrics),
            newest,
            required: if is_continued { LogIndex(0) } else { end },
            log_bytes: chain.iter().map(|object| object.bytes).sum(),
            running: None,
            attempted_at: None,
        })
    }

    pub(super) fn newest_index(&self) -> Option<LogIndex> {
        self.newest.as_ref().map(|(about, _)| about.position.index)
    }

    pub(super) fn require_from(&mut self, index: LogIndex) {
        self.required = index;
    }

    pub(super) fn count_log(&mut self, bytes: u64) {
        self.log_bytes += bytes;
    }

    /// Collects a backup that has finished, and starts one that is due.
    pub(super) fn advance(&mut self) {
        match self.running.take_if(|running| running.is_finished()).map(JoinHandle::join) {
            Some(Ok(Ok(saved))) => (self.newest, self.log_bytes) = (Some(saved), 0),
            Some(Ok(Err(error))) => {
                self.metrics.count_error();
                note!("warning: the base backup failed: {error}; retrying");
            }
            Some(Err(panic)) => std::panic::resume_unwind(panic),
            None => {}
        }
        let usable = self.newest.as_ref().filter(|(about, _)| about.position.index >= self.required);
        self.metrics.set_base(usable.map(|(about, _)| about.taken_unix_ms));
        let is_due = usable.is_none_or(|(about, bytes)| {
            let age = Duration::from_millis(unix_ms().saturating_sub(about.taken_unix_ms));
            age >= self.flags.base_interval.0 || self.log_bytes > LOG_BYTES_MIN.max(*bytes)
        });
        if is_due
            && self.running.is_none()
            && self.attempted_at.is_none_or(|at| at.elapsed() >= ATTEMPT_INTERVAL)
        {
            let (flags, keyring, metrics) =
                (self.flags.clone(), self.keyring.clone(), Arc::clone(&self.metrics));
            self.running = Some(thread::spawn(move || block_on(take(&flags, &keyring, &metrics))));
            self.attempted_at = Some(Instant::now());
        }
    }
}

async fn take(
    flags: &ArchiveFlags,
    keyring: &Keyring,
    metrics: &ArchiveMetrics,
) -> Result<(About, u64), CliError> {
    let shelf = Shelf::at(&flags.to)?;
    let saved = save_to(&flags.client, &shelf, keyring).await?;
    note!("saved the base backup {}, at revision {}", saved.path.display(), saved.about.revision);
    if let Some(keep_for) = flags.keep_for
        && let Err(error) = prune(&shelf, keyring, saved.about.cluster_id, keep_for.0).await
    {
        metrics.count_error();
        note!("warning: cannot remove old objects: {error}");
    }
    Ok((saved.about, saved.bytes))
}

/// Keeps the newest base that is older than `keep_for`, because the window begins in its log. Removes all before it.
async fn prune(
    shelf: &Shelf,
    keyring: &Keyring,
    cluster_id: ClusterId,
    keep_for: Duration,
) -> Result<(), CliError> {
    let begin_ms = unix_ms().saturating_sub(u64::try_from(keep_for.as_millis()).unwrap_or(u64::MAX));
    let backups = shelf.backups().await?;
    let mut old = backups.iter().filter(|backup| backup.is_of(cluster_id) && backup.is_before(begin_ms));
    let Some(oldest_kept) = old.next() else { return Ok(()) };
    let index = source::about(&shelf.join(&oldest_kept.name), keyring)?.position.index;
    for backup in old {
        shelf.remove(&backup.name).await?;
    }
    let log = LogShelf::open(shelf, cluster_id, keyring)?;
    for object in log.list().await?.into_iter().filter(|object| object.last <= index) {
        log.remove(object).await?;
    }
    Ok(())
}
