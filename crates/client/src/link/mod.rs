//! The connection layer below [`Store`](crate::Store) and [`ClusterClient`](crate::ClusterClient). It carries out what `policy` decides.
//!
//! What is known of a member belongs to the [`Link`] and never to a future, so that any call can be cancelled.

mod addresses;
mod call;
mod dial;
mod doubts;
mod events;
pub(crate) mod feed;
#[cfg(feature = "fuzzing")]
pub(crate) mod planted;
pub(crate) mod policy;
pub(crate) mod queue;
pub(crate) mod renewal;
mod rules;
pub(crate) mod silence;
mod token;
mod visit;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

pub use self::addresses::{Addresses, connect_to_responsive};
pub(crate) use self::call::BuildRequest;
pub use self::dial::{Dial, Dialing, Transport};
use self::dial::{EndpointAddress, Target, parse_endpoint};
use self::doubts::Doubts;
use self::policy::Policy;
use self::renewal::RecentLeases;
use self::silence::SilentEndpoints;
use self::token::TokenTurns;
use self::visit::{Channel, Visit};
use crate::client::internal::GENERATED_KEY_PREFIX;
use crate::client::{ClientError, Credentials, Problem};
use crate::tls::Connector;
use crate::types::IdempotencyKey;

/// How a cluster is reached.
#[derive(Clone, Debug)]
pub(crate) struct LinkSettings {
    endpoints: Vec<EndpointAddress>,
    /// Without what follows from the endpoints and the credentials; see [`LinkSettings::policy`].
    pub(crate) policy: Policy,
    pub(crate) tls: Option<Connector>,
    pub(crate) credentials: Option<Credentials>,
    /// In place of TCP and TLS.
    pub(crate) dial: Option<Arc<dyn Dial>>,
    pub(crate) silent: Arc<SilentEndpoints>,
}

/// What the links that were forked from one another have in common.
#[derive(Debug, Default)]
struct Family {
    /// The number of watches "from now on" that their caller takes for begun.
    starting_watches: watch::Sender<usize>,
    leases: RecentLeases,
    doubts: Doubts,
    token_turns: TokenTurns,
    /// The random part of idempotency keys, and their counter.
    name: OnceLock<u128>,
    writes: AtomicU64,
}

/// A way to a cluster, through one member at a time. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    settings: Arc<LinkSettings>,
    family: Arc<Family>,
    current: Arc<Mutex<Arc<Visit>>>,
}

impl Link {
    pub(crate) fn new<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        /// A deadline must fit an `Instant`.
        const TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365);
        let endpoints: Vec<_> =
            endpoints.into_iter().map(|text| parse_endpoint(text.as_ref())).collect::<Result<_, _>>()?;
        if endpoints.is_empty() {
            return Err(ClientError::Endpoint(String::new()));
        }
        let policy = Policy::new(timeout.min(TIMEOUT_MAX));
        let settings = LinkSettings {
            endpoints,
            policy,
            tls: None,
            credentials: None,
            dial: None,
            silent: Arc::default(),
        };
        Ok(Self {
            settings: Arc::new(settings),
            family: Arc::default(),
            current: Arc::new(Visit::at(Target::default()).into()),
        })
    }

    /// Returns a link with other settings, and without a connection.
    pub(crate) fn with(&self, change: impl FnOnce(&mut LinkSettings)) -> Self {
        let mut link = self.fork();
        change(Arc::make_mut(&mut link.settings));
        link
    }

    /// Returns a link that makes connections of its own.
    pub(crate) fn fork(&self) -> Self {
        let current = locked(&self.current).target;
        // A link that is only forked never moves on by itself, and each fork would wait for the same member.
        let in_turn = std::iter::successors(Some(current), |target| Some(self.settings.after(*target)));
        let is_responsive = |target: &Target| !self.settings.silent.contains(&self.settings.label(*target));
        let responsive = in_turn.take(self.policy().endpoints as usize).find(is_responsive);
        Self { current: Arc::new(Visit::at(responsive.unwrap_or(current)).into()), ..self.clone() }
    }

    pub(crate) fn policy(&self) -> Policy {
        self.settings.policy()
    }

    /// Returns the endpoint in use, as `host:port`.
    pub(crate) fn endpoint(&self) -> &str {
        self.address(&locked(&self.current))
    }

    pub(crate) fn has_idle_connection(&self) -> bool {
        locked(&self.current).has_idle_connection()
    }

    /// Returns an idempotency key that no client has used.
    pub(crate) fn new_name(&self) -> IdempotencyKey {
        let name = self.family.name.get_or_init(|| {
            let mut bytes = [0; 16];
            getrandom::fill(&mut bytes[..12]).expect("the operating system has random numbers");
            u128::from_le_bytes(bytes)
        });
        let count = self.family.writes.fetch_add(1, Ordering::Relaxed);
        IdempotencyKey::new(format!("{GENERATED_KEY_PREFIX}{name:x}-{count:08x}"))
            .expect("at most 46 characters")
    }

    fn address(&self, visit: &Visit) -> &str {
        &self.settings.endpoints[visit.target.endpoint].address
    }

    /// Returns where an attempt goes, and counts that member as silent until it responds.
    fn visit(&self, now: Instant) -> Arc<Visit> {
        let (mut current, policy) = (locked(&self.current), self.policy());
        if current.is_over(now) {
            // Members close idle connections, which says nothing against them.
            *current = Visit::at(current.target);
        }
        let silent_for = current.note_asked(now);
        if policy.rules.avoids_member(silent_for, policy.share()) {
            *current = self.visit_after(&current);
            current.note_asked(now);
        }
        Arc::clone(&current)
    }

    /// Turns to the next endpoint, unless another call has already left `visit`. Calls and watches there go on.
    fn leave(&self, visit: &Arc<Visit>) {
        let mut current = locked(&self.current);
        if Arc::ptr_eq(&current, visit) {
            *current = self.visit_after(visit);
        }
    }

    /// Returns whether calls share a connection. If a fallback to HTTP/1.1 is over, HTTP/2 is tried again in the background.
    fn is_multiplexed(&self) -> bool {
        let mut current = locked(&self.current);
        if current.is_over(Instant::now()) {
            *current = Visit::at(current.target);
            let (visit, link) = (Arc::clone(&current), self.clone());
            tokio::spawn(async move { drop(timeout(link.policy().timeout, link.channel(&visit)).await) });
        }
        current.is_shared()
    }

    fn channel<'a>(&'a self, visit: &'a Visit) -> impl Future<Output = Result<Channel, ClientError>> {
        visit.channel(&self.settings, &self.family.doubts)
    }

    fn visit_after(&self, visit: &Visit) -> Arc<Visit> {
        Visit::at(self.settings.after(visit.target))
    }

    fn note_response(&self, visit: &Visit) {
        visit.end_silence();
        self.settings.silent.remove(&self.settings.label(visit.target));
    }

    fn note_silence(&self, visit: &Visit, waited: Duration) {
        self.settings.silent.insert(&self.settings.label(visit.target), waited);
    }
}

/// A task that ends when this is dropped.
#[derive(Debug)]
pub(crate) struct OwnedTask(JoinHandle<()>);

impl OwnedTask {
    pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(task))
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// What a node would answer to a request for the same.
pub(crate) fn refusal(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Problem {
    Problem {
        status: status.as_u16(),
        code: code.into(),
        detail: detail.into().into(),
        outcome: None,
        reason: None,
        retry_after: None,
    }
}
