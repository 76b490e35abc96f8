//! Clients: each asks for one thing at a time, thinks, asks again, and remembers what it was told.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use kuberaft_core::kv;
use kuberaft_core::kv::access::AccessError;
use kuberaft_core::kv::{
    Action, Command, Keys, Op, OpResult, RangeRequest, SubmitError, SubmitResult, TxnResult,
};
use kuberaft_raft::{Refusal, WriteOutcome};
use kuberaft_types::internal::Random;
use kuberaft_types::{LogIndex, Revision};

use crate::workload::{ClientWorkload, Drawing, Seen};

/// A client's question: whose, and the how-manieth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token {
    /// The client.
    pub client: usize,
    /// Its questions count up.
    pub number: u64,
}

/// What a client asks.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "there are few at a time")]
pub enum ClientCall {
    /// To read keys.
    Read {
        /// Which, and of which revision.
        request: Box<RangeRequest>,
        /// Any state may answer.
        is_stale: bool,
    },
    /// To have a command applied. If it has an idempotency key, the client asks again while it does not know the outcome.
    Write(Command),
}

/// What a node answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientAnswer {
    /// The last entry whose effect it shows: of a write its own. Real clients are not told; here it says what the answer
    /// must be.
    pub place: LogIndex,
    /// What was done. A read is answered as a transaction that does nothing else.
    pub answer: kv::Answer,
}

/// How a question ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// With an answer.
    Answered(Box<ClientAnswer>),
    /// Certainly without effect.
    NotApplied,
    /// Nobody knows.
    Unknown,
}

/// What a client is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// Access control let the question pass, or did not get to see it.
    Ended(Ending),
    /// Access control denied it, in the state after the entry `place`.
    Denied { place: LogIndex, refusal: AccessError, revision: Revision },
}

impl Reply {
    /// The reply to a question that had this result after the entry `place`.
    pub(super) fn to_call(place: LogIndex, result: SubmitResult) -> Self {
        let answer = match result {
            Ok(result) => Ok(result),
            Err(SubmitError::Txn(error)) => Err(error),
            Err(SubmitError::ReadsGone { .. } | SubmitError::Forgotten) => {
                Err(kuberaft_core::kv::RevisionError::Compacted.into())
            }
            Err(SubmitError::Denied { refusal, revision }) => {
                return Self::Denied { place, refusal, revision };
            }
        };
        Self::Ended(Ending::Answered(Box::new(ClientAnswer { place, answer })))
    }

    /// How the question ended, for a trace.
    pub(super) fn into_ending(self) -> Ending {
        match self {
            Self::Ended(ending) => ending,
            Self::Denied { .. } => Ending::NotApplied,
        }
    }
}

/// What telling a client how its question ended came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientReaction {
    /// The client does not wait for that any more.
    Late,
    /// The question is done.
    Done,
    /// The client asks the same again.
    AsksAgain,
}

/// A question that a client waits for.
pub(super) struct Asking {
    pub(super) question: ClientCall,
    /// The last entry of which any client knew when it was asked first.
    pub(super) known: LogIndex,
    /// It was asked before, and may have taken effect then.
    is_unsure: bool,
    /// How often it may still be asked again.
    repeats: u32,
}

/// How often a client repeats a write that carries an idempotency key.
const REPEATS: u32 = 5;

#[derive(Default)]
struct SimClient {
    number: u64,
    asking: Option<Asking>,
    /// Where it asks, until it changes its mind.
    node: usize,
    seen: Seen,
    /// The key that it wrote last and will read next.
    looks_at: Option<Bytes>,
    /// Its last question was not answered.
    is_unanswered: bool,
    /// Questions answered since the last look.
    served: u64,
}

/// All clients and what they remember.
pub struct Clients {
    random: Random,
    all: Vec<SimClient>,
    /// What became of questions asked by hand.
    endings: BTreeMap<Token, Ending>,
    /// Those below this number ask by themselves.
    automatic: usize,
    /// A client that was not answered asks the next node, instead of any or the same one.
    pub(super) move_on: bool,
    /// What they do.
    pub workload: ClientWorkload,
}

