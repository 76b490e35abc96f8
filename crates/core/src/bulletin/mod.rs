//! What members tell each other outside the log: their health, the cluster's elections, its backups and archivers, and the age of
//! the rollback window.
//!
//! None can be a log entry, because the previous version must be able to apply every entry until an upgrade is final. So each
//! member sends all others a [`Bulletin`] every second, and keeps what it has learned in its [`Notes`]. Safety depends on none:
//! a member that loses its notes learns them again.
#![allow(missing_docs, reason = "fields whose names say it")]

mod archivers;
mod elections;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kuberaft_raft::Configuration;
use kuberaft_raft::internal::{ElectionCause, Succession};
use kuberaft_types::{FeatureLevel, Instant, LogIndex, NodeId, Term};
use serde::{Deserialize, Serialize};

use self::archivers::Archivers;
pub use self::archivers::{ArchiveId, ArchivedEntries};
pub use self::elections::{Election, Elections};
pub use self::window::{Finalization, TEST_LEVEL, is_supported, permitted_level};
use self::window::{WindowClock, WindowPeer, WindowReport};
use crate::health::{MemberConditions, Vitals};
use crate::supervisor::RepairNews;

const INTERVAL: Duration = Duration::from_secs(1);
/// After an election, until the members agree on it.
const SHORT_INTERVAL: Duration = Duration::from_millis(50);
/// A member whose bulletins take longer is not waited for.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Smaller differences between the two clocks are drift, and not worth a write of the notes.
const CLOCK_STEP_MIN_MS: u64 = 1_000;
const CLOCK_LEAD_MAX_MS: u64 = 3_600_000;

/// What a member tells all others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bulletin {
    /// The latest election, as the sender saw it.
    witnessed: Option<Election>,
    elections_digest: u32,
    /// Only while another member's digest differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    elections: Option<Elections>,
    #[serde(skip_serializing_if = "Option::is_none")]
    window: Option<WindowReport>,
    /// Version 0.1.4 uses the field's own name for a backup that was only sent.
    #[serde(rename = "stored_backup_unix_ms")]
    backup_unix_ms: Option<u64>,
    #[serde(skip_serializing_if = "Archivers::is_empty")]
    archivers: Archivers,
    /// The board leaves these two to the supervisor.
    pub(crate) health: Option<Box<(Vitals, MemberConditions)>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) repair: Option<RepairNews>,
}

impl Bulletin {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

/// What a member remembers across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The term of the latest leader that was seen.
    term: Term,
    elections: Elections,
    window: WindowClock,
    /// When the latest backup was taken that is known to be stored. It is named as in a [`Bulletin`].
    #[serde(rename = "stored_backup_unix_ms")]
    backup_unix_ms: Option<u64>,
    #[serde(skip_serializing_if = "Archivers::is_empty")]
    archivers: Archivers,
}

impl Notes {
    /// Returns what the log must keep from the start, before the supervisor runs.
    #[must_use]
    pub fn archived_entries(&self) -> ArchivedEntries {
        self.archivers.entries()
    }
}

/// What a round takes into account.
pub(crate) struct BoardInput<'a> {
    pub now: Instant,
    pub unix_ms: u64,
    pub configuration: &'a Configuration,
    pub succession: Option<Succession>,
    /// Members whose hand-over is put down to their health.
    pub ailing: &'a BTreeSet<NodeId>,
    /// Those of them that are only slow. They never step down for that, so it does not explain a timeout.
    pub slow: &'a BTreeSet<NodeId>,
    /// When the latest backup was taken that a client has reported to this member as stored.
    pub backup_unix_ms: Option<u64>,
    /// The latest bulletins that are at most [`SILENCE_MAX`] old.
    pub heard: &'a BTreeMap<NodeId, Bulletin>,
    /// The level with which a member last introduced itself.
    pub level_of: &'a dyn Fn(NodeId) -> Option<FeatureLevel>,
}

/// What a member has concluded from the bulletins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterFacts {
    pub elections: Elections,
    /// Until they have been compared with the others', some may be missing, and their count may be lower than before a restart.
    pub are_elections_compared: bool,
    pub finalization: Finalization,
    pub backup_unix_ms: Option<u64>,
}

