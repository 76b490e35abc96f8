//! A lease that is kept alive.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::queue_keys::QueueKeys;
use super::{Error, ErrorKind, Status, Store, put_with_lease};
use crate::client::ClientError;
use crate::client::wire::{DeletedReport, LEASES_PREFIX};
use crate::link::Link;
use crate::link::feed::ContactSender;
use crate::link::policy::{RequestKind, has_code};
use crate::link::renewal::HeldLease;
use crate::types::{LeaseId, Revision};

/// A lease that is renewed in the background. Its keys and locks end with it.
///
/// It is revoked when its last clone and lock are dropped. A program that is about to exit should [`close`](Session::close) it.
#[derive(Clone, Debug)]
pub struct Session(Arc<Owner>);

#[derive(Debug)]
struct Owner {
    store: Store,
    lease: LeaseId,
    standing: Standing,
    status: Status,
    queue_keys: QueueKeys,
    /// Where the lease is renewed. A destructor may run on any thread.
    runtime: Handle,
}

#[derive(Debug)]
struct LeaseState {
    valid_until: Instant,
    /// Counts the renewals that were acknowledged too late. A lock is held within one epoch.
    epoch: u64,
    /// Why the lease is gone for good.
    end: Option<Error>,
    /// The task that renews the lease was dropped.
    is_abandoned: bool,
}

/// What is known of a session's lease. It does not keep the session alive.
#[derive(Clone, Debug)]
pub(super) struct Standing(watch::Sender<LeaseState>);

/// Lives as long as the task that renews a lease. If that goes before the lease has ended, its runtime has shut down.
struct Renewer(Standing);

impl Drop for Renewer {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.is_abandoned = true);
    }
}

impl Store {
    /// Grants a lease and keeps it alive. If this process dies, the lease expires after `ttl`, which is rounded up to whole
    /// seconds. With 10 s or more, it outlasts a failover.
    pub async fn session(&self, ttl: Duration) -> Result<Session, Error> {
        let seconds = ttl.as_secs().saturating_add((ttl.subsec_nanos() > 0).into());
        // A repeated grant leaves a lease without keys behind, which expires by itself.
        let held = self.link.grant(RequestKind::Read, seconds).await?;
        let standing = Standing(watch::Sender::new(LeaseState {
            valid_until: held.valid_until,
            epoch: 0,
            end: None,
            is_abandoned: false,
        }));
        let contact = ContactSender::default();
        let (status, link, kept) = (Status(contact.0.subscribe()), self.link.clone(), standing.clone());
        let queue_keys = QueueKeys::new(held.entry.lease);
        let sweeping = Box::pin(queue_keys.clone().sweep(self.clone()));
        let renewer = Renewer(standing.clone());
        tokio::spawn(async move {
            let _renewer = renewer;
            tokio::select! {
                biased;
                _ = kept.ended() => {}
                () = sweeping => {}
                error = keep_alive(&link, held, &kept, &contact) => {
                    let is_gone = has_code(&error, "lease_not_found");
                    let effect = if is_gone { "the lease has expired or was revoked" } else { "the lease cannot be renewed any more" };
                    kept.end(Error::from(error).leading_to(ErrorKind::LeaseLost, effect));
                }
            }
        });
        let (store, lease) = (self.clone(), held.entry.lease);
        Ok(Session(Arc::new(Owner {
            store,
            lease,
            standing,
            status,
            queue_keys,
            runtime: Handle::current(),
        })))
    }
}

/// Goes on beyond the TTL, because a lease does not expire while the cluster is down.
async fn keep_alive(
    link: &Link,
    mut held: HeldLease,
    standing: &Standing,
    contact: &ContactSender,
) -> ClientError {
    loop {
        let (now, ttl) = (Instant::now(), held.ttl());
        let mut renewing =
            pin!(link.keep(held, if now < held.valid_until { held.valid_until } else { now + ttl }, contact));
        let renewed = if let Ok(renewed) = timeout_at(held.renew_at + ttl / 6, &mut renewing).await {
            renewed
        } else {
            if contact.0.borrow().outage.is_none() {
                tracing::warn!(lease = %held.entry.lease, "a session cannot renew its lease, and keeps trying");
                contact.lose(ClientError::Timeout { sent: true });
            }
            renewing.await
        };
        match renewed {
            Ok(renewed) => {
                held = renewed;
                standing.0.send_modify(|state| {
                    state.epoch += u64::from(Instant::now() >= state.valid_until);
                    state.valid_until = held.valid_until;
                });
                contact.regain();
            }
            // After a denial, nothing keeps the cluster from counting the lease down.
            Err(error)
                if ["lease_not_found", "unauthenticated", "forbidden"]
                    .iter()
                    .any(|code| has_code(&error, code)) =>
            {
                return error;
            }
            Err(error) => contact.lose(error),
        }
    }
}

