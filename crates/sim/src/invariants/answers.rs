//! Whole transactions: a model of the store replays the log, and each answer is compared with the model's at the same
//! place.
//!
//! That is linearizability, without a search. The log is an order of all writes, and a read belongs behind the last entry
//! whose effect it shows. This order explains what clients saw if each answer is the model's, if nobody is answered from a
//! place before one that any node had applied when the question was asked, and if no command is in the log more often than
//! it was asked.

use std::collections::BTreeMap;

use kuberaft_core::kv::access::Principal;
use kuberaft_core::kv::{
    Action, COMPRESSION_LEVEL, Command, Model, OpResult, Submission, SubmitError, SubmitResult, TxnResult,
    Work,
};
use kuberaft_core::wall_time::without_time;
use kuberaft_raft::{Entry, Payload};
use kuberaft_types::{FeatureLevel, Instant, LeaseId, LogIndex, Revision};

use super::permissions::{self, PermissionHistory};
use super::{CheckResult, Invariants, broken};
use crate::clients::{ClientCall, Ending, Reply};
use crate::marks::{command_digest, place};

/// The model, and what clients may still be told.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) model: Model,
    pub(super) permissions: PermissionHistory,
    pub(super) level: FeatureLevel,
    /// The store's revision and its compact revision after each entry.
    pub(super) revisions: Vec<(Revision, Revision)>,
    /// The model's answer to each command that no client was answered, with the command's digest.
    answers: BTreeMap<LogIndex, (u64, SubmitResult)>,
    /// How many more entries there may be of a command, by its digest.
    asked: BTreeMap<u64, u64>,
    told: usize,
    /// When the time of each lease last began.
    pub(super) lease_begins: BTreeMap<LeaseId, Instant>,
    pub(super) expiries: BTreeMap<LeaseId, super::leases::Expiry>,
    pub(super) renewals_in_memory: u64,
}

impl Invariants {
    /// A client sends a question to a node, maybe not for the first time.
    pub fn asked(&mut self, call: &ClientCall) {
        if let Some(command) = call.command() {
            *self.replay.asked.entry(command_digest(&command)).or_default() += 1;
        }
    }

    /// The last entry that any node has applied. A client may know of it by a response, a watch or a stale read.
    #[must_use]
    pub fn known(&self) -> LogIndex {
        LogIndex(self.replay.revisions.len() as u64)
    }

    /// Answers that were checked.
    #[must_use]
    pub fn told_answers(&self) -> usize {
        self.replay.told
    }

    /// A node applies an entry, which is committed.
    pub(super) fn replay(&mut self, node: usize, entry: &Entry) -> CheckResult {
        let next = LogIndex(self.replay.revisions.len() as u64 + 1);
        if entry.index < next {
            return Ok(());
        }
        if entry.index > next {
            let what = format!("n{} applies entry {}, and nobody has applied {next}", node + 1, entry.index);
            return broken("one state", what);
        }
        let checked = match &entry.payload {
            Payload::Command(data) => self.replay.apply(node, entry, &without_time(data), self.now),
            Payload::Noop | Payload::Configuration(_) => Ok(()),
        };
        let Replay { model, revisions, level, .. } = &mut self.replay;
        model.release_previous(*level);
        revisions.push((model.revision(), model.compact_revision()));
        checked
    }

    /// The same for a client that may lack permission.
    pub(crate) fn told_to(
        &mut self,
        who: &Principal,
        call: &ClientCall,
        known: LogIndex,
        reply: &Reply,
    ) -> CheckResult {
        match (call, reply) {
            (_, Reply::Ended(Ending::Answered(told))) => {
                let answer = told.answer.clone().map_err(SubmitError::Txn);
                self.replay.answered(who, call, known, (&told.place, &answer))
            }
            (_, &Reply::Denied { place, refusal, revision }) => self.replay.answered(
                who,
                call,
                known,
                (&place, &Err(SubmitError::Denied { refusal, revision })),
            ),
            (ClientCall::Write(command), Reply::Ended(Ending::NotApplied)) => {
                if self.replay.expects(command) {
                    return Ok(());
                }
                broken(
                    "linearizable",
                    format!("a client is told that this has no effect, and it has: {call}"),
                )
            }
            _ => Ok(()),
        }
    }
}

