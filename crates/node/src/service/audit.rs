//! The audit log: one JSON line for a request, written by the member that took it. It never holds a value or a credential.

use std::convert::Infallible;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use serde_json::{Map, Value, json};

use super::permit::Permit;
use super::{ErrorCode, RequestError, RequestFailure, Service};
use crate::driver::WriteOutcome;
use crate::kv::access::{AccessError, Principal, Requirement, Right, requirements};
use crate::kv::{Action, Keys, Submission, Txn, Work};
use crate::metrics::IntCounter;
use crate::types::{LeaseId, Revision};

/// Bytes of lines that may wait for the writer. Only administration may use the last quarter.
const QUEUE_BYTES_MAX: usize = 8 << 20;
/// Ranges of a transaction that a line shows. It counts the others.
const RANGES_MAX: usize = 128;

/// Which requests the audit log records. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum AuditLevel {
    /// Administration, and every request that access control refuses.
    #[default]
    Admin,
    /// Also every write of keys and leases.
    Writes,
    /// Also reads, watches, renewals and logins.
    All,
}

/// Where a node's audit log goes. The default is none.
#[derive(Clone, Default)]
pub struct AuditLog(Option<Arc<AuditQueue>>);

struct AuditQueue {
    level: AuditLevel,
    items: Sender<AuditItem>,
    bytes: Arc<AtomicUsize>,
    dropped: IntCounter,
}

enum AuditItem {
    /// A JSON object, and when it was made.
    Line(SystemTime, String),
    Flush(Sender<Infallible>),
}

impl AuditLog {
    /// Starts a thread that appends lines to what `open` returns. It calls `open` for each batch, so a file can be rotated.
    ///
    /// # Errors
    /// The first call of `open` failed, or there is no thread.
    pub fn start<W: Write>(
        level: AuditLevel,
        open: impl Fn() -> io::Result<W> + Send + 'static,
        dropped: IntCounter,
    ) -> io::Result<Self> {
        open()?;
        let ((items, waiting), bytes) = (mpsc::channel(), Arc::<AtomicUsize>::default());
        let queue = AuditQueue { level, items, bytes: Arc::clone(&bytes), dropped: dropped.clone() };
        let append = move |text: &str| {
            open().and_then(|mut to| to.write_all(text.as_bytes()).and_then(|()| to.flush()))
        };
        std::thread::Builder::new()
            .name("audit".into())
            .spawn(move || write(&waiting, &bytes, &append, &dropped))?;
        Ok(Self(Some(Arc::new(queue))))
    }

