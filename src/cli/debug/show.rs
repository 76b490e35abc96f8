//! What a log holds, as shown to people and to programs.

use std::fmt::Write;

use kuberaft_client::client::wire::Text;
use kuberaft_core::kv::access::Principal;
use kuberaft_core::kv::{Action, Command, Compare, CompareTarget, Keys, Op, Relation, Submission, Txn, Work};
use kuberaft_raft::{Configuration, EntryKind, HardState, Payload};
use kuberaft_replica::storage::inspect::DataDirReport;
use kuberaft_replica::storage::wal::{Inspected, LogRecord, StoredEntry};
use kuberaft_replica::storage::{AuditRecord, Cause};
use kuberaft_types::internal::{on_one_line, shown_name};
use kuberaft_types::{ClusterId, LeaseId, LogIndex, NodeId, Revision, Term};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::output::utc;

/// Bytes of a key or value shown to people.
const SHOWN_BYTES: usize = 40;

/// One record: what one flush made durable.
#[derive(Serialize)]
pub(super) struct RecordJson {
    segment: String,
    offset: u64,
    number: u64,
    term: Term,
    voted_for: Option<NodeId>,
    commit_index: LogIndex,
    truncate_from: Option<LogIndex>,
    entries: Vec<EntryJson>,
}

impl RecordJson {
    pub(super) fn new(record: &LogRecord) -> Self {
        Self {
            segment: record.path.display().to_string(),
            offset: record.offset,
            number: record.number,
            term: record.hard_state.term,
            voted_for: record.hard_state.voted_for,
            commit_index: record.commit_index,
            truncate_from: record.truncate_from,
            entries: record.entries.iter().map(EntryJson::new).collect(),
        }
    }
}

/// One entry.
#[derive(Serialize)]
pub(super) struct EntryJson {
    index: LogIndex,
    term: Term,
    #[serde(flatten)]
    content: PayloadJson,
}

/// An entry's type and content.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum PayloadJson {
    Noop,
    Command {
        #[serde(skip_serializing_if = "Option::is_none")]
        command: Option<CommandJson>,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    },
    Configuration {
        configuration: Configuration,
    },
    Unknown {
        kind: u8,
        error: String,
    },
}

/// A command.
#[derive(Default, Serialize)]
struct CommandJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<String>,
    #[serde(flatten)]
    fields: Option<ActionJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    compares: Vec<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    success: Vec<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failure: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    idempotency_key: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// For people.
    #[serde(skip)]
    text: String,
}

/// What a command does, for programs: `action` is for people, and its wording may change.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum ActionJson {
    Txn,
    TxnWithLease { ttl_seconds: u64 },
    Compact { revision: Revision },
    SetQuota { quota_bytes: u64 },
    Grant { lease: LeaseId, ttl_seconds: u64 },
    Revoke { lease: LeaseId },
    Expire { leases: Vec<LeaseId> },
    Renew { leases: Vec<LeaseId> },
    NoteRemaining { leases: Vec<LeaseId> },
    Access,
}

impl ActionJson {
    fn new(action: &Action) -> Self {
        match action {
            Action::Txn(_) => Self::Txn,
            &Action::TxnWithLease { ttl_seconds, .. } => Self::TxnWithLease { ttl_seconds },
            &Action::Compact(revision) => Self::Compact { revision },
            &Action::SetQuota(quota_bytes) => Self::SetQuota { quota_bytes },
            &Action::Grant { lease, ttl_seconds } => Self::Grant { lease, ttl_seconds },
            &Action::Revoke(lease) => Self::Revoke { lease },
            Action::Expire { leases, .. } => {
                Self::Expire { leases: leases.iter().map(|(lease, _)| *lease).collect() }
            }
            Action::Renew(leases) => Self::Renew { leases: leases.clone() },
            Action::NoteRemaining { times: leases, .. } => {
                Self::NoteRemaining { leases: leases.iter().map(|(lease, ..)| *lease).collect() }
            }
        }
    }
}

