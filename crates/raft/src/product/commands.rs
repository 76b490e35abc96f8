//! The little that Raft may be told about commands. It never looks into one itself.

use bytes::Bytes;
use kuberaft_types::internal::WallTime;

use crate::paper::node::Node;
use crate::types::{FeatureLevel, Instant, NodeId};
use crate::{Entry, HardState, Message, MessageSize, Raft, RecoveredState, Settings, SettingsError, Signal};

/// Answers Raft's questions about the commands of a state machine.
#[derive(Debug)]
pub struct CommandFormat {
    /// Returns what a command counts for against windows and queues.
    pub size_bytes: fn(&[u8]) -> usize,
    /// Returns whether a command may be applied only once the own disk records that it is committed, so that a restart applies it
    /// again without a leader.
    pub needs_durable_commit: fn(&[u8]) -> bool,
    /// `None` if commands carry no time of day.
    pub time_stamps: Option<TimeStamps>,
}

/// How a leader puts its time of day into a command.
#[derive(Debug)]
pub struct TimeStamps {
    /// From this level on, all members can read it.
    pub level: FeatureLevel,
    /// Returns the command with a time.
    pub add: fn(WallTime, &[u8]) -> Bytes,
    /// Returns the command as it was proposed.
    pub remove: fn(&Bytes) -> Bytes,
}

impl CommandFormat {
    /// Any bytes are a command.
    pub(crate) const OPAQUE: Self =
        Self { size_bytes: <[u8]>::len, needs_durable_commit: |_| false, time_stamps: None };

    /// As [`Raft::new`], for commands of this format.
    ///
    /// # Errors
    /// Settings that cannot work.
    pub fn start(
        &'static self,
        now: Instant,
        id: NodeId,
        settings: Settings,
        seed: u64,
        hard_state: HardState,
        recovered: RecoveredState,
    ) -> Result<Raft, SettingsError> {
        Node::new(now, id, settings, seed, hard_state, recovered, self).map(|node| Raft::of(now, node))
    }

    pub(crate) fn command_bytes(&self, command: &[u8]) -> usize {
        (self.size_bytes)(command)
    }

    /// Returns what an entry counts for against windows and batch limits.
    #[must_use]
    #[inline]
    pub fn entry_bytes(&self, entry: &Entry) -> usize {
        entry.size_by(self.size_bytes)
    }

    /// Returns how much a message carries.
    #[must_use]
    #[inline]
    pub fn message_size(&self, message: &Message) -> MessageSize {
        let (items, bytes) = match message {
            Message::Signal(Signal::Append(append)) => {
                (append.entries.len(), append.entries.iter().map(|entry| self.entry_bytes(entry)).sum())
            }
            Message::Signal(Signal::Forward { proposals }) => {
                (proposals.len(), proposals.iter().map(|(_, command)| self.command_bytes(command)).sum())
            }
            Message::Signal(Signal::Forwarded { answers }) => (answers.len(), 0),
            Message::Signal(Signal::LeaseQuestion(question)) => (question.call.lease_count(), 0),
            Message::Signal(Signal::LeaseAnswer(answer)) => {
                let times = answer.ages.len() + answer.counted.len();
                (answer.closed.len() + times, times * size_of::<crate::LeaseTime>())
            }
            Message::Signal(_) | Message::Promise(_) => (0, 0),
        };
        MessageSize { items, bytes }
    }

    /// Returns whether `committed` is what a leader makes of `proposed`.
    pub(crate) fn is_same(&self, committed: &Bytes, proposed: &Bytes) -> bool {
        committed == proposed
            || self.time_stamps.as_ref().is_some_and(|stamps| (stamps.remove)(committed) == proposed)
    }
}

impl Default for &CommandFormat {
    fn default() -> Self {
        &CommandFormat::OPAQUE
    }
}
