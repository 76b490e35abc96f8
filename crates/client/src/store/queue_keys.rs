//! Names a session's keys in queues, and deletes those that have come back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::Method;
use parking_lot::Mutex;

use super::{Error, Store};
use crate::client::admin::{json, json_request};
use crate::client::connection::parse_json;
use crate::link::locked;
use crate::link::policy::RequestKind;
use crate::types::LeaseId;

const SWEEP_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Clone, Debug)]
pub(super) struct QueueKeys {
    lease: LeaseId,
    issued: Arc<Mutex<Issued>>,
}

#[derive(Debug, Default)]
struct Issued {
    count: usize,
    /// It is named as in etcd, after the lease alone. An application may name a key of its own like that.
    first: Bytes,
    in_use: BTreeSet<Bytes>,
}

impl QueueKeys {
    pub(super) fn new(lease: LeaseId) -> Self {
        Self { lease, issued: Arc::default() }
    }

    /// Each call has its own key, so that no clean-up can delete a later call's, and two tasks with one session exclude each other.
    pub(super) fn issue(&self, prefix: &[u8]) -> Bytes {
        let mut issued = locked(&self.issued);
        let suffix = if issued.count == 0 { String::new() } else { format!("-call{}", issued.count) };
        let key = Bytes::from([prefix, format!("{}{suffix}", self.lease).as_bytes()].concat());
        if issued.count == 0 {
            issued.first = key.clone();
        }
        issued.count += 1;
        issued.in_use.insert(key.clone());
        key
    }

    pub(super) fn give_up(&self, key: &Bytes) {
        locked(&self.issued).in_use.remove(key);
    }

    fn is_given_up(&self, key: &[u8]) -> bool {
        let (issued, name) =
            (locked(&self.issued), key.rsplit(|byte| *byte == b'/').next().unwrap_or_default());
        (issued.first == key || name.starts_with(format!("{}-call", self.lease).as_bytes()))
            && !issued.in_use.contains(key)
    }

    /// Never returns. A restore brings back keys that were released, and each would block its queue while the session lives.
    pub(super) async fn sweep(self, store: Store) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let has_given_up = {
                let issued = locked(&self.issued);
                issued.in_use.len() < issued.count
            };
            if has_given_up && let Err(error) = self.sweep_once(&store).await {
                tracing::debug!(%error, "cannot check a session's keys");
            }
        }
    }

    async fn sweep_once(&self, store: &Store) -> Result<(), Error> {
        #[derive(serde::Deserialize)]
        struct Attached {
            #[serde(default)]
            keys: Vec<String>,
        }
        // Only etcd's API lists the keys of a lease.
        let body = json(&serde_json::json!({"ID": self.lease.0.to_string(), "keys": true}));
        let post = |_| json_request(Method::POST, "/v3/lease/timetolive".into(), body.clone());
        let Attached { keys } = parse_json(&store.link.run(RequestKind::Read, &post).await?)?;
        for key in keys {
            if let Some(key) = BASE64_STANDARD.decode(key).ok().filter(|key| self.is_given_up(key)) {
                store.delete(key).await?;
            }
        }
        Ok(())
    }
}
