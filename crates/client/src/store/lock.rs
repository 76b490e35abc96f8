//! Locks and elections. The leader of an election is the holder of a lock whose key has a value.

use bytes::Bytes;
use kuberaft_types::internal::Backoff;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Entry, Error, ErrorKind, Session, Store, Txn, create_revision, delete, missing, put_with_lease};
use crate::link::OwnedTask;
use crate::link::feed::{Feed, WatchedKeys};
use crate::link::queue::{QueueView, changed};
use crate::types::{IdempotencyKey, Revision};

pub(super) fn queue_prefix(name: impl AsRef<[u8]>) -> Bytes {
    [name.as_ref(), b"/"].concat().into()
}

/// Returns the key that holds the lock `name`, if there is one.
pub async fn first_in_queue(store: &Store, name: &str) -> Result<Option<Entry>, Error> {
    let view = store.link.read_queue(&queue_prefix(name), Revision(0)).await?;
    Ok(view.holder.map(Entry::from))
}

impl Session {
    /// Waits for the lock `name`, which uses all keys below `name/`. Callers get it in the order of their arrival, and it is
    /// not reentrant.
    ///
    /// The wait outlasts an outage, as long as the lease does. Cancelling it gives up the place in the queue.
    pub async fn lock(&self, name: impl AsRef<[u8]>) -> Result<LockGuard, Error> {
        self.campaign(name, []).await
    }

    /// Takes the lock if nobody holds it.
    pub async fn try_lock(&self, name: impl AsRef<[u8]>) -> Result<Option<LockGuard>, Error> {
        let mut place = QueuePlace::join(self, name, []).await?;
        if place.holder().await?.is_none() {
            return place.wait().await.map(Some);
        }
        // A key that is still there would make the next call fail, even if the lock is free by then.
        place.leave().await.map(|_| None)
    }

