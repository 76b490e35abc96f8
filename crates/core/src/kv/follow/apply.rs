//! Applies a [`FollowChange`], and keeps a follower or a fenced cluster from changing by itself.

use kuberaft_types::{LogIndex, Revision};

use super::{FollowChange, FollowFault, FollowPhase, FollowStep, SourceLink};
use crate::kv::access::{Access, AccessChange, AccessError};
use crate::kv::{Action, Command, LeaseRecord, StateRecord, Store, View, Work};

/// With this, the state stays within what its record has to spare.
const FENCES_MAX: usize = 64;
const REASON_CHARS_MAX: usize = 500;

impl View {
    /// Refuses what would make this store differ from its source, or from the standby that has fenced it.
    pub(in crate::kv) fn check_active(&self, work: &Work) -> Result<(), AccessError> {
        let state = self.access().follow();
        if !state.is_passive() {
            return Ok(());
        }
        let follows = state.following().is_some();
        let is_allowed = match work {
            Work::Access(change) => matches!(
                change,
                AccessChange::Follow(_)
                    | AccessChange::FollowAbridged(_)
                    | AccessChange::TrustSigner(_)
                    | AccessChange::LogOut(_)
                    | AccessChange::SetMemoryQuota(_)
                    | AccessChange::ClearAlarm(_)
            ),
            Work::Command(Command { action, .. }) => match action {
                Action::SetQuota(_) => true,
                // It claims the idempotency key of a forwarded write.
                Action::Txn(txn) => txn.is_read_only(),
                // The service refuses to confirm them, but they were applied at every level so far.
                Action::Renew(_) => !follows,
                _ => false,
            },
        };
        match (is_allowed, follows) {
            (true, _) => Ok(()),
            (false, true) => Err(AccessError::ReadOnly),
            (false, false) => Err(AccessError::Fenced),
        }
    }
}

impl Store {
    /// Returns the new state of access control, if it may have changed.
    pub(in crate::kv) fn follow(
        &mut self,
        at: LogIndex,
        change: &FollowChange,
        changes: &mut Vec<StateRecord>,
    ) -> Result<Option<Access>, AccessError> {
        let Some(mut link) = self.access().follow().following().cloned() else {
            return self.change_primary(change).map(Some);
        };
        let is_sound = link.fault.is_none();
        match (change, link.phase) {
            (FollowChange::Mirror(revisions), _) if is_sound => {
                if let Err(fault) =
                    revisions.iter().try_for_each(|revision| self.mirror(at, revision, changes))
                {
                    link.stop(fault);
                }
            }
            (FollowChange::Compact(revision), _) if is_sound && *revision <= self.revision() => {
                self.compact_to(*revision, changes);
            }
            (FollowChange::Step(epoch, FollowStep::Users(source)), _) if *epoch == link.epoch => {
                let is_current = source.revision() >= self.access().revision();
                return Ok(is_current.then(|| self.access().with_users_of(source)));
            }
            (FollowChange::Step(epoch, step), _) if *epoch == link.epoch => {
                self.take_step(at, &mut link, step, changes)?;
            }
            (FollowChange::Forward, _) if is_sound => link.forwards = true,
            (FollowChange::Shadow, FollowPhase::Following) => link.forwards = false,
            (FollowChange::Promote, FollowPhase::Following) if is_sound => {
                link.abort_reason = None;
                link.enter(FollowPhase::Preparing);
            }
            (FollowChange::Promote, FollowPhase::Preparing | FollowPhase::Fencing) => {}
            (FollowChange::Abort, _) => link.abort("an administrator has aborted it".into()),
            (FollowChange::Force(raised), _)
                if matches!(link.fault, None | Some(FollowFault::Restored)) && *raised > self.revision() =>
            {
                link.fault = None;
                link.enter(FollowPhase::Forced(self.revision()));
                self.now.revision = *raised;
                // Clients may have seen revisions that are lost. This makes all of them list again.
                self.compact_to(*raised, changes);
                self.restart_leases(at, changes);
            }
            _ => return Err(AccessError::WrongPhase),
        }
        self.keep_quota(at, changes);
        Ok((self.access().follow.link.as_ref() != Some(&link)).then(|| {
            let mut access = self.access().clone();
            access.follow.link = Some(link);
            access
        }))
    }

    fn change_primary(&self, change: &FollowChange) -> Result<Access, AccessError> {
        let mut access = self.access().clone();
        let state = &mut access.follow;
        match *change {
            FollowChange::Fence(id) if state.fences.contains(&id) => {}
            FollowChange::Fence(id) if state.fences.len() < FENCES_MAX => state.fences.push(id),
            FollowChange::Unfence(id) => state.fences.retain(|fence| *fence != id),
            FollowChange::Resume(source, last) if !state.fences.is_empty() && last == self.revision() => {
                state.fences.clear();
                state.link =
                    Some(SourceLink::new(source, state.link.as_ref().map_or(0, |old| old.epoch + 1)));
            }
            // A repeated request. A fenced cluster must not report that it has taken over.
            FollowChange::Promote | FollowChange::Force(_)
                if state.link.is_some() && state.fences.is_empty() => {}
            _ => return Err(AccessError::WrongPhase),
        }
        Ok(access)
    }

    fn take_step(
        &mut self,
        at: LogIndex,
        link: &mut SourceLink,
        step: &FollowStep,
        changes: &mut Vec<StateRecord>,
    ) -> Result<(), AccessError> {
        match (step, link.phase) {
            (FollowStep::Leases(leases), _) => {
                for &(id, ttl) in leases {
                    // The watch has yet to delete the keys of an ended lease that still has some.
                    if ttl.is_some() || self.lease(id).is_some_and(|lease| lease.key_count() == 0) {
                        let ttl_seconds = ttl.map_or(0, |ttl| ttl.max(1));
                        self.change_lease(
                            LeaseRecord { index: at, id, ttl_seconds, remaining_seconds: ttl_seconds },
                            changes,
                        );
                    }
                }
            }
            (FollowStep::Verified(revision), _) => link.verified = link.verified.max(Some(*revision)),
            (FollowStep::Stop(fault), _) => link.stop(*fault),
            (FollowStep::GiveUp(why), _) => link.abort(why.chars().take(REASON_CHARS_MAX).collect()),
            (FollowStep::Prepared, FollowPhase::Preparing) => link.enter(FollowPhase::Fencing),
            (FollowStep::Unfenced, FollowPhase::Aborting) => link.enter(FollowPhase::Following),
            (FollowStep::Drained(last), FollowPhase::Fencing) if *last == self.revision() => {
                link.enter(FollowPhase::Promoted(*last));
                self.restart_leases(at, changes);
            }
            _ => return Err(AccessError::WrongPhase),
        }
        Ok(())
    }

    fn compact_to(&mut self, revision: Revision, changes: &mut Vec<StateRecord>) {
        if revision > self.compact_revision() {
            self.now.compact(revision);
            changes.push(StateRecord::Compaction(revision));
        }
    }

    /// Any lease may have been renewed at the source a moment ago.
    fn restart_leases(&mut self, index: LogIndex, changes: &mut Vec<StateRecord>) {
        for lease in self.view().leases() {
            let lease = lease.record();
            self.change_lease(LeaseRecord { index, remaining_seconds: lease.ttl_seconds, ..*lease }, changes);
        }
    }
}
