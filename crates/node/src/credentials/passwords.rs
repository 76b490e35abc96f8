//! Hashes and verifies passwords with bcrypt, which etcd's users are imported in.
//!
//! One hash takes about 50 ms. So one runs at a time, off the I/O threads, client addresses take turns, and successes are
//! remembered. After a wrong password the hasher rests, so that a flood of them takes at most a quarter of one core.
//!
//! The cache would let a guesser skip all that: a password that is not accepted at once is wrong. So the attempts of one address
//! for one user form a lane, which comes before the cache. A miss keeps the lane until bcrypt has run, even if its client has
//! left, and after a wrong password the lane bypasses the cache. Other users at the same address are not held up.
//!
//! In IPv6, a /64 may be one host that chooses its addresses, or all the pods of a Kubernetes node. So each address has its own
//! lanes, and the whole network shares its turn at the hasher and its places in the queue. A new lane needs such a place before
//! it reaches the cache, so inventing addresses does not make guessing faster.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kuberaft_runtime::time_slice::in_background;
use kuberaft_types::Password;
use parking_lot::{Mutex, MutexGuard};
use ring::hmac;
use tokio::sync::{Mutex as Turn, OwnedMutexGuard, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use crate::ledger::{Budget, Holder, Share};
use crate::traffic::Payer;

/// The costs that bcrypt has. Each step doubles the time.
pub const BCRYPT_COSTS: RangeInclusive<u32> = 4..=31;
/// After a wrong password, the hasher rests so many times as long as it worked.
const REST: u32 = 3;
/// Entries of each cache. Each user has one password that is current.
const KNOWN_MAX: usize = 100_000;
/// How long an unused lane remembers a wrong password.
const SUSPICION_TIME: Duration = Duration::from_mins(1);

/// The hasher was not free before the deadline.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Busy;

/// Which of a user's passwords was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PasswordMatch {
    Current,
    /// The one that a rotation is replacing.
    Previous,
}

/// An address, and the hash of a user's password. All unknown names share the empty hash, so that inventing names opens no
/// further lane.
type LaneKey = (Option<IpAddr>, Bytes);

pub(crate) struct Passwords {
    cost: u32,
    /// Bounds the misses that wait, which outlive their requests.
    checks: Budget,
    /// Waiters are served in order, and each source has only one among them.
    hasher: Arc<Turn<()>>,
    sources: Turns<Option<IpAddr>, ()>,
    /// With whether the lane's last password was wrong.
    lanes: Turns<LaneKey, bool>,
    /// Random, so that the remembered values say nothing about the passwords.
    key: hmac::Key,
    known: Cache<[u8; 32]>,
    /// Lanes in which a password was right. They need no place in `checks`, so guesses from elsewhere cannot stop them.
    proven: Cache<LaneKey>,
}

/// A password that the cache has not accepted.
struct Miss {
    key: LaneKey,
    password: Password,
    /// What it is compared with, in this order.
    hashes: Vec<(PasswordMatch, Bytes)>,
    lane: OwnedMutexGuard<bool>,
    place: Share,
    verdict: oneshot::Sender<Option<PasswordMatch>>,
    payer: Payer,
}

/// A lock for each key, which exists while somebody holds it or waits for it.
struct Turns<K, T>(Mutex<HashMap<K, Weak<Turn<T>>>>);

