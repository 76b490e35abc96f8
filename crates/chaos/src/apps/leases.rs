//! Keys that must live exactly as long as their sessions.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use kuberaft_client::store::{Session, Store};
use tokio::time::{Instant, timeout};

use super::Guarantee::Leases;
use super::{App, TTL};

/// Registers a key, as a service does. The `witness` may still reach the cluster when the service does not.
pub(super) async fn register(mut app: App, witness: Store) {
    while let Some(session) = app.session().await {
        let (key, oracle) = (app.key(format!("services/{}", session.lease())), app.oracle.clone());
        if session.put(&key, "up").await.is_err() {
            continue;
        }
        tokio::select! {
            biased;
            error = session.lost() => {
                oracle.require(Leases, !oracle.was_mild_for(2 * TTL), || format!("one failed member cost a session: {error}"));
            }
            () = verify(&mut app, &witness, &session, &key) => {}
        }
        if session.close().await.is_ok() {
            oracle.require(Leases, !matches!(witness.get(&key).await, Ok(Some(_))), || {
                "a key outlived its session".into()
            });
        }
    }
}

async fn verify(app: &mut App, witness: &Store, session: &Session, key: &str) {
    let end = Instant::now() + app.random.up_to_twice(4 * TTL);
    while Instant::now() < end && app.step().await {
        if let Ok(found) = witness.get(key).await {
            app.oracle.count(Leases);
            let is_sound = found.map_or(!session.is_alive(), |entry| entry.lease == Some(session.lease()));
            app.oracle.require(Leases, is_sound, || "a key expired while its session counted on it".into());
        }
    }
}

/// Writes keys whose leases nobody renews, as a client does that crashes.
pub(super) async fn abandon(mut app: App) {
    const SHORT_TTL: Duration = Duration::from_secs(2);
    let prefix = app.key("abandoned/");
    for member in 0.. {
        let (key, sent_at) = (format!("{prefix}{member}"), Instant::now());
        let put = async {
            let request = Request::put(format!("/v1/kv/{key}?ttl={}s", SHORT_TTL.as_secs()));
            let mut client = app.client.connect(member).await?;
            client.request(request.body(Full::<Bytes>::default()).ok()?).await.ok()
        };
        let mut is_there = matches!(timeout(SHORT_TTL, put).await, Ok(Some(_)));
        while app.step().await && is_there {
            is_there = !matches!(app.client.store.get(&key).await, Ok(None));
            // The members' clocks may run a little faster.
            app.oracle.require(Leases, is_there || sent_at.elapsed() >= SHORT_TTL * 99 / 100, || {
                "a lease expired early".into()
            });
        }
        if *app.stop.borrow() {
            break;
        }
    }
    let are_gone =
        || async { app.client.store.list(&prefix).await.is_ok_and(|left| left.entries.is_empty()) };
    app.oracle.eventually(Leases, "a lease that nobody renews did not expire", are_gone).await;
}
