//! The one definition of "ready". Every probe, `/v1/status` (and so `status --wait` and the web UI), the notification to
//! systemd and, through the readiness probe, the rollout on Kubernetes report what [`obstacles`] returns.

use std::fmt;
use std::time::Duration;

use kuberaft_types::LogIndex;
use serde::Serialize;

use super::{MemberState, ReplicaFacts};
use crate::health::{Ailment, Condition, FindingCode, Remedies};
use crate::membership::awaits_promotion;

/// Without the others' vitals, a follower is ready while it has applied all that the leader had committed this long ago. That is
/// several probes, so one slow read does not take a member out of service.
pub const STALENESS_MAX: Duration = Duration::from_secs(10);
/// Why a node has no state to read.
pub const LOADING: &str = "this node is loading a snapshot";

/// How current a running replica's state is known to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Currency {
    /// It may lack what the cluster held when this node joined, so it must not be read.
    Incomplete,
    /// It is from before the start, and no leader has confirmed it since.
    Unconfirmed,
    /// It holds all that the leader had committed this long ago.
    AsOf(Duration),
}

/// What readiness depends on.
#[derive(Clone, Copy)]
pub struct ReadinessFacts<'a> {
    /// What the process waits for while it starts, or that it stops.
    pub waiting: Option<&'a str>,
    /// Why this node is in the wrong place.
    pub astray: Option<&'a str>,
    /// `None` until a replica runs.
    pub status: Option<&'a ReplicaFacts>,
    pub is_loading: bool,
    pub currency: Currency,
    pub lag_entries_max: u64,
    pub state: &'a MemberState,
}

/// Why a node is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle<'a> {
    Waiting(&'a str),
    Astray(&'a str),
    Loading,
    Stateless,
    Incomplete,
    Stalled(Ailment),
    Unapplied(u64),
    NotVoting,
    NoLeader,
    NoQuorum,
    Unheard,
    Behind,
}

/// What a reason in a node's status is about. The serialized names are part of the HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReasonCode {
    NoLeader,
    NoQuorum,
    Unheard,
    NotCaughtUp,
    NotVoting,
    Unapplied,
    QuotaExceeded,
    DiskLow,
    AlarmRaised,
    Fenced,
    FollowTrouble,
    DiskStalled,
}

/// A reason for people, and its code if it has one.
pub type CodedReason = (String, Option<ReasonCode>);

/// Returns why the node is not ready; nothing if it is.
#[must_use]
pub fn obstacles<'a>(facts: &ReadinessFacts<'a>) -> Vec<Obstacle<'a>> {
    let mut found = Vec::from_iter(facts.waiting.map(Obstacle::Waiting));
    let Some(status) = facts.status else { return found };
    found.extend(facts.astray.map(Obstacle::Astray));
    found.extend(facts.is_loading.then_some(Obstacle::Loading));
    found.extend(facts.state.is_stateless.then_some(Obstacle::Stateless));
    found.extend((facts.currency == Currency::Incomplete).then_some(Obstacle::Incomplete));
    let Remedies { unfit, is_delay_shared, .. } = facts.state.remedies;
    found.extend(unfit.filter(|ailment| *ailment != Ailment::Stuck).map(Obstacle::Stalled));
    let lag = status.commit.0.saturating_sub(status.applied.0);
    found.extend((lag > facts.lag_entries_max && !is_delay_shared).then_some(Obstacle::Unapplied(lag)));
    // Whoever sees it ready may stop the next voter.
    found.extend(awaits_promotion(&status.configuration, status.id).then_some(Obstacle::NotVoting));

    // A follower's commit index never passes its own log, so `lag` says nothing about entries that it has not received.
    let is_behind = match facts.currency {
        Currency::Incomplete => false,
        Currency::Unconfirmed => true,
        Currency::AsOf(_) if unfit.is_some() => unfit == Some(Ailment::Stuck),
        // A leader lacks no entry. An entry that is slow to apply must not make all members unready at once.
        Currency::AsOf(age) => age > STALENESS_MAX && !status.leads() && !is_delay_shared,
    };
    if status.leader.is_none() {
        found.push(Obstacle::NoLeader);
    } else if !status.has_quorum {
        found.push(Obstacle::NoQuorum);
    } else if !status.is_heard {
        found.push(Obstacle::Unheard);
    } else if is_behind {
        found.push(Obstacle::Behind);
    }
    found
}

