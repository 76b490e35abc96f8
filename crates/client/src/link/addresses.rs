//! A name is a set of addresses, each of which may be another member.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::locked;
use super::visit::readiness_request;
use crate::client::{Client, ClientError};
use crate::resolver::{connect_any, host_of, resolve};
use crate::tls::{Connector, Wire};

/// The addresses of one `host:port`. They keep their order, however a resolver rotates them, so that attempts reach each in turn.
#[derive(Debug, Default)]
pub struct Addresses {
    known: Mutex<Vec<SocketAddr>>,
    /// The addresses of the larger family. A member with both IPv4 and IPv6 is one member.
    count: AtomicUsize,
    /// For [`Addresses::connect_to_next`].
    turn: AtomicUsize,
    is_prefetched: AtomicBool,
}

impl Addresses {
    /// Returns how many members the name leads to, if it was looked up.
    pub(super) fn count(&self) -> Option<usize> {
        Some(self.count.load(Ordering::Relaxed)).filter(|count| *count > 0)
    }

    /// Returns the first address of this turn, if the name leads to several members.
    pub(super) fn among_several(&self, turn: usize) -> Option<SocketAddr> {
        self.count().filter(|count| *count > 1)?;
        in_turn(&locked(&self.known), turn).next()
    }

    pub(super) async fn look_up(&self, endpoint: &str) -> io::Result<()> {
        self.take(&resolve(endpoint).await?);
        Ok(())
    }

    /// Begins the first lookup, which goes on without a caller.
    pub(super) fn prefetch(&self, endpoint: &str) {
        if !self.is_prefetched.load(Ordering::Relaxed) {
            self.is_prefetched.store(true, Ordering::Relaxed);
            drop(resolve(endpoint).now_or_never());
        }
    }

    fn take(&self, found: &[SocketAddr]) {
        let mut known = locked(&self.known);
        known.retain(|address| found.contains(address));
        for address in found {
            if !known.contains(address) {
                known.push(*address);
            }
        }
        let ipv4 = known.iter().filter(|address| address.is_ipv4()).count();
        self.count.store(ipv4.max(known.len() - ipv4), Ordering::Relaxed);
    }

    /// Connects to the member whose `turn` it is. Takes as long as the operating system lets it.
    pub(super) async fn connect(&self, endpoint: &str, turn: usize) -> io::Result<TcpStream> {
        self.look_up(endpoint).await?;
        let addresses: Vec<_> = in_turn(&locked(&self.known), turn).collect();
        connect_any(addresses).await
    }

    /// Connects to the member after that of the last call, or to a later one if that refuses. Wrap it in a timeout.
    ///
    /// # Errors
    /// The name has no address, or all refuse.
    pub async fn connect_to_next(&self, endpoint: &str) -> io::Result<TcpStream> {
        let mut untried = None;
        loop {
            let connected = self.connect(endpoint, self.turn.fetch_add(1, Ordering::Relaxed)).await;
            let untried = untried.get_or_insert(self.count().unwrap_or(1));
            *untried -= 1;
            if connected.is_ok() || *untried == 0 {
                return connected;
            }
        }
    }
}

/// Connects to the first member behind a name that responds, for a caller that keeps nothing between its attempts. Each gets an
/// equal part of `limit`. Wrap it in a timeout, too.
///
/// # Errors
/// As [`Client::connect_with`], for the last address.
pub async fn connect_to_responsive(
    endpoint: &str,
    tls: Option<&Connector>,
    limit: Duration,
) -> Result<Client, ClientError> {
    let failed = |source| ClientError::Connect { endpoint: endpoint.into(), source };
    let addresses = &Addresses::default();
    let connect = move |turn| async move {
        let tcp = addresses.connect(endpoint, turn).await.map_err(failed)?;
        let wire = match tls {
            Some(tls) => tls.connect(host_of(endpoint), tcp).await.map_err(failed)?,
            None => Wire::Plain(tcp),
        };
        Client::over(wire, endpoint).await
    };
    addresses.look_up(endpoint).await.map_err(failed)?;
    let count = addresses.count().unwrap_or(1);
    let share = limit / u32::try_from(count).unwrap_or(u32::MAX);
    for turn in 0..count - 1 {
        // The kernel accepts connections for a process that hangs.
        let probed = async {
            let mut client = connect(turn).await?;
            client.request(readiness_request()?).await.map(|_| client)
        };
        if let Ok(Ok(client)) = timeout(share, probed).await {
            return Ok(client);
        }
    }
    connect(count - 1).await
}

/// Returns one address of each family, in the resolver's order of the families.
fn in_turn(known: &[SocketAddr], turn: usize) -> impl Iterator<Item = SocketAddr> {
    let prefers_ipv4 = known.first().is_some_and(SocketAddr::is_ipv4);
    [prefers_ipv4, !prefers_ipv4].into_iter().filter_map(move |is_ipv4| {
        let mut family = known.iter().filter(|address| address.is_ipv4() == is_ipv4);
        family.nth(turn.checked_rem(family.clone().count())?).copied()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(list: &str) -> Vec<SocketAddr> {
        list.split(' ').map(|host| format!("{host}:1").parse().unwrap()).collect()
    }

    #[test]
    fn each_turn_has_another_member_although_the_resolver_rotates() {
        let addresses = Addresses::default();
        let mut found = parsed("127.0.0.2 127.0.0.3 127.0.0.1");
        let reached = [0, 1, 2].map(|turn| {
            addresses.take(&found);
            found.rotate_right(1);
            addresses.among_several(turn).unwrap()
        });
        assert_eq!(reached[..], parsed("127.0.0.2 127.0.0.3 127.0.0.1"));
    }

    #[test]
    fn both_families_of_a_host_are_one_member() {
        let addresses = Addresses::default();
        addresses.take(&parsed("[::1] 127.0.0.1"));
        assert_eq!((addresses.count(), addresses.among_several(0)), (Some(1), None));
        assert_eq!(in_turn(&locked(&addresses.known), 5).collect::<Vec<_>>(), parsed("[::1] 127.0.0.1"));
    }
}
