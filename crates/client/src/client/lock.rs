//! A lock that one client holds at a time. The client that holds it leads, so this is also how clients elect a leader.
//!
//! Each client that wants the lock `N` creates a key `N/<lease>`, attached to its lease. The oldest key has the lock. Each
//! client waits only for the one before it, so that a release concerns one client. The lock ends with the lease: a client
//! that crashes loses it.

use std::cmp::Ordering;
use std::time::Duration;

use hyper::StatusCode;

use super::watch::refusal;
use super::wire::{Consistency, KeyEntry, LeaseEntry, OpReport, OpRequest, PutRequest, Text, TxnRequest};
use super::{ClientError, ClusterClient, KeyWatch, Listing};
use crate::types::{IdempotencyKey, Revision};

/// About as often as a waiter renews its lease anyway.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The place of a client in the queue for a lock.
#[derive(Clone, Debug)]
pub struct LockTicket {
    prefix: String,
    created: Revision,
}

/// Shows who holds a lock, and each change of that.
#[derive(Debug)]
pub struct LockObserver {
    cluster: ClusterClient,
    prefix: String,
    /// The latest holder that was returned, and the revision at which it held the lock.
    seen: Option<(Option<KeyEntry>, Revision)>,
}

impl ClusterClient {
    /// Joins the queue for a lock. `value` says who wants it. The ticket is valid as long as `lease`.
    ///
    /// # Errors
    /// As [`ClusterClient::put_once`]; the problem `lease_not_found`.
    #[allow(clippy::missing_panics_doc, reason = "21 characters are an idempotency key")]
    pub async fn join_lock(
        &mut self,
        name: &str,
        value: Text,
        lease: LeaseEntry,
    ) -> Result<LockTicket, ClientError> {
        let prefix = format!("{name}/");
        let key = Text::new(format!("{prefix}{}", lease.lease).as_bytes());
        let put = OpRequest::Put(PutRequest { key, value, lease: Some(lease.lease) });
        let txn = TxnRequest { then: vec![put], ..TxnRequest::default() };
        let once = IdempotencyKey::new(format!("lock-{}", lease.lease)).expect("21 characters");
        let report = self.txn_once(&txn, &once).await?;
        match report.results[..] {
            [OpReport::Put { create_revision: created, .. }] => Ok(LockTicket { prefix, created }),
            _ => {
                Err(ClientError::Unexpected { status: 200, what: "the result of the put is missing".into() })
            }
        }
    }
}

impl LockTicket {
    /// Waits until all clients before this one have left the queue. Returns the key with which this one holds the lock.
    ///
    /// # Errors
    /// The ticket is no longer valid; or no node answered for as long as a request may take.
    pub async fn wait(&self, cluster: &ClusterClient) -> Result<KeyEntry, ClientError> {
        loop {
            let (mut own, mut previous) = (None, None::<KeyEntry>);
            let revision = read_queue(cluster, &self.prefix, |entry| {
                let is_later = |other: &KeyEntry| entry.create_revision > other.create_revision;
                match entry.create_revision.cmp(&self.created) {
                    Ordering::Equal => own = Some(entry),
                    Ordering::Less if previous.as_ref().is_none_or(is_later) => previous = Some(entry),
                    _ => {}
                }
            });
            let revision = revision.await?;
            let own = own.ok_or_else(|| {
                refusal(StatusCode::NOT_FOUND, "lease_not_found", "the lease has expired or was revoked")
            })?;
            let Some(previous) = previous else { return Ok(own) };
            tokio::select! {
                changed = changed(cluster.another().watch_key(&previous.key.0, Some(revision))) => changed?,
                () = deleted(cluster.another(), &previous.key.0) => {}
            }
        }
    }
}

impl LockObserver {
    /// Observes the lock `name`.
    #[must_use]
    pub fn new(name: &str, cluster: ClusterClient) -> Self {
        Self { cluster, prefix: format!("{name}/"), seen: None }
    }

    /// Waits until another client holds the lock or the holder changes its value. The first call returns at once. `None`: no
    /// client holds it.
    ///
    /// # Errors
    /// No node answered for as long as a request may take.
    pub async fn next(&mut self) -> Result<Option<KeyEntry>, ClientError> {
        loop {
            if let Some((holder, revision)) = &self.seen {
                let (client, since) = (self.cluster.another(), Some(*revision));
                changed(match holder {
                    Some(holder) => client.watch_key(&holder.key.0, since),
                    None => client.watch(self.prefix.as_bytes(), since),
                })
                .await?;
            }
            let mut holder = None::<KeyEntry>;
            let revision = read_queue(&self.cluster, &self.prefix, |entry| {
                if holder.as_ref().is_none_or(|holder| entry.create_revision < holder.create_revision) {
                    holder = Some(entry);
                }
            });
            let revision = revision.await?;
            let is_known = self.seen.as_ref().is_some_and(|(seen, _)| *seen == holder);
            self.seen = Some((holder.clone(), revision));
            if !is_known {
                return Ok(holder);
            }
        }
    }
}

/// Shows each client in the queue to `look`, and returns the revision at which they are there.
async fn read_queue(
    cluster: &ClusterClient,
    prefix: &str,
    mut look: impl FnMut(KeyEntry),
) -> Result<Revision, ClientError> {
    let listing = Listing { prefix: prefix.to_owned().into(), ..Listing::default() };
    let (mut client, mut cursor) = (cluster.another(), None);
    loop {
        let page = client.list(&listing, cursor.as_deref()).await?;
        page.keys.into_iter().for_each(&mut look);
        cursor = page.cursor;
        if cursor.is_none() {
            return Ok(page.revision);
        }
    }
}

/// Polls until a key is gone. A watch needs most of a minute to notice that its member hangs, and a free lock must not wait for that.
async fn deleted(mut cluster: ClusterClient, key: &[u8]) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The watch reports a lasting failure.
        if matches!(cluster.get(key, Consistency::Linearizable).await, Ok(None)) {
            return;
        }
    }
}

/// Waits for a change that `watch` selects. A watch whose history was compacted may have missed one, so it counts, too.
async fn changed(mut watch: KeyWatch) -> Result<(), ClientError> {
    match watch.next().await {
        Err(ClientError::Problem(problem)) if problem.code == "compacted" => Ok(()),
        changed => changed.map(drop),
    }
}
