//! The fields of a message, by their names in figure 2 of the Raft paper.

use kuberaft_raft::{Append, Message, Promise, Signal};

use crate::scenario::words;

/// Names and values, in the order in which they are shown.
pub(super) type Fields = Vec<(&'static str, String)>;

/// Leaves out what the paper does not have, such as sessions and read rounds.
pub(super) fn fields_of(message: &Message) -> Fields {
    let own = match message {
        Message::Signal(Signal::PreVote(request) | Signal::RequestVote(request)) => vec![
            ("lastLogIndex", request.last.index.to_string()),
            ("lastLogTerm", request.last.term.to_string()),
        ],
        Message::Signal(Signal::PreVoteGranted { .. }) | Message::Promise(Promise::VoteGranted { .. }) => {
            vec![("voteGranted", "true".into())]
        }
        Message::Signal(Signal::VoteRefused { .. }) => vec![("voteGranted", "false".into())],
        Message::Signal(Signal::Append(append)) => vec![
            ("prevLogIndex", append.prev.index.to_string()),
            ("prevLogTerm", append.prev.term.to_string()),
            ("leaderCommit", append.commit_index.to_string()),
            ("entries", entries(append)),
        ],
        Message::Promise(Promise::Appended { match_index, .. }) => {
            vec![("success", "true".into()), ("matchIndex", match_index.to_string())]
        }
        Message::Signal(Signal::AppendRejected { prev, .. }) => {
            vec![("success", "false".into()), ("prevLogIndex", prev.index.to_string())]
        }
        Message::Signal(Signal::Forward { proposals }) => vec![("writes", proposals.len().to_string())],
        Message::Signal(Signal::Forwarded { answers }) => vec![("writes", answers.len().to_string())],
        Message::Signal(_) => Vec::new(),
    };
    let term = message.summary().term.map(|term| ("term", term.to_string()));
    term.into_iter().chain(own).collect()
}

fn entries(append: &Append) -> String {
    match &append.entries[..] {
        [] => "none".into(),
        [entry] => words::payload(&entry.payload),
        [first, .., last] => format!("{} to {}", first.index, last.index),
    }
}
