//! `GET /v1/log`: this node's log, without values.

use axum::extract::Request;
use bytes::Bytes;
use kuberaft_client::client::wire::Text;
use kuberaft_core::kv::{Action, Op, Txn, Work, decode_outline};
use kuberaft_runtime::driver::{Entry, Payload};
use kuberaft_types::{LogIndex, Term};
use serde::Serialize;

use super::json::json;
use super::query::Parameters;
use super::{Call, HttpResult};

/// Entries in an answer if the client does not say how many.
const ENTRIES: u64 = 100;
/// Most entries in an answer.
const ENTRIES_MAX: u64 = 1_000;

/// The body of `GET /v1/log`.
#[derive(Serialize)]
struct LogReport {
    /// The first entry that the log holds; those before it are only in the state.
    first_index: LogIndex,
    last_index: LogIndex,
    commit_index: LogIndex,
    applied_index: LogIndex,
    entries: Vec<EntryReport>,
}

/// An entry: what kind it is and what it does to which key.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct EntryReport {
    index: LogIndex,
    term: Term,
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    operation: Option<&'static str>,
    /// The first key, if it names one.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Text>,
    /// Operations of a transaction, if there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    operations: Option<usize>,
}

/// Without `from`: the last entries.
pub(super) async fn log(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["from", "limit", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let limit = parameters.limit.unwrap_or(ENTRIES).min(ENTRIES_MAX);
    let last = call.service.handle()?.status().last_log_index;
    let from = parameters.from.unwrap_or(LogIndex((last.0 + 1).saturating_sub(limit)));
    let page = call
        .service
        .maintenance
        .log(&call.permit, from, usize::try_from(limit).unwrap_or(usize::MAX), deadline)
        .await?;
    let status = call.service.handle()?.status();
    Ok(json(&LogReport {
        first_index: page.first,
        last_index: status.last_log_index,
        commit_index: status.commit_index,
        applied_index: status.applied_index,
        entries: page.entries.iter().map(EntryReport::new).collect(),
    }))
}

impl EntryReport {
    fn new(entry: &Entry) -> Self {
        let (kind, (operation, key, operations)) = match &entry.payload {
            Payload::Noop => ("noop", (None, None, None)),
            Payload::Configuration(_) => ("configuration", (None, None, None)),
            Payload::Command(command) => ("command", about(command)),
        };
        let key = key.map(|key| Text::new(&key));
        Self { index: entry.index, term: entry.term, kind, operation, key, operations }
    }
}

type About = (Option<&'static str>, Option<Vec<u8>>, Option<usize>);

/// What a command does, to which key first, and how many operations it has if it has several.
fn about(command: &Bytes) -> About {
    let command = match decode_outline(command).map(|submission| submission.work) {
        Ok(Work::Command(command)) => command,
        Ok(Work::Access(kuberaft_core::kv::access::AccessChange::Follow(_))) => {
            return (Some("follow"), None, None);
        }
        Ok(Work::Access(_)) => return (Some("access"), None, None),
        Err(_) => return (Some("unknown"), None, None),
    };
    match &command.action {
        Action::Txn(txn) | Action::TxnWithLease { txn, .. } => about_txn(txn),
        Action::Compact(_) => (Some("compact"), None, None),
        Action::SetQuota(_) => (Some("set_quota"), None, None),
        Action::Grant { .. } => (Some("lease_grant"), None, None),
        Action::Revoke(_) => (Some("lease_revoke"), None, None),
        Action::Expire { .. } => (Some("lease_expire"), None, None),
        Action::Renew(_) => (Some("lease_renew"), None, None),
        Action::NoteRemaining { .. } => (Some("lease_note"), None, None),
    }
}

fn about_txn(txn: &Txn) -> About {
    let operations = txn.success.len() + txn.failure.len();
    let Some(first) = txn.success.first().or_else(|| txn.failure.first()) else {
        return (Some("txn"), None, None);
    };
    let (name, key) = match first {
        Op::Put { key, .. } => ("put", Some(key.to_vec())),
        Op::Delete(keys) => ("delete", Some(keys.first().to_vec())),
        Op::Range(request) => ("range", Some(request.keys.first().to_vec())),
        Op::Txn(_) => ("txn", None),
    };
    if operations > 1 { (Some("txn"), key, Some(operations)) } else { (Some(name), key, None) }
}

#[cfg(test)]
mod tests {
    use kuberaft_core::kv::{Command, Condition};
    use kuberaft_types::LogTime;

    use super::*;

    #[test]
    fn an_entry_is_shown_with_its_key_and_without_its_value() {
        let put = |key| Txn::put(Bytes::from_static(key), Bytes::from_static(b"secret"), Condition::Always);
        let two = Txn { success: [put(b"a").success, put(b"b").success].concat().into(), ..Txn::default() };
        for (payload, expected) in [
            (Payload::Noop, r#"{"index":7,"term":2,"type":"noop"}"#),
            (
                Payload::Command(Command::from(put(b"k")).encode()),
                r#"{"index":7,"term":2,"type":"command","operation":"put","key":"k"}"#,
            ),
            (
                Payload::Command(Command::from(two).encode()),
                r#"{"index":7,"term":2,"type":"command","operation":"txn","key":"a","operations":2}"#,
            ),
            (
                Payload::Command(Bytes::from_static(b"?")),
                r#"{"index":7,"term":2,"type":"command","operation":"unknown"}"#,
            ),
        ] {
            let entry = Entry { index: LogIndex(7), term: Term(2), time: LogTime(1), payload };
            assert_eq!(serde_json::to_string(&EntryReport::new(&entry)).unwrap(), expected);
        }
    }
}
