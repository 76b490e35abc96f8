//! The audit log: one JSON line for a request, written by the member that took it. It never holds a value or a credential.

mod queue;
mod subject;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use kuberaft_core::kv::Keys;
use kuberaft_core::kv::access::{AccessError, Principal};
use kuberaft_runtime::driver::WriteOutcome;
use kuberaft_types::Revision;
pub use queue::AuditLog;
pub(super) use subject::Subject;
use tokio::time::{Instant, sleep};

use self::subject::Fields;
use super::local::LocalReplica;
use super::permit::RouteNeed;
use super::{ErrorCode, Permit, RequestError};
use crate::ledger::{Holder, Resource};

/// The room in the queue that a request waits for. It is about what the writer frees at a time.
const ROOM_BYTES: usize = 16 << 10;
/// Between two checks whether the log has stalled.
const STALL_INTERVAL: Duration = Duration::from_millis(250);
/// Characters of an error that a line shows. An error may quote its request.
const ERROR_CHARS_MAX: usize = 1 << 10;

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

/// The line of a request that is under way. If it is dropped unfinished, because the client has gone, the outcome is unknown.
pub(crate) struct AuditLine<'a> {
    audit: &'a AuditOps,
    permit: &'a Permit,
    level: AuditLevel,
    /// `None` unless the level is recorded.
    subject: Option<Fields>,
}

/// A password that is being checked. It gets a line unless it is right, also if its client leaves.
pub(super) struct PasswordAttempt<'a> {
    audit: &'a AuditOps,
    permit: &'a Permit,
    /// `None` for an unknown name, which may be a password that was typed into the wrong field.
    user: Option<&'a str>,
    /// Set once it is on its way to bcrypt.
    pub(super) has_missed: AtomicBool,
    pub(super) result: Option<Result<(), RequestError>>,
}

impl AuditLine<'_> {
    pub(super) fn end(mut self, result: Result<Option<Revision>, &RequestError>) {
        self.audit.finish(self.permit, self.level, self.subject.take(), Subject::None, result);
    }

    /// As [`AuditLine::end`], for a request that can still be refused, which is recorded at every level.
    pub(super) fn end_about(mut self, subject: Subject<'_>, result: Result<Option<Revision>, &RequestError>) {
        self.audit.finish(self.permit, self.level, self.subject.take(), subject, result);
    }

    /// Ends the line of a route with the error that its client gets.
    pub(crate) fn end_route(mut self, error: Option<&str>) {
        self.push(if error.is_none() { "ok" } else { "failed" }, error);
    }

    fn push(&mut self, outcome: &str, error: Option<&str>) {
        if let Some(subject) = self.subject.take() {
            self.audit.push_line(self.permit, self.permit.holder(), &subject, (outcome, error));
        }
    }
}

impl Drop for AuditLine<'_> {
    fn drop(&mut self) {
        self.push("unknown", None);
    }
}

impl Drop for PasswordAttempt<'_> {
    fn drop(&mut self) {
        let Self { audit, permit, user, has_missed, result } = &*self;
        let outcome = match result {
            Some(Ok(())) => return,
            Some(Err(error)) => (audit.count_refusal(error).unwrap_or("failed"), Some(&*error.detail)),
            None => ("unknown", None),
        };
        if audit.log.is_on() {
            let mut subject = Fields::default();
            user.map_or(Subject::None, Subject::Login).describe(&mut subject, false);
            // bcrypt paces real guesses, so their lines need not compete with a flood of cheap refusals.
            let holder = if has_missed.load(Ordering::Relaxed) {
                Holder::Address(permit.network())
            } else {
                Holder::Strangers
            };
            audit.push_line(permit, &holder, &subject, outcome);
        }
    }
}

/// Writes the audit log.
pub(crate) struct AuditOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) log: AuditLog,
}

impl AuditOps {
    /// Holds a client back while its own lines fill the queue, since they could otherwise displace that of its next action. A log
    /// that has stalled must not stop the store, and no client can make it stall.
    pub(super) async fn await_room(&self, permit: &Permit, deadline: Instant) -> Result<(), RequestError> {
        let (budget, holder) = (self.local.budget(Resource::AuditQueue), permit.holder());
        // Clients without credentials can only log in, and must not wait for each other to do so.
        if budget.is_calm() || *holder == Holder::Strangers || budget.held_and_room(holder).0 == 0 {
            return Ok(());
        }
        let stalled = async {
            while !self.log.has_stalled() {
                sleep(STALL_INTERVAL).await;
            }
        };
        tokio::select! {
            room = Box::pin(budget.acquire(holder, ROOM_BYTES, deadline)) => room.map(drop),
            () = Box::pin(stalled) => Ok(()),
        }
    }

    /// Begins the line of a route, if routes with this need have one.
    pub(crate) fn begin_route<'a>(&'a self, permit: &'a Permit, need: RouteNeed) -> Option<AuditLine<'a>> {
        Some(self.begin(permit, need.audit_level()?, Subject::None))
    }

