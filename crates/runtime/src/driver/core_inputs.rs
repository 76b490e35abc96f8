//! The core's inputs that are no events. Any thread may give one, and the core's next turn takes it, which comes
//! within a heartbeat. A later input replaces an earlier one of its kind, so nobody ever waits for room in a queue.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use kuberaft_raft::Configuration;
use kuberaft_raft::internal::{Advice, Input};
use kuberaft_replica::parts::turn::Dispatcher;
use kuberaft_replica::parts::{Circumstances, DiskRoom, LogExtent};
use kuberaft_types::{LogIndex, NodeId};
use parking_lot::Mutex;

use super::clock;
use super::messages::Callers;

#[derive(Default)]
pub(super) struct CoreInputs {
    waiting: Mutex<WaitingInputs>,
    has_changed: AtomicBool,
}

#[derive(Default)]
struct WaitingInputs {
    /// They hold until they are replaced. The other fields are taken once.
    circumstances: Circumstances,
    refused: Vec<NodeId>,
    receiving: BTreeSet<NodeId>,
    is_upkeep_due: bool,
}

impl CoreInputs {
    pub(super) fn set_room(&self, room: DiskRoom) {
        self.change(|waiting| waiting.circumstances.room = room);
    }

    pub(super) fn set_log_extent(&self, extent: LogExtent) {
        self.change(|waiting| waiting.circumstances.log = extent);
    }

    pub(super) fn set_damaged_through(&self, index: LogIndex) {
        self.change(|waiting| waiting.circumstances.damaged_through = index);
    }

    pub(super) fn set_advice(&self, advice: Advice) {
        self.change(|waiting| waiting.circumstances.advice = advice);
    }

    /// Also forgets the watchers of removed members. A peer reports only changes, and a node that joins hears of them before it
    /// knows the members, so an unknown peer stays.
    pub(super) fn set_has_watchers(&self, peer: NodeId, has_watchers: bool, members: &Configuration) {
        self.change(|waiting| {
            let watched = &mut waiting.circumstances.watched;
            watched.retain(|id| *id != peer && !members.removed.contains_key(id));
            watched.extend(has_watchers.then_some(peer));
        });
    }

    /// `peer` has refused a connection.
    pub(super) fn add_refused(&self, peer: NodeId) {
        self.change(|waiting| waiting.refused.push(peer));
    }

    /// The next message of `peer` is arriving slowly.
    pub(super) fn add_receiving(&self, peer: NodeId) {
        self.change(|waiting| waiting.receiving.extend([peer]));
    }

    pub(super) fn request_upkeep(&self) {
        self.change(|waiting| waiting.is_upkeep_due = true);
    }

    fn change(&self, change: impl FnOnce(&mut WaitingInputs)) {
        change(&mut self.waiting.lock());
        self.has_changed.store(true, Ordering::Release);
    }

    /// Gives the core what has come since the last call.
    #[inline]
    pub(super) fn deliver(&self, dispatcher: &mut Dispatcher<Callers>) {
        // Every turn asks, so the usual case only reads.
        if self.has_changed.load(Ordering::Relaxed) && self.has_changed.swap(false, Ordering::Acquire) {
            self.deliver_changes(dispatcher);
        }
    }

    #[cold]
    fn deliver_changes(&self, dispatcher: &mut Dispatcher<Callers>) {
        // The core runs without the lock, so that it holds up no other thread.
        let taken = {
            let mut waiting = self.waiting.lock();
            let circumstances = waiting.circumstances.clone();
            std::mem::replace(&mut *waiting, WaitingInputs { circumstances, ..WaitingInputs::default() })
        };
        dispatcher.set_circumstances(clock::now(), taken.circumstances);
        for peer in taken.refused {
            dispatcher.inform(clock::now(), Input::Refused(peer));
        }
        for peer in taken.receiving {
            dispatcher.inform(clock::now(), Input::Receiving(peer));
        }
        if taken.is_upkeep_due {
            dispatcher.request_upkeep();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchers_that_are_reported_before_the_members_are_known_stay_until_their_member_is_removed() {
        let (inputs, mut members) = (CoreInputs::default(), Configuration::default());
        let watched = || inputs.waiting.lock().circumstances.watched.clone();
        for peer in [1, 2, 3] {
            inputs.set_has_watchers(NodeId(peer), true, &members);
        }
        assert_eq!(watched(), [1, 2, 3].map(NodeId).into());
        members.removed.insert(NodeId(1), LogIndex(9));
        inputs.set_has_watchers(NodeId(2), false, &members);
        assert_eq!(watched(), [NodeId(3)].into());
    }
}
