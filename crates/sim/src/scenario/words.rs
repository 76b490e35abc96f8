//! Raft's messages and entries in plain words.

use kuberaft_core::kv::{Action, Command, Op};
use kuberaft_raft::{
    Append, Message, Payload, Promise, Refusal, RefusalReason, RejectionReason, Signal, WriteOutcome,
};
use kuberaft_types::{LogPosition, Term};

use crate::clients::Ending;

/// Stands for the receivers in a sentence about a message. They are known only once all copies of it are sent.
pub(super) const RECEIVERS: &str = "<receivers>";

/// Describes sending a message, as a sentence without its subject.
pub(super) fn said(message: &Message) -> String {
    let to = RECEIVERS;
    let signal = match message {
        Message::Promise(Promise::VoteGranted { term }) => {
            return format!("sends {to} its vote for term {term}");
        }
        Message::Promise(Promise::Appended { match_index, .. }) => {
            return format!("confirms to {to} that it has entry {match_index} on disk");
        }
        Message::Signal(signal) => signal,
    };
    match signal {
        Signal::PreVote(request) => format!("asks {to} for a pre-vote for term {}", request.term),
        Signal::RequestVote(request) => format!("asks {to} for a vote in term {}", request.term),
        Signal::PreVoteGranted { term } => format!("sends {to} its pre-vote for term {term}"),
        Signal::VoteRefused { term, pre_vote } => {
            format!("sends {to} a {} rejection from term {term}", if *pre_vote { "pre-vote" } else { "vote" })
        }
        Signal::Append(append) => appended(append),
        Signal::AppendRejected { .. } => format!("rejects the AppendEntries from {to}"),
        Signal::RoundEcho { .. } => acknowledges_heartbeat(),
        Signal::Announce { index, .. } => format!("announces to {to} that it has entry {index} on disk"),
        Signal::Forward { .. } => format!("forwards a write to {to}"),
        Signal::Forwarded { answers } => match answers.last() {
            Some((_, Ok(position))) => {
                format!(
                    "notifies {to} that its write is entry {}, which is not committed yet",
                    position.index
                )
            }
            _ => format!("refuses the write that {to} forwarded"),
        },
        Signal::ReadIndex { .. } => format!("asks {to} for a read index"),
        Signal::ReadIndexAt { index, .. } => format!("sends {to} the read index {index}"),
        Signal::ReadIndexRefused { .. } => format!("denies {to} a read index"),
        Signal::TimeoutNow { .. } => format!("asks {to} to start an election"),
        Signal::Removed { .. } => format!("notifies {to} of its removal"),
        Signal::LostData { match_index, .. } => format!("notifies {to} that it lost entry {match_index}"),
        Signal::StateDigests { .. } => format!("sends {to} the digest of its state"),
        Signal::LeaseQuestion(_) => format!("asks {to} about the renewals of leases"),
        Signal::LeaseAnswer(_) => format!("tells {to} about the renewals of leases"),
    }
}

/// Explains why a node in `own_term` rejected the entries after `prev`.
pub(super) fn rejected(reason: RejectionReason, own_term: Term, prev: LogPosition) -> String {
    match reason {
        RejectionReason::OldTerm => format!("{RECEIVERS} has an older term than {own_term}"),
        RejectionReason::LogMismatch => format!("it lacks {}", position(prev)),
    }
}

pub(super) fn acknowledges_heartbeat() -> String {
    format!("acknowledges the heartbeat from {RECEIVERS}")
}

fn appended(append: &Append) -> String {
    let what = match &append.entries[..] {
        [] => "a heartbeat".to_owned(),
        [entry] => format!("entry {} ({})", entry.index, payload(&entry.payload)),
        [first, .., last] => format!("entries {} to {}", first.index, last.index),
    };
    format!("sends {what} to {RECEIVERS}")
}

/// An entry's place as a reader says it.
pub(super) fn position(position: LogPosition) -> String {
    if position.index.0 == 0 {
        return "the start of the log".to_owned();
    }
    format!("entry {} of term {}", position.index, position.term)
}

/// What an entry is for.
pub(super) fn payload(payload: &Payload) -> String {
    match payload {
        Payload::Noop => "no-op".to_owned(),
        Payload::Configuration(_) => "configuration".to_owned(),
        Payload::Command(data) => match Command::decode(data) {
            Ok(Command { action: Action::Txn(txn), .. }) => {
                txn.success.iter().map(operation).collect::<Vec<_>>().join(", ")
            }
            Ok(Command { action, .. }) => format!("{action:?}"),
            Err(error) => error.to_string(),
        },
    }
}

fn operation(op: &Op) -> String {
    match op {
        Op::Put { key, value, .. } => {
            format!("{} = {}", key.escape_ascii(), value.as_deref().unwrap_or_default().escape_ascii())
        }
        Op::Delete(keys) => format!("delete {}", keys.first().escape_ascii()),
        Op::Range(request) => format!("read {}", request.keys.first().escape_ascii()),
        Op::Txn(_) => "a transaction".to_owned(),
    }
}

/// What a failed request means for the client, and why it failed.
pub(super) fn refused(refusal: Refusal) -> String {
    let reason = match refusal.reason {
        RefusalReason::NoLeader => "it knows no leader",
        RefusalReason::NoQuorum => "the leader has no quorum",
        RefusalReason::Overloaded => "it is overloaded",
        RefusalReason::LeadershipLost => "leadership changed before the commit",
        RefusalReason::Timeout => "its deadline has passed",
        RefusalReason::SpaceLow => "the leader's disk is nearly full",
        RefusalReason::NotHeard => "its messages do not reach the leader",
        RefusalReason::ClusterVersion => "a member's version does not support it",
    };
    let outcome = match refusal.outcome {
        WriteOutcome::NotApplied => "as not applied",
        WriteOutcome::Unknown => "with an unknown outcome",
    };
    format!("{outcome} because {reason}")
}

/// What a client receives.
pub(super) fn response(ending: &Ending) -> String {
    match ending {
        Ending::Answered(_) => format!("the client receives the response ({ending})"),
        Ending::NotApplied => "the client learns that its write was not applied".to_owned(),
        Ending::Unknown => "the client learns that the outcome is unknown".to_owned(),
    }
}
