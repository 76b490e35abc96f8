//! What a member remembers of its repairs, across restarts and across its own replacement.

use std::collections::BTreeMap;

use kuberaft_raft::Configuration;
use kuberaft_types::NodeId;
use serde::{Deserialize, Serialize};

const DAY_MS: u64 = 86_400_000;
/// More than one, because a snapshot keeps the member's votes, and also serves a disk that is merely small.
const SNAPSHOTS_PER_DAY: usize = 3;
/// Snapshots whose installation was begun. It is stored among the kinds, because earlier versions keep those.
const SNAPSHOT_ATTEMPTS: &str = "snapshot_attempt";

/// From the cheapest to the most drastic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RepairKind {
    Value,
    ValueFile,
    State,
    Log,
    Snapshot,
    Replacement,
}

impl RepairKind {
    pub const ALL: [Self; 6] =
        [Self::Value, Self::ValueFile, Self::State, Self::Log, Self::Snapshot, Self::Replacement];

    /// Returns the label in metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.words().0
    }

    /// Returns what the member has done, to follow its name.
    #[must_use]
    pub fn deed(self) -> &'static str {
        self.words().1
    }

    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Value => ("value", "replaced damaged values with good copies"),
            Self::ValueFile => ("value_file", "rebuilt a damaged value file"),
            Self::State => ("state", "rewrote its damaged state from memory"),
            Self::Log => ("log", "dropped a damaged part of its log"),
            Self::Snapshot => ("snapshot", "replaced its state with the leader's"),
            Self::Replacement => ("replacement", "set its damaged data aside, to rejoin under a new ID"),
        }
    }
}

/// Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairRecord {
    /// By the kind's label, so that the kinds of later versions survive a rollback.
    kinds: BTreeMap<String, RepairHistory>,
    /// The ID under which this member has asked to be replaced. From then on, the old one must not run.
    pub successor: Option<NodeId>,
    /// Another process has run as this member meanwhile. This directory must never take its place.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_copy: bool,
    /// The stand-in for which a snapshot has been counted. A start that has the same one was killed before the installation, and
    /// goes on with that attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) open_attempt: Option<u64>,
    /// The members' peer addresses by name. The configuration that has them may be what is damaged.
    pub contacts: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RepairHistory {
    total: u64,
    /// The newest first.
    latest: Vec<u64>,
}

impl RepairRecord {
    /// Takes the members' addresses, unless `configuration` is empty.
    pub fn note_contacts(&mut self, configuration: &Configuration) {
        let members = configuration.members();
        let contacts =
            members.values().filter_map(|member| Some((member.name.clone(), member.peer_addr.clone()?)));
        if !members.is_empty() {
            self.contacts = contacts.collect();
        }
    }

    pub fn add(&mut self, kind: RepairKind, count: u64, now: u64) {
        self.add_to(kind.as_str(), count, now);
    }

    /// Counts a snapshot towards the daily limit, whether its installation succeeds or not.
    pub(crate) fn add_snapshot_attempt(&mut self, now: u64) {
        self.add_to(SNAPSHOT_ATTEMPTS, 1, now);
    }

    fn add_to(&mut self, label: &str, count: u64, now: u64) {
        let history = self.kinds.entry(label.into()).or_default();
        history.total = history.total.saturating_add(count);
        history.latest.insert(0, now);
        history.latest.truncate(SNAPSHOTS_PER_DAY);
    }

    #[must_use]
    pub fn total(&self, kind: RepairKind) -> u64 {
        self.kinds.get(kind.as_str()).map_or(0, |history| history.total)
    }

    fn within_a_day(&self, label: &str, now: u64) -> usize {
        // A clock that was once far ahead must not forbid repairs for ever.
        let times = self.kinds.get(label).into_iter().flat_map(|history| &history.latest);
        times.filter(|at| at.abs_diff(now) < DAY_MS).count()
    }

    /// Returns the most drastic repair of the last day.
    #[must_use]
    pub fn recent(&self, now: u64) -> Option<RepairKind> {
        RepairKind::ALL.into_iter().rfind(|kind| self.within_a_day(kind.as_str(), now) > 0)
    }

    /// Returns whether another repair of this kind would exceed its daily limit.
    #[must_use]
    pub fn is_used_up(&self, kind: RepairKind, now: u64) -> bool {
        let done = self.within_a_day(kind.as_str(), now);
        if kind == RepairKind::Replacement {
            done > 0
        } else {
            done.max(self.within_a_day(SNAPSHOT_ATTEMPTS, now)) >= SNAPSHOTS_PER_DAY
        }
    }
}
