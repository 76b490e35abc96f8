//! The progress bars and notices of the commands that read and write backups.

use std::path::Path;
use std::sync::Arc;

use indicatif::{HumanBytes, ProgressBar};
use kuberaft_archiver::{
    ArchiveNotice, ArchiveObserver, ByteProgress, ReplayProgress, RetryReporter, TransferKind,
};
use kuberaft_backup::{ArchiverEvent, Backup, RestoreNotice, rfc3339};
use kuberaft_node::service::ServiceSettings;
use kuberaft_types::Revision;

use super::super::client::warn_of_silence;
use super::super::output::utc;
use super::super::progress::{self, ProgressLine, ProgressUnit};

/// Shows everything on standard error.
pub(super) struct StderrObserver;

impl ArchiveObserver for StderrObserver {
    fn notice(&self, notice: ArchiveNotice<'_>) {
        match notice {
            ArchiveNotice::Converting(snapshot) => {
                for warning in snapshot.history_warning.iter().chain(&snapshot.log_warnings) {
                    note!("warning: {warning}");
                }
                if let Some(keys) = snapshot.long_keys(ServiceSettings::default().key_bytes_max) {
                    note!(
                        "warning: these keys are longer than the default --key-bytes-max of `kuberaft serve`:{keys}"
                    );
                }
            }
            ArchiveNotice::Restore(notice) => show_restore(notice),
            ArchiveNotice::Replayed { revision, made: Some(made), .. } => {
                note!("replayed the archive to revision {revision}, made at {}", rfc3339(made));
            }
            ArchiveNotice::Replayed { revision, made: None, unix_ms } => {
                let time = utc(unix_ms);
                note!("replayed the archive to revision {revision}, which a member had by about {time}");
            }
            ArchiveNotice::NewestUnreadable => note!(
                "the newest backup cannot be read. To do without its writes, pass --accept-end or name an older backup"
            ),
            ArchiveNotice::TracedFrom(base) => {
                note!(
                    "note: this history is complete from revision {}, at {}",
                    base.revision,
                    utc(base.taken_unix_ms)
                );
            }
            ArchiveNotice::Silent { endpoint, waited } => {
                warn_of_silence(&endpoint.address.to_string(), waited);
            }
            ArchiveNotice::PartsRemain { url, reason } => {
                note!("parts of an unfinished backup remain in {url}: {reason}");
            }
            ArchiveNotice::BasesKept(count) => note!(
                "warning: {count} of the expired backups stay, because the archived log in the same place builds on them; \
                 `kuberaft archive --keep-for` removes them"
            ),
            ArchiveNotice::Archiver { to, event } => show_archiver(to, event),
            ArchiveNotice::ClockSkew { ahead_seconds } => {
                let side = if ahead_seconds > 0 { "ahead of" } else { "behind" };
                let seconds = ahead_seconds.unsigned_abs();
                note!(
                    "warning: a member's clock is {seconds} s {side} this machine's; restores by time may be refused for this period"
                );
            }
        }
    }

    fn retry_reporter(&self) -> RetryReporter {
        |url, reason, patience| {
            note!("warning: {url} is unavailable: {reason}; retrying for up to {} s", patience.as_secs());
        }
    }

    fn transfer(&self, kind: TransferKind<'_>) -> Arc<dyn ByteProgress> {
        Arc::new(TransferBar(match kind {
            TransferKind::Saving { is_sized } => progress::bar("Saving", ProgressUnit::Bytes, is_sized),
            TransferKind::Downloading => progress::bar("Downloading", ProgressUnit::Bytes, true),
            TransferKind::Reading(path) => progress::file_bar("Reading", path),
        }))
    }

    fn replay(&self, objects: usize) -> Box<dyn ReplayProgress> {
        let bar = progress::bar("Replaying", ProgressUnit::Items("log objects"), true);
        bar.set_length(objects as u64);
        Box::new(ReplayBar { bar, line: ProgressLine::new(), objects })
    }
}