    /// Waits until the lines so far are written, but no longer than `timeout`.
    pub fn flush(&self, timeout: Duration) {
        let (done, is_done) = mpsc::channel();
        if self.0.as_ref().is_some_and(|queue| queue.items.send(AuditItem::Flush(done)).is_ok()) {
            let _ = is_done.recv_timeout(timeout);
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    fn records(&self, level: AuditLevel) -> bool {
        self.0.as_ref().is_some_and(|queue| level <= queue.level)
    }

    fn push(&self, line: Map<String, Value>, is_administration: bool) {
        let Some(queue) = &self.0 else { return };
        let line = Value::Object(line).to_string();
        let bytes_max = if is_administration { QUEUE_BYTES_MAX } else { QUEUE_BYTES_MAX / 4 * 3 };
        let fits = |bytes: usize| Some(bytes + line.len()).filter(|bytes| *bytes <= bytes_max);
        if queue.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_err()
            || queue.items.send(AuditItem::Line(SystemTime::now(), line)).is_err()
        {
            queue.dropped.inc();
        }
    }
}

fn write(
    waiting: &Receiver<AuditItem>,
    bytes: &AtomicUsize,
    append: &dyn Fn(&str) -> io::Result<()>,
    dropped: &IntCounter,
) {
    let mut has_failed = false;
    while let Ok(first) = waiting.recv() {
        let (mut text, mut lines, mut taken, mut flushes) = (String::new(), 0, 0, Vec::new());
        for item in std::iter::once(first).chain(waiting.try_iter()) {
            match item {
                AuditItem::Line(at, line) => {
                    let time = format!("{:.3}", jiff::Timestamp::try_from(at).unwrap_or_default());
                    text.extend(["{\"time\":\"", &time, "\",", &line[1..], "\n"]);
                    (lines, taken) = (lines + 1, taken + line.len());
                }
                AuditItem::Flush(done) => flushes.push(done),
            }
        }
        let written = append(&text);
        if let Err(error) = &written {
            dropped.inc_by(lines);
            if !has_failed {
                tracing::error!(%error, "cannot write the audit log: its lines are dropped");
            }
        }
        has_failed = written.is_err();
        bytes.fetch_sub(taken, Ordering::Relaxed);
    }
}

/// What a request is about.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    None,
    Read(&'a Keys),
    Txn(&'a Txn),
    Lease(LeaseId),
    Submission(&'a Submission),
    /// The user that logs in.
    Login(&'a str),
    /// What a change of access is, if it cannot be made.
    Change(&'a str),
}

impl Subject<'_> {
    fn describe(self, line: &mut Map<String, Value>) {
        let (name, value) = match self {
            Self::None => return,
            Self::Read(keys) => ("ranges", json!([range(Right::Read, keys)])),
            Self::Txn(txn) => return describe_txn(txn, line),
            Self::Lease(lease) => ("lease", json!(lease)),
            Self::Login(name) => ("login", json!(name)),
            Self::Change(change) => ("change", json!(change)),
            Self::Submission(Submission { work: Work::Access(change), .. }) => {
                ("change", json!(change.to_string()))
            }
            Self::Submission(Submission { work: Work::Command(command), .. }) => match &command.action {
                Action::Txn(txn) | Action::TxnWithLease { txn, .. } => return describe_txn(txn, line),
                Action::Grant { lease, .. } | Action::Revoke(lease) => ("lease", json!(lease)),
                Action::Compact(revision) => ("change", json!(format!("compact to revision {revision}"))),
                Action::SetQuota(_) | Action::Expire { .. } | Action::Renew(_) | Action::NoteRemaining(_) => {
                    return;
                }
            },
        };
        line.insert(name.into(), value);
    }
}

fn describe_txn(txn: &Txn, line: &mut Map<String, Value>) {
    let (mut ranges, mut omitted) = (Vec::new(), 0_u64);
    let Ok(()) = requirements::<Infallible>(txn, &mut |required| {
        match required {
            Requirement::Lease(_) => {}
            _ if ranges.len() == RANGES_MAX => omitted += 1,
            Requirement::Keys(right, keys) => ranges.push(range(right, keys)),
            Requirement::Put(key) => ranges.push(json!({"access": "write", "key": text(key)})),
        }
        Ok(())
    });
    line.insert("ranges".into(), ranges.into());
    line.extend((omitted > 0).then(|| ("ranges_omitted".into(), omitted.into())));
}

fn range(right: Right, keys: &Keys) -> Value {
    let access = right.to_string();
    match keys {
        Keys::One(key) => json!({"access": access, "key": text(key)}),
        Keys::Range { from, to } => json!({"access": access, "from": text(from), "to": text(to)}),
        Keys::From(from) => json!({"access": access, "from": text(from)}),
    }
}

/// A key as text, or with `\xNN` escapes if it is not UTF-8.
fn text(key: &[u8]) -> String {
    std::str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string(), str::to_owned)
}

/// The line of a request that is under way. If it is dropped unfinished, because the client has gone, the outcome is unknown.
pub(crate) struct AuditLine<'a> {
    service: &'a Service,
    permit: &'a Permit,
    level: AuditLevel,
    /// `None` unless the level is recorded.
    line: Option<Map<String, Value>>,
}

impl AuditLine<'_> {
    pub(super) fn end(mut self, result: Result<Option<Revision>, &RequestError>) {
        let line = self.line.take();
        self.service.finish(self.permit, self.level, line, Subject::None, result);
    }

    /// Ends the line of a route by the status of its response.
    pub(crate) fn end_with_status(mut self, is_ok: bool, status: &str) {
        if let Some(mut line) = self.line.take() {
            line.insert("outcome".into(), if is_ok { "ok" } else { "failed" }.into());
            line.extend((!is_ok).then(|| ("error".into(), status.into())));
            self.service.audit.push(line, self.level == AuditLevel::Admin);
        }
    }
}

impl Drop for AuditLine<'_> {
    fn drop(&mut self) {
        if let Some(mut line) = self.line.take() {
            line.insert("outcome".into(), "unknown".into());
            self.service.audit.push(line, self.level == AuditLevel::Admin);
        }
    }
}

impl Service {
    /// The audit log.
    #[must_use]
    pub fn audit_log(&self) -> &AuditLog {
        &self.audit
    }

