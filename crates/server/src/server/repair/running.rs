//! A running member's part in repairs: it exchanges values with the others, keeps the record, and notices a snapshot that cannot fit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kuberaft_core::internal::RepairKind;
use tokio::time::sleep;

use super::consulting::{Patient, PeerCouncil, contacts};
use super::{announce, store_record};
use crate::config::NodeSettings;
use crate::driver::internal::repairs_of;
use crate::driver::{Handle, unix_ms};
use crate::kv::internal::{Repairs, ValuePeers};
use crate::membership::internal::{Loss, RepairAction};
use crate::server::joining::Joining;
use crate::server::listening::Listening;
use crate::server::serving::Serving;
use crate::service::Service;
use crate::service::internal::{note_blocked_repair, set_repairs};
use crate::storage::data_dir::internal::recorded_repairs;
use crate::supervision::Spawned;
use crate::transport::internal::{RepairPort, serve_repairs, value_peers};
use crate::transport::{Asker, PeerService, Peers};
use crate::types::LogPosition;

const RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// Repairs of values come in thousands, and the storage logs each batch of them.
const VALUE_EVENT_INTERVAL: Duration = Duration::from_mins(1);
/// A snapshot must have been refused, and nothing applied, in a period this long. Space is often short only for a moment.
const NO_ROOM_INTERVAL: Duration = Duration::from_secs(10);

/// Ends when it is dropped.
pub(in crate::server) struct RepairWatch {
    _values: Arc<dyn ValuePeers>,
    _recording: Spawned,
}

impl RepairWatch {
    pub(in crate::server) fn start(
        node: &Listening,
        replica: &Handle,
        port: &PeerService,
        peers: Peers,
    ) -> Self {
        let values = value_peers(peers, node.peer_io.clone());
        if let Some(repairs) = repairs_of(replica) {
            repairs.fetch_from(&values);
        }
        let service = Arc::clone(&node.service);
        let on_blocked = Arc::new(move |member, why: &str| note_blocked_repair(&service, member, why));
        serve_repairs(
            port,
            RepairPort { replica: replica.clone(), metrics: node.metrics.clone(), on_blocked },
        );
        let recording = keep_record(node.config.clone(), replica.clone(), Arc::clone(&node.service));
        Self { _values: values, _recording: node.tasks.spawn("repairs", recording) }
    }
}

async fn keep_record(config: NodeSettings, replica: Handle, service: Arc<Service>) {
    let mut stored = recorded_repairs(&config.data_dir);
    let (mut record, mut values_announced_at) = (stored.clone(), None::<Instant>);
    // With repairs off, a member may run although it once asked to be replaced.
    record.successor = None;
    loop {
        let done = repairs_of(&replica).map_or_else(BTreeMap::new, Repairs::take_done);
        for (kind, count) in &done {
            record.add(*kind, *count, unix_ms());
        }
        let known = contacts(&replica.status().configuration);
        if known.len() > 1 {
            record.contacts = known;
        }
        set_repairs(&service, &record);
        if record != stored && store_record(&config, &record).await.is_ok() {
            stored.clone_from(&record);
        }
        for kind in done.into_keys() {
            if kind == RepairKind::Value {
                if values_announced_at.is_some_and(|at| at.elapsed() < VALUE_EVENT_INTERVAL) {
                    continue;
                }
                values_announced_at = Some(Instant::now());
            }
            announce(&config, kind).await;
        }
        sleep(RECORD_INTERVAL).await;
    }
}

impl Serving {
    /// Returns once the leader's snapshot would fit only in the place of this member's state, and the guards allow that.
    pub(in crate::server) async fn outgrown(&self) {
        let Joining {
            listening: Listening { config, metrics, .. },
            local,
            addresses,
            settings,
            kubernetes,
            ..
        } = &self.joined;
        let asker = Asker {
            local,
            cluster_id: self.handle.identity().0,
            resolver: &addresses.known_resolver(),
            settings,
            pod_uid: None,
        };
        let council = PeerCouncil { config, asker, addresses, kubernetes: kubernetes.as_ref() };
        let progress = || (metrics.raft_snapshots_refused_total.get(), self.handle.status().applied_index);
        let mut said = None;
        loop {
            let (refused, applied) = progress();
            sleep(NO_ROOM_INTERVAL).await;
            if !config.repairs || progress().0 == refused || progress().1 != applied {
                continue;
            }
            let record = recorded_repairs(&config.data_dir);
            let mut patient = Patient {
                loss: Loss::State,
                committed: LogPosition::default(),
                discards_state: true,
                is_running: true,
                record,
            };
            match council.judge(&mut patient).await {
                Ok((Ok(RepairAction::Fetch { .. }), _)) => return,
                Ok((Err(guard), _)) if said != Some(std::mem::discriminant(&guard)) => {
                    tracing::warn!("this member keeps its outdated state, because {guard}");
                    said = Some(std::mem::discriminant(&guard));
                }
                _ => {}
            }
        }
    }
}
