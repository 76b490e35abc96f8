//! Charges the streams and buffers of one connection to the first user that authenticates on it.
//!
//! Until then, a tenant looks like any client without credentials, and must get in although those have filled their pool. So
//! the first request is free, and for anything more the connection that has used that pool the longest is closed.

use std::collections::btree_map::{BTreeMap, OccupiedEntry};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{Budget, Holder, Ledger, Resource, Share};
use crate::request_error::{ErrorCode, RequestError};
use crate::traffic::WorkTab;

/// What a connection may hold of each resource without a charge: one stream with a long token.
const FREE_BYTES: usize = 16 << 10;
const CHARGED: [Resource; 2] = [Resource::Streams, Resource::StreamMessages];
const STREAMS: usize = 0;
const MESSAGES: usize = 1;

/// What one connection holds.
pub(crate) struct ConnectionAccount {
    ledger: Arc<Ledger>,
    id: u64,
    balance: Mutex<Balance>,
    /// Why the connection must end.
    verdict: OnceLock<String>,
    closed: Notify,
    pub(crate) work: WorkTab,
    /// They keep its client listed as such while the connection is open.
    pub(crate) noted_anonymous: OnceLock<Arc<()>>,
    pub(crate) noted_unencrypted: OnceLock<Arc<()>>,
}

#[derive(Default)]
struct Balance {
    owner: Holder,
    /// Both in the order of [`CHARGED`].
    used: [usize; 2],
    shares: [Share; 2],
    /// Its key in [`StrangerAccounts`].
    ticket: Option<u64>,
}

/// The connections that use the pools of clients without credentials, oldest charge first.
#[derive(Default)]
pub(super) struct StrangerAccounts(Mutex<BTreeMap<u64, Weak<ConnectionAccount>>>);

/// Memory of a stream, which is released on drop.
pub(crate) struct StreamCharge {
    account: Arc<ConnectionAccount>,
    bytes: usize,
}

impl StrangerAccounts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Weak<ConnectionAccount>>> {
        self.0.lock()
    }

    /// Closes the oldest connection before `ticket`, and releases its shares ahead of its end.
    fn evict_before(&self, ticket: u64) -> bool {
        let oldest =
            self.lock().first_entry().filter(|first| *first.key() < ticket).map(OccupiedEntry::remove);
        let Some(oldest) = oldest else { return false };
        if let Some(account) = oldest.upgrade() {
            account.close("it has no credentials, and a newer connection needs its memory");
            // The caller has locked its own account, so waiting for another could deadlock.
            if let Some(mut balance) = account.balance.try_lock() {
                balance.shares = Default::default();
            }
        }
        true
    }
}

impl ConnectionAccount {
    pub(crate) fn open(ledger: &Arc<Ledger>, needs_credentials: bool) -> Arc<Self> {
        let id = ledger.next_number();
        let owner = if needs_credentials { Holder::Strangers } else { Holder::Connection(id) };
        let balance = Mutex::new(Balance { owner, ..Balance::default() });
        Arc::new(Self {
            ledger: Arc::clone(ledger),
            id,
            balance,
            verdict: OnceLock::new(),
            closed: Notify::new(),
            work: WorkTab::default(),
            noted_anonymous: OnceLock::new(),
            noted_unencrypted: OnceLock::new(),
        })
    }

    fn balance(&self) -> MutexGuard<'_, Balance> {
        self.balance.lock()
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn owner(&self) -> Holder {
        self.balance().owner.clone()
    }

    /// The budget that [`ConnectionAccount::charge_messages`] uses.
    pub(crate) fn messages(&self) -> &Budget {
        self.ledger.of(Resource::StreamMessages)
    }

    /// Moves the connection to the sender of a request, unless it belongs to a user already.
    pub(crate) fn claim(self: &Arc<Self>, holder: &Holder) {
        let mut balance = self.balance();
        if balance.owner.is_authenticated() || balance.owner == *holder {
            return;
        }
        (balance.owner, balance.shares) = (holder.clone(), Default::default());
        self.leave_strangers(&mut balance);
        for kind in [STREAMS, MESSAGES] {
            let used = balance.used[kind];
            if let Err(refusal) = self.set_used(&mut balance, kind, used) {
                self.close(&refusal.detail);
            }
        }
    }