impl EntryJson {
    pub(super) fn new(stored: &StoredEntry) -> Self {
        let content = match Payload::from_parts(stored.kind, stored.data.clone()) {
            Ok(Payload::Noop) => PayloadJson::Noop,
            Ok(Payload::Command(command)) => match Submission::decode(&command) {
                Ok(submission) => {
                    PayloadJson::Command { command: Some(CommandJson::of(&submission)), error: None }
                }
                Err(error) => PayloadJson::Command { command: None, error: Some(error.to_string()) },
            },
            Ok(Payload::Configuration(configuration)) => {
                PayloadJson::Configuration { configuration: (*configuration).clone() }
            }
            Err(error) => PayloadJson::Unknown { kind: stored.kind, error: error.to_string() },
        };
        Self { index: stored.position.index, term: stored.position.term, content }
    }

    /// The entry's type.
    pub(super) fn kind(&self) -> String {
        match &self.content {
            PayloadJson::Noop => "noop".to_owned(),
            PayloadJson::Command { .. } => "command".to_owned(),
            PayloadJson::Configuration { .. } => "configuration".to_owned(),
            PayloadJson::Unknown { kind, .. } if *kind == EntryKind::Noop as u8 => "noop".to_owned(),
            PayloadJson::Unknown { kind, .. } if *kind == EntryKind::Configuration as u8 => {
                "configuration".to_owned()
            }
            PayloadJson::Unknown { kind, .. } => kind.to_string(),
        }
    }

    /// The entry's content on one line.
    pub(super) fn text(&self) -> String {
        match &self.content {
            PayloadJson::Noop => String::new(),
            PayloadJson::Command { command: Some(command), .. } => command.text.clone(),
            PayloadJson::Configuration { configuration } => format!("voters {}", members(configuration)),
            PayloadJson::Command { error, .. } => {
                format!("cannot decode: {}", error.as_deref().unwrap_or_default())
            }
            PayloadJson::Unknown { error, .. } => format!("cannot decode: {error}"),
        }
    }
}

impl CommandJson {
    fn of(Submission { principal, work, .. }: &Submission) -> Self {
        let mut shown = match work {
            Work::Command(command) => Self::new(command),
            Work::Access(change) => {
                let text = change.to_string();
                Self {
                    action: Some(text.clone()),
                    fields: Some(ActionJson::Access),
                    text: on_one_line(&text),
                    ..Self::default()
                }
            }
        };
        if let Some(Principal::User { name, .. }) = principal {
            (shown.text, shown.user) =
                (format!("{}, by {}", shown.text, shown_name(name)), Some(name.to_string()));
        }
        shown
    }

    fn new(Command { action, idempotency_key }: &Command) -> Self {
        let mut shown = match action {
            Action::Txn(txn) => Self::txn(txn),
            Action::TxnWithLease { ttl_seconds, txn } => {
                let (lease, shown) = (format!("with a lease of {ttl_seconds} s"), Self::txn(txn));
                Self { text: format!("{}, {lease}", shown.text), action: Some(lease), ..shown }
            }
            action => {
                let text = format!("{action:?}");
                Self { action: Some(text.clone()), text, ..Self::default() }
            }
        };
        shown.fields = Some(ActionJson::new(action));
        if let Some(key) = idempotency_key {
            shown.text = format!("{}, idempotency key {key}", shown.text);
        }
        shown.idempotency_key = idempotency_key.as_ref().map(|key| Text::new(key.as_bytes()));
        shown
    }

    fn txn(txn: &Txn) -> Self {
        let (compares, conditions): (_, Vec<_>) = txn.compares.iter().map(compare).unzip();
        let (success, done): (_, Vec<_>) = txn.success.iter().map(operation).unzip();
        let (failure, otherwise): (_, Vec<_>) = txn.failure.iter().map(operation).unzip();
        let mut text = done.join(", ");
        if !conditions.is_empty() {
            text = text + " if " + &conditions.join(" and ");
        }
        if !otherwise.is_empty() {
            text = text + ", else " + &otherwise.join(", ");
        }
        Self { compares, success, failure, text, ..Self::default() }
    }
}

