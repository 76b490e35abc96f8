//! How backups are called, which is the newest, and which are to go.

use std::path::Path;
use std::time::Duration;

use clap::Args;

use super::super::CliError;
use super::super::output::stamp;
use crate::config::Span;
use crate::replica::snapshot::file::About;
use crate::types::ClusterId;

const PREFIX: &str = "kuberaft-";
const SUFFIX: &str = ".snapshot";

/// A backup among others, in a folder or an object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Backup {
    /// `kuberaft-<cluster>-20260131T120000Z.snapshot`.
    pub(super) name: String,
    /// The cluster that it is of, 16 hex digits.
    cluster: String,
    /// When it was taken, as `20260131T120000Z`: in the order of time, too.
    stamp: String,
    pub(super) bytes: u64,
}

impl Backup {
    /// The name for a new one.
    pub(super) fn name_of(about: &About) -> String {
        format!("{PREFIX}{}-{}{SUFFIX}", about.cluster_id, stamp(about.taken_unix_ms))
    }

    pub(super) fn is_of(&self, cluster_id: ClusterId) -> bool {
        self.cluster == cluster_id.to_string()
    }

    /// Whether it was taken before the second of this time.
    pub(super) fn is_before(&self, unix_ms: u64) -> bool {
        self.stamp < stamp(unix_ms)
    }

    /// `None` for a file that is called differently.
    pub(super) fn new(name: &str, bytes: u64) -> Option<Self> {
        let (cluster, stamp) = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_once('-')?;
        let is_id = cluster.len() == 16 && cluster.bytes().all(|byte| byte.is_ascii_hexdigit());
        let form = stamp.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
        let is_stamp = form.eq(*b"00000000T000000Z");
        let (name, cluster, stamp) = (name.to_owned(), cluster.to_owned(), stamp.to_owned());
        (is_id && is_stamp).then_some(Self { name, cluster, stamp, bytes })
    }
}

/// The newest first.
pub(super) fn sort(backups: &mut [Backup]) {
    backups.sort_by(|a, b| (&b.stamp, &b.name).cmp(&(&a.stamp, &a.name)));
}

/// The newest of these, which are sorted. Of two clusters' backups none is the newest: they have nothing to do with each
/// other.
pub(super) fn newest<'a>(backups: &'a [Backup], place: &Path) -> Result<&'a Backup, CliError> {
    let place = place.display();
    let Some(newest) = backups.first() else {
        let hint = if place.to_string().contains("://") {
            "; the URL of a single object must end in .snapshot"
        } else {
            ""
        };
        return Err(CliError::Failed(format!("{place} holds no backup ({PREFIX}…{SUFFIX}){hint}")));
    };
    if let Some(other) = backups.iter().find(|backup| backup.cluster != newest.cluster) {
        return Err(CliError::Usage(format!(
            "{place} holds backups of several clusters; specify a file, for example {} or {}, or restore \
             with --cluster ID",
            newest.name, other.name
        )));
    }
    Ok(newest)
}

/// The flags that say which backups stay.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct Retention {
    /// After saving, delete all but this many of the cluster's newest backups at the destination [default:
    /// keep all]
    #[arg(long, value_name = "COUNT", requires = "to", conflicts_with = "file", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) keep: Option<u16>,

    /// After saving, delete the cluster's backups at the destination that are older than this, such as 30d
    /// [default: keep all]
    #[arg(long, value_name = "DURATION", requires = "to", conflicts_with = "file")]
    pub(super) keep_for: Option<Span>,
}

impl Retention {
    /// Which of `backups`, sorted, are to go after `saved` was written at `now_unix_ms`: never that one, whatever clocks say, and
    /// never another cluster's.
    pub(super) fn expired<'a>(
        &self,
        backups: &'a [Backup],
        saved: &Backup,
        now_unix_ms: u64,
    ) -> Vec<&'a Backup> {
        let others = backups.iter().filter(|one| one.cluster == saved.cluster && one.name != saved.name);
        let left = self.keep.map_or(usize::MAX, |keep| usize::from(keep).saturating_sub(1));
        let age_ms = |Span(age): Span| u64::try_from(Duration::as_millis(&age)).unwrap_or(u64::MAX);
        let oldest = self.keep_for.map(|age| stamp(now_unix_ms.saturating_sub(age_ms(age))));
        let is_old = |one: &Backup| oldest.as_ref().is_some_and(|oldest| one.stamp < *oldest);
        others.enumerate().filter(|(at, one)| *at >= left || is_old(one)).map(|(_, one)| one).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "00000000000000aa";
    const B: &str = "00000000000000bb";
    /// 2026-01-05 12:00:00 UTC.
    const NOW: u64 = 1_767_614_400_000;

    fn backup(cluster: &str, day: u32) -> Backup {
        Backup::new(&format!("kuberaft-{cluster}-202601{day:02}T120000Z.snapshot"), 1).unwrap()
    }

    fn sorted(mut backups: Vec<Backup>) -> Vec<Backup> {
        sort(&mut backups);
        backups
    }

    fn retention(keep: Option<u16>, keep_for: Option<&str>) -> Retention {
        Retention { keep, keep_for: keep_for.map(|text| text.parse().unwrap()) }
    }

    #[test]
    fn other_files_are_no_backups() {
        for name in ["notes.txt", "kuberaft-aa-1.snapshot", ".kuberaft.snapshot.partial-1-2", "x.snapshot"] {
            assert_eq!(Backup::new(name, 1), None, "{name}");
        }
    }

    #[test]
    fn the_oldest_of_the_same_cluster_go_and_nothing_else() {
        let mut all: Vec<Backup> = (1..=5).map(|day| backup(A, day)).collect();
        all.push(backup(B, 1));
        let all = sorted(all);
        let expired = |keep, keep_for| -> Vec<Backup> {
            retention(keep, keep_for).expired(&all, &backup(A, 5), NOW).into_iter().cloned().collect()
        };
        assert_eq!(expired(None, None), []);
        assert_eq!(expired(Some(5), None), []);
        assert_eq!(expired(Some(2), None), [3, 2, 1].map(|day| backup(A, day)));
        assert_eq!(expired(None, Some("3d")), [backup(A, 1)], "one that is three days old stays");
        assert_eq!(expired(Some(3), Some("24h")), [3, 2, 1].map(|day| backup(A, day)));
    }

    #[test]
    fn the_one_just_saved_stays_though_its_clock_is_behind() {
        let all = sorted(vec![backup(A, 1), backup(A, 2), backup(A, 3)]);
        let saved = backup(A, 1);
        assert_eq!(retention(Some(2), None).expired(&all, &saved, NOW), [&backup(A, 2)]);
        let both = [&backup(A, 3), &backup(A, 2)];
        assert_eq!(retention(Some(1), None).expired(&all, &saved, NOW), both);
        assert_eq!(retention(None, Some("1h")).expired(&all, &saved, NOW), both);
    }

    #[test]
    fn the_newest_is_that_of_one_cluster() {
        let place = Path::new("place");
        let one = sorted(vec![backup(A, 2), backup(A, 9), backup(A, 10)]);
        assert_eq!(newest(&one, place).unwrap(), &backup(A, 10));
        let two = sorted(vec![backup(A, 2), backup(B, 1)]);
        let refused = newest(&two, place).unwrap_err().to_string();
        assert!(refused.contains("several clusters") && refused.contains(&backup(B, 1).name), "{refused}");
        assert!(newest(&[], place).unwrap_err().to_string().contains("no backup"));
    }
}
