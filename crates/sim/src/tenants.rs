//! Seeds with tenants: clients and watchers act as users, while an administrator keeps changing their permissions.

use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::access::{AccessChange, Permission, Principal, ROOT, Rights};
use kuberaft_core::kv::{COMPRESSION_LEVEL, Keys, Submission, Work, compress_entry};
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::internal::Random;

use crate::agenda::SimEvent;
use crate::clients::{ClientCall, Token};
use crate::cluster::Cluster;
use crate::stream::Stream;

/// Each has a role of the same name.
const USERS: [&str; 3] = ["a", "b", "c"];
/// Mean time between two changes, in microseconds.
const CHANGE_INTERVAL: u64 = 60_000;

/// Values of this size are compressed: little, so that many are.
const COMPRESSED_BYTES_MIN: usize = 64;

/// Whether the clients of this seed are tenants.
pub(super) fn has_tenants(seed: u64) -> bool {
    Stream::Tenants.of(seed).chance(333)
}

/// The user of a client or a watcher. Every sixth has no credentials.
fn user(number: usize) -> Principal {
    if number % 6 == 5 {
        Principal::Anonymous
    } else {
        Principal::User { name: USERS[number % USERS.len()].into(), login: None }
    }
}

/// The first user may do everything with keys, so that there are keys and leases to protect.
fn founding() -> Vec<AccessChange> {
    let everything = Permission { rights: Rights::ReadWrite, keys: Keys::prefix(b"k") };
    let each = [ROOT].into_iter().chain(USERS).flat_map(|name| {
        let name = || name.to_owned();
        [
            AccessChange::AddUser(name(), None),
            AccessChange::AddRole(name()),
            AccessChange::GrantRole(name(), name()),
        ]
    });
    each.chain([AccessChange::GrantPermission(USERS[0].into(), everything), AccessChange::Enable]).collect()
}

/// Ranges that overlap, touch, and cover the watched ones only together.
fn draw_keys(random: &mut Random) -> Keys {
    let key = |key: &'static str| Bytes::from_static(key.as_bytes());
    match random.below(8) {
        0 | 1 => Keys::prefix(b"k"),
        2 => Keys::One(key("k0")),
        3 => Keys::One(key("k1")),
        4 => Keys::Range { from: key("k"), to: key("k2") },
        5 => Keys::From(key("k2")),
        6 => Keys::Range { from: key("k1"), to: key("k3") },
        _ => Keys::prefix(b"k1"),
    }
}

fn draw_change(random: &mut Random) -> AccessChange {
    let (user, role) = (random.pick(&USERS).to_owned(), random.pick(&USERS).to_owned());
    match random.below(100) {
        0..32 => {
            let rights = random.pick(&[Rights::Read, Rights::Write, Rights::ReadWrite, Rights::ReadWrite]);
            AccessChange::GrantPermission(role, Permission { rights, keys: draw_keys(random) })
        }
        32..64 => AccessChange::RevokePermission(role, draw_keys(random)),
        64..74 => AccessChange::GrantRole(user, role),
        74..84 => AccessChange::RevokeRole(user, role),
        84..89 => AccessChange::AddUser(user, None),
        89..94 => AccessChange::AddRole(role),
        94..96 => AccessChange::DeleteUser(user),
        96..98 => AccessChange::DeleteRole(role),
        _ => AccessChange::Disable,
    }
}

impl Cluster {
    /// As whom a client asks. Questions by hand come from a member.
    pub(super) fn client_principal(&self, client: usize) -> Principal {
        if self.setup.has_tenants && client < self.clients.automatic() {
            user(client)
        } else {
            Principal::Member
        }
    }

    /// Once all is calm, watchers may see everything, and must receive it.
    pub(super) fn watcher_principal(&self, watcher: usize) -> Principal {
        if self.setup.has_tenants && !self.is_calm { user(watcher) } else { Principal::Member }
    }

    /// The entry for a client's write. Every third client stands for one whose member has compression turned off.
    pub(super) fn entry_for(&self, client: usize, call: &ClientCall) -> Option<Bytes> {
        let entry = self.plain_entry_for(client, call)?;
        let compresses =
            self.setup.compresses && client % 3 != 2 && self.setup.feature_level() >= COMPRESSION_LEVEL;
        Some(compresses.then(|| compress_entry(&entry, COMPRESSED_BYTES_MIN)).flatten().unwrap_or(entry))
    }

    /// Every other client wants to see the value that it replaces.
    fn plain_entry_for(&self, client: usize, call: &ClientCall) -> Option<Bytes> {
        let (ClientCall::Write(command), true) = (call, self.setup.has_tenants) else {
            return call.command();
        };
        let shown = call.written().filter(|_| client % 2 == 1).cloned().map(Keys::One).into_iter().collect();
        let principal = Some(self.client_principal(client));
        Some(Submission { principal, shown, work: Work::Command(command.clone()) }.encode())
    }

    pub(super) fn plan_access_change(&mut self) {
        if self.setup.has_tenants && !self.is_calm {
            let wait = self.access_random.around(CHANGE_INTERVAL);
            self.add_in(wait, SimEvent::ChangeAccess);
        }
    }

    /// Hands changes to any node, and does not wait for the outcome. Some come from a tenant, who may not make them.
    pub(super) fn change_access(&mut self) {
        self.plan_access_change();
        let random = &mut self.access_random;
        let node = random.index(self.machines.len());
        let principal = if random.chance(100) { user(random.index(6)) } else { Principal::Member };
        let changes = if self.invariants.is_auth_enabled() { vec![draw_change(random)] } else { founding() };
        if !self.is_running(node) || !self.process(node).requests.is_empty() {
            return;
        }
        let reply = Token { client: self.clients.automatic(), number: 0 };
        for change in changes {
            let (principal, work) = (Some(principal.clone()), Work::Access(change));
            let command = Submission { principal, shown: Vec::new(), work }.encode();
            self.process(node).requests.push_back(Request::Write {
                command,
                timeout: Duration::from_secs(1),
                reply,
            });
        }
        self.wake(node);
    }
}
