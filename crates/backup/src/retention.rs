//! Which backups `snapshot save` may remove. An archive has its own rules, in `archive/plan/expiry.rs`.

use std::time::Duration;

use crate::names::Backup;

/// Which of a cluster's backups stay after a new one was saved. The default keeps all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// At most this many, the new one among them.
    pub keep: Option<u16>,
    /// None that is older.
    pub keep_for: Option<Duration>,
}

impl Retention {
    /// Which of `backups`, sorted, are to go after `saved` was written at `now_unix_ms`: never that one, whatever clocks say, and
    /// never another cluster's.
    #[must_use]
    pub fn expired<'a>(&self, backups: &'a [Backup], saved: &Backup, now_unix_ms: u64) -> Vec<&'a Backup> {
        let others = backups.iter().filter(|one| one.cluster == saved.cluster && one.name != saved.name);
        let left = self.keep.map_or(usize::MAX, |keep| usize::from(keep).saturating_sub(1));
        let is_old = |one: &Backup| self.keep_for.is_some_and(|age| one.is_before(ago(now_unix_ms, age)));
        others.enumerate().filter(|(at, one)| *at >= left || is_old(one)).map(|(_, one)| one).collect()
    }
}

fn ago(now_unix_ms: u64, age: Duration) -> u64 {
    now_unix_ms.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::tests::{A, B, backup, sorted};

    /// 2026-01-05 12:00:00 UTC.
    const NOW: u64 = 1_767_614_400_000;

    fn retention(keep: Option<u16>, keep_for_hours: Option<u64>) -> Retention {
        Retention { keep, keep_for: keep_for_hours.map(Duration::from_hours) }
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
        assert_eq!(expired(None, Some(72)), [backup(A, 1)], "one that is three days old stays");
        assert_eq!(expired(Some(3), Some(24)), [3, 2, 1].map(|day| backup(A, day)));
    }

    #[test]
    fn the_one_just_saved_stays_though_its_clock_is_behind() {
        let all = sorted(vec![backup(A, 1), backup(A, 2), backup(A, 3)]);
        let saved = backup(A, 1);
        assert_eq!(retention(Some(2), None).expired(&all, &saved, NOW), [&backup(A, 2)]);
        let both = [&backup(A, 3), &backup(A, 2)];
        assert_eq!(retention(Some(1), None).expired(&all, &saved, NOW), both);
        assert_eq!(retention(None, Some(1)).expired(&all, &saved, NOW), both);
    }
}
