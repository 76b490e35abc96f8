//! Takes the base backups of an archive, and removes what has expired afterwards.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::archive_metrics::ArchiveMetrics;
use crate::archiver::ArchiverSettings;
use crate::backup::{ArchiveWindow, BaseBackup, BaseSchedule, Keyring, LogObject};
use crate::error::{ArchiverError, ReadError};
use crate::log_shelf::LogShelf;
use crate::observer::ArchiveNotice;
use crate::runtime::{block_on, unix_ms};
use crate::save::{Saved, download, finish};
use crate::shelf::Shelf;
use crate::sink::SnapshotSink;
use crate::source;
use crate::types::ClusterId;

/// The least time between two attempts. Backups of the same second would also have the same name.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(5);

/// Takes base backups on a thread of their own, so that the log keeps flowing.
pub(crate) struct Bases {
    settings: Arc<ArchiverSettings>,
    metrics: Arc<ArchiveMetrics>,
    pub(crate) schedule: BaseSchedule,
    running: Option<JoinHandle<Result<BaseBackup, ArchiverError>>>,
    attempted_at: Option<Instant>,
}

impl Bases {
    /// Finds the newest base of a cluster, and whether `objects` continue it.
    pub(crate) async fn resume(
        settings: &Arc<ArchiverSettings>,
        metrics: &Arc<ArchiveMetrics>,
        cluster_id: ClusterId,
        objects: &[LogObject],
    ) -> Result<Self, ReadError> {
        let ArchiverSettings { shelf, keyring, .. } = &**settings;
        let newest = match shelf.backups().await?.into_iter().find(|backup| backup.is_of(cluster_id)) {
            Some(backup) => {
                Some(BaseBackup::new(&source::about(&shelf.join(&backup.name), keyring)?, backup.bytes))
            }
            None => None,
        };
        Ok(Self {
            settings: Arc::clone(settings),
            metrics: Arc::clone(metrics),
            schedule: BaseSchedule::resume(newest, objects),
            running: None,
            attempted_at: None,
        })
    }

    /// Collects a backup that has finished, and starts one that is due.
    pub(crate) fn advance(&mut self) {
        match self.running.take_if(|running| running.is_finished()).map(JoinHandle::join) {
            Some(Ok(Ok(base))) => self.schedule.replace_base(base),
            Some(Ok(Err(error))) => {
                self.metrics.count_error();
                self.settings.observer.notice(ArchiveNotice::BaseFailed(&error));
            }
            Some(Err(panic)) => std::panic::resume_unwind(panic),
            None => {}
        }
        self.metrics.set_base(self.schedule.usable().map(|base| base.taken_unix_ms));
        if self.schedule.is_due(self.settings.base_interval, unix_ms())
            && self.running.is_none()
            && self.attempted_at.is_none_or(|at| at.elapsed() >= ATTEMPT_INTERVAL)
        {
            let (settings, metrics) = (Arc::clone(&self.settings), Arc::clone(&self.metrics));
            self.running = Some(thread::spawn(move || block_on(take(&settings, &metrics))));
            self.attempted_at = Some(Instant::now());
        }
    }
}

async fn take(settings: &ArchiverSettings, metrics: &ArchiveMetrics) -> Result<BaseBackup, ArchiverError> {
    let ArchiverSettings { shelf, keyring, observer, .. } = settings;
    let mut sink = SnapshotSink::on(shelf)?;
    if let Err(error) = download(&settings.access()?, &mut sink, keyring, &**observer).await {
        sink.abort(&**observer).await;
        return Err(error.into());
    }
    let Saved { path, about, bytes, .. } = finish(None, Some(shelf), sink, keyring, &**observer).await?;
    observer.notice(ArchiveNotice::BaseSaved { path: &path, revision: about.revision });
    if let Some(keep_for) = settings.keep_for
        && let Err(error) = prune(shelf, keyring, about.cluster_id, keep_for).await
    {
        metrics.count_error();
        observer.notice(ArchiveNotice::NotPruned(&error));
    }
    Ok(BaseBackup::new(&about, bytes))
}

/// Removes all that precedes the [`ArchiveWindow`].
async fn prune(
    shelf: &Shelf,
    keyring: &Keyring,
    cluster_id: ClusterId,
    keep_for: Duration,
) -> Result<(), ArchiverError> {
    let now_unix_ms = unix_ms();
    let backups = shelf.backups().await?;
    let Some(window) = ArchiveWindow::of(&backups, cluster_id, keep_for, now_unix_ms) else { return Ok(()) };
    let index = source::about(&shelf.join(&window.first_base.name), keyring)?.position.index;
    for backup in window.expired {
        shelf.remove(&backup.name).await?;
    }
    let log = LogShelf::open(shelf, cluster_id, keyring)?;
    for object in log.list().await?.into_iter().filter(|object| object.is_covered_by(index)) {
        log.remove(object).await?;
    }
    Ok(())
}