/// The result of a round.
pub(crate) struct BoardOutput {
    pub bulletin: Bulletin,
    pub facts: ClusterFacts,
    /// Until the next round, unless the leader changes.
    pub pause: Duration,
}

/// One member's side of the exchange.
pub(crate) struct BulletinBoard {
    id: NodeId,
    level: FeatureLevel,
    finalize_after: Option<Duration>,
    notes: Notes,
    /// The notes have an earlier state of this.
    archivers: Archivers,
    witnessed: Option<Election>,
    is_compared: bool,
    /// An instant and its time of day, from which the rollback window counts on by the monotonic clock.
    origin: Option<(Instant, u64)>,
}

impl BulletinBoard {
    /// Continues from `notes`, for a member whose log ended in `log_term` when it started.
    #[must_use]
    pub(crate) fn new(
        id: NodeId,
        level: FeatureLevel,
        finalize_after: Option<Duration>,
        mut notes: Notes,
        log_term: Term,
    ) -> Self {
        // A version that keeps no notes has run on this directory since. That was a rollback, which ends the window.
        if log_term > notes.term {
            notes.window = WindowClock::Unknown;
            notes.term = log_term;
        }
        let archivers = notes.archivers.clone();
        Self {
            id,
            level,
            finalize_after,
            notes,
            archivers,
            witnessed: None,
            is_compared: false,
            origin: None,
        }
    }

    #[must_use]
    pub(crate) fn notes(&self) -> &Notes {
        &self.notes
    }

    /// Takes an archiver's report that `archive` has the log up to the entry `stored`.
    pub(crate) fn note_archived(&mut self, archive: ArchiveId, stored: LogIndex, unix_ms: u64) {
        self.archivers.record(archive, stored, unix_ms);
    }

    pub(crate) fn archived_entries(&self) -> ArchivedEntries {
        self.archivers.entries()
    }

    /// Takes in what has happened, and returns what to tell the others.
    pub(crate) fn round(&mut self, input: &BoardInput<'_>) -> BoardOutput {
        for theirs in input.heard.values().filter_map(|bulletin| bulletin.elections.as_ref()) {
            self.notes.elections.merge(theirs);
        }
        let is_settled = input.succession.is_some_and(|succession| self.follow(input, succession));
        let elections = self.notes.elections.clone();
        let elections_digest = elections.digest();
        let all_agree = input.heard.values().all(|bulletin| bulletin.elections_digest == elections_digest);
        // A member that cannot hear the others never agrees. It sends what it has, and that is merged by now.
        let is_merged =
            |theirs: &Bulletin| theirs.elections.is_some() || theirs.elections_digest == elections_digest;
        let is_recent = input.succession.is_some_and(|latest| input.now.since(latest.at) < SILENCE_MAX);
        self.is_compared |= is_settled && (!is_recent || input.heard.values().all(is_merged));
        let (window, finalization) = self.time_window(input);
        let backups = input.heard.values().map(|theirs| theirs.backup_unix_ms);
        let backups = backups.chain([input.backup_unix_ms, self.notes.backup_unix_ms]).flatten();
        let backup_unix_ms = backups.filter(|at| is_plausible(*at, input.unix_ms)).max();
        self.notes.backup_unix_ms = backup_unix_ms;
        self.archivers.merge(input.heard.values().map(|theirs| &theirs.archivers), input.unix_ms);
        if !self.notes.archivers.covers(&self.archivers) {
            self.notes.archivers.clone_from(&self.archivers);
        }
        BoardOutput {
            bulletin: Bulletin {
                witnessed: self.witnessed.clone(),
                elections_digest,
                elections: (!all_agree).then(|| elections.clone()),
                window,
                backup_unix_ms,
                archivers: self.archivers.clone(),
                health: None,
                repair: None,
            },
            facts: ClusterFacts {
                elections,
                are_elections_compared: self.is_compared,
                finalization,
                backup_unix_ms,
            },
            pause: if is_recent && !(is_settled && all_agree) { SHORT_INTERVAL } else { INTERVAL },
        }
    }

