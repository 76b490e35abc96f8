//! Bounds the connections of one port.
//!
//! Nobody knows whose a new connection is, so refusing it at the limit would keep everyone out. Another one is closed instead.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kuberaft_platform::tls::Idle;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::{Budget, ConnectionAccount, Holder, Ledger, Resource, Share};

/// Pause before another look for a connection to close, if there was none.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Clients without credentials keep this fraction of the connections, in which new clients authenticate.
const STRANGER_PARTS: usize = 16;
/// A full port closes this fraction of its connections at once. Waiting for each to end takes a turn of the scheduler, so
/// on a busy member, new clients would queue in the kernel.
const BATCH_PARTS: usize = 128;
/// While memory is short, a port with this many connections grows no further.
const SHORTAGE_CONNECTIONS: usize = 1_000;

/// The time that a new connection gets to authenticate, unless there is a flood of them.
const GRACE: Duration = Duration::from_secs(1);

/// The connections of one port.
pub(crate) struct PortConnections {
    max: usize,
    /// It counts the connections of all ports, for the metrics.
    budget: Budget,
    /// By their accounts' IDs, and so oldest first.
    open: Mutex<BTreeMap<u64, PortConnection>>,
    freed: Notify,
}

struct PortConnection {
    account: Arc<ConnectionAccount>,
    idle: Arc<dyn Idle>,
    opened: Instant,
    _share: Share,
}

/// The right to one connection.
pub(crate) struct PortSlot {
    port: Arc<PortConnections>,
    id: u64,
}

/// Chooses the connection to close. `open` has each one's owner and since when it is idle, oldest connection first.
pub(super) fn choose_victim(open: &[(Holder, Option<Instant>)]) -> Option<usize> {
    // By age and not by idleness: a client that is about to log in is idle, too.
    let mut strangers = (0..open.len()).filter(|at| open[*at].0 == Holder::Strangers);
    if strangers.clone().count() > open.len() / STRANGER_PARTS {
        return strangers.next();
    }
    choose_greediest(open, 0).or_else(|| strangers.next())
}

/// Chooses a connection of the user with the most, if it has more than `spared`.
fn choose_greediest(open: &[(Holder, Option<Instant>)], spared: usize) -> Option<usize> {
    let mut counts: HashMap<&Holder, usize> = HashMap::new();
    for (owner, _) in open.iter().filter(|(owner, _)| *owner != Holder::Strangers) {
        *counts.entry(owner).or_default() += 1;
    }
    let most = counts.values().copied().max().filter(|most| *most > spared)?;
    let greediest = open.iter().enumerate().filter(|(_, (owner, _))| counts.get(owner) == Some(&most));
    let idlest = greediest.clone().filter_map(|(at, (_, idle))| Some(((*idle)?, at))).min();
    // Nobody loses its only connection in the middle of a request.
    let newest = || greediest.map(|(at, _)| at).next_back().filter(|_| most > 1);
    idlest.map(|(_, at)| at).or_else(newest)
}

impl PortConnections {
    pub(crate) fn new(ledger: &Ledger, max: u32) -> Arc<Self> {
        let (max, budget) = ((max as usize).max(1), ledger.of(Resource::Connections).shared());
        budget.change_bound(|others| others + max);
        let port = Arc::new(Self { max, budget, open: Mutex::default(), freed: Notify::new() });
        let mut ports = ledger.ports.lock();
        ports.retain(|other| other.strong_count() > 0);
        ports.push(Arc::downgrade(&port));
        port
    }

    pub(super) fn accounts(&self) -> Vec<Arc<ConnectionAccount>> {
        self.open().values().map(|connection| Arc::clone(&connection.account)).collect()
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, PortConnection>> {
        self.open.lock()
    }

    /// Waits for a slot for the connection that was just accepted. Only one task may call it at a time.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        account: Arc<ConnectionAccount>,
        idle: Arc<dyn Idle>,
    ) -> PortSlot {
        // Without authentication, every connection is a client of its own. A busy one is closed only to save the process.
        let has_auth = account.owner() == Holder::Strangers;
        let sheds = !has_auth && self.budget.is_critical();
        let is_held_back = sheds || has_auth && self.budget.is_short();
        let max = if is_held_back { self.count().max(SHORTAGE_CONNECTIONS).min(self.max) } else { self.max };
        loop {
            let freed = self.freed.notified();
            if self.count() < max {
                break;
            }
            self.make_room(max, sheds);
            let _ = timeout(LOOK_INTERVAL, freed).await;
        }
        let (id, share) = (account.id(), self.budget.overdraw(&Holder::default(), 1));
        self.open().insert(id, PortConnection { account, idle, opened: Instant::now(), _share: share });
        PortSlot { port: Arc::clone(self), id }
    }

    /// If it `sheds`, it also closes a client's only connection in the middle of a request, but none that has just come.
    fn make_room(&self, max: usize, sheds: bool) {
        let open = self.open();
        if open.len() < max || open.values().any(|connection| connection.account.is_closing()) {
            return;
        }
        let mut candidates: Vec<_> =
            open.values().filter(|it| !sheds || it.opened.elapsed() >= GRACE).collect();
        let mut owners: Vec<_> = candidates
            .iter()
            .map(|connection| (connection.account.owner(), connection.idle.idle_since()))
            .collect();
        for _ in 0..(max / BATCH_PARTS).max(1) {
            let newest = owners.len().checked_sub(1).filter(|_| sheds);
            let Some(mut at) = choose_victim(&owners).or(newest) else { return };
            let held_by = |owner: &Holder| owners.iter().filter(|(other, _)| other == owner).count();
            // The connections of one client's burst would otherwise close each other before their first request is read.
            // Waiting for them would slow down all new clients, so a user who has more makes room.
            if owners[at].0 == Holder::Strangers && candidates[at].opened.elapsed() < GRACE {
                let strangers = held_by(&Holder::Strangers);
                match choose_greediest(&owners, strangers) {
                    Some(other) => at = other,
                    None if 3 * strangers <= max => return,
                    None => {}
                }
            }
            let held = held_by(&owners[at].0);
            let (victim, (owner, _)) = (candidates.remove(at), owners.remove(at));
            self.budget.count_refusal();
            victim.account.close(&Resource::Connections.row().refusal(&owner, held, max, max < self.max));
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.open().len()
    }

    /// Waits until no connection is left.
    pub(crate) async fn all_closed(&self) {
        loop {
            let freed = self.freed.notified();
            if self.count() == 0 {
                return;
            }
            freed.await;
        }
    }
}

impl Drop for PortConnections {
    fn drop(&mut self) {
        self.budget.change_bound(|all| all - self.max);
    }
}

impl Drop for PortSlot {
    fn drop(&mut self) {
        self.port.open().remove(&self.id);
        self.port.freed.notify_waiters();
    }
}
