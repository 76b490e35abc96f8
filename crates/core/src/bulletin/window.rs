//! The rollback window: the time after an upgrade for which a cluster stays at its feature level.
//!
//! Each member has its own clock for it, and the window is open for as long as any of them says so. Members exchange ages and not
//! times of day, so a wrong clock, an old copy of a directory or a changed setting at one member cannot close it early.

use std::time::Duration;

use kuberaft_types::FeatureLevel;
use serde::{Deserialize, Serialize};

use crate::consensus::FEATURE_LEVEL;

/// Above every real level, and without features of its own. Tests of upgrades give it to `--feature-level`.
pub const TEST_LEVEL: FeatureLevel = FeatureLevel(1000);
/// Released versions raise the levels up to this one at once.
const IMMEDIATE_LEVEL: FeatureLevel = FeatureLevel(7);

/// Returns whether this program can run at `level`.
#[must_use]
pub fn is_supported(level: FeatureLevel) -> bool {
    level <= FEATURE_LEVEL || level == TEST_LEVEL
}

/// When the cluster's level will rise to this member's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Finalization {
    /// Not every member is known to be upgraded.
    #[default]
    Unscheduled,
    Manual,
    After(Duration),
    /// The time is up at all members that respond.
    Overdue,
    /// The time is up at all members.
    Due,
}

/// What a member tells the others once it knows that all are upgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WindowReport {
    level: FeatureLevel,
    age_ms: u64,
    /// `None`: until an administrator finalizes.
    length_ms: Option<u64>,
}

/// What is known of another member.
pub(super) struct WindowPeer {
    /// `None` if it has not introduced itself since this node started.
    pub(super) level: Option<FeatureLevel>,
    pub(super) is_heard: bool,
    pub(super) report: Option<WindowReport>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum WindowClock {
    #[default]
    Unknown,
    /// A member had a lower level. The window starts anew once none has, whatever the others remember.
    Upgrading,
    Running {
        level: FeatureLevel,
        since_unix_ms: u64,
    },
}

impl WindowClock {
    pub(super) fn postpone(&mut self, by_ms: u64) {
        if let Self::Running { since_unix_ms, .. } = self {
            *since_unix_ms = since_unix_ms.saturating_add(by_ms);
        }
    }

    /// Advances the clock of a member whose `level` is above its cluster's, and returns its report.
    pub(super) fn advance(
        &mut self,
        unix_ms: u64,
        level: FeatureLevel,
        length: Option<Duration>,
        peers: &[WindowPeer],
    ) -> Option<WindowReport> {
        if peers.iter().any(|peer| peer.level.is_some_and(|theirs| theirs < level)) {
            *self = Self::Upgrading;
            return None;
        }
        let start = peers.iter().all(|peer| peer.is_heard).then_some(unix_ms);
        let since_unix_ms = match *self {
            Self::Upgrading => start?,
            // The time of day may have been set back before this start.
            Self::Running { level: timed, since_unix_ms } if timed == level => since_unix_ms.min(unix_ms),
            Self::Unknown | Self::Running { .. } => {
                let reports =
                    peers.iter().filter_map(|peer| peer.report).filter(|report| report.level == level);
                reports.map(|report| unix_ms.saturating_sub(report.age_ms)).max().or(start)?
            }
        };
        *self = Self::Running { level, since_unix_ms };
        Some(WindowReport { level, age_ms: unix_ms - since_unix_ms, length_ms: length.map(super::millis) })
    }
}

pub(super) fn finalization(own: Option<WindowReport>, peers: &[WindowPeer]) -> Finalization {
    let mut left_ms = 0;
    for report in peers.iter().filter(|peer| peer.is_heard).map(|peer| peer.report).chain([own]) {
        let Some(report) = report else { return Finalization::Unscheduled };
        let Some(length_ms) = report.length_ms else { return Finalization::Manual };
        left_ms = left_ms.max(length_ms.saturating_sub(report.age_ms));
    }
    match left_ms {
        0 if peers.iter().all(|peer| peer.is_heard) => Finalization::Due,
        0 => Finalization::Overdue,
        _ => Finalization::After(Duration::from_millis(left_ms)),
    }
}

/// Returns the highest level to which a leader of level `own` may raise its cluster by itself.
#[must_use]
pub fn permitted_level(cluster: FeatureLevel, own: FeatureLevel, finalization: Finalization) -> FeatureLevel {
    // A new cluster is founded at level 0, and has nothing to go back to.
    let is_new = cluster == FeatureLevel(0);
    if is_new || finalization == Finalization::Due { own } else { own.min(IMMEDIATE_LEVEL) }
}
