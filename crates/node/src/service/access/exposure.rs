//! Notes the clients that are anonymous or unencrypted, so that an operator knows whom closing the cluster would lock out.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::client::internal::{ExposedClient, Exposure};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::ledger::ConnectionAccount;

/// A client without a connection is reported for this long after it opened its last one.
const REMEMBERED_FOR: Duration = Duration::from_mins(10);
/// Further clients are not noted. Whoever has this many left is far from closing the cluster.
const CLIENTS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct ExposedClients(Mutex<BTreeMap<(Exposure, IpAddr), Sighting>>);

struct Sighting {
    last_connected: Instant,
    /// Each open connection of the client holds a clone, because a watch makes no further request.
    connections: Arc<()>,
}

impl Sighting {
    fn is_connected(&self) -> bool {
        Arc::strong_count(&self.connections) > 1
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.is_connected() || now.duration_since(self.last_connected) < REMEMBERED_FOR
    }
}

impl ExposedClients {
    /// Notes a request. Only a connection's first one takes the lock.
    pub(super) fn note(&self, exposure: Exposure, address: IpAddr, connection: &ConnectionAccount) {
        let mark = match exposure {
            Exposure::Anonymous => &connection.noted_anonymous,
            Exposure::Unencrypted => &connection.noted_unencrypted,
        };
        mark.get_or_init(|| self.connect((exposure, address.to_canonical()), Instant::now()));
    }

    fn connect(&self, client: (Exposure, IpAddr), now: Instant) -> Arc<()> {
        let mut all = self.0.lock();
        if all.len() >= CLIENTS_MAX && !all.contains_key(&client) {
            all.retain(|_, sighting| sighting.is_recent(now));
            if all.len() >= CLIENTS_MAX {
                return Arc::default();
            }
        }
        let sighting = all
            .entry(client)
            .or_insert_with(|| Sighting { last_connected: now, connections: Arc::default() });
        sighting.last_connected = now;
        Arc::clone(&sighting.connections)
    }

    pub(super) fn report(&self, now: Instant, is_auth_enabled: bool) -> Vec<ExposedClient> {
        let all = self.0.lock();
        all.iter()
            .filter(|((exposure, _), sighting)| {
                sighting.is_recent(now) && !(is_auth_enabled && *exposure == Exposure::Anonymous)
            })
            .map(|(&(exposure, address), sighting)| ExposedClient {
                exposure,
                address,
                gone_for_s: (!sighting.is_connected())
                    .then(|| now.duration_since(sighting.last_connected).as_secs()),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_named_while_it_is_connected_and_for_ten_minutes_after_it_came() {
        let clients = ExposedClients::default();
        let start = Instant::now();
        let watcher = clients.connect((Exposure::Anonymous, [10, 0, 0, 1].into()), start);
        drop(clients.connect((Exposure::Unencrypted, [10, 0, 0, 2].into()), start));
        let gone = |after: Duration, is_closed| -> Vec<_> {
            clients.report(start + after, is_closed).iter().map(|client| client.gone_for_s).collect()
        };
        assert_eq!(gone(Duration::from_mins(1), false), [None, Some(60)]);
        assert_eq!(
            gone(Duration::from_mins(1), true),
            [Some(60)],
            "no client of a closed cluster is anonymous"
        );
        assert_eq!(gone(REMEMBERED_FOR, false), [None]);
        drop(watcher);
        assert_eq!(gone(REMEMBERED_FOR, false), []);
    }

    #[test]
    fn old_clients_make_room_for_new_ones() {
        let clients = ExposedClients::default();
        let start = Instant::now();
        for number in 0..2 * CLIENTS_MAX as u128 {
            clients.connect((Exposure::Anonymous, IpAddr::V6(number.into())), start);
        }
        assert_eq!(clients.report(start, false).len(), CLIENTS_MAX);
        clients.connect((Exposure::Anonymous, [10, 0, 0, 1].into()), start + REMEMBERED_FOR);
        assert_eq!(clients.report(start + REMEMBERED_FOR, false).len(), 1);
    }
}
