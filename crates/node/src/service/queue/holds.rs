//! Finds out whether a holder's key is safe without being written again.
//!
//! A call that finds its key first in the queue cannot tell a holder's repeated call from the retry of one that has failed, and
//! whose delete may still arrive. Writing the key would defeat that delete, but also the holder's own transactions on the key's
//! `mod_revision`. So the call asks the members, and leaves the key as it is in either of two cases:
//!
//! - Some member knows that the lock was *granted*. All earlier calls have then lost their right to delete, and no later one gets it.
//!   A member announces its grants, so that they are still known when it is down.
//! - Every member *spares* the key: none of its calls has sent a delete, and it promises that none will.
//!
//! All this is in memory only. Forgetting costs a write, and never the lock.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use kuberaft_core::kv::View;
use kuberaft_runtime::{HeldKey, HoldSafety, HoldsRequest, HoldsResponses};
use kuberaft_types::Revision;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

use super::QueueOps;

/// A member that hangs delays a repeated call by this much.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);
/// Each announcement opens a connection to every member, so the grants of this time share one.
const ANNOUNCEMENT_PAUSE: Duration = Duration::from_millis(200);
/// Further grants are left out of an announcement.
const ANNOUNCEMENT_BYTES_MAX: usize = 1 << 20;
/// Fewer grants than this are not worth checking against the store.
const PRUNED_FROM: usize = 256;

type AskMembers = Box<dyn Fn(&HoldsRequest) -> HoldsResponses + Send + Sync>;

/// What this member knows about calls and holders.
#[derive(Default)]
pub(in crate::service) struct Holds {
    table: Mutex<HoldTable>,
    ask_members: OnceLock<AskMembers>,
}

#[derive(Default)]
struct HoldTable {
    /// The calls at this member, by their key and a serial number.
    claims: BTreeMap<(Bytes, u64), ClaimState>,
    last_serial: u64,
    /// The create revision of each key whose lock was granted.
    granted: BTreeMap<Bytes, Revision>,
    /// The number of grants that the last pruning has kept.
    kept: usize,
    /// `Some` while a task announces.
    unannounced: Option<Vec<HeldKey>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    /// It may delete the key, unless that was created at or before this revision.
    Waiting {
        spared: Revision,
    },
    Deleting,
}

impl Holds {
    fn table(&self) -> MutexGuard<'_, HoldTable> {
        self.table.lock()
    }
}

impl HoldTable {
    fn grant(&mut self, held: HeldKey, view: impl FnOnce() -> Option<View>) {
        // An announcement may be late, and the key may have been created again.
        let known = self.granted.entry(held.key).or_insert(held.create_revision);
        *known = held.create_revision.max(*known);
        // Nobody reports an unlock. This keeps at most twice as many grants as there were keys, which count against the quota.
        if self.granted.len() >= PRUNED_FROM.max(2 * self.kept) {
            let view = view();
            self.granted
                .retain(|key, created| view.as_ref().is_some_and(|view| may_exist(view, key, *created)));
            self.kept = self.granted.len();
        }
    }

    fn spare(&mut self, held: &HeldKey) -> HoldSafety {
        if self.granted.get(&held.key) == Some(&held.create_revision) {
            return HoldSafety::Granted;
        }
        let mut safety = HoldSafety::Spared;
        for (_, claim) in self.claims.range_mut((held.key.clone(), 0)..=(held.key.clone(), u64::MAX)) {
            match claim {
                ClaimState::Waiting { spared } => *spared = held.create_revision.max(*spared),
                ClaimState::Deleting => safety = HoldSafety::Unsure,
            }
        }
        safety
    }
}

fn may_exist(view: &View, key: &[u8], created: Revision) -> bool {
    view.revision() < created || view.get(key).is_some_and(|row| row.create_revision() == created)
}

/// A call's entry in the table, from before its first write until its last one has ended.
pub(super) struct ClaimEntry {
    queues: Arc<QueueOps>,
    id: (Bytes, u64),
}

impl ClaimEntry {
    pub(super) fn new(queues: &Arc<QueueOps>, key: Bytes) -> Self {
        let mut table = queues.holds.table();
        table.last_serial += 1;
        let id = (key, table.last_serial);
        table.claims.insert(id.clone(), ClaimState::Waiting { spared: Revision(0) });
        Self { queues: Arc::clone(queues), id }
    }

