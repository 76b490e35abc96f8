//! What a log entry asks of the store, and on whose behalf.

use std::sync::Arc;

use kuberaft_types::{FeatureLevel, LogIndex, LogTime, Revision};

use super::access::state::DELTA_LEVEL;
use super::access::{ACCESS_LEVEL, AccessChange, AccessError, LEASE_OWNER_LEVEL, Need, Principal, Right};
use super::codec::AccessDelta;
use super::forgotten::may_be_forgotten;
use super::machine::Terms;
use super::outcomes::tables::OutcomeKind;
use super::outcomes::{OutcomeScope, SCOPED};
use super::{
    AccessRecord, Action, Command, IdempotencyKey, Keys, StateRecord, Store, TxnError, TxnResult, View,
};

/// The content of a log entry for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Submission {
    /// Who asks. `None` in the encodings from before access control, which members also use for their own upkeep.
    pub principal: Option<Principal>,
    /// Keys whose previous values the client gets back. It must be allowed to read them. They are encoded only with a principal.
    pub shown: Vec<Keys>,
    /// What to do.
    pub work: Work,
}

/// What a [`Submission`] changes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // nearly all are commands
pub enum Work {
    /// Keys, leases or history.
    Command(Command),
    /// Users, roles or tenant quotas.
    Access(AccessChange),
}

/// What a [`Submission`] did, or why it did nothing.
pub type SubmitResult = Result<TxnResult, SubmitError>;

/// Why a [`Submission`] did nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// Access control has denied it.
    #[error("{refusal}")]
    Denied {
        /// Why.
        refusal: AccessError,
        /// The store's revision at that entry.
        revision: Revision,
    },
    /// The state does not allow the command.
    #[error(transparent)]
    Txn(#[from] TxnError),
    /// It repeats a transaction that was applied, and whose reads the history cannot give any more.
    #[error(
        "an earlier attempt has applied the transaction's `{}` branch at revision {revision}, but what it read is no \
         longer available",
        if *succeeded { "then" } else { "else" }
    )]
    ReadsGone {
        /// The store's revision after that attempt.
        revision: Revision,
        /// Whether its compares held.
        succeeded: bool,
    },
    /// An earlier attempt may have been applied, and its outcome evicted.
    #[error(
        "the cluster may have forgotten an earlier attempt of this write, so it has not applied this one"
    )]
    Forgotten,
}

impl From<Command> for Submission {
    fn from(command: Command) -> Self {
        Self { principal: None, shown: Vec::new(), work: Work::Command(command) }
    }
}

impl View {
    /// Checks that a submission's principal may make it.
    ///
    /// # Errors
    /// Why it may not.
    pub fn authorize_submission(&self, submission: &Submission) -> Result<(), AccessError> {
        let Submission { principal, shown, work } = submission;
        let (need, unnamed) = match work {
            Work::Access(AccessChange::LogOut(logout))
                if principal.as_ref().is_some_and(|by| logout.is_of(by)) =>
            {
                (Need::AnyUser, Principal::Anonymous)
            }
            Work::Access(_) => (Need::Root, Principal::Anonymous),
            Work::Command(Command { action, .. }) => match action {
                Action::Txn(_) | Action::TxnWithLease { .. } | Action::Grant { .. } | Action::Revoke(_) => {
                    (Need::Action(action), Principal::Anonymous)
                }
                // A batch of renewals is for many clients. The member that made it has checked each.
                Action::Renew(_)
                | Action::Compact(_)
                | Action::SetQuota(_)
                | Action::Expire { .. }
                | Action::NoteRemaining { .. } => (Need::Action(action), Principal::Member),
            },
        };
        let principal = principal.as_ref().unwrap_or(&unnamed);
        self.authorize(principal, need)?;
        shown.iter().try_for_each(|keys| self.authorize(principal, Need::Keys(Right::Read, keys)))
    }
}