    /// Waits until this session leads the election `name`, as [`Session::lock`] does. [Observers](Store::observe) see `value`.
    pub async fn campaign(
        &self,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<LockGuard, Error> {
        QueuePlace::join(self, name, value).await?.wait().await
    }
}

/// A key in a queue. It is deleted when this is dropped.
#[derive(Debug)]
pub struct QueuePlace {
    session: Session,
    prefix: Bytes,
    key: Bytes,
    created: Revision,
    /// The write of the key, while its outcome is unknown.
    pending: Option<Box<(Txn, IdempotencyKey)>>,
    /// The queue, if it was found with this key first.
    turn: Option<Box<QueueView>>,
    has_left: bool,
}

impl QueuePlace {
    /// Joins the queue for `name`.
    pub async fn join(
        session: &Session,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Self, Error> {
        let (prefix, store) = (queue_prefix(name), session.store());
        let key = session.queue_keys().issue(&prefix);
        let txn = store.txn().when(missing(&key)).then([put_with_lease(&key, value, session.lease())]);
        let once = store.link.new_name();
        let (session, pending) = (session.clone(), Some(Box::new((txn.clone(), once.clone()))));
        let mut place =
            Self { session, prefix, key, created: Revision(0), pending, turn: None, has_left: false };
        let written = txn.run_as(&once).await.map_err(|error| {
            place.has_left = error.kind() != ErrorKind::OutcomeUnknown;
            // The place cleans up after itself, so the caller may simply try again.
            if place.has_left {
                error
            } else {
                error.leading_to(ErrorKind::Unavailable, "cannot join the queue")
            }
        })?;
        place.pending = None;
        place.created = if written.succeeded {
            written.revision
        } else {
            // Under heavy load, the cluster can forget the outcome of an earlier attempt.
            store.get(&place.key).await?.ok_or_else(key_deleted)?.create_revision
        };
        Ok(place)
    }

    /// Returns the key that holds the lock, unless that is this one.
    pub async fn holder(&mut self) -> Result<Option<Entry>, Error> {
        let view = self.session.store().link.read_queue(&self.prefix, self.created).await?;
        if view.previous.is_some() {
            return Ok(view.holder.map(Entry::from));
        }
        self.turn = Some(Box::new(view));
        Ok(None)
    }

    /// Waits until this key is the first.
    pub async fn wait(mut self) -> Result<LockGuard, Error> {
        let (known, store, standing) = (self.turn.take(), self.session.store(), self.session.standing());
        let turn = async {
            let view = match known {
                Some(view) => *view,
                None => {
                    insist(|| async { Ok(store.link.await_turn(&self.prefix, self.created).await?) }).await?
                }
            };
            // After an outage, a read may succeed before a renewal does.
            Ok::<_, Error>((view, standing.valid().await))
        };
        let (view, epoch) = tokio::select! {
            biased;
            error = standing.ended() => return Err(error),
            turn = Box::pin(turn) => turn?,
        };
        let entry = Entry::from(view.own.ok_or_else(key_deleted)?);
        let (sender, is_deleted) = watch::channel(false);
        let (store, own) = (store.clone(), entry.clone());
        let task = OwnedTask::spawn(async move {
            deletion(&store, &own, view.revision).await;
            sender.send_replace(true);
        });
        Ok(LockGuard { place: self, entry, epoch, is_deleted, _task: task })
    }

    /// Returns whether the key was still there.
    async fn leave(mut self) -> Result<bool, Error> {
        let existed = self.session.store().delete(&self.key).await?;
        self.has_left = true;
        Ok(existed)
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        let rules = self.session.store().link.policy().rules;
        if self.pending.is_some() && !rules.undoes_pending_join() {
            return;
        }
        self.session.queue_keys().give_up(&self.key);
        if self.has_left {
            return;
        }
        let (pending, standing) = (self.pending.take(), self.session.standing().clone());
        let delete = self.session.store().txn().then([delete(&self.key)]);
        let leave = async move {
            // Otherwise the write could arrive after the delete. Once it has an outcome, a late copy does nothing.
            if let Some((write, once)) = pending.as_deref() {
                let _ = insist(|| write.clone().run_as(once)).await;
            }
            // A key that stays would block the queue for as long as the session lives.
            while delete.clone().await.is_err() {
                sleep(Backoff::OUTAGE.first()).await;
            }
        };
        self.session.in_background(async move {
            tokio::select! {
                biased;
                _ = standing.ended() => {}
                () = leave => {}
            }
        });
    }
}

/// Repeats a call through an outage.
async fn insist<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> Result<T, Error> {
    loop {
        match call().await {
            Err(error) if error.is_outage() => sleep(Backoff::REQUEST.first()).await,
            ended => return ended,
        }
    }
}

/// Waits until somebody deletes a holder's key, which leaves its lease alive. In an outage, the renewals decide.
async fn deletion(store: &Store, own: &Entry, mut since: Revision) {
    loop {
        if changed(&mut Feed::start(&store.link, WatchedKeys::one(&own.key), Some(since))).await.is_ok()
            && let Ok(checked) = store.txn().when(create_revision(&own.key).is(own.create_revision)).await
        {
            if !checked.succeeded {
                return;
            }
            since = checked.revision;
        } else {
            sleep(Backoff::OUTAGE.first()).await;
        }
    }
}

fn key_deleted() -> Error {
    Error::new(ErrorKind::LockLost, "the lock's key or lease is gone")
}

/// A lock that is held, or a leadership. It keeps its session alive. Dropping it releases the lock in the background.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct LockGuard {
    place: QueuePlace,
    entry: Entry,
    epoch: u64,
    is_deleted: watch::Receiver<bool>,
    _task: OwnedTask,
}

impl LockGuard {
    /// Returns the holder's key, as it was when the lock was taken.
    #[must_use]
    pub fn entry(&self) -> &Entry {
        &self.entry
    }

    /// Returns a number that is higher for each later holder. Another system can use it to reject an earlier holder's requests.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.entry.create_revision.0
    }

    /// Begins a transaction that is applied only while the lock is held, and otherwise fails with [`ErrorKind::LockLost`].
    pub fn txn(&self) -> Txn {
        self.place
            .session
            .store()
            .txn()
            .fenced_by(create_revision(&self.entry.key).is(self.entry.create_revision))
    }

    /// Changes the value that observers see.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.txn().then([put_with_lease(&self.entry.key, value, self.place.session.lease())]).await.map(drop)
    }

    /// Returns false once the lock is [lost](LockGuard::lost).
    #[must_use]
    pub fn is_held(&self) -> bool {
        !*self.is_deleted.borrow() && self.place.session.standing().is_valid_in(self.epoch)
    }

    /// Waits until the lock is lost, and returns why. Stop the work then, and drop the guard.
    ///
    /// If the lease cannot be renewed, this returns before anybody else can have the lock. If somebody deletes the key or revokes
    /// the lease, it returns soon after.
    pub async fn lost(&self) -> Error {
        let mut is_deleted = self.is_deleted.clone();
        tokio::select! {
            biased;
            error = self.place.session.lost_in(self.epoch) => error,
            _ = is_deleted.wait_for(|is_deleted| *is_deleted) => key_deleted(),
        }
    }

    /// Releases the lock, or resigns. Fails with [`ErrorKind::LockLost`] if another client may have held it meanwhile. After
    /// any other error, the release goes on in the background.
    pub async fn unlock(self) -> Result<(), Error> {
        if self.place.leave().await? { Ok(()) } else { Err(key_deleted()) }
    }
}
