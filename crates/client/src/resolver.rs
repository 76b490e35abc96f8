//! Looks up names and chooses among their addresses, for every connection that the process opens.
//!
//! Names go through the system's resolver, so that they mean what they mean to every other program. That can take many seconds
//! and cannot be cancelled. So a lookup belongs to no caller: it has a thread that no runtime waits for when it shuts down, and
//! its result serves the attempts that come after the one that began it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tower::{ServiceExt, service_fn};

/// How long a silent address or name server delays the alternative to it (RFC 8305).
pub const FALLBACK_DELAY: Duration = Duration::from_millis(300);
/// The wait for a name without known addresses. glibc needs 5 s for each of its three name servers that is silent.
const FIRST_LOOKUP_PATIENCE: Duration = Duration::from_secs(15);
/// A lookup serves the connection that follows it. Later ones ask again, because members move.
const FRESH_TIME: Duration = Duration::from_millis(100);
/// A lookup that takes longer is logged.
const SLOW_TIME: Duration = Duration::from_secs(1);
/// Names do not expire: the next connection to a peer may be weeks away, and the name server may be down just then.
const NAMES_MAX: usize = 1_024;

static SYSTEM: Names = Names::new(ask_system);

/// Why a lookup has found no address.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LookupError {
    /// A name server has said so.
    #[error("no host is called {0}")]
    NoSuchName(String),
    /// The name may well exist.
    #[error("the lookup of {host} has failed ({why}): check the name servers")]
    Failed {
        /// The name.
        host: String,
        /// In the system's words.
        why: String,
    },
    /// It is still under way.
    #[error("the lookup of {0} has not finished: check the name servers")]
    Unfinished(String),
}

impl From<LookupError> for io::Error {
    fn from(error: LookupError) -> Self {
        Self::other(error)
    }
}

/// The addresses of a name. Their ports are 0.
type Found = Result<Vec<SocketAddr>, LookupError>;

/// The names that were looked up.
struct Names {
    ask: fn(&str) -> Found,
    known: Mutex<BTreeMap<String, watch::Sender<NameState>>>,
}

#[derive(Default)]
struct NameState {
    found: Option<Found>,
    /// When the latest lookup has ended.
    ended: Option<Instant>,
    running_since: Option<Instant>,
    was_slow: bool,
}

impl NameState {
    fn addresses(&self) -> &[SocketAddr] {
        self.found.as_ref().and_then(|found| found.as_deref().ok()).unwrap_or_default()
    }

    /// Returns whether a lookup is due, and counts that as running.
    fn begin(&mut self) -> bool {
        let is_fresh =
            !self.addresses().is_empty() && self.ended.is_some_and(|ended| ended.elapsed() < FRESH_TIME);
        let is_due = self.running_since.is_none() && !is_fresh;
        if is_due {
            self.running_since = Some(Instant::now());
        }
        is_due
    }

    fn end(&mut self, host: &str, found: Found) {
        let took = self.running_since.take().map_or_default(|began| began.elapsed());
        let is_slow = took >= SLOW_TIME;
        if is_slow && !self.was_slow {
            tracing::warn!("the lookup of {host} took {took:.1?}: check the name servers");
        }
        (self.was_slow, self.ended) = (is_slow, Some(Instant::now()));
        // Only a name server's word ends the old addresses. By then they may be another host's.
        if !matches!(found, Err(LookupError::Failed { .. })) || self.addresses().is_empty() {
            self.found = Some(found);
        }
    }

    fn result(&self, host: &str) -> Found {
        let is_outdated = |found: &Found| found.is_err() && self.running_since.is_some();
        let found = self.found.clone().filter(|found| !is_outdated(found));
        found.unwrap_or_else(|| Err(LookupError::Unfinished(host.to_owned())))
    }
}

impl Names {
    const fn new(ask: fn(&str) -> Found) -> Self {
        Self { ask, known: Mutex::new(BTreeMap::new()) }
    }

    fn state_of(&self, host: &str) -> watch::Sender<NameState> {
        let mut known = self.known.lock();
        if known.len() >= NAMES_MAX && !known.contains_key(host) {
            let oldest = known.iter().min_by_key(|(_, state)| state.borrow().ended);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                known.remove(&oldest);
            }
        }
        known.entry(host.to_owned()).or_default().clone()
    }

    async fn look_up(&self, host: &str) -> Found {
        let state = self.state_of(host);
        if state.send_if_modified(NameState::begin) {
            let (ask, name, shared) = (self.ask, host.to_owned(), state.clone());
            let asking = std::thread::Builder::new().name("lookup".into()).spawn(move || {
                let found = ask(&name);
                shared.send_modify(|state| state.end(&name, found));
            });
            if let Err(error) = asking {
                let failed = LookupError::Failed { host: host.to_owned(), why: error.to_string() };
                state.send_modify(|state| state.end(host, Err(failed)));
            }
        }
        let (left, ended) = {
            let state = state.borrow();
            let Some(began) = state.running_since else { return state.result(host) };
            let patience = if state.addresses().is_empty() { FIRST_LOOKUP_PATIENCE } else { FALLBACK_DELAY };
            (patience.saturating_sub(began.elapsed()), state.ended)
        };
        let mut changes = state.subscribe();
        // By the time that this caller wakes up, another may have begun the next lookup.
        let waited = timeout(left, changes.wait_for(|state| state.ended != ended)).await;
        let found = waited.ok().and_then(|state| state.ok()?.found.clone());
        found.unwrap_or_else(|| state.borrow().result(host))
    }
}

