//! The flags that choose a state of an archive.

use std::path::Path;

use clap::Args;
use kuberaft_archiver::{ReadError, StoredState};
use kuberaft_backup::{Keyring, RestoreGoal, RestorePoint};
use kuberaft_types::ClusterId;

use super::super::CliError;
use super::super::client::block_on;
use super::super::moment::{parse_revision_or_time, parse_time};
use super::keys::KeyFlags;
use super::notices::StderrObserver;

/// The flags that choose a state of an archive.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct PointFlags {
    /// Stop at this revision [default: the end of the archive]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision_or_time, help_heading = "Archive")]
    to_revision: Option<RestoreGoal>,

    /// Stop at this time, such as 2026-01-31T12:00:00Z or '10m ago'; later writes are discarded
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "to_revision", help_heading = "Archive")]
    to_time: Option<RestoreGoal>,

    #[command(flatten)]
    pub(in crate::cli) archive: ArchiveChoice,
}

/// The flags that choose one history among those in a place, and decrypt it.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct ArchiveChoice {
    /// Take the last state that can be read, if the archive ends or breaks before the target, or a newer backup is unreadable
    #[arg(long, help_heading = "Archive")]
    accept_end: bool,

    /// The cluster to read, if the location holds backups of several clusters
    #[arg(long, value_name = "ID", help_heading = "Archive")]
    cluster: Option<ClusterId>,

    /// The timeline to read, if the cluster was put back to an earlier state [default: the one that was current at the target]
    #[arg(long, value_name = "NUMBER", help_heading = "Archive")]
    timeline: Option<u32>,

    #[command(flatten)]
    pub(in crate::cli) keys: KeyFlags,
}

impl PointFlags {
    pub(in crate::cli) fn point(&self) -> RestorePoint {
        let goal = self.to_revision.or(self.to_time).unwrap_or_default();
        RestorePoint { goal, ..self.archive.point() }
    }
}

impl ArchiveChoice {
    pub(in crate::cli) fn point(&self) -> RestorePoint {
        RestorePoint {
            goal: RestoreGoal::End,
            cluster: self.cluster,
            timeline: self.timeline,
            accepts_end: self.accept_end,
        }
    }
}

/// Reads from the backup or archive at `path`, with progress and warnings on standard error.
pub(in crate::cli) fn read_stored<T>(
    path: &Path,
    scratch: Option<&Path>,
    point: RestorePoint,
    keyring: &Keyring,
    read: impl AsyncFnOnce(StoredState<'_>) -> Result<T, ReadError>,
) -> Result<T, CliError> {
    let scratch = &scratch.map_or_else(temporary_directory, Path::to_owned);
    block_on(async {
        Ok(read(StoredState { path, point, scratch, keyring, observer: &StderrObserver }).await?)
    })
}

/// `/tmp` is often in memory, so `/var/tmp` is preferred.
pub(super) fn temporary_directory() -> std::path::PathBuf {
    let is_named = std::env::var_os("TMPDIR").is_some() || !Path::new("/var/tmp").is_dir();
    if is_named { std::env::temp_dir() } else { "/var/tmp".into() }
}
