//! One round of a damaged member's questions to the others, and the judgement on their responses.

use std::collections::BTreeMap;
use std::io;

use futures_util::future::join_all;
use kuberaft_core::internal::RepairRecord;

use super::blocking;
use crate::config::NodeSettings;
use crate::driver::unix_ms;
use crate::membership::internal::{Loss, RepairAction, RepairCase, RepairGuard};
use crate::raft::Configuration;
use crate::server::ServerError;
use crate::server::addresses::PeerAddresses;
use crate::server::kubernetes::Kubernetes;
use crate::storage::data_dir::internal::state_bytes;
use crate::storage::space::free_bytes;
use crate::transport::Asker;
use crate::transport::internal::{Consultation, consult};
use crate::types::{LogPosition, NodeId};

/// The member that needs a repair.
pub(super) struct Patient {
    pub(super) loss: Loss,
    pub(super) committed: LogPosition,
    /// Its state is merely outdated, and makes room for the new one.
    pub(super) discards_state: bool,
    /// It only wants to know whether stopping its replica would be of use.
    pub(super) is_running: bool,
    pub(super) record: RepairRecord,
}

/// The way to the other members.
pub(super) struct PeerCouncil<'a> {
    pub(super) config: &'a NodeSettings,
    pub(super) asker: Asker<'a>,
    pub(super) addresses: &'a PeerAddresses,
    pub(super) kubernetes: Option<&'a Kubernetes>,
}

pub(super) fn contacts(configuration: &Configuration) -> BTreeMap<String, String> {
    configuration
        .members()
        .into_values()
        .filter_map(|member| Some((member.name.clone(), member.peer_addr.clone()?)))
        .collect()
}

impl PeerCouncil<'_> {
    /// As [`consult`], with every node that may be a member.
    pub(super) async fn ask(&self, blocked: &str) -> Vec<Consultation> {
        let pods = match self.kubernetes {
            Some(kubernetes) => kubernetes.stateful_set().pods().await,
            None => None,
        };
        let everyone = self.addresses.everyone(pods.as_ref().unwrap_or(self.addresses.listed()));
        join_all(
            everyone.others(&self.asker.local.name).map(|other| consult(&self.asker, &other.name, blocked)),
        )
        .await
    }

    /// Returns the next step, and whether another node is still starting.
    pub(super) async fn judge(
        &self,
        patient: &mut Patient,
    ) -> Result<(Result<RepairAction, RepairGuard>, bool), ServerError> {
        let (local, responses) = (self.asker.local, self.ask("").await);
        if responses.is_empty() {
            return Ok((Err(RepairGuard::TooFewVoters), false));
        }
        let has_foreign_peer = responses.iter().any(|response| matches!(response, Consultation::Foreign));
        let (mut others, mut is_any_starting, mut has_older_peer) = (Vec::new(), false, false);
        for response in responses {
            match response {
                Consultation::Member(soundness) => others.push(*soundness),
                Consultation::Starting => is_any_starting = true,
                Consultation::Older => has_older_peer = true,
                Consultation::Foreign | Consultation::Silent => {}
            }
        }
        if patient.is_running {
            for other in &mut others {
                other.in_touch.clear();
            }
        } else if let Some(newest) = others.iter().max_by_key(|other| other.log.configuration_index) {
            // Members may have come since this one last ran.
            self.addresses.configure(&newest.log.configuration);
            patient.record.contacts = contacts(&newest.log.configuration);
        }
        let (root, discards) = (self.config.data_dir.clone(), patient.discards_state);
        let room_bytes =
            blocking(move || Ok(free_bytes(&root)? + if discards { state_bytes(&root)? } else { 0 })).await?;
        let case = RepairCase {
            node_id: local.node_id,
            name: &local.name,
            version: env!("CARGO_PKG_VERSION"),
            loss: patient.loss,
            committed: patient.committed,
            room_bytes: room_bytes.saturating_sub(self.config.disk_reserve_bytes),
            record: &patient.record,
            unix_ms: unix_ms(),
            new_id: NodeId(getrandom::u64().map_err(io::Error::other)?.max(1)),
            others: &others,
            has_older_peer,
            planted: self.config.raft.rules.into(),
        };
        let judgement = match case.judge() {
            // Damage is a likely reason for a recovery. To advise another one would make a second cluster.
            Err(RepairGuard::NoSoundMajority) if has_foreign_peer => Err(RepairGuard::OtherCluster),
            judgement => judgement,
        };
        Ok((judgement, is_any_starting))
    }
}
