//! The progress bars and notices of the commands that read and write backups.

use std::io::{IsTerminal, stderr};
use std::sync::Arc;

use indicatif::ProgressBar;
use kuberaft_archiver::internal::{
    ArchiveNotice, ArchiveObserver, ByteProgress, ReplayProgress, TransferKind,
};
use kuberaft_backup::internal::Shortfall;

use super::super::output::utc;
use super::super::progress::{self, ProgressLine, ProgressUnit};
use crate::service::ServiceSettings;
use crate::types::Revision;

/// Shows everything on standard error.
pub(super) struct StderrObserver;

impl ArchiveObserver for StderrObserver {
    fn notice(&self, notice: ArchiveNotice<'_>) {
        match notice {
            ArchiveNotice::Converting(snapshot) => {
                if let Some(warning) = &snapshot.history_warning {
                    note!("warning: {warning}");
                }
                if let Some(keys) = snapshot.long_keys(ServiceSettings::default().key_bytes_max) {
                    note!(
                        "warning: these keys are longer than the default --key-bytes-max of `kuberaft serve`:{keys}"
                    );
                }
            }
            ArchiveNotice::Shortfall(Shortfall::Skipped(goal)) => {
                note!(
                    "warning: one entry took the store past revision {goal}, so the replay stops before it"
                );
            }
            ArchiveNotice::Shortfall(Shortfall::EndsAt(unix_ms)) => {
                let end = utc(unix_ms);
                note!(
                    "warning: the archive ends at {end}: nothing was written after that, or the archiver did not run"
                );
            }
            ArchiveNotice::Replayed { revision, unix_ms } => {
                let time = utc(unix_ms);
                note!("replayed the archive to revision {revision}, at {time} or within a second after it");
            }
            ArchiveNotice::PartsRemain { url, reason } => {
                note!("parts of an unfinished backup remain in {url}: {reason}");
            }
            ArchiveNotice::Archiving { cluster_id, to, next } => {
                note!("archiving cluster {cluster_id} to {}, from entry {next}", to.display());
            }
            ArchiveNotice::Retrying(error) => note!("warning: {error}; trying again"),
            ArchiveNotice::Gap { first, last } => {
                note!(
                    "warning: the archive has a gap, entries {first} to {last}; raise the members' --log-retention-bytes"
                );
            }
            ArchiveNotice::NotCaughtUp { endpoint, error } => {
                note!("warning: the latest writes may be missing from the archive: {endpoint}: {error}");
            }
            ArchiveNotice::BaseSaved { path, revision } => {
                note!("saved the base backup {}, at revision {revision}", path.display());
            }
            ArchiveNotice::BaseFailed(error) => note!("warning: the base backup failed: {error}; retrying"),
            ArchiveNotice::NotPruned(error) => note!("warning: cannot remove old objects: {error}"),
        }
    }

    fn wants_size(&self) -> bool {
        // Only a progress bar needs it.
        stderr().is_terminal()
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
