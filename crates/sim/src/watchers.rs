//! Clients that watch keys, some of them slowly. Connections break, nodes end, histories are compacted, and the watchers
//! resume at any node.

use std::mem;

use bytes::Bytes;
use kuberaft_core::kv::access::Need;
use kuberaft_core::kv::{Keys, RowChange, WatcherId};
use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, Revision};

use crate::agenda::SimEvent;
use crate::cluster::Cluster;
use crate::trace::Happening;

/// A client that watches.
struct SimWatcher {
    keys: Keys,
    /// It has received all changes up to here. `None`: it has not begun, and wants those that come then.
    through: Option<Revision>,
    stream: Option<WatchStream>,
    /// Counts what it plans: only what it planned last counts.
    step: u64,
    /// Mean time between two deliveries, in microseconds.
    pace: u64,
    /// About as much comes in one delivery.
    bytes_max: usize,
}

/// Its connection to a node.
#[derive(Clone, Copy)]
struct WatchStream {
    node: usize,
    id: WatcherId,
    /// It took all that was there.
    waits: bool,
    /// There is more since it looked last.
    is_woken: bool,
}

/// All of them.
pub(super) struct SimWatchers {
    random: Random,
    all: Vec<SimWatcher>,
}

impl SimWatchers {
    pub(super) fn new(count: usize, mut random: Random) -> Self {
        let watcher = |_| {
            let (from, to) = (Bytes::from_static(b"k1"), Bytes::from_static(b"k3"));
            let keys = match random.below(4) {
                0 => Keys::One(Bytes::from_static(b"k0")),
                1 => Keys::Range { from, to },
                _ => Keys::prefix(b"k"),
            };
            SimWatcher {
                keys,
                through: random.chance(500).then_some(Revision(0)),
                stream: None,
                step: 0,
                pace: random.pick(&[1_000, 100_000, 1_000_000, 5_000_000]),
                bytes_max: random.pick(&[1, 500, 256 << 10]),
            }
        };
        let all = (0..count).map(watcher).collect();
        Self { random, all }
    }
}

impl Cluster {
    pub(super) fn begin_watches(&mut self) {
        for watcher in 0..self.watchers.all.len() {
            let wait = self.watchers.random.below(3_000_000);
            self.plan_watch(watcher, wait);
        }
    }

    fn plan_watch(&mut self, watcher: usize, wait: u64) {
        let this = &mut self.watchers.all[watcher];
        this.step += 1;
        let step = this.step;
        self.add_in(wait, SimEvent::Watch { watcher, step });
    }

    /// A watcher connects, or takes what comes next.
    pub(super) fn on_watch(&mut self, watcher: usize, step: u64) {
        let this = &self.watchers.all[watcher];
        if this.step != step {
            return;
        }
        let node = if let Some(stream) = this.stream {
            stream.node
        } else {
            let node = self.watchers.random.index(self.machines.len());
            self.reachable(node)
        };
        let machine = &self.machines[node];
        if machine.paused_until > self.now || machine.process.as_ref().is_none_or(|process| !process.runs) {
            let wait = self.watchers.random.around(100_000);
            self.plan_watch(watcher, wait);
            return;
        }
        match (this.stream, self.may_watch(watcher, node)) {
            (Some(stream), true) => self.take_changes(watcher, stream),
            (None, true) => self.open_watch(watcher, node),
            (_, false) => {
                self.close_watch(watcher);
                let wait = self.watchers.random.around(200_000);
                self.plan_watch(watcher, wait);
            }
        }
    }

    /// The node's check before it opens a watch, and before each delivery.
    fn may_watch(&mut self, watcher: usize, node: usize) -> bool {
        let (who, SimWatcher { keys, stream, .. }) =
            (self.watcher_principal(watcher), &self.watchers.all[watcher]);
        let process = self.machines[node].process.as_ref().expect("it was checked");
        let refusal = match stream {
            Some(stream) => process.hub.authorize(stream.id, &process.store(), &who).err(),
            None => process.store().authorize(&who, Need::Watch(keys)).err(),
        };
        let checked = self.invariants.judged_watch(process.applied(), (&who, keys), refusal);
        self.check(checked);
        refusal.is_none()
    }

    /// As `Service::watch` does it.
    fn open_watch(&mut self, watcher: usize, node: usize) {
        let this = &mut self.watchers.all[watcher];
        let process = self.machines[node].process.as_mut().expect("it was checked");
        let (now, compacted) = (process.store().revision(), process.store().compact_revision());
        let after = this.through.unwrap_or(now);
        if after.next() < compacted {
            return self.begin_at_compacted(watcher, node, after, compacted);
        }
        let id = process.hub.watch(this.keys.clone(), Some(after.next()));
        this.through = Some(after);
        this.stream = Some(WatchStream { node, id, waits: false, is_woken: false });
        self.plan_watch(watcher, 20);
    }

