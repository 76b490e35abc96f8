//! Where the transport puts what arrives for the core, bounded in number and in bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam_channel::Sender;
use kuberaft_core::consensus::message_size;
use kuberaft_raft::{Event, Message};
use kuberaft_replica::parts::snapshot;
use kuberaft_replica::parts::snapshot::Receive;
use kuberaft_types::{NodeId, ProposalId};

use super::core_thread::CoreSender;
use super::messages::{Completion, FromPeer};

/// The messages of a larger frame take a turn each, because a turn must stay short and takes only so many.
const ONE_TURN_MAX: usize = 16;

/// The bytes of peers' messages that wait for the core.
#[derive(Clone)]
pub(super) struct InboxBudget {
    bytes: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// The room that one message takes while it waits, given back when it is dropped.
pub(super) struct Room {
    of: Arc<AtomicUsize>,
    bytes: usize,
}

impl InboxBudget {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes: Arc::default(), bytes_max }
    }

    /// Room for a message, if there is any; when nothing waits there is, however large the message.
    fn room(&self, bytes: usize) -> Option<Room> {
        let fits = |waiting: usize| {
            let sum = waiting.saturating_add(bytes);
            (waiting == 0 || sum <= self.bytes_max).then_some(sum)
        };
        let taken = self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, fits);
        taken.ok().map(|_| Room { of: Arc::clone(&self.bytes), bytes })
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.of.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Where the transport puts what arrives.
#[derive(Clone)]
pub struct Inbox {
    messages: CoreSender<FromPeer>,
    waiting: InboxBudget,
    done: Sender<Completion>,
    snapshots: Arc<dyn Receive>,
}

impl Inbox {
    pub(super) fn new(
        messages: CoreSender<FromPeer>,
        waiting: InboxBudget,
        done: Sender<Completion>,
        snapshots: Arc<dyn Receive>,
    ) -> Self {
        Self { messages, waiting, done, snapshots }
    }

    /// Who takes snapshots.
    #[must_use]
    pub fn snapshots(&self) -> Arc<dyn Receive> {
        Arc::clone(&self.snapshots)
    }

    /// Sending a snapshot has ended. Waits for room, of which the core always makes some.
    pub fn snapshot_sent(&self, outcome: snapshot::SnapshotOutcome) {
        let snapshot::SnapshotOutcome { to, session, term, sent } = outcome;
        // Fails only if the replica has stopped.
        let _ = self.done.send(Completion::Event(Event::SnapshotSent { to, session, term, sent }));
    }

    /// A checked message of a peer. False if the queue is full and the message was dropped.
    #[must_use]
    pub fn deliver(&self, from: NodeId, message: Message) -> bool {
        let bytes = size_of::<Message>() + message_size(&message).bytes;
        let Some(room) = self.waiting.room(bytes) else { return false };
        self.messages.try_send(FromPeer(Event::Message { from, message }, Some(room))).is_ok()
    }

    /// The checked messages of one frame. Returns how many were dropped.
    #[must_use]
    pub fn deliver_frame(&self, from: NodeId, messages: Vec<Message>) -> usize {
        if !(2..=ONE_TURN_MAX).contains(&messages.len()) {
            return messages.into_iter().map(|message| usize::from(!self.deliver(from, message))).sum();
        }
        // In one turn, so that the responses share a frame too.
        let frame = messages.into_iter().map(|message| FromPeer(Event::Message { from, message }, None));
        let Err(frame) = self.messages.run_turn(frame.collect::<Vec<_>>()) else { return 0 };
        let is_dropped = |FromPeer(event, _)| match event {
            Event::Message { from, message } => !self.deliver(from, message),
            _ => unreachable!("the frame has only messages"),
        };
        frame.into_iter().map(is_dropped).map(usize::from).sum()
    }

    /// Messages that were taken for sending were lost after all; `unsent` are the forwarded writes that certainly never
    /// left. False if the queue is full.
    #[must_use]
    pub fn send_dropped(&self, to: NodeId, unsent: Vec<ProposalId>) -> bool {
        self.messages.queue().try_send(FromPeer(Event::SendDropped { to, unsent }, None)).is_ok()
    }
}

/// What the transport learns of a peer besides its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerNews {
    /// The stream to it broke, and a new connection was refused.
    Refused,
    /// Its next message is taking long, and its bytes keep arriving.
    Receiving,
    /// Whether any of its clients watches keys.
    HasWatchers(bool),
}

/// Tells the core.
pub fn note_news(replica: &super::Handle, inbox: &Inbox, peer: NodeId, news: PeerNews) {
    // If the queue is full, a turn is about to come anyway.
    let wake_core = || drop(inbox.messages.queue().try_send(FromPeer(Event::Timeout, None)));
    let inputs = &replica.links().inputs;
    match news {
        PeerNews::Refused => {
            inputs.add_refused(peer);
            wake_core();
        }
        PeerNews::Receiving => {
            inputs.add_receiving(peer);
            wake_core();
        }
        PeerNews::HasWatchers(has_watchers) => {
            inputs.set_has_watchers(peer, has_watchers, &replica.status().configuration);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use crossbeam_channel::bounded;
    use kuberaft_raft::Signal;
    use kuberaft_replica::parts::snapshot::{Chunk, Header, SnapshotRefused};

    use super::*;
    use crate::driver::core_thread::SharedCore;

    struct NoSnapshots;

    impl Receive for NoSnapshots {
        fn offer(&self, _: NodeId, _: Header) -> Result<Option<u64>, SnapshotRefused> {
            unreachable!("no snapshot is sent here")
        }

        fn chunk(&self, _: NodeId, _: u64, _: &Chunk) -> Result<bool, SnapshotRefused> {
            unreachable!("no snapshot is sent here")
        }
    }

    fn forward(bytes: usize) -> Message {
        let command = Bytes::from(vec![0; bytes]);
        Message::Signal(Signal::Forward { proposals: vec![(ProposalId(1), command)] })
    }

    #[test]
    fn messages_wait_up_to_a_number_of_bytes_and_one_of_any_size() {
        let (messages_in, messages) = bounded(100);
        let (done, _done) = bounded(1);
        let inbox = Inbox::new(
            SharedCore::default().sender(messages_in),
            InboxBudget::new(10_000),
            done,
            Arc::new(NoSnapshots),
        );
        assert!(inbox.deliver(NodeId(2), forward(50_000)), "one always fits");
        assert!(!inbox.deliver(NodeId(2), forward(0)));
        drop(messages.recv().unwrap());
        let taken = (0..100).filter(|_| inbox.deliver(NodeId(2), forward(3_000))).count();
        assert_eq!(taken, 3);
        drop(messages.recv().unwrap());
        assert!(inbox.deliver(NodeId(2), forward(3_000)));
        drop(messages.try_iter().collect::<Vec<_>>());
        assert_eq!(inbox.waiting.bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_message_that_the_queue_does_not_take_gives_its_room_back() {
        let (messages_in, messages) = bounded(1);
        let (done, _done) = bounded(1);
        let inbox = Inbox::new(
            SharedCore::default().sender(messages_in),
            InboxBudget::new(10_000),
            done,
            Arc::new(NoSnapshots),
        );
        let taken = (0..10).filter(|_| inbox.deliver(NodeId(2), forward(100))).count();
        assert_eq!(taken, 1);
        drop(messages.recv().unwrap());
        assert_eq!(inbox.waiting.bytes.load(Ordering::Relaxed), 0);
    }
}