/// A compare for programs and for people.
fn compare(Compare { keys, relation, target }: &Compare) -> (Value, String) {
    let (target, value, shown) = match target {
        CompareTarget::Version(version) => ("version", json!(version), version.to_string()),
        CompareTarget::CreateRevision(revision) => ("create_revision", json!(revision), revision.to_string()),
        CompareTarget::ModRevision(revision) => ("mod_revision", json!(revision), revision.to_string()),
        CompareTarget::Lease(lease) => ("lease", json!(lease), lease.to_string()),
        CompareTarget::Value(value) => ("value", json!(Text::new(value)), shortened(value)),
    };
    let relation = match relation {
        Relation::Equal => "=",
        Relation::NotEqual => "!=",
        Relation::Less => "<",
        Relation::Greater => ">",
    };
    let (key, end, text) = key_range(keys);
    let text = format!("{target} of {text} {relation} {shown}");
    (json!({ "target": target, "key": key, "range_end": end, "relation": relation, "value": value }), text)
}

/// An operation for programs and for people.
fn operation(op: &Op) -> (Value, String) {
    match op {
        Op::Put { key, value, lease } => {
            let shown = value.as_ref().map_or("its value".to_owned(), |value| {
                format!("{} ({} bytes)", shortened(value), value.len())
            });
            let text = format!("put {} = {shown}", shortened(key));
            let value = value.as_deref().map(Text::new);
            (json!({ "op": "put", "key": Text::new(key), "value": value, "lease": lease }), text)
        }
        Op::Delete(keys) => {
            let (key, end, text) = key_range(keys);
            (json!({ "op": "delete", "key": key, "range_end": end }), format!("delete {text}"))
        }
        Op::Range(request) => {
            let (key, end, text) = key_range(&request.keys);
            (json!({ "op": "range", "key": key, "range_end": end }), format!("read {text}"))
        }
        Op::Txn(txn) => {
            let shown = CommandJson::txn(txn);
            (json!({ "op": "txn", "txn": shown }), format!("({})", shown.text))
        }
    }
}

/// The first key; the first one behind the range, if there are several; and both for people.
fn key_range(keys: &Keys) -> (Text, Option<Text>, String) {
    let first = keys.first();
    let (end, text) = match keys {
        Keys::One(_) => (None, shortened(first)),
        Keys::Range { to, .. } => (Some(Text::new(to)), format!("{} to {}", shortened(first), shortened(to))),
        Keys::From(_) => (Some(Text::new(b"\0")), format!("{} and all keys after it", shortened(first))),
    };
    (Text::new(first), end, text)
}

/// Bytes for people: what is not printable is escaped, what is long is cut.
fn shortened(bytes: &[u8]) -> String {
    match bytes.get(..SHOWN_BYTES) {
        Some(start) if bytes.len() > SHOWN_BYTES => format!("{}…", start.escape_ascii()),
        _ => bytes.escape_ascii().to_string(),
    }
}

fn members(configuration: &Configuration) -> String {
    let members = configuration.voters.iter().map(|(id, member)| format!("{} ({id})", member.name));
    members.collect::<Vec<_>>().join(", ")
}

/// Term and vote, for people.
pub(super) fn hard_state(state: &HardState) -> String {
    let vote = state.voted_for.map_or("no vote".to_owned(), |id| format!("vote for {id}"));
    format!("term {}, {vote}", state.term)
}

/// A log as a whole.
#[derive(Serialize)]
pub(super) struct LogSummary {
    node_id: NodeId,
    cluster_id: ClusterId,
    segments: usize,
    records: u64,
    term: Term,
    voted_for: Option<NodeId>,
    /// Null if the log holds no entries.
    first_index: Option<LogIndex>,
    last_index: LogIndex,
    last_term: Term,
    /// At least this is committed.
    commit_index: LogIndex,
    /// Null if the log ends where a write ended.
    torn_tail: Option<Torn>,
}

/// The remains of a write that a crash cut short.
#[derive(Serialize)]
struct Torn {
    segment: String,
    offset: u64,
    bytes: u64,
}

impl LogSummary {
    pub(super) fn new(log: &Inspected) -> Self {
        let recovered = &log.recovered;
        let has_entries = recovered.last.index > recovered.before.index;
        Self {
            node_id: log.owner.node_id,
            cluster_id: log.owner.cluster_id,
            segments: log.segments,
            records: log.records,
            term: recovered.hard_state.term,
            voted_for: recovered.hard_state.voted_for,
            first_index: has_entries.then(|| recovered.before.index.next()),
            last_index: recovered.last.index,
            last_term: recovered.last.term,
            commit_index: recovered.commit_index,
            torn_tail: recovered.torn_tail.as_ref().map(|torn| Torn {
                segment: torn.path.display().to_string(),
                offset: torn.offset,
                bytes: torn.bytes,
            }),
        }
    }

