//! The other nodes as a source of values. A fetch takes no simulated time, because production blocks on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kuberaft_core::kv::{PeerCopy, Row, ValueName, ValuePeers, View, copy_for_peer};
use kuberaft_replica::parts::SharedStore;
use kuberaft_types::NodeId;
use parking_lot::{Mutex, MutexGuard};

use crate::cluster::Cluster;

#[derive(Clone, Default)]
pub(crate) struct ValuePorts(Arc<Mutex<PortTable>>);

#[derive(Default)]
pub(crate) struct PortTable {
    pub(crate) stores: BTreeMap<usize, SharedStore>,
    /// This node neither gets nor sends values.
    pub(crate) silent: Option<usize>,
    /// Nor do these.
    pub(crate) cut_off: BTreeSet<usize>,
    /// Reads fail at these, so they may not know whether they have a good copy.
    pub(crate) unreadable: BTreeSet<usize>,
    /// This node sends each value with a wrong bit.
    pub(crate) liar: Option<usize>,
    pub(crate) lies: u64,
}

struct SimPeers {
    node: usize,
    nodes: usize,
    ports: ValuePorts,
}

impl PortTable {
    fn view(&self, asker: usize, peer: usize) -> Option<View> {
        let is_reached = asker != peer
            && self.silent.iter().chain(&self.cut_off).all(|silent| *silent != asker && *silent != peer);
        Some(self.stores.get(&peer).filter(|_| is_reached)?.read()?.view())
    }
}

impl ValuePorts {
    pub(crate) fn table(&self) -> MutexGuard<'_, PortTable> {
        self.0.lock()
    }

    /// Serves the values of a node, and returns its way to the others.
    pub(super) fn open(&self, node: usize, nodes: usize, store: SharedStore) -> Arc<dyn ValuePeers> {
        self.table().stores.insert(node, store);
        Arc::new(SimPeers { node, nodes, ports: self.clone() })
    }

    /// Returns whether `asker` reaches an honest node with a good copy.
    pub(super) fn can_supply(&self, asker: usize, row: &Row) -> bool {
        let name = ValueName { key: row.key().to_vec().into(), revision: row.revision() };
        let table = self.table();
        let honest = table.stores.keys().filter(|peer| table.liar != Some(**peer));
        honest
            .filter_map(|peer| table.view(asker, *peer))
            .any(|view| matches!(copy_for_peer(&view, &name), PeerCopy::Value(_)))
    }
}

impl Cluster {
    /// Returns whether a running node needs a value of which none that runs has a good copy, or knows that it is compacted.
    pub(crate) fn has_lost_value(&self) -> bool {
        let views: Vec<View> = self
            .repairs
            .ports
            .table()
            .stores
            .values()
            .filter_map(|store| Some(store.read()?.view()))
            .collect();
        views.iter().flat_map(View::rows_by_revision).filter(Row::is_stub).any(|row| {
            let name = ValueName { key: row.key().to_vec().into(), revision: row.revision() };
            views
                .iter()
                .all(|view| matches!(copy_for_peer(view, &name), PeerCopy::Damaged | PeerCopy::Unknown))
        })
    }
}

impl ValuePeers for SimPeers {
    fn members(&self) -> Vec<NodeId> {
        (1..self.nodes).map(|step| NodeId(((self.node + step) % self.nodes) as u64 + 1)).collect()
    }

    fn fetch(&self, peer: NodeId, names: &[ValueName]) -> Vec<PeerCopy> {
        let peer = Cluster::index_of(peer);
        let mut table = self.ports.table();
        let Some(view) = table.view(self.node, peer) else { return Vec::new() };
        let respond = |name| match copy_for_peer(&view, name) {
            PeerCopy::Value(value) if table.liar == Some(peer) => {
                table.lies += 1;
                let mut wrong = value.to_vec();
                wrong[0] ^= 1;
                PeerCopy::Value(wrong.into())
            }
            PeerCopy::Unknown if table.unreadable.contains(&peer) => PeerCopy::Unknown,
            copy @ (PeerCopy::Compacted | PeerCopy::Unknown) => {
                let has_it = view.rows_by_revision().iter().any(|row| row.revision() == name.revision);
                assert!(!has_it, "n{} has {name:?}, and responds with {copy:?}", peer + 1);
                copy
            }
            copy => copy,
        };
        names.iter().map(respond).collect()
    }
}