struct Cache<T>(Mutex<HashSet<T>>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// Whether `hash` has the form of a bcrypt hash.
pub(crate) fn is_bcrypt(hash: &[u8]) -> bool {
    let parts = std::str::from_utf8(hash).ok().and_then(|hash| hash.parse::<bcrypt::HashParts>().ok());
    parts.is_some_and(|parts| BCRYPT_COSTS.contains(&parts.get_cost()))
}

/// Returns the part of an address that a host cannot choose by itself.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Passwords {
    pub(crate) fn new(cost: u32, seed: &[u8], checks: Budget) -> Arc<Self> {
        Arc::new(Self {
            cost,
            checks,
            hasher: Arc::default(),
            sources: Turns(Mutex::default()),
            lanes: Turns(Mutex::default()),
            key: hmac::Key::new(hmac::HMAC_SHA256, seed),
            known: Cache(Mutex::default()),
            proven: Cache(Mutex::default()),
        })
    }

    /// Whether `password` has this hash. Without a hash it takes as long. Sets `has_missed` once the time could have told the
    /// client anything.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        client: (Option<IpAddr>, Payer),
        (password, hash): (&Password, Option<&Bytes>),
        has_missed: &AtomicBool,
        deadline: Instant,
    ) -> Result<bool, Busy> {
        Ok(self.find(client, password, (hash, None), has_missed, deadline).await?.is_some())
    }

    /// As [`Passwords::verify`], for a user that may have two passwords. Both share one lane, so that neither counts as a wrong
    /// guess of the other.
    pub(crate) async fn find(
        self: &Arc<Self>,
        (source, payer): (Option<IpAddr>, Payer),
        password: &Password,
        (current, previous): (Option<&Bytes>, Option<&Bytes>),
        has_missed: &AtomicBool,
        deadline: Instant,
    ) -> Result<Option<PasswordMatch>, Busy> {
        let key = (source, current.cloned().unwrap_or_default());
        let mut hashes = vec![(PasswordMatch::Current, key.1.clone())];
        hashes.extend(previous.map(|hash| (PasswordMatch::Previous, hash.clone())));
        let verifying = async {
            let lane = self.lanes.of(key.clone()).lock_owned().await;
            let is_proven = self.proven.contains(&key);
            let holder = Holder::Address(source.map(network_of));
            let place =
                if is_proven { None } else { Some(self.checks.acquire(&holder, 1, deadline).await.ok()?) };
            if !*lane && let Some(found) = self.cached(password, &hashes) {
                if !is_proven {
                    self.proven.insert(key);
                }
                return Some(Some(found));
            }
            has_missed.store(true, Ordering::Relaxed);
            let ((verdict, is_right), place) = (oneshot::channel(), place.unwrap_or_default());
            tokio::spawn(Arc::clone(self).check(Miss {
                key,
                password: password.clone(),
                hashes,
                lane,
                place,
                verdict,
                payer,
            }));
            is_right.await.ok()
        };
        Box::pin(timeout_at(deadline, verifying)).await.ok().flatten().ok_or(Busy)
    }

    fn cached(&self, password: &Password, hashes: &[(PasswordMatch, Bytes)]) -> Option<PasswordMatch> {
        hashes
            .iter()
            .find(|(_, hash)| self.known.contains(&self.pair(password, hash)))
            .map(|(found, _)| *found)
    }

    /// Runs bcrypt, and remembers a success.
    fn compare(&self, password: &Password, hashes: &[(PasswordMatch, Bytes)]) -> Option<PasswordMatch> {
        let matches = |hash: &Bytes| match std::str::from_utf8(hash).ok().filter(|_| is_bcrypt(hash)) {
            Some(hash) => bcrypt::verify(password.expose(), hash).unwrap_or(false),
            None => bcrypt::hash(password.expose(), self.cost).is_ok_and(|_| false),
        };
        let (found, hash) = hashes.iter().find(|(_, hash)| matches(hash))?;
        self.known.insert(self.pair(password, hash));
        Some(*found)
    }

    async fn check(self: Arc<Self>, Miss { key, password, hashes, mut lane, place, verdict, payer }: Miss) {
        let source_turn = self.sources.of(key.0.map(network_of)).lock_owned().await;
        let hasher = self.hasher.lock().await;
        let started = Instant::now();
        // The pods of one application all log in at once, and the first has filled the cache by now.
        let mut found = self.cached(&password, &hashes).filter(|_| !*lane);
        if found.is_none() {
            let passwords = Arc::clone(&self);
            let compare = move || in_background(|| payer.measure(|| passwords.compare(&password, &hashes)));
            found = spawn_blocking(compare).await.unwrap_or(None);
        }
        let is_right = found.is_some();
        if is_right {
            self.proven.insert(key);
        }
        // A guesser that has not waited must not learn the result from its next attempt.
        let is_heard = verdict.send(found).is_ok();
        *lane = !is_right || *lane && !is_heard;
        if *lane {
            sleep(started.elapsed() * REST).await;
            let _remembered = Arc::clone(OwnedMutexGuard::mutex(&lane));
            drop((hasher, source_turn, place, lane));
            sleep(SUSPICION_TIME).await;
        }
    }

    /// A hash with a new salt, in the form that etcd writes.
    pub(crate) async fn hash(&self, password: &Password, deadline: Instant) -> Result<Bytes, Busy> {
        let (copy, cost) = (password.clone(), self.cost);
        let hashing = async {
            let hasher = Arc::clone(&self.hasher).lock_owned().await;
            let work = move || {
                let _until_done = hasher;
                in_background(|| bcrypt::hash_with_result(copy.expose(), cost).ok())
            };
            spawn_blocking(work).await.ok()?
        };
        let parts = timeout_at(deadline, hashing).await.ok().flatten().ok_or(Busy)?;
        let hash = Bytes::from(parts.format_for_version(bcrypt::Version::TwoA));
        self.known.insert(self.pair(password, &hash));
        Ok(hash)
    }

    fn pair(&self, password: &Password, hash: &[u8]) -> [u8; 32] {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [&(hash.len() as u64).to_le_bytes(), hash, password.expose().as_bytes()] {
            context.update(part);
        }
        context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

impl<K: Eq + Hash, T: Default> Turns<K, T> {
    fn of(&self, key: K) -> Arc<Turn<T>> {
        let mut turns = lock(&self.0);
        if turns.len() == turns.capacity() {
            turns.retain(|_, turn| turn.strong_count() > 0);
            // The next sweep is then as many calls away as this one has cost.
            let live = turns.len();
            turns.reserve(live);
        }
        let known = turns.entry(key).or_default();
        known.upgrade().unwrap_or_else(|| {
            let turn = Arc::default();
            *known = Arc::downgrade(&turn);
            turn
        })
    }
}

impl<T: Eq + Hash> Cache<T> {
    fn contains(&self, entry: &T) -> bool {
        lock(&self.0).contains(entry)
    }

    fn insert(&self, entry: T) {
        let mut entries = lock(&self.0);
        if entries.len() >= KNOWN_MAX {
            entries.clear();
        }
        entries.insert(entry);
    }
}
