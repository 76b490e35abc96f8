//! What will happen when: events in the order of their time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;
use kuberaft_raft::Message;
use kuberaft_types::{Instant, LogPosition, NodeId, RequestId};

use crate::churn::Ask;
use crate::clients::{Reply, Token};
use crate::founding::{FounderEvent, Rpc};
use crate::snapshots::{Heard, SnapshotMessage};
use crate::supervision::SupervisionStep;

/// Something that will happen. `incarnation` names the process that it is for.
pub(super) enum SimEvent {
    Deliver {
        from: usize,
        to: usize,
        ids: (NodeId, NodeId),
        message: Box<Message>,
    },
    SendDropped {
        node: usize,
        incarnation: u64,
        to: NodeId,
    },
    Turn {
        node: usize,
        incarnation: u64,
    },
    Timer {
        node: usize,
        incarnation: u64,
    },
    LogDone {
        node: usize,
        incarnation: u64,
    },
    ApplyDone {
        node: usize,
        incarnation: u64,
    },
    Checkpoint {
        node: usize,
        incarnation: u64,
    },
    Publish {
        node: usize,
        incarnation: u64,
    },
    CountLeases {
        node: usize,
        incarnation: u64,
    },
    LeasesCounted {
        node: usize,
        incarnation: u64,
        command: Bytes,
        held_until: Instant,
    },
    PreparationFailed {
        node: usize,
        incarnation: u64,
        why: String,
    },
    Started {
        node: usize,
        incarnation: u64,
    },
    Stopped {
        node: usize,
        incarnation: u64,
    },
    ReadStore {
        node: usize,
        incarnation: u64,
        token: Token,
    },
    Checkpointed {
        node: usize,
        incarnation: u64,
        position: LogPosition,
    },
    SnapshotHeard {
        node: usize,
        incarnation: u64,
        id: u64,
        asked: u64,
        heard: Heard,
    },
    SnapshotSaid {
        from: usize,
        incarnation: u64,
        to: usize,
        ids: (NodeId, NodeId),
        asked: u64,
        said: Box<SnapshotMessage>,
    },
    Treat {
        node: usize,
        incarnation: u64,
    },
    Supervision {
        node: usize,
        incarnation: u64,
        epoch: u64,
        step: SupervisionStep,
    },
    Restart {
        node: usize,
    },
    DiskSpace {
        node: usize,
        free_bytes: u64,
    },
    Founding {
        node: usize,
        incarnation: u64,
        step: FounderEvent,
    },
    Rpc {
        from: usize,
        to: usize,
        rpc: Box<Rpc>,
    },
    Request {
        node: usize,
        token: Token,
    },
    Reply {
        token: Token,
        reply: Reply,
    },
    GiveUp {
        token: Token,
    },
    Think {
        client: usize,
    },
    Watch {
        watcher: usize,
        step: u64,
    },
    Administer,
    ChangeAccess,
    AdminRequest {
        node: usize,
        request: RequestId,
        ask: Box<Ask>,
    },
    ComeBack {
        node: usize,
        id: NodeId,
    },
}

/// Events by time; those of one time in the order they were added.
#[derive(Default)]
pub(super) struct Agenda {
    heap: BinaryHeap<Reverse<(Instant, u64, usize)>>,
    slots: Vec<Option<SimEvent>>,
    free: Vec<usize>,
    sequence: u64,
}

impl Agenda {
    pub(super) fn add(&mut self, at: Instant, event: SimEvent) {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        self.slots[slot] = Some(event);
        self.sequence += 1;
        self.heap.push(Reverse((at, self.sequence, slot)));
    }

    /// Returns all events, in no order, each with its time and its number.
    pub(super) fn pending(&self) -> impl Iterator<Item = (Instant, u64, &SimEvent)> {
        self.heap
            .iter()
            .filter_map(|Reverse((at, number, slot))| Some((*at, *number, self.slots[*slot].as_ref()?)))
    }

    pub(super) fn cancel(&mut self, cancelled: u64) {
        self.heap.retain(|Reverse((_, number, slot))| {
            self.free.extend((*number == cancelled).then_some(slot));
            *number != cancelled
        });
    }

    pub(super) fn next_at(&self) -> Option<Instant> {
        self.heap.peek().map(|Reverse((at, ..))| *at)
    }

    pub(super) fn peek(&self) -> Option<&SimEvent> {
        self.heap.peek().and_then(|Reverse((.., slot))| self.slots[*slot].as_ref())
    }

    pub(super) fn take(&mut self) -> Option<(Instant, SimEvent)> {
        let Reverse((at, _, slot)) = self.heap.pop()?;
        self.free.push(slot);
        Some((at, self.slots[slot].take()?))
    }
}