impl Replay {
    fn apply(
        &mut self,
        node: usize,
        entry: &Entry,
        data: &bytes::Bytes,
        now: Option<Instant>,
    ) -> CheckResult {
        // A node that meets what it cannot apply stops.
        let Ok(submission) = Submission::decode(data) else { return Ok(()) };
        let refusal = self.permissions.take(self.level, entry.index, &submission, &self.model);
        let Work::Command(command) = submission.work else { return Ok(()) };
        let digest = if submission.principal.is_some() || Command::feature_level(data) == COMPRESSION_LEVEL {
            command_digest(&command.encode())
        } else {
            command_digest(data)
        };
        let answer = if command.is_void(entry.term, self.level) {
            Ok(TxnResult { revision: self.model.revision(), ..TxnResult::default() })
        } else if let Some(refusal) = refusal {
            Err(SubmitError::Denied { refusal, revision: self.model.revision() })
        } else {
            now.map_or(Ok(()), |now| self.check_leases(entry.index, &command.action, now))?;
            let answer = self.model.apply(entry.index, entry.time, &command);
            self.permissions.note_grants(self.level, submission.principal.as_ref(), &self.model);
            if let Some(now) = now {
                self.note_leases(entry.index, now);
            }
            answer.map_err(SubmitError::Txn)
        };
        self.answers.insert(entry.index, (digest, answer));
        if self.expects(&command) {
            return Ok(());
        }
        let call = ClientCall::Write(command);
        let what = format!("n{} applies {}, which nobody asked so often: {call}", node + 1, entry.position());
        broken("linearizable", what)
    }

    /// Whether there may be one more entry of a command, or one less if it has no effect.
    fn expects(&mut self, command: &Command) -> bool {
        if matches!(
            command.action,
            Action::Compact(_) | Action::Expire { .. } | Action::NoteRemaining { .. } | Action::SetQuota(_)
        ) {
            // Leaders propose them, too.
            return true;
        }
        match self.asked.get_mut(&command_digest(&command.encode())) {
            Some(left) if *left > 0 => {
                *left -= 1;
                true
            }
            _ => false,
        }
    }

    fn answered(
        &mut self,
        who: &Principal,
        call: &ClientCall,
        known: LogIndex,
        (at, answer): (&LogIndex, &SubmitResult),
    ) -> CheckResult {
        let (expected, earliest) = match call {
            ClientCall::Read { request, is_stale } => {
                let (now, compacted) = match *at {
                    LogIndex(0) => (Revision::EMPTY_STORE, Revision(0)),
                    index => self.revisions.get(place(index)).copied().unwrap_or_default(),
                };
                let found = self.model.range(request, now, compacted);
                let results = |found| [OpResult::Range(found)].into_iter().collect();
                let result = |found| TxnResult { revision: now, unmet: None, results: results(found) };
                let refused = self.permissions.refusal_to_read(*at, who, &request.keys);
                let allowed = || found.map(result).map_err(|error| SubmitError::Txn(error.into()));
                (
                    refused
                        .map_or_else(allowed, |refusal| Err(SubmitError::Denied { refusal, revision: now })),
                    if *is_stale { LogIndex(0) } else { known },
                )
            }
            ClientCall::Write(command) => match self.answers.remove(at) {
                Some((digest, answer)) if digest == command_digest(&command.encode()) => {
                    (answer, known.next())
                }
                _ => {
                    let what = format!("a client is told of entry {at}, which is not its own: {call}");
                    return broken("linearizable", what);
                }
            },
        };
        if *at < earliest {
            let what =
                format!("a node had applied entry {known}, and a client is told of entry {at}: {call}");
            return broken("linearizable", what);
        }
        let refusals = [answer, &expected].map(|result| match result {
            Err(SubmitError::Denied { refusal, .. }) => Some(*refusal),
            Ok(_) | Err(SubmitError::Txn(_) | SubmitError::ReadsGone { .. } | SubmitError::Forgotten) => None,
        });
        if refusals[0] != refusals[1] {
            let what =
                format!("after entry {at}, {who:?} meets {:?}, not {:?}: {call}", refusals[0], refusals[1]);
            return broken(permissions::RULE, what);
        }
        if *answer != expected {
            let [told, expected] = [answer, &expected].map(|answer| format!("{answer:?}"));
            let what = format!("the answer after entry {at} is {told:.1000}, not {expected:.1000}: {call}");
            return broken("whole transactions", what);
        }
        self.told += 1;
        Ok(())
    }
}
