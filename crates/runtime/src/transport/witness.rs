//! Carries [`Testimony`] between nodes, in both directions of a `Hello`, and remembers what each peer has promised.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_core::membership::Testimony;
use kuberaft_raft::internal::Promised;
use kuberaft_types::{ClusterId, NodeId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::broadcast;

use super::admission::CallerRights;
use super::dial::{self, Resolver};
use super::proto;
use super::service::{MessageSink, PeerService};

/// Peers whose promises are remembered; far more than a cluster has members.
const PEERS_MAX: usize = 256;
/// Calls that wait to be judged. One that is dropped is made again.
const CALLS_MAX: usize = 16;

/// Returns this node's testimony as of now.
pub type Testify = Arc<dyn Fn() -> Testimony + Send + Sync>;

pub(super) struct WitnessState {
    /// `None` until this node belongs to a cluster.
    testify: RwLock<Option<Testify>>,
    promised: Mutex<BTreeMap<NodeId, Arc<Mutex<Promised>>>>,
    calls: broadcast::Sender<Testimony>,
}

impl Default for WitnessState {
    fn default() -> Self {
        Self {
            testify: RwLock::default(),
            promised: Mutex::default(),
            calls: broadcast::Sender::new(CALLS_MAX),
        }
    }
}

impl WitnessState {
    /// Wraps the sink of one stream, so that the promises in its messages are remembered.
    pub(super) fn recording(&self, from: NodeId, sink: MessageSink) -> MessageSink {
        let mut all = self.promised.lock();
        if all.len() >= PEERS_MAX {
            // Only those with an open stream stay.
            all.retain(|_, promised| Arc::strong_count(promised) > 1);
        }
        let most = Arc::clone(all.entry(from).or_default());
        Arc::new(move |from, messages| {
            for promised in messages.iter().filter_map(Promised::by) {
                let mut most = most.lock();
                *most = promised.max(*most);
            }
            sink(from, messages)
        })
    }

    fn own(&self) -> Option<Testimony> {
        let testify = self.testify.read().clone();
        testify.map(|testify| testify())
    }

    /// Takes the testimony in a question, and returns the one for the response. A question without one gets none.
    pub(super) fn exchange(&self, theirs: &[u8], rights: CallerRights) -> bytes::Bytes {
        let Some(caller) = Testimony::decode(theirs) else { return bytes::Bytes::new() };
        let Some(mut own) = self.own() else {
            // This is how a node without data learns of the cluster that misses it.
            let _ = self.calls.send(caller);
            return bytes::Bytes::new();
        };
        if let Some(promised) = self.promised.lock().get(&caller.node_id) {
            own.promised = *promised.lock();
        }
        if rights != CallerRights::Ask {
            // Nobody listens before the replica runs.
            let _ = self.calls.send(caller);
        }
        own.encode().into()
    }
}

/// Gives and collects testimony through a node's peer port.
#[derive(Clone)]
pub struct Witness(PeerService);

impl Witness {
    #[must_use]
    #[allow(missing_docs)]
    pub fn of(service: &PeerService) -> Self {
        Self(service.clone())
    }

    /// Sets where this node's testimony comes from.
    pub fn testify(&self, testify: Testify) {
        *self.0.0.witness.testify.write() = Some(testify);
    }

    /// Returns this node's testimony as of now, once it has one.
    #[must_use]
    pub fn own(&self) -> Option<Testimony> {
        self.0.0.witness.own()
    }

    /// Returns the testimony of the nodes that call from now on.
    #[must_use]
    pub fn calls(&self) -> broadcast::Receiver<Testimony> {
        self.0.0.witness.calls.subscribe()
    }

    /// Exchanges testimony with the node called `name`, beginning at its `attempt`th address. Returns `None` if it does not
    /// respond, has no cluster, or is of a version that does not testify.
    pub async fn ask(&self, name: &str, resolver: &Resolver, attempt: usize) -> Option<Testimony> {
        let (local, settings) = (&self.0.0.local, &self.0.0.neighbours.settings);
        let (mut client, address) = dial::connect(name, resolver, attempt, settings).await.ok()?;
        let question = proto::HelloRequest {
            route: Some(proto::Route::new(ClusterId(0), local.node_id, NodeId(0))),
            sender: Some(dial::introduction(local, settings.feature_level)),
            testimony: Testimony { reached_at: Some(address.clone()), ..self.own()? }.encode().into(),
            ..proto::HelloRequest::default()
        };
        let answer = dial::ask(&address, settings, client.hello(question)).await.ok()?;
        Testimony::decode(&answer.testimony)
    }
}