    /// The node has forgotten changes behind `after`. The watcher begins again with the first that are left.
    fn begin_at_compacted(&mut self, watcher: usize, node: usize, after: Revision, compacted: Revision) {
        let checked = self.invariants.refused_watch(node, after.next());
        self.check(checked);
        self.watchers.all[watcher].through = Some(compacted.prev());
        self.plan_watch(watcher, 1_000);
    }

    fn take_changes(&mut self, watcher: usize, stream: WatchStream) {
        let WatchStream { node, id, .. } = stream;
        let SimWatcher { through, bytes_max, pace, .. } = self.watchers.all[watcher];
        let after = through.unwrap_or_default();
        let Ok(mut delivery) = self.process(node).take_changes(id, bytes_max) else {
            let compacted = self.process(node).store().compact_revision();
            self.close_watch(watcher);
            return self.begin_at_compacted(watcher, node, after, compacted);
        };
        let is_loaded =
            delivery.changes.iter_mut().filter_map(RowChange::valued_row).all(|row| self.load(node, row));
        if !is_loaded || (!self.is_calm && self.watchers.random.chance(30)) {
            return self.break_watch(watcher);
        }
        let checked = self.invariants.delivered(&self.watchers.all[watcher].keys, after, &delivery);
        self.check(checked);
        let (changes, through) = (delivery.changes.len(), delivery.through);
        self.trace.note(self.now, [60, watcher as u64, through.0], || Happening::Fault {
            what: format!("watcher {watcher} receives {changes} changes up to revision {through}"),
        });
        let this = &mut self.watchers.all[watcher];
        this.through = Some(through);
        let Some(stream) = &mut this.stream else { return };
        if changes > 0 {
            let pace = if self.is_calm { 1_000 } else { pace };
            let wait = self.watchers.random.around(pace);
            self.plan_watch(watcher, wait);
        } else if delivery.more || mem::take(&mut stream.is_woken) {
            self.plan_watch(watcher, 1);
        } else {
            stream.waits = true;
        }
    }

    /// The connection ends, and what was on its way is lost. The client may have forgotten some of what it had received.
    fn break_watch(&mut self, watcher: usize) {
        self.close_watch(watcher);
        let SimWatchers { random, all } = &mut self.watchers;
        let through = &mut all[watcher].through;
        if random.chance(300) {
            *through = through.map(|through| Revision(random.below(through.0 + 1)));
        }
        let wait = random.around(100_000);
        self.plan_watch(watcher, wait);
    }

    fn close_watch(&mut self, watcher: usize) {
        if let Some(WatchStream { node, id, .. }) = self.watchers.all[watcher].stream.take() {
            self.process(node).hub.cancel(id);
        }
    }

    /// The state has changed. In the driver, a task of its own tells the watchers.
    pub(super) fn plan_publishing(&mut self, node: usize) {
        let process = self.process(node);
        if process.hub.is_empty() {
            process.publish();
        } else if process.publishes_at.is_none() {
            let (wait, incarnation) = (self.wake_time(), self.incarnation(node));
            self.add_in(wait, SimEvent::Publish { node, incarnation });
            self.process(node).publishes_at = Some(Instant(self.now.0 + wait));
        }
    }

    pub(super) fn on_publish(&mut self, node: usize) {
        let process = self.process(node);
        process.publishes_at = None;
        let woken = process.publish();
        for watcher in 0..self.watchers.all.len() {
            let stream = self.watchers.all[watcher].stream.as_mut();
            let Some(stream) = stream.filter(|stream| stream.node == node && woken.contains(&stream.id))
            else {
                continue;
            };
            if mem::take(&mut stream.waits) {
                self.plan_watch(watcher, 20);
            } else {
                stream.is_woken = true;
            }
        }
    }

    /// A node's process has ended.
    pub(super) fn lose_watches(&mut self, node: usize) {
        for watcher in 0..self.watchers.all.len() {
            if self.watchers.all[watcher].stream.take_if(|stream| stream.node == node).is_some() {
                let wait = self.watchers.random.around(100_000);
                self.plan_watch(watcher, wait);
            }
        }
    }

    /// Watchers of nodes that are no members connect to others.
    pub fn leave_outsiders(&mut self) {
        let members = self.leader().map_or_default(|leader| self.running_members(leader));
        for watcher in 0..self.watchers.all.len() {
            let stream = self.watchers.all[watcher].stream;
            if stream.is_some_and(|stream| !members.contains(&stream.node)) {
                self.close_watch(watcher);
                self.plan_watch(watcher, 1);
            }
        }
    }

    /// Whether each watcher has received all changes of its keys.
    #[must_use]
    pub fn watchers_have_all(&self) -> bool {
        let has_all = |watcher: &SimWatcher| {
            watcher.through.is_some_and(|through| !self.invariants.has_changes(&watcher.keys, through))
        };
        self.watchers.all.iter().all(has_all)
    }
}
