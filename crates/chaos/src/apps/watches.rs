//! Two keys that are always written together, and those who follow them. Their version numbers the writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::store::{Entry, ErrorKind, Status, put};
use kuberaft_types::Revision;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::App;
use super::Guarantee::{Retries, Watches};
use super::oracle::{FAILOVER_MAX, FINAL_PATIENCE, locked};

/// When each write was acknowledged.
pub(super) type Writes = Mutex<BTreeMap<Revision, Instant>>;

/// Readers wait no longer than this at a time, as in a `select!` with a timer.
const TIMER: Duration = Duration::from_millis(700);
/// A member may be ten seconds behind before it turns watchers away, and one up to 0.1.2 may be silent for twice as long.
const UNNOTICED_MAX: Duration = Duration::from_secs(30);

pub(super) async fn write(mut app: App, writes: Arc<Writes>) {
    while app.step().await {
        if let Ok(done) =
            app.client.store.txn().then(["pair/a", "pair/b"].map(|key| put(app.key(key), ""))).await
        {
            locked(&writes).insert(done.revision, Instant::now());
        }
    }
}

/// Returns the version of a pair, or `None` if it is torn.
fn version_of(entries: &[Entry]) -> Option<u64> {
    match entries {
        [] => Some(0),
        [a, b] => (a.version == b.version && a.key < b.key).then_some(a.version),
        _ => None,
    }
}

/// Checks that a follower keeps up, or says that it does not.
struct Freshness {
    status: Status,
    connected_since: Instant,
    last_call: Instant,
}

impl Freshness {
    fn new(status: Status) -> Self {
        Self { status, connected_since: Instant::now(), last_call: Instant::now() + FINAL_PATIENCE }
    }

    /// Returns whether there is more to follow.
    fn check(&mut self, app: &App, writes: &Writes, through: Revision) -> bool {
        let (now, is_over) = (Instant::now(), *app.stop.borrow());
        if !self.status.is_connected() {
            self.connected_since = now;
        }
        if !is_over {
            self.last_call = now + FINAL_PATIENCE;
        }
        let Some(due) = locked(writes).range(through.next()..).next().map(|(_, at)| *at) else {
            return !is_over;
        };
        let is_silently_stale = now - due.max(self.connected_since) > UNNOTICED_MAX;
        let is_stuck = now - due > FAILOVER_MAX && app.oracle.has_settled() || now > self.last_call;
        app.oracle.require(Watches, !is_silently_stale, || {
            format!("client {} is stale, and claims to be connected", app.number)
        });
        app.oracle.require(Watches, !is_stuck, || {
            format!("client {} stays stale although a majority serves", app.number)
        });
        now <= self.last_call
    }
}

pub(super) async fn watch(mut app: App, writes: Arc<Writes>) {
    let (store, prefix) = (app.client.store.clone(), app.key("pair/"));
    let list_and_watch = || async {
        let listed = store.list(&prefix).await?;
        Ok((version_of(&listed.entries), store.watch_prefix(&prefix).since(listed.revision).await?))
    };
    while let Some((mut version, mut watch)) = app.retry(list_and_watch).await {
        let mut freshness = Freshness::new(watch.status());
        while freshness.check(&app, &writes, watch.revision()) {
            match timeout(TIMER, watch.next()).await {
                Err(_elapsed) => {}
                Ok(Some(Ok(event))) => {
                    let entries: Vec<_> =
                        event.changes.into_iter().filter_map(|change| change.entry).collect();
                    let before = std::mem::replace(&mut version, version_of(&entries));
                    let is_next = before.is_some_and(|before| version == Some(before + 1));
                    app.oracle.count(Watches);
                    app.oracle.require(Watches, is_next, || {
                        format!("version {before:?} was followed by {entries:?}")
                    });
                }
                Ok(end) => {
                    let is_compacted =
                        matches!(&end, Some(Err(error)) if error.kind() == ErrorKind::Compacted);
                    app.oracle.require(Watches, is_compacted, || format!("a watch ended with {end:?}"));
                    break;
                }
            }
        }
    }
}

pub(super) async fn cache(mut app: App, writes: Arc<Writes>) {
    let (store, prefix) = (app.client.store.clone(), app.key("pair/"));
    let Some(mut cache) = app.retry(|| store.cache(&prefix)).await else { return };
    let (mut freshness, mut version) = (Freshness::new(cache.status()), Some(0));
    while freshness.check(&app, &writes, cache.revision()) {
        if let Ok(Err(error)) = timeout(TIMER, cache.changed()).await {
            return app.oracle.require(Watches, false, || format!("a cache stopped: {error}"));
        }
        let before = std::mem::replace(&mut version, version_of(&cache.snapshot().entries));
        app.oracle.require(Watches, version >= before, || {
            format!("a cache went from version {before:?} to {version:?}")
        });
    }
}

/// Cancels each read long before the client would give its member up.
pub(super) async fn read_impatiently(mut app: App, writes: Arc<Writes>) {
    let mut read_at = Instant::now();
    while app.step().await {
        let acknowledged = locked(&writes).last_key_value().map(|(revision, _)| *revision);
        if let Ok(Ok(found)) = timeout(TIMER, app.client.store.get(app.key("pair/a"))).await {
            read_at = Instant::now();
            let found = found.map(|entry| entry.mod_revision);
            app.oracle.require(Retries, found >= acknowledged, || {
                format!("a read found {found:?} after {acknowledged:?}")
            });
        }
        let is_stuck = read_at.elapsed() > FAILOVER_MAX && app.oracle.has_settled();
        app.oracle.require(Retries, !is_stuck, || "cancelled reads never leave a failed member".into());
    }
}
