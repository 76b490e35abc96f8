//! The network between members on one machine: a relay for each ordered pair, which can become silent or refuse.
//! Tests and benchmarks use the same relay, which can also be slow.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_types::internal::Backoff;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::faults::Direction;

/// Most connections of one relay; a pair of members needs three or four.
const CONNECTIONS_MAX: usize = 64;
/// Most bytes of one chunk.
const BUFFER_BYTES: usize = 64 << 10;
/// Most chunks in flight in one direction of a delayed connection: enough that the delay does not limit the bandwidth.
const DELAYED_CHUNKS_MAX: usize = 1024;
/// How much unused time a rate limit carries over, to make up for sleeps that end late.
const RATE_CREDIT: Duration = Duration::from_millis(20);

/// What a relay does with bytes and connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayMode {
    /// All passes.
    Open,
    /// Nothing passes and nothing is refused, as if a cable had been pulled.
    Silent,
    /// Connections end, and new ones end at once.
    Refused,
}

/// How slow a relay is. The default is as fast as possible.
#[derive(Clone, Copy, Debug, Default)]
pub struct RelaySpeed {
    /// Added in each direction.
    pub delay: Duration,
    /// The rate towards the target, which all connections share.
    pub bytes_per_second: Option<NonZeroU32>,
}

/// The relays of a cluster.
pub(crate) struct Relays {
    pairs: Vec<Pair>,
}

/// The way on which `from` reaches `to`.
struct Pair {
    from: String,
    to: String,
    relay: Relay,
}

/// Forwards connections from a free loopback port to one target, until it is dropped.
pub struct Relay {
    address: SocketAddr,
    flow: watch::Sender<RelayMode>,
    accepting: JoinHandle<()>,
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Relays {
    /// A relay for each ordered pair of these members, each given with the address at which it listens.
    ///
    /// # Errors
    /// No port is free.
    pub(crate) async fn start(members: &[(String, SocketAddr)], speed: RelaySpeed) -> io::Result<Self> {
        let mut pairs = Vec::new();
        for (from, _) in members {
            for (to, address) in members.iter().filter(|(to, _)| to != from) {
                let relay = Relay::start(*address, speed).await?;
                pairs.push(Pair { from: from.clone(), to: to.clone(), relay });
            }
        }
        Ok(Self { pairs })
    }

    /// Where `from` is to connect in order to reach `to`; `None` for a pair that there is not.
    pub(crate) fn address(&self, from: &str, to: &str) -> Option<SocketAddr> {
        let pair = self.pairs.iter().find(|pair| pair.from == from && pair.to == to)?;
        Some(pair.relay.address)
    }

    /// Changes the ways of each of the victims, in these directions.
    pub(crate) fn set(&self, victims: &[String], direction: Direction, flow: RelayMode) {
        for pair in &self.pairs {
            let is_out = direction != Direction::In && victims.contains(&pair.from);
            let is_in = direction != Direction::Out && victims.contains(&pair.to);
            if is_out || is_in {
                pair.relay.set(flow);
            }
        }
    }

    /// All passes again.
    pub(crate) fn heal(&self) {
        for pair in &self.pairs {
            pair.relay.set(RelayMode::Open);
        }
    }
}

impl Relay {
    /// Starts an open relay.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start(target: SocketAddr, speed: RelaySpeed) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let flow = watch::Sender::new(RelayMode::Open);
        let accepting = tokio::spawn(accept(listener, target, speed, flow.subscribe()));
        Ok(Self { address, flow, accepting })
    }

    /// Returns the address to connect to in place of the target's.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the mode of present and future connections.
    pub fn set(&self, mode: RelayMode) {
        self.flow.send_replace(mode);
    }
}

struct RateLimit {
    bytes_per_second: NonZeroU32,
    free_at: Mutex<Instant>,
}

impl RateLimit {
    /// Waits for as long as these bytes, and those before them, occupy the link.
    async fn take(&self, bytes: usize) {
        let duration = Duration::from_secs(bytes as u64) / self.bytes_per_second.get();
        let mut free_at = self.free_at.lock().await;
        let idle = free_at.elapsed().saturating_sub(RATE_CREDIT);
        *free_at += idle + duration;
        wait_until(*free_at).await;
    }
}

