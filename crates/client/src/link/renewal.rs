//! Grants leases and keeps them alive. A lease counts from when its last acknowledged renewal was sent.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::feed::{ContactSender, duplicate};
use super::policy::{RequestKind, has_code};
use super::{Link, locked};
use crate::client::ClientError;
use crate::client::admin::{json, json_request};
use crate::client::connection::{parse_json, timeout_parameter};
use crate::client::wire::{LEASES_PREFIX, LeaseEntry, LeaseRequest};
use crate::types::LeaseId;

/// When the latest grants and renewals were sent. A [`LeaseEntry`] is only the member's response.
#[derive(Debug, Default)]
pub(super) struct RecentLeases(Mutex<VecDeque<(LeaseId, Instant)>>);

const RECENT_MAX: usize = 256;

/// A lease, and how long its holder may count on it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldLease {
    pub(crate) entry: LeaseEntry,
    pub(crate) renew_at: Instant,
    pub(crate) valid_until: Instant,
}

impl HeldLease {
    pub(crate) fn ttl(&self) -> Duration {
        ttl_of(self.entry)
    }
}

fn ttl_of(entry: LeaseEntry) -> Duration {
    Duration::from_secs(entry.ttl_seconds.min(u32::MAX.into()))
}

impl Link {
    fn held_since(&self, entry: LeaseEntry, sent_at: Instant) -> HeldLease {
        let ttl = ttl_of(entry);
        HeldLease {
            entry,
            renew_at: sent_at + ttl / 3,
            valid_until: sent_at + self.policy().rules.lease_time(ttl),
        }
    }

    /// Takes on a lease of any age. One that this client knows nothing of is renewed at once.
    pub(crate) fn adopt(&self, entry: LeaseEntry) -> HeldLease {
        let now = Instant::now();
        let known =
            locked(&self.family.leases.0).iter().find(|(id, _)| *id == entry.lease).map(|(_, at)| *at);
        let Some(sent_at) = known else { return HeldLease { renew_at: now, ..self.held_since(entry, now) } };
        let held = self.held_since(entry, sent_at);
        // Another client may have renewed it since, so it gets one more chance.
        if held.valid_until <= now { HeldLease { valid_until: now + held.ttl() / 3, ..held } } else { held }
    }

    pub(crate) async fn grant(&self, kind: RequestKind, ttl_seconds: u64) -> Result<HeldLease, ClientError> {
        self.post_lease(kind, "/v1/leases", json(&LeaseRequest { ttl_seconds })).await
    }

    pub(crate) async fn renew(&self, kind: RequestKind, lease: LeaseId) -> Result<HeldLease, ClientError> {
        self.post_lease(kind, &format!("{LEASES_PREFIX}{lease}/keepalive"), Bytes::new()).await
    }

    async fn post_lease(&self, kind: RequestKind, path: &str, body: Bytes) -> Result<HeldLease, ClientError> {
        let post = |timeout| {
            json_request(
                Method::POST,
                format!("{path}?timeout={}", timeout_parameter(Some(timeout))),
                body.clone(),
            )
        };
        let reply = self.call(kind, &post).await?;
        let entry: LeaseEntry = parse_json(&reply.response)?;
        let mut recent = locked(&self.family.leases.0);
        recent.truncate(RECENT_MAX);
        recent.push_front((entry.lease, reply.attempt.began));
        Ok(self.held_since(entry, reply.attempt.began))
    }

    /// Renews a lease when that is due, and repeats that `until` the given time, or until the lease is known to be gone.
    pub(crate) async fn keep(
        &self,
        lease: HeldLease,
        until: Instant,
        contact: &ContactSender,
    ) -> Result<HeldLease, ClientError> {
        let (ttl, mut due, mut failure) = (lease.ttl(), lease.renew_at, None);
        loop {
            sleep_until(due.min(until)).await;
            let now = Instant::now();
            if now >= until {
                return Err(failure.unwrap_or(ClientError::Timeout { sent: true }));
            }
            // With a long TTL, attempts at a member that hangs would pile up.
            let left = (until - now).min(self.policy().timeout.max(Duration::from_secs(30)));
            match self.renew(RequestKind::Renewal { ttl, left }, lease.entry.lease).await {
                // The last moments of the lease are too short for a member to give its reason.
                Err(ClientError::Timeout { .. }) => {}
                Err(error) if !has_code(&error, "lease_not_found") => {
                    contact.lose(duplicate(failure.insert(error)));
                }
                ended => return ended,
            }
            due = now + self.policy().rules.renewal_patience(ttl);
        }
    }
}