fn show_restore(notice: RestoreNotice<'_>) {
    match notice {
        RestoreNotice::Bypassed(failure) => note!("warning: {failure}; the restore did without it"),
        RestoreNotice::Skipped(goal) => {
            note!("warning: one entry took the store past revision {goal}, so the replay stops before it");
        }
        RestoreNotice::StoppedShort => {
            note!("warning: the archive ends or breaks before the target, so later writes may be missing");
        }
        RestoreNotice::Abandoned { timeline, current } => {
            note!(
                "note: this state is from timeline {timeline}; the cluster was later put back, and is now in timeline {current}"
            );
        }
        RestoreNotice::DoubtfulClock => {
            note!(
                "warning: the clocks of the cluster and the archiver disagreed at that time; the restore goes by the cluster's"
            );
        }
        RestoreNotice::BeyondLog(name) => note!("note: the backup {name} is newer than the archived log"),
        RestoreNotice::Progress { .. } => {}
    }
}

fn show_archiver(to: &Path, event: ArchiverEvent<'_>) {
    match event {
        ArchiverEvent::Archiving { cluster_id, timeline, next } => {
            note!(
                "archiving cluster {cluster_id} to {}, from entry {next} of timeline {timeline}",
                to.display()
            );
        }
        ArchiverEvent::Retrying(error) => note!("warning: {error}; trying again"),
        ArchiverEvent::Gap { first, last } => {
            note!(
                "warning: the archive has a gap, entries {first} to {last}, because no member has kept them. It continues with a new base backup"
            );
        }
        ArchiverEvent::RolledBack { abandoned, shared } => {
            let lost = if shared > Revision(0) {
                format!("Writes after revision {shared}")
            } else {
                "Writes".to_owned()
            };
            note!(
                "warning: the cluster's log does not continue the archive: it was rolled back to an earlier state, or is a copy. \
                 {lost} may be lost to it, and can be restored with --timeline {abandoned}. A new timeline begins"
            );
        }
        ArchiverEvent::Damaged(failure) => {
            note!("warning: an object of the archive cannot be used: {failure}");
        }
        ArchiverEvent::Lost { first, count } => {
            note!(
                "warning: objects have vanished from the archive: {count}, beginning with {}",
                first.display()
            );
        }
        ArchiverEvent::BaseSaved(about) => {
            note!(
                "saved the base backup {}, at revision {}",
                to.join(Backup::name_of(about)).display(),
                about.revision
            );
        }
        ArchiverEvent::HeartbeatsStay(failure) => {
            note!("warning: old heartbeat objects stay in the archive: {failure}");
        }
        ArchiverEvent::Shortened { from, budget_bytes } => {
            // Rounded up like the metric, so that the second itself can be restored.
            let from = utc((from.unix_ms() + 1).next_multiple_of(1_000));
            note!(
                "removed the oldest states to keep the archive within {}; it now reaches back to {from}",
                HumanBytes(budget_bytes)
            );
        }
        ArchiverEvent::OtherClusterEvicted { cluster_id, is_gone, budget_bytes } => {
            let which = if is_gone { "last" } else { "oldest" };
            note!(
                "removed the {which} files of another cluster, {cluster_id}, to keep the archive within {}",
                HumanBytes(budget_bytes)
            );
        }
        ArchiverEvent::Stored { .. } | ArchiverEvent::CaughtUp { .. } | ArchiverEvent::Assessed { .. } => {}
    }
}

struct TransferBar(ProgressBar);

impl ByteProgress for TransferBar {
    fn set_total(&self, bytes: u64) {
        self.0.set_length(bytes);
    }

    fn advance(&self, bytes: u64) {
        self.0.inc(bytes);
    }
}

/// A bar on a terminal, and otherwise a line from time to time.
struct ReplayBar {
    bar: ProgressBar,
    line: ProgressLine,
    objects: usize,
}

impl ReplayProgress for ReplayBar {
    fn reached(&mut self, done: usize, revision: Revision) {
        self.bar.set_position(done as u64);
        if self.bar.is_hidden() {
            self.line.waiting_for(&format!(
                "object {} of {}, at revision {revision}",
                done + 1,
                self.objects
            ));
        }
    }

    fn finish(&mut self) {
        self.line.clear();
    }
}
