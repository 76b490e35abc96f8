//! Runs the archiver of `kuberaft-backup` against real members and a real store, and turns its events into notices and metrics.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use kuberaft_backup::{ArchiveSchedule, Archiver, ArchiverEvent, Keyring, RestorableWindow};
use kuberaft_client::client::Endpoint;
use kuberaft_client::types::{ClusterId, LogIndex};
use kuberaft_core::bulletin::ArchiveId;
use kuberaft_core::wall_time::CLOCK_TOLERANCE;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::archive_metrics::ArchiveMetrics;
use crate::connection::Reconnect;
use crate::error::ArchiveRunError;
use crate::members::Members;
use crate::observer::{ArchiveNotice, ArchiveObserver};
use crate::runtime::SystemClock;
use crate::shelf::Shelf;
use crate::store::ShelfStore;
use crate::store_client::Retrying;

/// The least time between two progress reports, however short the interval is.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// A failure that persists is logged again after this time.
const REPEAT_AFTER: Duration = Duration::from_mins(1);
const REMEMBERED_FAILURES: usize = 32;

/// What is archived where, and how often.
pub struct ArchiverSettings {
    /// The place for the base backups and the log. It must exist.
    pub shelf: Shelf,
    /// Intervals and retention.
    pub schedule: ArchiveSchedule,
    /// Encrypts what is written, and decrypts what is read back.
    pub keyring: Keyring,
    /// The members to follow, one after the other.
    pub endpoints: Vec<Endpoint>,
    /// How they are reached.
    pub reconnect: Reconnect,
    /// Receives the failures that are retried, among other notices.
    pub observer: Arc<dyn ArchiveObserver>,
}

/// Archives a cluster until `stop` completes, and then stores its last writes.
///
/// # Errors
/// The store's settings are wrong, or the last writes are not known to be restorable.
pub async fn run_archiver(
    settings: ArchiverSettings,
    metrics: &ArchiveMetrics,
    stop: LocalBoxFuture<'_, ()>,
) -> Result<(), ArchiveRunError> {
    let settings = Arc::new(settings);
    let store =
        ShelfStore::open_with(&settings.shelf, &settings.keyring, &*settings.observer, Retrying::Briefly)?;
    settings.shelf.remove_leftovers();
    let members = Members::new(Arc::clone(&settings));
    let reporter = RefCell::new(Reporter {
        members: members.clone(),
        settings: Arc::clone(&settings),
        logged: Vec::new(),
        archive_id: archive_id(&settings.shelf),
        stored: LogIndex(0),
        assessed: None,
        sending: None,
        skew_logged_at: None,
    });
    let archiver = Archiver {
        store: &store,
        source: &members,
        clock: &SystemClock(Instant::now()),
        schedule: settings.schedule,
        report: &|event| {
            metrics.record(event);
            reporter.borrow_mut().take(event);
        },
        bug: None,
    };
    Ok(archiver.run(stop).await?)
}

/// Returns the number by which the members tell this archive from others of their cluster.
fn archive_id(shelf: &Shelf) -> ArchiveId {
    let place = match shelf {
        Shelf::Folder(folder) => folder.canonicalize().unwrap_or_else(|_| folder.clone()),
        Shelf::Bucket(bucket) => bucket.place(),
    };
    ArchiveId::of(place.as_os_str().as_encoded_bytes())
}

/// Passes events on to the log and to the members, at a rate that suits each.
struct Reporter {
    members: Members,
    settings: Arc<ArchiverSettings>,
    archive_id: ArchiveId,
    /// The entry after which it would continue.
    stored: LogIndex,
    /// Recent failures, and when they were logged.
    logged: Vec<(String, Instant)>,
    skew_logged_at: Option<Instant>,
    /// The window, and whether it is current.
    assessed: Option<(ClusterId, Option<RestorableWindow>, bool)>,
    /// The latest progress report, which may still be on its way.
    sending: Option<JoinHandle<()>>,
}

impl Reporter {
    fn take(&mut self, event: ArchiverEvent<'_>) {
        self.stored = match event {
            ArchiverEvent::Archiving { next, .. } => next.prev(),
            ArchiverEvent::Stored { last, .. } => last,
            _ => self.stored,
        };
        match event {
            ArchiverEvent::Assessed { cluster_id, window, is_current } => {
                self.assessed = Some((cluster_id, window, is_current));
            }
            ArchiverEvent::CaughtUp { member, clock_offset_micros } => {
                self.report_progress(member);
                let is_skewed = Duration::from_micros(clock_offset_micros.unsigned_abs()) > CLOCK_TOLERANCE;
                if is_skewed && self.skew_logged_at.is_none_or(|at| at.elapsed() >= REPEAT_AFTER) {
                    self.skew_logged_at = Some(Instant::now());
                    self.settings
                        .observer
                        .notice(ArchiveNotice::ClockSkew { ahead_seconds: clock_offset_micros / 1_000_000 });
                }
            }
            ArchiverEvent::Retrying(error) if self.is_repeated(&error.to_string()) => {}
            event => self
                .settings
                .observer
                .notice(ArchiveNotice::Archiver { to: &self.settings.shelf.place(), event }),
        }
    }

    fn is_repeated(&mut self, line: &str) -> bool {
        // The name of a temporary file has the time, and differs at each attempt. A port is shorter.
        let line: String =
            line.split_inclusive(|c: char| !c.is_ascii_digit()).filter(|part| part.len() <= 6).collect();
        self.logged.retain(|(_, at)| at.elapsed() < REPEAT_AFTER);
        let is_repeated =
            self.logged.len() >= REMEMBERED_FAILURES || self.logged.iter().any(|(logged, _)| *logged == line);
        if !is_repeated {
            self.logged.push((line, Instant::now()));
        }
        is_repeated
    }

    /// Reports what can be restored to a member, and from where the members must keep their log. Archiving does not wait for
    /// that, and the next report makes up for one that is lost.
    fn report_progress(&mut self, member: usize) {
        let is_idle = self.sending.as_ref().is_none_or(JoinHandle::is_finished);
        let Some((cluster_id, window, is_current)) = self.assessed.filter(|_| is_idle) else { return };
        let progress = serde_json::json!({
            "cluster_id": cluster_id,
            "archive_id": self.archive_id,
            "stored_index": self.stored,
            "last_index": window.map_or_default(|window| window.last_index),
            "base_time_ms": window.filter(|_| is_current).map(|window| window.base_taken.unix_ms()),
            "interval_ms": u64::try_from(self.settings.schedule.interval.as_millis()).unwrap_or(u64::MAX),
        });
        let members = self.members.clone();
        self.sending = Some(tokio::spawn(async move {
            if let Ok(access) = members.access(member) {
                access.report(&access.endpoints[0], "/v1/archive/progress", &progress).await;
            }
            sleep(REPORT_PAUSE).await;
        }));
    }
}