    /// Records the election if this member has won it. Returns false while more is to be learned about it.
    fn follow(&mut self, input: &BoardInput<'_>, succession: Succession) -> bool {
        let Succession { term, leader, at, cause, previous } = succession;
        let former_is_in = |members: &BTreeSet<NodeId>| {
            previous.is_some_and(|(id, _)| id != leader && members.contains(&id))
        };
        let cause = match cause {
            ElectionCause::Timeout if former_is_in(input.slow) => cause,
            ElectionCause::HandOver | ElectionCause::Timeout if former_is_in(input.ailing) => {
                ElectionCause::Health
            }
            _ => cause,
        };
        let name = |id| input.configuration.member(id).map(|member| member.name.clone());
        let age = input.now.since(at);
        let before = self.witnessed.take_if(|witnessed| witnessed.term != term);
        let own = self.witnessed.get_or_insert_with(|| Election {
            term,
            unix_ms: input.unix_ms.saturating_sub(millis(age)),
            // The leader before may have been removed meanwhile.
            from: previous
                .and_then(|(id, _)| name(id).or(before.map(|before| before.to)))
                .unwrap_or_default(),
            to: name(leader).unwrap_or_default(),
            cause: cause.as_str().into(),
            leaderless_ms: previous.map(|(_, silence)| millis(silence)),
        });
        self.notes.term = self.notes.term.max(term);

        let account = |id| input.heard.get(id)?.witnessed.as_ref().filter(|theirs| theirs.term == term);
        let voters = &input.configuration.voters;
        let witnesses = voters.keys().filter(|id| **id == self.id || account(*id).is_some()).count();
        let has_waited = age >= SILENCE_MAX;
        let has_majority = witnesses > voters.len() / 2;
        let is_recorded = |elections: &Elections| elections.latest().iter().any(|known| known.term == term);
        if leader == self.id && !is_recorded(&self.notes.elections) {
            // A winner that has only just started does not know what happened. A member that has waited for it does.
            let mut accounts = std::iter::once(&*own).chain(voters.keys().filter_map(account));
            let informed = accounts.find(|account| account.leaderless_ms.is_some());
            if informed.is_some() || witnesses == voters.len() || has_waited {
                let told = informed.unwrap_or(own).clone();
                self.notes.elections.record(Election { unix_ms: own.unix_ms, to: own.to.clone(), ..told });
            }
        }
        has_waited || has_majority && is_recorded(&self.notes.elections)
    }

    fn time_window(&mut self, input: &BoardInput<'_>) -> (Option<WindowReport>, Finalization) {
        // A node that joins has no configuration at first, and would take itself for the only member.
        if input.configuration.feature_level >= self.level || input.configuration.member(self.id).is_none() {
            self.notes.window = WindowClock::Unknown;
            return (None, Finalization::Unscheduled);
        }
        let peer = |id| WindowPeer {
            level: (input.level_of)(id),
            is_heard: input.heard.contains_key(&id),
            report: input.heard.get(&id).and_then(|bulletin| bulletin.window),
        };
        let others = input.configuration.members().into_keys().filter(|id| *id != self.id);
        let peers: Vec<WindowPeer> = others.map(peer).collect();
        let (at, origin_ms) = self.origin.get_or_insert((input.now, input.unix_ms));
        let mut steady_ms = origin_ms.saturating_add(millis(input.now.since(*at)));
        // A restart has only the time of day. So the stored start follows it forward, which keeps the age, and never backward.
        if let lead_ms @ CLOCK_STEP_MIN_MS.. = input.unix_ms.saturating_sub(steady_ms) {
            *origin_ms = origin_ms.saturating_add(lead_ms);
            steady_ms = input.unix_ms;
            self.notes.window.postpone(lead_ms);
        }
        let own = self.notes.window.advance(steady_ms, self.level, self.finalize_after, &peers);
        (own, window::finalization(own, &peers))
    }
}

/// A time from a clock that is far ahead would count as recent until that day.
fn is_plausible(at_unix_ms: u64, now_unix_ms: u64) -> bool {
    at_unix_ms.saturating_sub(now_unix_ms) < CLOCK_LEAD_MAX_MS
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