    /// Begins the line of a route.
    pub(crate) fn begin_route<'a>(&'a self, permit: &'a Permit, level: AuditLevel) -> AuditLine<'a> {
        self.begin(permit, level, Subject::None)
    }

    /// Begins the line of a request that may take effect although its client does not wait for it.
    pub(super) fn begin<'a>(
        &'a self,
        permit: &'a Permit,
        level: AuditLevel,
        subject: Subject<'_>,
    ) -> AuditLine<'a> {
        let line = self.audit.records(level).then(|| self.line(permit, subject));
        AuditLine { service: self, permit, level, line }
    }

    /// Records a request that has ended.
    pub(super) fn note(
        &self,
        permit: &Permit,
        level: AuditLevel,
        subject: Subject<'_>,
        result: Result<Option<Revision>, &RequestError>,
    ) {
        self.finish(permit, level, None, subject, result);
    }

    fn finish(
        &self,
        permit: &Permit,
        level: AuditLevel,
        begun: Option<Map<String, Value>>,
        subject: Subject<'_>,
        result: Result<Option<Revision>, &RequestError>,
    ) {
        let refusal = result.err().and_then(|error| match error.code() {
            ErrorCode::Forbidden => Some("denied"),
            ErrorCode::Unauthenticated => Some("unauthenticated"),
            _ => (error.failure == RequestFailure::Denied(AccessError::OverQuota)).then_some("over_quota"),
        });
        if let Some(reason) = refusal {
            self.metrics.auth_refusals_total.with_label_values(&[reason]).inc();
        }
        if !self.audit.records(if refusal.is_some() { AuditLevel::Admin } else { level }) {
            return;
        }
        let mut line = begun.unwrap_or_else(|| self.line(permit, subject));
        let outcome = match result {
            Ok(revision) => {
                line.extend(revision.map(|revision| ("revision".into(), revision.0.into())));
                "ok"
            }
            Err(error) => {
                line.insert("error".into(), error.detail.as_ref().into());
                refusal.unwrap_or(if error.outcome == WriteOutcome::Unknown { "unknown" } else { "failed" })
            }
        };
        line.insert("outcome".into(), outcome.into());
        self.audit.push(line, refusal.is_none() && level == AuditLevel::Admin);
    }

    fn line(&self, permit: &Permit, subject: Subject<'_>) -> Map<String, Value> {
        let user = match &permit.principal {
            Principal::User { name, .. } => Some(&**name),
            Principal::Anonymous | Principal::Member => None,
        };
        let mut line = Map::from_iter([
            ("member".into(), json!(self.node.name)),
            ("user".into(), json!(user)),
            ("method".into(), json!(permit.method.as_str())),
            ("address".into(), json!(permit.address())),
            ("call".into(), json!(permit.call.as_deref())),
        ]);
        subject.describe(&mut line);
        line
    }
}