    /// Begins the line of a request that may take effect although its client does not wait for it.
    pub(super) fn begin<'a>(
        &'a self,
        permit: &'a Permit,
        level: AuditLevel,
        about: Subject<'_>,
    ) -> AuditLine<'a> {
        let mut subject = self.log.records(level).then(Fields::default);
        if let Some(subject) = &mut subject {
            about.describe(subject, true);
        }
        AuditLine { audit: self, permit, level, subject }
    }

    pub(super) fn begin_attempt<'a>(
        &'a self,
        permit: &'a Permit,
        user: Option<&'a str>,
    ) -> PasswordAttempt<'a> {
        PasswordAttempt { audit: self, permit, user, has_missed: AtomicBool::new(false), result: None }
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

    /// Records a read that has ended, with the revision that it saw.
    pub(super) fn note_read(
        &self,
        permit: &Permit,
        about: Subject<'_>,
        seen: Result<Revision, &RequestError>,
    ) {
        self.note(permit, AuditLevel::All, about, seen.map(Some));
    }

    /// Records that a watch has ended, if it has lost its permission.
    pub(crate) fn note_cancelled(&self, permit: &Permit, keys: Option<&Keys>, error: &RequestError) {
        if error.is_denial() {
            self.note(permit, AuditLevel::All, keys.map_or(Subject::None, Subject::Read), Err(error));
        }
    }

    /// Counts a refusal by access control, and returns its outcome.
    fn count_refusal(&self, error: &RequestError) -> Option<&'static str> {
        let reason = match error.code.general() {
            ErrorCode::Forbidden => "denied",
            ErrorCode::Unauthenticated => "unauthenticated",
            ErrorCode::NoSpace | ErrorCode::Overloaded | ErrorCode::TooLarge if error.is_denial() => {
                "over_quota"
            }
            _ => return None,
        };
        self.local.metrics.auth_refusals_total.with_label_values(&[reason]).inc();
        Some(reason)
    }

    fn finish(
        &self,
        permit: &Permit,
        level: AuditLevel,
        begun: Option<Fields>,
        about: Subject<'_>,
        result: Result<Option<Revision>, &RequestError>,
    ) {
        // The attempt has its own line.
        if let Err(RequestError {
            code: ErrorCode::Denied(AccessError::WrongPassword | AccessError::NoPassword),
            ..
        }) = result
        {
            return;
        }
        let refusal = result.err().and_then(|error| self.count_refusal(error));
        if !self.log.records(if refusal.is_some() { AuditLevel::Admin } else { level }) {
            return;
        }
        let mut subject = begun.unwrap_or_default();
        if subject.0.is_empty() {
            about.describe(&mut subject, result.is_ok());
        }
        if let Ok(Some(revision)) = result {
            subject.add("revision", revision.0);
        }
        let outcome = match result {
            Ok(_) => ("ok", None),
            Err(error) => {
                let failure = if error.outcome == WriteOutcome::Unknown { "unknown" } else { "failed" };
                (refusal.unwrap_or(failure), Some(&*error.detail))
            }
        };
        self.push_line(permit, permit.holder(), &subject, outcome);
    }

    fn push_line(
        &self,
        permit: &Permit,
        holder: &Holder,
        subject: &Fields,
        (outcome, error): (&str, Option<&str>),
    ) {
        let user = match &permit.principal {
            Principal::User { name, .. } => Some(&**name),
            Principal::Anonymous | Principal::Member => None,
        };
        let mut line = Fields::default();
        line.add("member", &self.local.node.name);
        line.add("user", user);
        line.add("method", permit.method.as_str());
        line.add("address", permit.address());
        line.add("call", permit.call.as_ref().map(|call| &call.name));
        line.add("outcome", outcome);
        if let Some(error) = error {
            line.add("error", format!("{error:.ERROR_CHARS_MAX$}"));
        }
        if let Some(change) = permit.call.as_ref().and_then(|call| call.change.get()) {
            line.add("change", change);
        }
        let time = format!("{:.3}", jiff::Timestamp::try_from(SystemTime::now()).unwrap_or_default());
        let line = ["{\"time\":\"", &time, "\"", &line.0, &subject.0, "}\n"].concat();
        let budget = self.local.budget(Resource::AuditQueue);
        // The request has happened. The excess is bounded, because its sender's next requests wait.
        let must_keep = || *holder != Holder::Strangers && !self.log.has_stalled();
        let share = budget
            .take_if_free(holder, line.len())
            .or_else(|| must_keep().then(|| budget.overdraw(holder, line.len())));
        if share.is_none() {
            budget.count_refusal();
        }
        self.log.push(line, share);
    }
}

impl RouteNeed {
    /// The level at which the route itself is audited.
    pub(crate) fn audit_level(self) -> Option<AuditLevel> {
        match self {
            Self::Administrator | Self::Membership => Some(AuditLevel::Admin),
            Self::Root => Some(AuditLevel::All),
            Self::Nothing
            | Self::Open
            | Self::Optional
            | Self::Deferred
            | Self::User
            | Self::Report
            | Self::Change => None,
        }
    }
}