impl Clients {
    /// `automatic` clients that ask by themselves, and one more for questions asked by hand.
    #[must_use]
    pub(super) fn new(automatic: usize, workload: ClientWorkload, random: Random) -> Self {
        Self {
            random,
            all: (0..=automatic).map(|_| SimClient::default()).collect(),
            endings: BTreeMap::new(),
            automatic,
            move_on: false,
            workload,
        }
    }

    /// Adds a client for questions asked by hand, and returns its number.
    pub(super) fn add(&mut self) -> usize {
        self.all.push(SimClient::default());
        self.all.len() - 1
    }

    /// How many ask by themselves.
    #[must_use]
    pub fn automatic(&self) -> usize {
        self.automatic
    }

    /// How many questions of each client that asks by itself were answered since the last call.
    pub fn take_served(&mut self) -> Vec<u64> {
        self.all[..self.automatic].iter_mut().map(|client| std::mem::take(&mut client.served)).collect()
    }

    /// Whether each client that asks by itself was answered since then.
    #[must_use]
    pub fn all_served(&self) -> bool {
        self.all[..self.automatic].iter().all(|client| client.served > 0)
    }

    /// Whether a client waits for an answer.
    #[must_use]
    pub fn is_asking(&self, client: usize) -> bool {
        self.all[client].asking.is_some()
    }

    /// How a question asked by hand ended, once it has.
    pub fn take_ending(&mut self, token: Token) -> Option<Ending> {
        self.endings.remove(&token)
    }

    /// When a client asks next, as a time to wait.
    pub(super) fn think(&mut self, client: usize) -> u64 {
        if self.all[client].looks_at.is_some() { 0 } else { self.random.around(self.workload.think) }
    }

    /// Draws a question and whom to ask.
    pub(super) fn draw(&mut self, client: usize, nodes: usize) -> (ClientCall, usize) {
        let random = &mut self.random;
        let this = &mut self.all[client];
        // A client that was not answered asks elsewhere.
        if self.move_on && this.is_unanswered {
            this.node = (this.node + 1) % nodes;
        } else if random.chance(if this.is_unanswered { 500 } else { 200 }) {
            this.node = random.index(nodes);
        }
        if let Some(key) = this.looks_at.take() {
            return (ClientCall::get(key), random.index(nodes));
        }
        let name = format!("{client}-{}", this.number + 1);
        let mut drawing = Drawing { workload: &self.workload, random, seen: &this.seen, name };
        (drawing.question(), this.node)
    }

    /// Notes that `client` asks `question` now. Any client may know of entries up to `known`.
    pub(super) fn ask(&mut self, client: usize, question: ClientCall, known: LogIndex) -> Token {
        let this = &mut self.all[client];
        this.number += 1;
        let is_named = matches!(&question, ClientCall::Write(command) if command.idempotency_key.is_some());
        let repeats = if is_named { REPEATS } else { 0 };
        this.asking = Some(Asking { question, known, is_unsure: false, repeats });
        Token { client, number: this.number }
    }

    /// The client asks the same again: whom, when, and what. A late answer to the earlier question does not count.
    pub(super) fn ask_again(
        &mut self,
        client: usize,
        nodes: usize,
    ) -> Option<(Token, usize, u64, ClientCall)> {
        let this = &mut self.all[client];
        let question = this.asking.as_ref()?.question.clone();
        this.number += 1;
        this.node = self.random.index(nodes);
        // Soon, or after whatever else may happen meanwhile: a change of leaders, a checkpoint, a restart.
        let wait = if self.random.chance(500) { 0 } else { self.random.below(3_000_000) };
        Some((Token { client, number: this.number }, this.node, wait, question))
    }

    /// The question, while it waits.
    pub(super) fn asking(&self, token: Token) -> Option<&Asking> {
        let client = &self.all[token.client];
        client.asking.as_ref().filter(|_| client.number == token.number)
    }