/// Skips the timer if the time has come, because it rounds up to a millisecond.
async fn wait_until(due: Instant) {
    if due > Instant::now() {
        sleep_until(due).await;
    }
}

async fn accept(
    listener: TcpListener,
    target: SocketAddr,
    speed: RelaySpeed,
    flow: watch::Receiver<RelayMode>,
) {
    let free_at = Mutex::new(Instant::now());
    let limit =
        speed.bytes_per_second.map(|bytes_per_second| Arc::new(RateLimit { bytes_per_second, free_at }));
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut backoff = Backoff::LOCAL;
    loop {
        let Ok((connection, _)) = listener.accept().await else {
            // Too many open files, and the like: passes, or the members say that they cannot connect.
            tokio::time::sleep(backoff.pause()).await;
            continue;
        };
        backoff.reset();
        let Ok(place) = Arc::clone(&room).try_acquire_owned() else { continue };
        let flow = flow.clone();
        let limit = limit.clone();
        tokio::spawn(async move {
            // A connection that breaks is what its two ends see, too.
            let _ = carry(connection, target, speed.delay, limit.as_deref(), flow).await;
            drop(place);
        });
    }
}

/// Carries one connection until both sides have ended it, one breaks it, or it is refused.
async fn carry(
    source: TcpStream,
    target: SocketAddr,
    delay: Duration,
    limit: Option<&RateLimit>,
    mut flow: watch::Receiver<RelayMode>,
) -> io::Result<()> {
    let mut refused = flow.clone();
    let both = async {
        passes(&mut flow).await;
        let target = TcpStream::connect(target).await?;
        source.set_nodelay(true)?;
        target.set_nodelay(true)?;
        let ((source_in, source_out), (target_in, target_out)) = (source.into_split(), target.into_split());
        let mut back = flow.clone();
        tokio::try_join!(
            pump(source_in, target_out, delay, limit, &mut flow),
            pump(target_in, source_out, delay, None, &mut back)
        )
    };
    tokio::select! {
        done = both => done.map(drop),
        _ = refused.wait_for(|flow| *flow == RelayMode::Refused) => Ok(()),
    }
}

