//! The open streams to and from each peer, for the supervisor to measure.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use kuberaft_core::health::LinkTraffic;
use kuberaft_types::NodeId;
use parking_lot::{Mutex, MutexGuard};

use super::arrivals::Arrivals;
use super::tcp_socket::StreamSocket;

/// It keeps no stream open.
#[derive(Default)]
pub(super) struct LinkGauges(Mutex<BTreeMap<NodeId, LinkGauge>>);

#[derive(Clone, Default)]
struct LinkGauge {
    outgoing: Weak<StreamSocket>,
    incoming: Weak<Arrivals>,
}

impl LinkGauges {
    pub(super) fn set_outgoing(&self, peer: NodeId, socket: &Arc<StreamSocket>) {
        self.of_open_streams().entry(peer).or_default().outgoing = Arc::downgrade(socket);
    }

    pub(super) fn set_incoming(&self, peer: NodeId, arrivals: &Arc<Arrivals>) {
        self.of_open_streams().entry(peer).or_default().incoming = Arc::downgrade(arrivals);
    }

    pub(super) fn traffic(&self, peer: NodeId) -> LinkTraffic {
        let gauge = self.of_open_streams().get(&peer).cloned().unwrap_or_default();
        LinkTraffic {
            outgoing: gauge.outgoing.upgrade().and_then(|socket| socket.sample()),
            received_bytes: gauge.incoming.upgrade().map_or(0, |arrivals| arrivals.total_bytes()),
        }
    }

    fn of_open_streams(&self) -> MutexGuard<'_, BTreeMap<NodeId, LinkGauge>> {
        let mut gauges = self.0.lock();
        gauges.retain(|_, gauge| gauge.outgoing.strong_count() + gauge.incoming.strong_count() > 0);
        gauges
    }
}