impl Store {
    /// Applies a submission without a bound.
    ///
    /// # Errors
    /// The submission is refused.
    pub fn execute(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        submission: Submission,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult {
        self.execute_bounded(level, at, time, submission, None, changes)
    }

    /// Applies a submission if its principal may make it, with the limits of `level`. No attempt of it was applied at or before `bound`.
    ///
    /// # Errors
    /// Why nothing was done.
    pub fn execute_bounded(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        submission: Submission,
        bound: Option<LogIndex>,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult {
        if bound.is_some_and(|bound| may_be_forgotten(self, level, at, time, &submission, bound)) {
            return Err(SubmitError::Forgotten);
        }
        self.set_level(level);
        let revision = self.revision();
        let denied = |refusal| SubmitError::Denied { refusal, revision };
        // Before an outcome is looked up: a repeated request reads its ranges again.
        self.authorize_submission(&submission).map_err(denied)?;
        if level >= LEASE_OWNER_LEVEL && self.foreign_lease(&submission).is_some() {
            return Err(denied(AccessError::PermissionDenied));
        }
        self.check_active(&submission.work).map_err(denied)?;
        match submission.work {
            Work::Access(AccessChange::RevokeEmptyLeases(seconds)) => {
                Ok(self.end_empty_leases(at, seconds, changes))
            }
            Work::Access(change) => {
                self.change_access(level, at, &change, changes).map_err(denied)?;
                Ok(TxnResult { revision, ..TxnResult::default() })
            }
            Work::Command(mut command) => {
                if let Some(Principal::User { name, .. }) = &submission.principal {
                    command.idempotency_key = command.idempotency_key.map(|key| self.scope(name, key, time));
                }
                let was_full = self.is_full();
                let payer = self.payer(level, submission.principal.as_ref());
                let outcome_kind = OutcomeKind::of_write(level, bound);
                // Below that level, an entry cannot say what is shown.
                let shows_previous = !submission.shown.is_empty() || level < ACCESS_LEVEL;
                let terms = Terms { level, payer, outcome_kind, shows_previous };
                self.execute_for(terms, at, time, command, changes).map_err(|error| match error {
                    // The store had room, so it was a tenant's quota.
                    SubmitError::Txn(TxnError::QuotaExceeded) if !was_full => denied(AccessError::OverQuota),
                    error => error,
                })
            }
        }
    }

    fn change_access(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        change: &AccessChange,
        changes: &mut Vec<StateRecord>,
    ) -> Result<(), AccessError> {
        if let AccessChange::SetMemoryQuota(bytes) = change {
            self.set_memory_quota(at, *bytes, changes);
            return Ok(());
        }
        let access = match change {
            AccessChange::Follow(change) => self.follow(at, change, changes)?,
            AccessChange::FollowAbridged(copy) => self.follow(at, &copy.completed(self), changes)?,
            _ => Some(self.access().changed(change)?),
        };
        if let Some(access) = access.filter(|access| access != self.access()) {
            let record = AccessRecord::new(&access, at)?;
            changes.push(if level >= DELTA_LEVEL && change.is_delta() {
                StateRecord::AccessDelta(Arc::new(AccessDelta { index: at, change: change.clone() }))
            } else {
                StateRecord::Access(record.clone())
            });
            let only_widens = change.only_widens(self.access());
            self.now.set_access(access, at, Some(record), only_widens);
        }
        Ok(())
    }

    /// Takes the record of access control.
    pub(super) fn restore_access(&mut self, record: AccessRecord) {
        let access = record.decode_access().expect("it was checked when the record was decoded");
        if self.rules().restores_access() {
            self.now.set_access(access, record.index(), Some(record), false);
        }
    }

    /// Makes a stored change again. It has succeeded on this very state, since the records before it are counted and verified.
    pub(super) fn restore_delta(&mut self, delta: &AccessDelta) {
        if let Ok(access) = self.access().changed(&delta.change)
            && self.rules().restores_access()
        {
            self.now.set_access(access, delta.index, None, false);
        }
    }

    /// The key under which a user's request is remembered. While authentication is enabled, each user has keys of its own.
    /// A request that is repeated after authentication was switched still finds its first outcome.
    pub(super) fn scope(&self, user: &str, key: IdempotencyKey, time: LogTime) -> IdempotencyKey {
        let scoped = IdempotencyKey::new(OutcomeScope::of_user(user).key(key.as_bytes())).expect("33 bytes");
        let is_known = |key: &IdempotencyKey| self.now.outcomes.get(key.as_bytes(), time).is_some();
        let is_open = !self.access().is_enabled() || is_known(&key) && !key.as_bytes().starts_with(&[SCOPED]);
        if is_open && !is_known(&scoped) { key } else { scoped }
    }
}
