//! Adds up what each client holds, for `kuberaft top`.
//!
//! The ledger charges users and connections, while `top` shows clients: a user at an address, with a user agent. The open
//! connections tell which clients are behind a holder.

use std::collections::{BTreeMap, HashMap};
use std::sync::Weak;

use kuberaft_client::client::internal::{TopClient, TopHolding};
use kuberaft_types::internal::shown_name;

use super::{Holder, Ledger, Resource};
use crate::traffic::Traffic;

/// What stays open for as long as its client likes.
const STREAMS: [Resource; 3] = [Resource::WatchStreams, Resource::EventStreams, Resource::Snapshots];

impl Ledger {
    /// Returns what each client holds now, in no order. It also settles the work of the open connections in `traffic`.
    pub(crate) fn census(&self, traffic: &Traffic) -> Vec<TopHolding> {
        let ports: Vec<_> = self.ports.lock().iter().filter_map(Weak::upgrade).collect();
        let mut rows = BTreeMap::<TopClient, TopHolding>::new();
        let mut add = |client: &TopClient, resource: Resource, amount: usize| {
            let row = rows.entry(client.clone()).or_default();
            row.connections += if resource == Resource::Connections { amount as u64 } else { 0 };
            row.streams += if STREAMS.contains(&resource) { amount as u64 } else { 0 };
            row.memory_bytes += (amount * resource.unit_bytes()) as u64;
        };
        let mut clients = HashMap::<Holder, TopClient>::new();
        for account in ports.iter().flat_map(|port| port.accounts()) {
            account.work.settle(traffic);
            let client = account.work.client();
            add(&client, Resource::Connections, 1);
            clients.entry(account.owner()).and_modify(|known| keep_common(known, &client)).or_insert(client);
        }
        // Connections are all charged to one holder, and the other counts last only as long as a request.
        let is_listed = |resource: &Resource| {
            *resource != Resource::Connections && (resource.unit_bytes() > 0 || STREAMS.contains(resource))
        };
        for resource in Resource::ALL.into_iter().filter(is_listed) {
            for (holder, amount) in self.of(resource).holders() {
                add(clients.entry(holder).or_insert_with_key(without_connection), resource, amount);
            }
        }
        rows.into_iter().map(|(client, row)| TopHolding { client, ..row }).collect()
    }
}

/// A user's share cannot be split between its clients, so it is shown under what they have in common.
fn keep_common(known: &mut TopClient, other: &TopClient) {
    known.user.take_if(|user| other.user.as_ref() != Some(user));
    known.address.take_if(|address| other.address != Some(*address));
    known.user_agent.take_if(|agent| other.user_agent.as_ref() != Some(agent));
}

/// Names a user behind a proxy's connection, which belongs to the first user on it.
fn without_connection(holder: &Holder) -> TopClient {
    match holder {
        Holder::User(name) | Holder::Administrator(name) => {
            TopClient { user: Some(shown_name(name)), ..TopClient::default() }
        }
        Holder::Strangers | Holder::Connection(_) | Holder::Address(_) | Holder::Members => {
            TopClient::default()
        }
    }
}
