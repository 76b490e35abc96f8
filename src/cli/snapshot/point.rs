//! The flags that choose a state of an archive.

use std::path::Path;

use clap::{Args, value_parser};
use jiff::Timestamp;
use kuberaft_archiver::internal::{Restorable, RestorePoint};
use kuberaft_backup::internal::Keyring;

use super::super::CliError;
use super::super::client::block_on;
use super::keys::KeyFlags;
use super::notices::StderrObserver;
use crate::kv::View;
use crate::replica::archive::ReplayGoal;
use crate::types::{ClusterId, Revision};

/// The flags that choose a state of an archive.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct PointFlags {
    /// Stop at this revision [default: the end of the archive]
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..), help_heading = "Archive")]
    to_revision: Option<u64>,

    /// Stop at this time, such as 2026-01-31T12:00:00Z; later writes are discarded
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "to_revision", help_heading = "Archive")]
    to_time: Option<u64>,

    /// The cluster to read, if the location holds backups of several clusters
    #[arg(long, value_name = "ID", help_heading = "Archive")]
    cluster: Option<ClusterId>,

    #[command(flatten)]
    pub(super) keys: KeyFlags,
}

fn parse_time(text: &str) -> Result<u64, String> {
    // Also as `snapshot list` prints it.
    let time = text.trim().replace(" UTC", "Z").parse::<Timestamp>().ok();
    let unix_ms = time.and_then(|time| u64::try_from(time.as_millisecond()).ok());
    unix_ms.ok_or_else(|| {
        "expected a date, a time and a time zone, such as 2026-01-31T12:00:00Z or 2026-01-31T13:00:00+01:00".into()
    })
}

impl PointFlags {
    fn point(&self) -> RestorePoint {
        let revision = self.to_revision.map(|revision| ReplayGoal::Revision(Revision(revision)));
        let goal = revision.or(self.to_time.map(ReplayGoal::Time)).unwrap_or(ReplayGoal::End);
        RestorePoint { goal, cluster: self.cluster }
    }

    /// Whether a flag was given that only an archive can satisfy.
    pub(in crate::cli) fn is_given(&self) -> bool {
        self.point().needs_archive()
    }

    /// Returns the chosen state of the backup or archive at `path`.
    pub(in crate::cli) fn view(&self, path: &Path) -> Result<View, CliError> {
        let keyring = self.keys.read()?;
        Ok(self.find(path, &keyring)?.into_view(&keyring, &StderrObserver)?)
    }

    pub(super) fn find(&self, path: &Path, keyring: &Keyring) -> Result<Restorable, CliError> {
        block_on(async { Ok(self.point().find(path, keyring, &StderrObserver).await?) })
    }
}