    /// Returns whether the call may delete the key that was `created` then. If so, this member stops sparing the key.
    pub(super) fn begin_delete(&self, created: Revision) -> bool {
        let mut table = self.queues.holds.table();
        let state = table.claims.get_mut(&self.id).expect("it is removed only when this is dropped");
        if matches!(state, ClaimState::Waiting { spared } if *spared >= created) {
            return false;
        }
        *state = ClaimState::Deleting;
        true
    }
}

impl Drop for ClaimEntry {
    fn drop(&mut self) {
        self.queues.holds.table().claims.remove(&self.id);
    }
}

impl QueueOps {
    /// Sets how to reach the other members. Without it, only this member's own grants count.
    pub fn ask_members_by(&self, ask: AskMembers) {
        let _ = self.holds.ask_members.set(ask);
    }

    /// Handles another member's request.
    pub fn on_holds(&self, request: HoldsRequest) -> HoldSafety {
        // The process before this one may have sent a delete. Once this one has reached the leader, that is noticed there.
        let has_caught_up = self.local.has_caught_up();
        let mut table = self.holds.table();
        for held in request.granted {
            table.grant(held, || self.view());
        }
        match request.asked.map(|held| table.spare(&held)) {
            Some(HoldSafety::Granted) => HoldSafety::Granted,
            Some(HoldSafety::Spared) if has_caught_up => HoldSafety::Spared,
            _ => HoldSafety::Unsure,
        }
    }

    /// Returns true if no call will send a delete for this key. One that was sent earlier may still be in the log.
    pub(super) async fn secure(&self, held: &HeldKey) -> bool {
        let request = HoldsRequest { granted: Vec::new(), asked: Some(held.clone()) };
        let own = self.on_holds(request.clone());
        let Some(ask) = self.holds.ask_members.get().filter(|_| own != HoldSafety::Granted) else {
            return own == HoldSafety::Granted;
        };
        // A secondary shares its queues with the source, whose members it cannot ask.
        let mut is_spared = own == HoldSafety::Spared && self.following.follower().is_none();
        let mut responses: FuturesUnordered<_> = ask(&request).into_iter().collect();
        let collected = async {
            while let Some(safety) = responses.next().await {
                match safety {
                    HoldSafety::Granted => return true,
                    HoldSafety::Spared => {}
                    HoldSafety::Unsure => is_spared = false,
                }
            }
            is_spared
        };
        timeout(MEMBER_TIMEOUT, collected).await.unwrap_or(false)
    }

    /// Records that a call returns with the lock, and tells the other members in the background.
    pub(super) fn note_grant(self: &Arc<Self>, held: HeldKey) {
        let mut table = self.holds.table();
        table.grant(held.clone(), || self.view());
        if table.unannounced.is_none() {
            tokio::spawn(Arc::clone(self).announce());
        }
        table.unannounced.get_or_insert_default().push(held);
    }

    async fn announce(self: Arc<Self>) {
        loop {
            let mut granted = {
                let mut table = self.holds.table();
                match table.unannounced.take() {
                    Some(granted) if !granted.is_empty() => {
                        table.unannounced = Some(Vec::new());
                        granted
                    }
                    _ => return,
                }
            };
            let mut bytes = 0;
            if let Some(view) = self.view() {
                // Most locks of a busy cluster have been released by now.
                granted.retain(|held| may_exist(&view, &held.key, held.create_revision));
            }
            granted.retain(|held| {
                bytes += held.key.len();
                bytes <= ANNOUNCEMENT_BYTES_MAX
            });
            if let Some(ask) = self.holds.ask_members.get().filter(|_| !granted.is_empty()) {
                let responses = ask(&HoldsRequest { granted, asked: None });
                // A member that hangs must not delay the next announcement to the others.
                tokio::spawn(timeout(MEMBER_TIMEOUT, join_all(responses)));
            }
            sleep(ANNOUNCEMENT_PAUSE).await;
        }
    }

    fn view(&self) -> Option<View> {
        Some(self.local.handle().ok()?.store()?.view())
    }
}