    pub(super) fn text(&self) -> String {
        let entries = match self.first_index {
            Some(first) => format!("entries {first} to {}", self.last_index),
            None => "no entries".to_owned(),
        };
        let state = hard_state(&HardState { term: self.term, voted_for: self.voted_for });
        let mut text = format!(
            "{entries}, {state}, committed up to at least {}; records: {}, segments: {}",
            self.commit_index, self.records, self.segments
        );
        if let Some(Torn { segment, offset, bytes }) = &self.torn_tail {
            write!(
                text,
                "; torn tail: {bytes} bytes from byte {offset} of {segment} on were being written in a crash, never \
                 acknowledged, and are dropped at the next start"
            )
            .expect("writing to a string cannot fail");
        }
        text
    }
}

/// What `verify` found in order.
#[derive(Serialize)]
pub(super) struct Verified {
    node_id: NodeId,
    name: String,
    cluster_id: Option<ClusterId>,
    /// Null before the node belongs to a cluster.
    log: Option<LogSummary>,
    checkpoint: CheckpointJson,
    /// What was done to the data other than by a running node, the oldest first.
    audit: Vec<AuditRecord>,
}

#[derive(Serialize)]
struct CheckpointJson {
    applied_index: LogIndex,
    applied_term: Term,
    revision: Revision,
    /// The sled directory `state-<generation>`.
    generation: u64,
    rows: u64,
    outcomes: u64,
    /// Generations that the next start removes.
    unfinished_generations: Vec<u64>,
}

impl Verified {
    pub(super) fn new(report: &DataDirReport) -> Self {
        let checkpoint = &report.checkpoint;
        Self {
            node_id: report.identity.node_id,
            name: report.identity.name.clone(),
            cluster_id: report.identity.cluster_id,
            log: report.log.as_ref().map(LogSummary::new),
            checkpoint: CheckpointJson {
                applied_index: checkpoint.applied.index,
                applied_term: checkpoint.applied.term,
                revision: checkpoint.revision,
                generation: report.generation,
                rows: report.rows,
                outcomes: report.outcomes,
                unfinished_generations: report.others.clone(),
            },
            audit: report.audit.clone(),
        }
    }

    pub(super) fn text(&self) -> String {
        let cluster = self.cluster_id.map_or("no cluster yet".to_owned(), |id| format!("cluster {id}"));
        let log = match &self.log {
            Some(log) => format!("{}; all checksums, their chain and the order are valid", log.text()),
            None => "none yet".to_owned(),
        };
        let CheckpointJson { applied_index, revision, generation, rows, outcomes, .. } = &self.checkpoint;
        let others = match self.checkpoint.unfinished_generations.len() {
            0 => String::new(),
            count => format!("; plus {count} unfinished, which the next start removes"),
        };
        format!(
            "identity    node {} named {}, {cluster}\n\
             log         {log}\n\
             checkpoint  up to entry {applied_index}, revision {revision}; all of its {rows} rows and \
             {outcomes} remembered outcomes are valid (generation {generation}{others})\n\
             {}No damage found.\n",
            self.node_id,
            self.name,
            self.audit.iter().map(audit).collect::<String>()
        )
    }
}

fn audit(record: &AuditRecord) -> String {
    let cause = match record.cause {
        Cause::Recovered => "recovered",
        Cause::Restored => "restored",
        Cause::Adopted => "adopted",
    };
    let dropped = record.dropped.iter().map(|(id, name)| format!("{name} ({id})"));
    let dropped = dropped.collect::<Vec<_>>().join(", ");
    format!(
        "audit       {}: {cause} from cluster {} at {} as cluster {}, without its members {}\n",
        utc(record.unix_ms),
        record.old_cluster_id,
        record.last,
        record.cluster_id,
        if dropped.is_empty() { "(none)" } else { &dropped }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_cut_and_odd_bytes_escaped() {
        assert_eq!(shortened(b"a\n"), "a\\n");
        assert_eq!(shortened(&[b'x'; 40]), "x".repeat(40));
        assert_eq!(shortened(&[b'x'; 41]), format!("{}…", "x".repeat(40)));
    }
}