impl Standing {
    /// Returns false if it had ended before.
    fn end(&self, why: Error) -> bool {
        self.0.send_if_modified(|state| state.end.is_none() && state.end.replace(why).is_none())
    }

    async fn until<T>(&self, found: impl Fn(&LeaseState) -> Option<T>) -> T {
        let mut states = self.0.subscribe();
        loop {
            if let Some(found) = found(&states.borrow_and_update()) {
                return found;
            }
            // This holds a sender.
            let _ = states.changed().await;
        }
    }

    pub(super) async fn ended(&self) -> Error {
        self.until(|state| state.end.clone()).await
    }

    /// Waits until the lease can be counted on, and returns its epoch.
    pub(super) async fn valid(&self) -> u64 {
        self.until(|state| (Instant::now() < state.valid_until).then_some(state.epoch)).await
    }

    /// Goes by the clock, so it is right even if the task that renews has not run, as after a pause of the process.
    pub(super) fn is_valid_in(&self, epoch: u64) -> bool {
        let state = self.0.borrow();
        state.end.is_none() && state.epoch == epoch && Instant::now() < state.valid_until
    }
}

impl Session {
    /// Returns the lease, for [`put_with_lease`].
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.0.lease
    }

    /// Sets a key that is deleted when the session ends.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Revision, Error> {
        Ok(self.store().txn().then([put_with_lease(key, value, self.lease())]).await?.revision)
    }

    /// Returns a handle that tells whether renewals succeed. It warns of a loss, about half a TTL ahead.
    #[must_use]
    pub fn status(&self) -> Status {
        self.0.status.clone()
    }

    /// Returns whether the lease can be counted on now.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.standing().is_valid_in(self.epoch())
    }

    /// Waits until the lease can no longer be counted on, which is before it can expire. The session keeps trying, and is
    /// alive again if the lease has survived.
    pub async fn lost(&self) -> Error {
        self.lost_in(self.epoch()).await
    }

    /// Waits until the lease is gone for good. Only a new session helps then.
    pub async fn ended(&self) -> Error {
        self.standing().ended().await
    }

    /// Revokes the lease, which deletes its keys and releases its locks, also for clones. If that fails, the lease expires.
    pub async fn close(self) -> Result<(), Error> {
        // Holders must know before anybody else can have their locks.
        self.standing().end(closed());
        revoke(&self.store().link, self.lease()).await
    }

    pub(super) async fn lost_in(&self, epoch: u64) -> Error {
        while self.standing().is_valid_in(epoch) {
            let valid_until = self.standing().0.borrow().valid_until;
            let _ = timeout_at(valid_until, self.ended()).await;
        }
        let end = self.standing().0.borrow().end.clone();
        end.unwrap_or_else(|| {
            if self.standing().0.borrow().is_abandoned {
                let why =
                    "the lease was not renewed: the Tokio runtime that opened the session has shut down";
                return Error::new(ErrorKind::LeaseLost, why);
            }
            let cause = self.0.status.0.borrow().outage.clone();
            Error::of_read(cause.unwrap_or_else(|| ClientError::Timeout { sent: true }.into()))
                .leading_to(ErrorKind::LeaseLost, "the lease was not renewed in time")
        })
    }

    fn epoch(&self) -> u64 {
        self.standing().0.borrow().epoch
    }

    pub(super) fn store(&self) -> &Store {
        &self.0.store
    }

    pub(super) fn standing(&self) -> &Standing {
        &self.0.standing
    }

    pub(super) fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.in_background(task);
    }

    pub(super) fn queue_keys(&self) -> &QueueKeys {
        &self.0.queue_keys
    }
}

/// Returns whether the lease's time has run out since its last renewal, so that it may have expired by itself.
#[must_use]
pub fn has_lapsed(session: &Session) -> bool {
    Instant::now() >= session.standing().0.borrow().valid_until
}

/// Waits until the lease can be counted on for longer than `known`, and returns until when.
pub async fn valid_beyond(session: &Session, known: Instant) -> Instant {
    session.standing().until(|state| (state.valid_until > known).then_some(state.valid_until)).await
}

fn closed() -> Error {
    Error::new(ErrorKind::LeaseLost, "the session was closed")
}

async fn revoke(link: &Link, lease: LeaseId) -> Result<(), Error> {
    // No later lease has this id, so repeating it does no harm.
    match link
        .ask::<DeletedReport>(RequestKind::Read, Method::DELETE, &format!("{LEASES_PREFIX}{lease}"))
        .await
    {
        Err(error) if !has_code(&error, "lease_not_found") => Err(Error::of_write(error)),
        _ => Ok(()),
    }
}

impl Owner {
    /// Runs a clean-up from a destructor. If the runtime is gone, the lease's expiry does that work.
    fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        Handle::try_current().as_ref().unwrap_or(&self.runtime).spawn(task);
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if self.standing.end(closed()) {
            let (link, lease) = (self.store.link.clone(), self.lease);
            self.in_background(async move { drop(revoke(&link, lease).await) });
        }
    }
}
