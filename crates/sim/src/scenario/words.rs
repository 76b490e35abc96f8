//! Raft's messages and entries in plain words.

use crate::kv::{Action, Command, Op};
use crate::raft::{Append, Entry, Message, Payload, Promise, Refusal, RefusalReason, Signal, WriteOutcome};
use crate::types::LogPosition;

/// Puts a message into words.
pub(super) fn said(message: &Message) -> String {
    let signal = match message {
        Message::Promise(Promise::VoteGranted { term }) => {
            return format!("you have my vote for term {term}");
        }
        Message::Promise(Promise::Appended { match_index, .. }) => {
            return format!("done, my disk holds your log up to entry {match_index}");
        }
        Message::Signal(signal) => signal,
    };
    match signal {
        Signal::PreVote(request) => format!("PreVote: would you vote for me in term {}?", request.term),
        Signal::RequestVote(request) => {
            let last = position(request.last);
            format!("RequestVote: vote for me in term {}, my log ends at {last}", request.term)
        }
        Signal::PreVoteGranted { term } => format!("I would vote for you in term {term}"),
        Signal::VoteRefused { term, pre_vote } => {
            let what = if *pre_vote { "I would not vote for you" } else { "no vote for you" };
            format!("{what} (my term is {term})")
        }
        Signal::Append(append) => appended(append),
        Signal::AppendRejected { term, prev, .. } => {
            format!("AppendEntries refused at {}, my term is {term}", position(*prev))
        }
        Signal::RoundEcho { .. } => "heartbeat heard".to_owned(),
        Signal::Forward { proposals } => {
            format!("I forward {} write to you, the leader", proposals.len())
        }
        Signal::Forwarded { .. } => "what became of your forwarded write".to_owned(),
        Signal::ReadIndex { .. } => "ReadIndex: up to which entry must I apply to serve a read?".to_owned(),
        Signal::ReadIndexAt { index, .. } => format!("read at entry {index}"),
        Signal::ReadIndexRefused { .. } => "I cannot confirm that I lead".to_owned(),
        Signal::TimeoutNow { .. } => "take over: start an election at once".to_owned(),
        Signal::Removed { .. } => "you are no longer a member".to_owned(),
        Signal::LostData { match_index, .. } => format!("you had entries up to {match_index} and lost them"),
        Signal::StateDigests { .. } => "this is the digest of my state".to_owned(),
    }
}

fn appended(append: &Append) -> String {
    let Append { term, prev, entries, commit_index, .. } = append;
    let Some(last) = entries.last() else {
        return format!("heartbeat of term {term}, committed up to entry {commit_index}");
    };
    let entries = match &entries[..] {
        [entry] => format!("comes entry {} ({})", entry.position().index, payload(&entry.payload)),
        entries => format!("come entries {} to {}", entries[0].index, last.index),
    };
    format!("AppendEntries of term {term}: after {} {entries}", position(*prev))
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

/// The entries of an append, if the message is one.
pub(super) fn entries(message: &Message) -> &[Entry] {
    match message {
        Message::Signal(Signal::Append(append)) => &append.entries,
        _ => &[],
    }
}

/// Why a request was refused, and what that means for the client.
pub(super) fn refused(refusal: Refusal) -> String {
    let reason = match refusal.reason {
        RefusalReason::NoLeader => "no leader is known",
        RefusalReason::NoQuorum => "no majority answers the leader",
        RefusalReason::Overloaded => "too much waits already",
        RefusalReason::LeadershipLost => "leadership moved before it was committed",
        RefusalReason::Timeout => "its time is up",
        RefusalReason::SpaceLow => "the leader's disk is nearly full",
        RefusalReason::NotHeard => "the leader does not hear this node",
        RefusalReason::ClusterVersion => "a member's program does not know the command",
    };
    let outcome = match refusal.outcome {
        WriteOutcome::NotApplied => "it certainly has no effect, now or later",
        WriteOutcome::Unknown => "it may still take effect: the outcome is unknown",
    };
    format!("{reason}; {outcome}")
}