fn ask_system(host: &str) -> Found {
    let failed = |why: String| LookupError::Failed { host: host.to_owned(), why };
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    // The standard library's lookup does not tell a name that is gone from a name server that is.
    let found = getaddrinfo(Some(host), None, Some(hints)).map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => LookupError::NoSuchName(host.to_owned()),
        LookupErrorKind::Again => failed("no name server has responded, or they have failed".to_owned()),
        _ => failed(error.to_string()),
    })?;
    found.map(|info| info.map(|info| info.sockaddr).map_err(|error| failed(error.to_string()))).collect()
}

/// Returns the host of `host:port`, an IPv6 address without its brackets.
#[must_use]
pub fn host_of(endpoint: &str) -> &str {
    let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
    host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host)
}

/// Returns the addresses of `host`, with `port`. If the name servers are slow or fail, those are the last ones that they gave.
///
/// # Errors
/// The name does not exist, or no lookup has succeeded yet.
pub async fn resolve_host(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let mut addresses = SYSTEM.look_up(host).await?;
    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// As [`resolve_host`], for `host:port`.
///
/// # Errors
/// As there. Text without a port counts as a name that does not exist.
pub async fn resolve(endpoint: &str) -> Result<Vec<SocketAddr>, LookupError> {
    let port = endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    resolve_host(host_of(endpoint), port.ok_or_else(|| LookupError::NoSuchName(endpoint.to_owned()))?).await
}

/// Returns how many addresses `host:port` has for now, without a lookup. It explains an attempt that was cut short.
///
/// # Errors
/// It has none, because its latest lookup has failed or is still under way.
pub fn known_addresses(endpoint: &str) -> Result<usize, LookupError> {
    let host = host_of(endpoint);
    let known = SYSTEM.known.lock();
    known.get(host).map_or(Ok(1), |state| state.borrow().result(host).map(|addresses| addresses.len()))
}

/// Returns the lookups that are still under way for names without an address. They explain a timeout.
#[must_use]
pub fn unfinished_lookups() -> Vec<LookupError> {
    let known = SYSTEM.known.lock();
    let failures = known.iter().filter_map(|(host, state)| state.borrow().result(host).err());
    failures.filter(|failure| matches!(failure, LookupError::Unfinished(_))).collect()
}

/// Connects to the first of `addresses` that accepts. One that is silent delays the next by [`FALLBACK_DELAY`]. If all are, it
/// takes as long as the operating system lets it.
///
/// # Errors
/// All of them have failed.
pub async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let ipv4 = addresses.iter().filter(|address| address.is_ipv4()).count();
    let has_several_of_a_family = ipv4.max(addresses.len() - ipv4) > 1;
    let given = service_fn(move |_| ready(Ok::<_, Infallible>(addresses.clone().into_iter())));
    let mut connector = HttpConnector::new_with_resolver(given);
    // A request is one write; waiting for more of it would only delay it.
    connector.set_nodelay(true);
    connector.set_happy_eyeballs_timeout(Some(FALLBACK_DELAY));
    // This mode also staggers the addresses of one family. It pauses after a refusal, which `localhost` would pay each time.
    connector.set_connection_attempt_delay(has_several_of_a_family.then_some(FALLBACK_DELAY));
    // Without a port in the URI, each address keeps its own.
    match connector.oneshot(Uri::from_static("http://given")).await {
        Ok(tcp) => Ok(tcp.into_inner()),
        Err(error) => {
            let code = error.source().and_then(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error());
            Err(code.map_or_else(|| io::Error::other(error), io::Error::from_raw_os_error))
        }
    }
}

/// Connects to `host:port` at any of its addresses.
///
/// # Errors
/// As [`resolve`] and [`connect_any`].
pub async fn connect(endpoint: &str) -> io::Result<TcpStream> {
    connect_any(resolve(endpoint).await?).await
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;
    use std::sync::mpsc::{Receiver, Sender, channel};

    use futures_util::FutureExt;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// A name server that responds when the test tells it to.
    static RESPONSES: LazyLock<(Sender<Found>, Mutex<Receiver<Found>>)> = LazyLock::new(|| {
        let (sender, receiver) = channel();
        (sender, Mutex::new(receiver))
    });

    async fn respond(names: &Names, found: Found) {
        RESPONSES.0.send(found).unwrap();
        let state = names.state_of("kv");
        state.subscribe().wait_for(|state| state.running_since.is_none()).await.unwrap();
        state.send_modify(|state| state.ended = None);
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_caller_and_only_a_name_server_ends_its_addresses() {
        let names = Names::new(|_| RESPONSES.1.lock().recv().unwrap());
        let address: SocketAddr = "127.0.0.2:0".parse().unwrap();
        assert!(names.look_up("kv").now_or_never().is_none());
        assert!(matches!(names.state_of("kv").borrow().result("kv"), Err(LookupError::Unfinished(_))));
        respond(&names, Ok(vec![address])).await;

        assert_eq!(names.look_up("kv").await.unwrap(), [address], "while the name server is silent");
        respond(&names, Err(LookupError::Failed { host: "kv".into(), why: "silence".into() })).await;
        assert_eq!(names.look_up("kv").await.unwrap(), [address], "after it has failed");

        respond(&names, Err(LookupError::NoSuchName("kv".into()))).await;
        RESPONSES.0.send(Err(LookupError::NoSuchName("kv".into()))).unwrap();
        assert!(matches!(names.look_up("kv").await, Err(LookupError::NoSuchName(_))));
    }

    #[tokio::test]
    async fn a_silent_address_leads_to_the_next_and_a_refusal_keeps_its_kind() {
        // A listener whose queue is full drops handshakes, as a firewall does.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let full = socket.listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();
        assert_eq!(connect_any(vec![silent, open]).await.unwrap().peer_addr().unwrap(), open);

        let unused = TcpSocket::new_v4().unwrap();
        unused.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let refused = connect_any(vec![unused.local_addr().unwrap()]).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
