//! Which state a command reads: the present or an earlier one, by revision or by time, from a cluster or from an archive.

use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use kuberaft_archiver::wall_time;
use kuberaft_backup::{RestoreGoal, RestorePoint, parse_rfc3339};
use kuberaft_client::client::wire::{KeyEntry, Text};
use kuberaft_core::kv::{Keys, RangeRequest, Row, View};
use kuberaft_core::wall_time::WallTime;
use kuberaft_platform::input;
use kuberaft_types::{LeaseId, Revision};

use super::CliError;
use super::client::{ClientFlags, block_on};
use super::snapshot::{PointFlags, read_stored};

/// The flags for an earlier state.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct MomentFlags {
    /// Read as of this revision [default: the latest]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision_or_time)]
    revision: Option<RestoreGoal>,

    /// Read as of this time, such as 2026-01-31T12:00:00Z or '10m ago'
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "revision")]
    time: Option<RestoreGoal>,
}

/// The flags for reading an archive instead.
#[derive(Clone, Debug, Args)]
pub(super) struct SourceFlags {
    /// Read a backup or an archive instead of a running cluster
    #[arg(long, value_name = "FILE|URL", help_heading = "Archive")]
    pub(super) from: Option<PathBuf>,

    #[command(flatten)]
    pub(super) point: PointFlags,
}

/// The state that the flags choose.
pub(super) enum ChosenState {
    /// That of the cluster, at this revision or now.
    Live(Option<Revision>),
    /// One that was restored into memory.
    Stored(Box<View>),
}

impl MomentFlags {
    /// Returns the revision of the running cluster that is meant, unless that is the present.
    pub(super) fn live_revision(self, client: &ClientFlags) -> Result<Option<Revision>, CliError> {
        live_revision(self.revision.or(self.time).unwrap_or_default(), client)
    }

    pub(super) fn choose(self, source: &SourceFlags, client: &ClientFlags) -> Result<ChosenState, CliError> {
        let mut point = source.point.point();
        if let Some(goal) = self.revision.or(self.time)
            && std::mem::replace(&mut point.goal, goal) != RestoreGoal::End
        {
            return Err(CliError::Usage(
                "pass only one of --revision, --time, --to-revision and --to-time".into(),
            ));
        }
        let Some(path) = &source.from else {
            if point != (RestorePoint { goal: point.goal, ..RestorePoint::default() }) {
                return Err(CliError::Usage("--cluster, --timeline and --accept-end need --from".into()));
            }
            return live_revision(point.goal, client).map(ChosenState::Live);
        };
        let view = read_stored(path, None, point, &source.point.archive.keys.read()?, async |stored| {
            stored.view().await
        })?;
        Ok(ChosenState::Stored(view.into()))
    }
}

fn live_revision(goal: RestoreGoal, client: &ClientFlags) -> Result<Option<Revision>, CliError> {
    let time = match goal {
        RestoreGoal::End => return Ok(None),
        RestoreGoal::Revision(revision) => return Ok(Some(revision)),
        RestoreGoal::Time(time) => UNIX_EPOCH + Duration::from_micros(time.0),
    };
    block_on(async {
        client.cluster()?.revision_at(time).await.map(Some).map_err(|error| client.explain(&error))
    })
}

/// Returns the keys of a state that start with `prefix`, as a listing has them.
pub(super) fn entries(
    view: &View,
    prefix: &[u8],
) -> impl ExactSizeIterator<Item = Result<KeyEntry, CliError>> + use<> {
    let found = view.range(&RangeRequest::new(Keys::prefix(prefix))).expect("the present can be read");
    found.rows.into_iter().map(|row| entry(&row))
}

pub(super) fn whole(row: &Row) -> Result<Row, CliError> {
    row.whole().map_err(|error| CliError::Failed(error.to_string()))
}

pub(super) fn entry(row: &Row) -> Result<KeyEntry, CliError> {
    let row = whole(row)?;
    Ok(KeyEntry {
        key: Text(row.shared_key()),
        value: Some(Text(row.shared_value())),
        create_revision: row.create_revision(),
        mod_revision: row.mod_revision(),
        version: row.version(),
        lease: Some(row.lease()).filter(|lease| *lease != LeaseId::NONE),
    })
}

pub(super) fn parse_revision_or_time(text: &str) -> Result<RestoreGoal, &'static str> {
    let revision = text
        .parse()
        .ok()
        .filter(|revision| *revision > 0)
        .map(|revision| RestoreGoal::Revision(Revision(revision)));
    revision
        .or_else(|| parse_time(text).ok())
        .ok_or("expected a revision from 1 on, or a time such as 2026-01-31T12:00:00Z or '10m ago'")
}

pub(super) fn parse_time(text: &str) -> Result<RestoreGoal, &'static str> {
    time_at(text, wall_time()).map(RestoreGoal::Time).ok_or(
        "expected a date, a time and a time zone, such as 2026-01-31T12:00:00Z or 2026-01-31T13:00:00+01:00, or an age such as '10m ago'",
    )
}

fn time_at(text: &str, now: WallTime) -> Option<WallTime> {
    let text = text.trim();
    if text == "now" {
        return Some(now);
    }
    match text.strip_suffix("ago") {
        Some(age) => Some(now.before(input::duration(age)?)),
        // Also as `snapshot list` prints it.
        None => parse_rfc3339(&text.replace(" UTC", "Z")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_date_with_a_zone_or_an_age() {
        let seconds = |text| time_at(text, WallTime(100_000_000_000)).map(|time| time.0 / 1_000_000);
        for (text, expected) in [
            ("now", 100_000),
            ("10m ago", 99_400),
            (" 1h 30m ago ", 94_600),
            ("2 minutes ago", 99_880),
            ("1d ago", 13_600),
            ("1970-01-01 00:01:00 UTC", 60),
            ("1970-01-01T01:01:00.5+01:00", 60),
        ] {
            assert_eq!(seconds(text), Some(expected), "{text}");
        }
        for text in ["", "ago", "10 ago", "10m", "-10m ago", "1970-01-01T00:01:00", "1969-01-01T00:00:00Z"] {
            assert_eq!(seconds(text), None, "{text}");
        }
    }
}
