//! Hashes and verifies passwords with bcrypt, which etcd's users are imported in.
//!
//! One hash takes about 50 ms. So one runs at a time, off the I/O threads, client addresses take turns, and successes are
//! remembered. After a wrong password the hasher rests, so that a flood of them takes at most a quarter of one core.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};

use bytes::Bytes;
use ring::hmac;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use crate::time_slice::in_background;
use crate::types::Password;

/// The costs that bcrypt has. Each step doubles the time.
pub const BCRYPT_COSTS: RangeInclusive<u32> = 4..=31;
/// After a wrong password, the hasher rests so many times as long as it worked.
const REST: u32 = 3;
/// Pairs of a password and a hash that are remembered. Each user has one that is current.
const KNOWN_MAX: usize = 100_000;

/// The hasher was not free before the deadline.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Busy;

type SourceTurn = tokio::sync::Mutex<()>;

pub(crate) struct Passwords {
    cost: u32,
    /// Waiters are served in order, and each source has only one among them.
    hasher: Arc<Semaphore>,
    sources: Mutex<HashMap<Option<IpAddr>, Weak<SourceTurn>>>,
    /// Random, so that the remembered values say nothing about the passwords.
    key: hmac::Key,
    known: RwLock<HashSet<[u8; 32]>>,
}

/// Whether `hash` has the form of a bcrypt hash.
pub(crate) fn is_bcrypt(hash: &[u8]) -> bool {
    let parts = std::str::from_utf8(hash).ok().and_then(|hash| hash.parse::<bcrypt::HashParts>().ok());
    parts.is_some_and(|parts| BCRYPT_COSTS.contains(&parts.get_cost()))
}

impl Passwords {
    pub(crate) fn new(cost: u32, seed: &[u8]) -> Self {
        let (hasher, key) = (Arc::new(Semaphore::new(1)), hmac::Key::new(hmac::HMAC_SHA256, seed));
        Self { cost, hasher, sources: Mutex::default(), key, known: RwLock::default() }
    }

    /// Whether `password` has this hash. Without a hash it takes as long, so that the time does not tell who exists.
    pub(crate) async fn verify(
        &self,
        source: Option<IpAddr>,
        password: &Password,
        hash: Option<&Bytes>,
        deadline: Instant,
    ) -> Result<bool, Busy> {
        let pair = self.pair(password, hash.map_or(&[], |hash| hash));
        let is_known = || self.known.read().unwrap_or_else(PoisonError::into_inner).contains(&pair);
        if is_known() {
            return Ok(true);
        }
        let verifying = async {
            let turn = self.turn_of(source);
            let _turn = turn.lock().await;
            // The clients of one application all log in at once.
            if is_known() {
                return Some(true);
            }
            let (password, cost) = (password.clone(), self.cost);
            let hash =
                hash.filter(|hash| is_bcrypt(hash)).map(|hash| String::from_utf8_lossy(hash).into_owned());
            let matches = move || match hash {
                Some(hash) => bcrypt::verify(password.expose(), &hash).unwrap_or(false).then_some(()),
                None => bcrypt::hash(password.expose(), cost).ok().and(None),
            };
            Some(self.run(matches).await?.inspect(|()| self.remember(pair)).is_some())
        };
        Box::pin(timeout_at(deadline, verifying)).await.ok().flatten().ok_or(Busy)
    }

    /// A hash with a new salt, in the form that etcd writes.
    pub(crate) async fn hash(&self, password: &Password, deadline: Instant) -> Result<Bytes, Busy> {
        let (copy, cost) = (password.clone(), self.cost);
        let hashing = self.run(move || bcrypt::hash_with_result(copy.expose(), cost).ok());
        let parts = timeout_at(deadline, hashing).await.ok().flatten().flatten().ok_or(Busy)?;
        let hash = Bytes::from(parts.format_for_version(bcrypt::Version::TwoA));
        self.remember(self.pair(password, &hash));
        Ok(hash)
    }

    /// Runs `work` when the hasher is free. The hasher rests if the result is `None`, also if the caller is gone by then.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Option<T> + Send + 'static,
    ) -> Option<Option<T>> {
        let permit = Arc::clone(&self.hasher).acquire_owned().await.ok()?;
        let (result_in, result) = oneshot::channel();
        tokio::spawn(async move {
            let started = Instant::now();
            let done = spawn_blocking(|| in_background(work)).await.ok().flatten();
            let has_failed = done.is_none();
            if result_in.send(done).is_err() || has_failed {
                sleep(started.elapsed() * REST).await;
            }
            drop(permit);
        });
        result.await.ok()
    }

    fn turn_of(&self, source: Option<IpAddr>) -> Arc<SourceTurn> {
        let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(turn) = sources.get(&source).and_then(Weak::upgrade) {
            return turn;
        }
        sources.retain(|_, turn| turn.strong_count() > 0);
        let turn = Arc::default();
        sources.insert(source, Arc::downgrade(&turn));
        turn
    }

    fn pair(&self, password: &Password, hash: &[u8]) -> [u8; 32] {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [&(hash.len() as u64).to_le_bytes(), hash, password.expose().as_bytes()] {
            context.update(part);
        }
        context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    fn remember(&self, pair: [u8; 32]) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(pair);
    }
}
