//! Carries out the [`Treatment`] of a member that may have forgotten its promises: it asks the others, and has the leader replace it.

use std::io;
use std::sync::Arc;

use futures_util::future::join_all;
use kuberaft_core::health::{RepairKind, RepairRecord};
use kuberaft_core::supervisor::{RepairAction, RepairCase, RepairGuard, Treatment, TreatmentStep};
use kuberaft_replica::storage::data_dir::DamagedData;
use kuberaft_replica::storage::space::free_bytes;
use kuberaft_runtime::driver;
use kuberaft_runtime::driver::unix_ms;
use kuberaft_runtime::transport::{Asker, Consultation};
use kuberaft_types::NodeId;
use tokio::time::sleep;

use super::{announce, blocking, store_record};
use crate::lifecycle::ServerError;
use crate::lifecycle::addresses::{PeerAddresses, initial_cluster};
use crate::lifecycle::kubernetes::{Kubernetes, PodSecret};
use crate::lifecycle::listening::Listening;

struct Replacing<'a> {
    node: &'a Listening,
    asker: Asker<'a>,
    addresses: &'a PeerAddresses,
    kubernetes: Option<&'a Kubernetes>,
    data: Arc<DamagedData>,
    record: RepairRecord,
    treatment: Treatment,
}

/// Returns why the member gives up, if it does. Otherwise its data is set aside.
pub(super) async fn run(
    node: &Listening,
    data: Box<DamagedData>,
    record: RepairRecord,
) -> Result<Option<String>, ServerError> {
    let config = &node.config;
    let kubernetes = match &config.kubernetes {
        Some(settings) => Some(Kubernetes::connect(settings, node.tls.release.clone(), &node.tasks).await?),
        None => None,
    };
    let waits = |why| node.service.set_waiting(Some(why));
    let secret = PodSecret::wait(config, kubernetes.as_ref(), &node.metrics, &node.tasks, waits).await?;
    let (listed, pods) =
        (initial_cluster(config)?.and(&record.contacts), kubernetes.as_ref().map(Kubernetes::addresses));
    let addresses = PeerAddresses::new(listed, &config.ports.listed_urls, node.directory.clone(), pods);
    data.configuration.iter().for_each(|known| addresses.configure(known));
    let asker = Asker {
        local: &node.local(data.owner.node_id),
        cluster_id: data.owner.cluster_id,
        resolver: &addresses.known_resolver(),
        settings: &node.peer_settings(secret.as_ref()),
        pod_uid: None,
    };
    let (kubernetes, treatment) = (kubernetes.as_ref(), Treatment::new(driver::now(), unix_ms()));
    Replacing { node, asker, addresses: &addresses, kubernetes, data: data.into(), record, treatment }
        .run()
        .await
}

impl Replacing<'_> {
    async fn run(mut self) -> Result<Option<String>, ServerError> {
        let config = &self.node.config;
        let why = loop {
            match self.round().await? {
                TreatmentStep::Wait(guard) => self.say(&format!("waiting, because {guard}")),
                // The others are not told: they would blame the member of which this node is a copy.
                TreatmentStep::GiveUp(guard @ RepairGuard::Running { is_certain }) => {
                    if is_certain && !std::mem::replace(&mut self.record.is_copy, true) {
                        store_record(config, &self.record).await?;
                    }
                    return Ok(Some(guard.to_string()));
                }
                TreatmentStep::GiveUp(guard) => break guard.to_string(),
                TreatmentStep::Take(RepairAction::Replace { leader, successor, change, expected }) => {
                    self.say("asking the leader to replace this member");
                    self.record.successor = Some(successor);
                    store_record(config, &self.record).await?;
                    if let Err(error) = self.asker.ask_for_change(&leader, change, expected).await {
                        let why = format!("the leader did not replace it: {error}");
                        if !self.treatment.survives_refusal() {
                            break why;
                        }
                        tracing::warn!("{why}; retrying");
                    }
                }
                TreatmentStep::Take(RepairAction::SetAside { removed_by, successor }) => {
                    let (data, name, mut record) = (self.data, config.name.to_string(), self.record);
                    record.successor = None;
                    record.add(RepairKind::Replacement, 1, unix_ms());
                    blocking(move || data.set_aside(&name, removed_by, successor, &record)).await?;
                    announce(config, RepairKind::Replacement).await;
                    return Ok(None);
                }
            }
            sleep(Treatment::INTERVAL).await;
        };
        self.ask(&why).await;
        Ok(Some(why))
    }

    fn say(&self, what: &str) {
        self.node.service.set_waiting(Some(format!("repairing its data: {what}")));
    }

    /// As [`consult`], with every node that may be a member.
    async fn ask(&self, blocked: &str) -> Vec<Consultation> {
        let pods = match self.kubernetes {
            Some(kubernetes) => kubernetes.stateful_set().pods().await,
            None => None,
        };
        let everyone = self.addresses.everyone(pods.as_ref().unwrap_or(self.addresses.listed()));
        let others = everyone.others(&self.asker.local.name);
        join_all(others.map(|other| self.asker.consult(&other.name, self.treatment.ticket(), blocked))).await
    }

    async fn round(&mut self) -> Result<TreatmentStep, ServerError> {
        let (config, local, responses) = (&self.node.config, self.asker.local, self.ask("").await);
        if responses.is_empty() {
            return Ok(TreatmentStep::GiveUp(RepairGuard::TooFewVoters));
        }
        let (mut others, mut is_any_starting, mut has_older_peer, mut has_foreign_peer) =
            (Vec::new(), false, false, false);
        for response in responses {
            match response {
                Consultation::Member(soundness) => others.push(*soundness),
                Consultation::Starting => is_any_starting = true,
                Consultation::Older => has_older_peer = true,
                Consultation::Foreign => has_foreign_peer = true,
                Consultation::Silent => {}
            }
        }
        if let Some(newest) = others.iter().max_by_key(|other| other.log.configuration_index) {
            // Members may have come since this one last ran.
            self.addresses.configure(&newest.log.configuration);
            self.record.note_contacts(&newest.log.configuration);
        }
        // A low disk takes entries again only well above its reserve, and the new log needs its segments at once.
        let other_bytes = config.driver.disk_reserve_bytes / 4 * 5 + 2 * u64::from(config.log_segment_bytes);
        let (root, listed) = (config.data_dir.clone(), initial_cluster(config)?);
        let case = RepairCase {
            node_id: local.node_id,
            name: &local.name,
            // A pod's name is its address.
            peer_addr: local
                .peer_addr
                .as_deref()
                .or(listed.address(&local.name))
                .filter(|_| self.kubernetes.is_none()),
            version: env!("CARGO_PKG_VERSION"),
            replace_after: config.replace_after,
            committed: self.data.committed,
            room_bytes: blocking(move || free_bytes(&root)).await?.saturating_sub(other_bytes),
            record: &self.record,
            new_id: NodeId(getrandom::u64().map_err(io::Error::other)?.max(1)),
            others: &others,
            has_older_peer,
            has_foreign_peer,
            planted: config.raft.rules.into(),
        };
        Ok(self.treatment.round(driver::now(), &case, is_any_starting))
    }
}