    pub(crate) fn charge_stream(self: &Arc<Self>, bytes: usize) -> Result<StreamCharge, RequestError> {
        let mut charge = StreamCharge { account: Arc::clone(self), bytes: 0 };
        charge.grow_to(bytes).map(|()| charge)
    }

    /// As [`ConnectionAccount::charge_stream`], for a call that waits for a lock or an election.
    pub(crate) fn charge_wait(self: &Arc<Self>, bytes: usize) -> Result<StreamCharge, RequestError> {
        // A client with a session and one lock is not what fills the memory.
        if self.balance().used[STREAMS] + bytes > 2 * FREE_BYTES {
            self.ledger.of(Resource::Streams).check_room_for_wait(&self.owner())?;
        }
        self.charge_stream(bytes)
    }

    /// Sets what the connection's buffers hold. Those bytes cannot be refused any more, so without room for them the
    /// connection is closed.
    pub(crate) fn charge_messages(self: &Arc<Self>, bytes: usize) {
        if let Err(refusal) = self.set_used(&mut self.balance(), MESSAGES, bytes) {
            self.close(&refusal.detail);
        }
    }

    fn set_used(
        self: &Arc<Self>,
        balance: &mut Balance,
        kind: usize,
        bytes: usize,
    ) -> Result<(), RequestError> {
        let (needed, held) = (bytes.saturating_sub(FREE_BYTES), balance.shares[kind].amount());
        if needed > held && bytes >= balance.used[kind] {
            let more = self.take(balance, self.ledger.of(CHARGED[kind]), needed - held)?;
            balance.shares[kind].merge(more);
        } else if needed < held - held / 4 {
            // The slack keeps a busy connection away from the budget's lock, which all threads share.
            balance.shares[kind].shrink_to(needed);
            if balance.shares.iter().all(|share| share.amount() == 0) {
                self.leave_strangers(balance);
            }
        }
        balance.used[kind] = bytes;
        Ok(())
    }

    fn take(
        self: &Arc<Self>,
        balance: &mut Balance,
        budget: &Budget,
        bytes: usize,
    ) -> Result<Share, RequestError> {
        if balance.owner != Holder::Strangers {
            return budget.try_acquire(&balance.owner, bytes);
        }
        let strangers = &self.ledger.strangers;
        let ticket = *balance.ticket.get_or_insert_with(|| {
            let ticket = self.ledger.next_number();
            strangers.lock().insert(ticket, Arc::downgrade(self));
            ticket
        });
        loop {
            let taken = budget.try_acquire(&Holder::Strangers, bytes);
            if taken.is_ok() || !strangers.evict_before(ticket) {
                return taken;
            }
        }
    }

    fn leave_strangers(&self, balance: &mut Balance) {
        if let Some(ticket) = balance.ticket.take() {
            self.ledger.strangers.lock().remove(&ticket);
        }
    }

    /// Tells the connection to end. The first reason counts.
    pub(crate) fn close(&self, reason: &str) {
        self.verdict.get_or_init(|| reason.to_owned());
        self.closed.notify_waiters();
    }

    pub(crate) fn check_open(&self) -> Result<(), RequestError> {
        self.verdict
            .get()
            .map_or(Ok(()), |reason| Err(RequestError::new(ErrorCode::Overloaded, reason.clone())))
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.verdict.get().is_some()
    }

    /// Completes with the reason when the connection must end.
    pub(crate) async fn must_close(&self) -> &str {
        loop {
            let closed = self.closed.notified();
            if let Some(reason) = self.verdict.get() {
                return reason;
            }
            closed.await;
        }
    }
}

impl Drop for ConnectionAccount {
    fn drop(&mut self) {
        self.leave_strangers(&mut self.balance());
    }
}

impl StreamCharge {
    /// Raises the charge to `bytes`, if it is lower.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), RequestError> {
        if bytes > self.bytes { self.set(bytes) } else { Ok(()) }
    }

    fn set(&mut self, bytes: usize) -> Result<(), RequestError> {
        let mut balance = self.account.balance();
        let used = balance.used[STREAMS] - self.bytes + bytes;
        self.account.set_used(&mut balance, STREAMS, used)?;
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for StreamCharge {
    fn drop(&mut self) {
        if self.bytes > 0 {
            // A release cannot fail.
            let _ = self.set(0);
        }
    }
}