/// Returns whether a replica that has just been recovered holds the cluster's state, as of some moment of its membership.
/// One that was stopped while it first caught up has only an earlier part of the history.
#[must_use]
pub fn was_complete(status: &ReplicaFacts) -> bool {
    // A founder gets the first entry when the cluster is formed, even if it never hears from a leader.
    let has_followed = status.applied > LogIndex(1);
    let own = status.configuration.member(status.id);
    has_followed && own.is_some_and(|own| status.applied.0 >= own.session.0)
}

/// Returns the condition behind a reason, unless the supervisor or the replicated state shows it.
#[must_use]
pub fn condition_of((text, code): &CodedReason) -> Option<Condition> {
    let code = match code {
        None => return Some(Condition::new(FindingCode::Waiting, text)),
        Some(ReasonCode::FollowTrouble) => return Some(Condition::new(FindingCode::FollowTrouble, text)),
        Some(ReasonCode::NoLeader | ReasonCode::NoQuorum | ReasonCode::Unheard) => FindingCode::CutOff,
        Some(ReasonCode::NotCaughtUp) => FindingCode::NotCaughtUp,
        Some(ReasonCode::NotVoting) => FindingCode::NotVoting,
        Some(ReasonCode::Unapplied) => FindingCode::Unapplied,
        Some(ReasonCode::Fenced) => FindingCode::Fenced,
        Some(
            ReasonCode::DiskLow
            | ReasonCode::DiskStalled
            | ReasonCode::QuotaExceeded
            | ReasonCode::AlarmRaised,
        ) => {
            return None;
        }
    };
    Some(Condition::new(code, ""))
}

impl Obstacle<'_> {
    #[must_use]
    pub fn code(self) -> Option<ReasonCode> {
        Some(match self {
            Self::Waiting(_) | Self::Astray(_) | Self::Loading | Self::Stateless => return None,
            Self::Incomplete | Self::Behind => ReasonCode::NotCaughtUp,
            Self::Stalled(_) => ReasonCode::DiskStalled,
            Self::Unapplied(_) => ReasonCode::Unapplied,
            Self::NotVoting => ReasonCode::NotVoting,
            Self::NoLeader => ReasonCode::NoLeader,
            Self::NoQuorum => ReasonCode::NoQuorum,
            Self::Unheard => ReasonCode::Unheard,
        })
    }

    /// Returns whether it only keeps reads from being confirmed by the cluster: etcd's check `linearizable_read`.
    #[must_use]
    pub fn is_about_cluster(self) -> bool {
        matches!(self, Self::NoLeader | Self::NoQuorum | Self::Unheard | Self::Behind)
    }
}

impl fmt::Display for Obstacle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Waiting(why) | Self::Astray(why) => why,
            Self::Loading => LOADING,
            Self::Stateless => "repairing its data: it votes, and waits for the leader's state",
            Self::Incomplete => "this node has not caught up with a leader since it started",
            Self::Stalled(ailment) => ailment.as_reason(),
            Self::Unapplied(lag) => return write!(f, "{lag} committed entries are not applied yet"),
            Self::NotVoting => "this node was added as a voter, and does not vote yet",
            Self::NoLeader => "no leader is known",
            Self::NoQuorum => "no majority of the voters is responding",
            Self::Unheard => {
                "the leader does not hear from this node: messages to the leader are not arriving"
            }
            Self::Behind => Ailment::Stuck.as_reason(),
        })
    }
}

#[cfg(test)]
mod tests;