async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
    limit: Option<&RateLimit>,
    flow: &mut watch::Receiver<RelayMode>,
) -> io::Result<()> {
    // Reading runs ahead of writing, so that the delays of successive chunks overlap.
    let (sender, mut in_flight) = mpsc::channel(if delay.is_zero() { 1 } else { DELAYED_CHUNKS_MAX });
    let read = async move {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(permit) = sender.reserve().await {
            let chunk = from.read(&mut buffer).await.map(|length| buffer[..length].to_vec());
            let has_more = chunk.as_ref().is_ok_and(|chunk| !chunk.is_empty());
            permit.send((Instant::now() + delay, chunk));
            if !has_more {
                break;
            }
        }
        Ok(())
    };
    let write = async {
        while let Some((due, chunk)) = in_flight.recv().await {
            let chunk = chunk?;
            wait_until(due).await;
            if let Some(limit) = limit {
                limit.take(chunk.len()).await;
            }
            passes(flow).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

/// Waits until bytes pass. Once the relays are gone nothing will.
async fn passes(flow: &mut watch::Receiver<RelayMode>) {
    if flow.wait_for(|flow| *flow == RelayMode::Open).await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers every byte with the same byte.
    async fn echo() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut connection, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = connection.split();
                    let _ = tokio::io::copy(&mut from, &mut to).await;
                });
            }
        });
        address
    }

    async fn three() -> Relays {
        let mut members = Vec::new();
        for name in ["a", "b", "c"] {
            members.push((name.to_owned(), echo().await));
        }
        Relays::start(&members, RelaySpeed::default()).await.unwrap()
    }

    async fn connect(relays: &Relays, from: &str, to: &str) -> TcpStream {
        TcpStream::connect(relays.address(from, to).unwrap()).await.unwrap()
    }

    async fn is_echoed(connection: &mut TcpStream, byte: u8) -> bool {
        connection.write_all(&[byte]).await.is_ok() && connection.read_u8().await.is_ok_and(|b| b == byte)
    }

    /// Whether nothing comes for a moment in which it would.
    async fn is_silent(connection: &mut TcpStream) -> bool {
        tokio::time::timeout(Duration::from_millis(50), connection.read_u8()).await.is_err()
    }

    #[tokio::test]
    async fn each_ordered_pair_has_a_way_of_its_own() {
        let relays = three().await;
        let mut ways = std::collections::BTreeSet::new();
        for (from, to) in [("a", "b"), ("a", "c"), ("b", "a"), ("b", "c"), ("c", "a"), ("c", "b")] {
            assert!(ways.insert(relays.address(from, to).unwrap()));
            assert!(is_echoed(&mut connect(&relays, from, to).await, 1).await);
        }
        assert_eq!(relays.address("a", "a"), None);
    }

    #[tokio::test]
    async fn a_cut_is_silent_and_what_was_held_back_passes_once_it_is_healed() {
        let relays = three().await;
        let mut before = connect(&relays, "a", "b").await;
        assert!(is_echoed(&mut before, 1).await);
        relays.set(&["b".to_owned()], Direction::Both, RelayMode::Silent);
        let mut during = connect(&relays, "b", "c").await;
        before.write_all(&[2]).await.unwrap();
        during.write_all(&[3]).await.unwrap();
        assert!(is_silent(&mut before).await && is_silent(&mut during).await);
        assert!(is_echoed(&mut connect(&relays, "a", "c").await, 4).await, "between the others all passes");
        relays.heal();
        assert_eq!((before.read_u8().await.unwrap(), during.read_u8().await.unwrap()), (2, 3));
    }

    #[tokio::test]
    async fn a_cut_in_one_direction_leaves_the_other_one() {
        for (direction, cut, open) in
            [(Direction::Out, ("a", "b"), ("b", "a")), (Direction::In, ("b", "a"), ("a", "b"))]
        {
            let relays = three().await;
            relays.set(&["a".to_owned()], direction, RelayMode::Silent);
            let mut connection = connect(&relays, cut.0, cut.1).await;
            connection.write_all(&[1]).await.unwrap();
            assert!(is_silent(&mut connection).await, "{direction:?}");
            assert!(is_echoed(&mut connect(&relays, open.0, open.1).await, 2).await, "{direction:?}");
        }
    }

    #[tokio::test]
    async fn refused_connections_end_and_new_ones_do_until_it_is_healed() {
        let relays = three().await;
        let mut before = connect(&relays, "a", "b").await;
        assert!(is_echoed(&mut before, 1).await);
        relays.set(&["a".to_owned()], Direction::Both, RelayMode::Refused);
        assert!(before.read_u8().await.is_err());
        assert!(connect(&relays, "b", "a").await.read_u8().await.is_err());
        relays.heal();
        assert!(is_echoed(&mut connect(&relays, "b", "a").await, 2).await);
    }

    #[tokio::test]
    async fn a_slow_relay_delays_both_directions_and_its_connections_share_the_rate() {
        let speed = RelaySpeed { delay: Duration::from_millis(50), bytes_per_second: NonZeroU32::new(10) };
        let relay = Relay::start(echo().await, speed).await.unwrap();
        let mut one = TcpStream::connect(relay.address()).await.unwrap();
        let mut other = TcpStream::connect(relay.address()).await.unwrap();
        let started = Instant::now();
        assert_eq!(tokio::join!(is_echoed(&mut one, 1), is_echoed(&mut other, 2)), (true, true));
        assert!(started.elapsed() + RATE_CREDIT >= Duration::from_millis(2 * 50 + 2 * 100));
    }

    #[tokio::test]
    async fn an_end_that_closes_is_seen_by_the_other() {
        let relays = three().await;
        let mut connection = connect(&relays, "a", "b").await;
        connection.write_all(b"last").await.unwrap();
        connection.shutdown().await.unwrap();
        let mut answer = Vec::new();
        connection.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, b"last");
    }
}
