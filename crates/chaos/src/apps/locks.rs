//! A counter that is only changed under a lock, by this client and through etcd's `Lock`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http_body_util::Full;
use hyper::Request;
use kuberaft_client::store::{Entry, ErrorKind, LockGuard, Session, Txn, exists, get, put};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::Guarantee::Locks;
use super::oracle::locked;
use super::{App, TTL};

/// A client that was told that it has the lock.
pub(super) enum Holder {
    Guard(Box<LockGuard>),
    Etcd(Session, Vec<u8>),
}

/// Those that have not begun to release it.
pub(super) type Holders = Mutex<Vec<Weak<Holder>>>;

impl Holder {
    fn believes(&self) -> bool {
        match self {
            Self::Guard(guard) => guard.is_held(),
            Self::Etcd(session, _) => session.is_alive(),
        }
    }

    fn txn(&self, app: &App) -> Txn {
        match self {
            Self::Guard(guard) => guard.txn(),
            Self::Etcd(_, key) => app.client.store.txn().when(exists(key)),
        }
    }
}

pub(super) async fn contend(mut app: App, holders: Arc<Holders>) {
    let name = app.key("lock");
    'sessions: while let Some(session) = app.session().await {
        while app.step().await {
            let is_patient = app.random.chance(800);
            let locking = async {
                if is_patient { session.lock(&name).await.map(Some) } else { session.try_lock(&name).await }
            };
            match Box::pin(timeout(4 * TTL, app.maybe_cancelled(locking))).await {
                Ok(Some(Ok(Some(guard)))) => {
                    if let Holder::Guard(guard) = hold(&mut app, &holders, Holder::Guard(guard.into())).await
                    {
                        app.maybe_cancelled(guard.unlock()).await;
                    }
                }
                Ok(Some(Err(error))) if error.kind() == ErrorKind::LeaseLost => continue 'sessions,
                Ok(_) => {}
                Err(_elapsed) => {
                    app.oracle.require(Locks, !app.oracle.was_mild_for(4 * TTL), || {
                        "a waiter never got its turn".into()
                    });
                }
            }
        }
        let is_own = |entry: &Entry| entry.lease == Some(session.lease());
        let has_left =
            || async { app.client.store.list(&name).await.is_ok_and(|it| !it.entries.iter().any(is_own)) };
        app.oracle.eventually(Locks, "a cancelled call has left its key in the queue", has_left).await;
        let _ = session.close().await;
    }
}

/// Repeats `Lock` with one lease at one member after the other, as etcd's clients do.
pub(super) async fn contend_as_etcd(mut app: App, holders: Arc<Holders>) {
    while let Some(session) = app.session().await {
        while session.is_alive() && !*app.stop.borrow() {
            let (member, patience) = (app.random.index(16), app.pace + app.random.up_to_twice(2 * app.pace));
            let (calling, pause) =
                (timeout(patience, call_lock(&app, &session, member, patience)), sleep(app.pace));
            if let Ok(Some(key)) = calling.await {
                hold(&mut app, &holders, Holder::Etcd(session.clone(), key)).await;
                break;
            }
            pause.await;
        }
        // A call that a hung member only reads later would take the lock again, if the lease were still there.
        let _ = session.close().await;
    }
}

async fn call_lock(app: &App, session: &Session, member: usize, patience: Duration) -> Option<Vec<u8>> {
    let mut client = app.client.connect(member).await?;
    let body =
        json!({"name": BASE64_STANDARD.encode(app.key("lock")), "lease": session.lease().0.to_string()});
    let request = Request::post("/v3/lock/lock").header("grpc-timeout", format!("{}m", patience.as_millis()));
    let response = client.request(request.body(Full::from(body.to_string())).ok()?).await.ok()?;
    BASE64_STANDARD.decode(serde_json::from_slice::<Value>(response.body()).ok()?["key"].as_str()?).ok()
}

async fn hold(app: &mut App, holders: &Holders, holder: Holder) -> Holder {
    let holder = Arc::new(holder);
    {
        let mut holders = locked(holders);
        holders.retain(|other| other.strong_count() > 0);
        let is_shared =
            holders.iter().filter_map(Weak::upgrade).any(|other| other.believes()) && holder.believes();
        app.oracle.require(Locks, !is_shared, || "two clients hold the lock".into());
        holders.push(Arc::downgrade(&holder));
    }
    increment(app, &holder).await;
    let _holders = locked(holders);
    Arc::into_inner(holder).expect("others only look at it under the mutex")
}

/// Reads, pauses and writes, which only the lock makes atomic.
async fn increment(app: &mut App, holder: &Holder) {
    let key = app.key("counter");
    let Ok(read) = app.client.store.get(&key).await else { return };
    app.step().await;
    let next = read.as_ref().map_or(0, |entry| entry.version) + 1;
    match holder.txn(app).then([get(&key), put(&key, next.to_string())]).await {
        Ok(done) if done.succeeded => {
            app.oracle.count(Locks);
            let found = done.entries().next();
            app.oracle.require(Locks, found == read.as_ref(), || {
                format!("under the lock, {read:?} became {found:?}")
            });
        }
        Err(error) if error.kind() != ErrorKind::LockLost => {}
        _ => app
            .oracle
            .require(Locks, !holder.believes(), || "a holder's key was deleted while its lease lived".into()),
    }
}