    /// Notes how a question ended.
    pub(super) fn end(&mut self, token: Token, reply: &Reply) -> ClientReaction {
        let client = &mut self.all[token.client];
        if client.number != token.number {
            return ClientReaction::Late;
        }
        let Some(mut asking) = client.asking.take() else { return ClientReaction::Late };
        let ending = match reply {
            Reply::Ended(ending) => ending,
            // Only the clients that ask by themselves have a user, so nobody waits for this ending.
            Reply::Denied { revision, .. } => {
                client.is_unanswered = false;
                client.served += 1;
                client.seen.note_revision(*revision);
                client.looks_at = None;
                return ClientReaction::Done;
            }
        };
        // That this attempt had no effect says nothing of an earlier one.
        let is_unsure = asking.is_unsure && *ending == Ending::NotApplied;
        let ending = if is_unsure { &Ending::Unknown } else { ending };
        if *ending == Ending::Unknown && asking.repeats > 0 {
            asking.repeats -= 1;
            asking.is_unsure = true;
            client.asking = Some(asking);
            return ClientReaction::AsksAgain;
        }
        if token.client >= self.automatic {
            self.endings.insert(token, ending.clone());
        }
        client.is_unanswered = true;
        if let Ending::Answered(answer) = ending {
            (client.is_unanswered, client.served) = (false, client.served + 1);
            if let Ok(result) = &answer.answer {
                client.seen.note(&asking.question, result);
                let written = asking.question.written().filter(|_| result.unmet.is_none());
                client.looks_at = written.filter(|_| self.random.chance(self.workload.looked_at)).cloned();
            }
        }
        ClientReaction::Done
    }
}

impl ClientCall {
    /// Reads a key, linearizably.
    #[must_use]
    pub fn get(key: Bytes) -> Self {
        Self::Read { request: Box::new(RangeRequest::new(Keys::One(key))), is_stale: false }
    }

    /// The command that a write puts into the log; `None` for a read.
    #[must_use]
    pub fn command(&self) -> Option<Bytes> {
        match self {
            Self::Read { .. } => None,
            Self::Write(command) => Some(command.encode()),
        }
    }

    /// The key that a write changes, or the first of several, if all compares hold.
    pub(super) fn written(&self) -> Option<&Bytes> {
        let Self::Write(Command { action: Action::Txn(txn), .. }) = self else { return None };
        txn.success.iter().find_map(|op| match op {
            Op::Put { key, .. } | Op::Delete(Keys::One(key)) => Some(key),
            _ => None,
        })
    }
}

/// At most so many characters of an answer or a question are shown.
const SHOWN: usize = 400;

impl fmt::Display for ClientCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { request, is_stale } => {
                match &request.keys {
                    Keys::One(key) if **request == RangeRequest::new(request.keys.clone()) => {
                        write!(f, "get {}", key.escape_ascii())
                    }
                    _ => write!(f, "{:.SHOWN$}", format!("{request:?}")),
                }?;
                if *is_stale { f.write_str(", any state") } else { Ok(()) }
            }
            Self::Write(Command { action, idempotency_key }) => {
                write!(f, "{:.SHOWN$}", format!("{action:?}"))?;
                idempotency_key.as_ref().map_or(Ok(()), |name| write!(f, ", once as {name}"))
            }
        }
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Answered(answer) => match &answer.answer {
                Ok(TxnResult { unmet: Some(_), results, .. }) if results.is_empty() => {
                    f.write_str("condition not met")
                }
                Ok(TxnResult { revision, results, .. }) => match &results[..] {
                    [OpResult::Range(found)] => match &found.rows[..] {
                        [] => f.write_str("not there"),
                        [row] => {
                            write!(
                                f,
                                "{:.20}, revision {}",
                                row.value().escape_ascii().to_string(),
                                row.mod_revision()
                            )
                        }
                        rows => write!(f, "{:.SHOWN$}", format!("{rows:?}")),
                    },
                    [OpResult::Put { .. } | OpResult::Delete { .. }] => {
                        write!(f, "done, revision {revision}")
                    }
                    results => write!(f, "revision {revision}, {:.SHOWN$}", format!("{results:?}")),
                },
                Err(error) => write!(f, "{error}"),
            },
            Self::NotApplied => f.write_str("not applied"),
            Self::Unknown => f.write_str("unknown"),
        }
    }
}

impl From<Refusal> for Ending {
    fn from(refusal: Refusal) -> Self {
        match refusal.outcome {
            WriteOutcome::NotApplied => Self::NotApplied,
            WriteOutcome::Unknown => Self::Unknown,
        }
    }
}
