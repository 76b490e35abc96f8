//! The state of an archive at a revision or a time: which backup it starts from, and the replay of the log after it.

use std::io::{self, PipeReader, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use jiff::Timestamp;

use super::super::CliError;
use super::super::client::block_on;
use super::super::output::utc;
use super::super::progress::{self, ProgressLine, ProgressUnit};
use super::keyring::{KeyFlags, Keyring};
use super::log_objects::{LogObject, LogShelf, chain};
use super::names::{Backup, newest};
use super::shelf::{Shelf, place_of};
use super::source;
use crate::kv::View;
use crate::recovery::RefoundError;
use crate::replica::archive::{ArchivePage, Replay, ReplayGoal, Replayed, StateStamp};
use crate::replica::snapshot::file::{About, Save};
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

/// What is to be restored.
pub(super) enum Restorable {
    /// A backup as it is.
    File(PathBuf),
    /// The backup at this path, with its size and description, and the state after the replay.
    Replayed(PathBuf, u64, Box<(About, Replayed)>),
}

impl PointFlags {
    fn goal(&self) -> ReplayGoal {
        let revision = self.to_revision.map(|revision| ReplayGoal::Revision(Revision(revision)));
        revision.or(self.to_time.map(ReplayGoal::Time)).unwrap_or(ReplayGoal::End)
    }

    /// Whether a flag was given that only an archive can satisfy.
    pub(in crate::cli) fn is_given(&self) -> bool {
        self.goal() != ReplayGoal::End || self.cluster.is_some()
    }

    /// Returns the chosen state of the backup or archive at `path`.
    pub(in crate::cli) fn view(&self, path: &Path) -> Result<View, CliError> {
        let keyring = self.keys.read()?;
        Ok(match self.find(path, &keyring)? {
            Restorable::Replayed(.., replayed) => replayed.1.cut.view,
            Restorable::File(file) => {
                let loaded =
                    Replay::begin(&mut source::open_either(&file, None, &keyring)?.0, ReplayGoal::End);
                loaded.map_err(|error| RefoundError::File { path: file, error })?.finish().cut.view
            }
        })
    }

    pub(super) fn find(&self, path: &Path, keyring: &Keyring) -> Result<Restorable, CliError> {
        let Some(place) = place_of(path)? else {
            if self.is_given() {
                let flags = "--to-revision, --to-time and --cluster need the directory or URL of an archive";
                return Err(CliError::Usage(format!("{flags}, and {} is not one", path.display())));
            }
            return Ok(Restorable::File(path.to_owned()));
        };
        block_on(async {
            let (base, about) = self.base(&place, path, keyring).await?;
            let log = LogShelf::open(&place, about.cluster_id, keyring)?;
            let objects = log.list().await?;
            if objects.is_empty() && self.goal() == ReplayGoal::End {
                return Ok(Restorable::File(base));
            }
            let (mut from, bytes) = source::open_whole(&base, keyring)?;
            let begun = Replay::begin(&mut from, self.goal());
            drop(from);
            let mut replay = begun.map_err(|error| RefoundError::File { path: base.clone(), error })?;
            take_all(&mut replay, &log, &chain(&objects, about.position.index)).await?;
            let replayed = self.conclude(replay, &log, &objects)?;
            let (revision, time) = (replayed.cut.view.revision(), utc(replayed.unix_ms));
            note!("replayed the archive to revision {revision}, at {time} or within a second after it");
            Ok(Restorable::Replayed(base, bytes.so_far(), Box::new((about, replayed))))
        })
    }

    /// The newest backup that is not beyond the goal.
    async fn base(
        &self,
        place: &Shelf,
        path: &Path,
        keyring: &Keyring,
    ) -> Result<(PathBuf, About), CliError> {
        let mut backups = place.backups().await?;
        backups.retain(|backup| self.cluster.is_none_or(|cluster| backup.is_of(cluster)));
        let mut oldest = source::about(&place.join(&newest(&backups, path)?.name), keyring)?;
        for file in backups.iter().map(|Backup { name, .. }| place.join(name)) {
            oldest = source::about(&file, keyring)?;
            let is_beyond = match self.goal() {
                ReplayGoal::Revision(revision) => oldest.revision > revision,
                ReplayGoal::Time(unix_ms) => oldest.taken_unix_ms > unix_ms,
                _ => false,
            };
            if !is_beyond {
                return Ok((file, oldest));
            }
        }
        let (revision, time) = (oldest.revision, utc(oldest.taken_unix_ms));
        Err(CliError::Failed(format!("{} begins later, with revision {revision} at {time}", path.display())))
    }

    /// Checks that a replay which has run out of objects is where the user wanted it.
    fn conclude(&self, replay: Replay, log: &LogShelf, objects: &[LogObject]) -> Result<Replayed, CliError> {
        let (index, revision) = replay.reached();
        let is_there = replay.is_done() || self.to_revision.is_some_and(|goal| revision.0 >= goal);
        let replayed = replay.finish();
        match (objects.iter().find(|object| object.last > index), self.goal()) {
            (_, ReplayGoal::Revision(goal)) if is_there && replayed.cut.view.revision() != goal => {
                note!(
                    "warning: one entry took the store past revision {goal}, so the replay stops before it"
                );
            }
            _ if is_there => {}
            (Some(later), _) => {
                return Err(CliError::Failed(format!(
                    "the archive has a gap: entries {} to {} are missing before {}. --to-revision {revision} restores what precedes it",
                    index.next(),
                    later.first.prev(),
                    log.path(*later).display(),
                )));
            }
            (None, ReplayGoal::Revision(goal)) => {
                return Err(CliError::Failed(format!(
                    "the archive ends at revision {revision}, before {goal}"
                )));
            }
            (None, ReplayGoal::Time(goal)) if goal / 1_000 > replayed.unix_ms / 1_000 + 1 => {
                let end = utc(replayed.unix_ms);
                note!(
                    "warning: the archive ends at {end}: nothing was written after that, or the archiver did not run"
                );
            }
            _ => {}
        }
        Ok(replayed)
    }
}

async fn take_all(replay: &mut Replay, log: &LogShelf, objects: &[LogObject]) -> Result<(), CliError> {
    let mut progress = ProgressLine::new();
    let bar = progress::bar("Replaying", ProgressUnit::Items("log objects"), true);
    bar.set_length(objects.len() as u64);
    for (number, object) in objects.iter().enumerate() {
        bar.set_position(number as u64);
        if bar.is_hidden() {
            let (count, revision) = (objects.len(), replay.reached().1);
            progress.waiting_for(&format!("object {} of {count}, at revision {revision}", number + 1));
        }
        let refused =
            |what: String| CliError::Failed(format!("cannot replay {}: {what}", log.path(*object).display()));
        replay.take(log.get(*object).await?).map_err(|error| refused(error.to_string()))?;
        if replay.is_done() {
            break;
        }
        if replay.reached().0 != object.last {
            return Err(refused(format!("it is damaged: it ends at entry {}", replay.reached().0)));
        }
    }
    progress.clear();
    Ok(())
}

/// The last stamp up to which the log continues the backup `about`.
pub(super) async fn reach(
    log: &LogShelf,
    objects: &[LogObject],
    about: &About,
) -> Result<Option<StateStamp>, CliError> {
    for object in chain(objects, about.position.index).into_iter().rev() {
        let (mut pages, mut last) = (log.get(object).await?, None);
        while !pages.is_empty() {
            let page = ArchivePage::decode(&mut pages);
            let page =
                page.map_err(|error| CliError::Failed(format!("{}: {error}", log.path(object).display())))?;
            last = page.stamps.last().copied().or(last);
        }
        if last.is_some() {
            return Ok(last.filter(|stamp| stamp.index > about.position.index));
        }
    }
    Ok(None)
}

/// The bytes of a backup that holds a replayed state.
pub(super) fn as_backup(base: &About, replayed: Replayed) -> io::Result<PipeReader> {
    let (backup, mut backup_in) = io::pipe()?;
    let save = Save::new(replayed.cut, base.cluster_id, base.node_id, base.id, replayed.unix_ms);
    let take = move |piece: bytes::Bytes| {
        if backup_in.write_all(&piece).is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    std::thread::Builder::new().spawn(move || save.write(take))?;
    Ok(backup)
}
