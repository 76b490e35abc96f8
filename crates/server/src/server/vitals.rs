//! Runs this member's [`HealthMonitor`] on the real replica, and carries out its remedies.
//!
//! It runs on the peers' threads and never takes the store's lock, so neither clients nor a stalled stage can hold it up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::internal::{
    Bulletin, HealthMonitor, HeardVitals, MemberConditions, MemberNews, MonitorInput, Remedies, SILENCE_MAX,
    Vitals,
};

use super::listening::Listening;
use crate::driver::internal::{sample_stages, set_sick_members};
use crate::driver::{self, Handle, ReplicaStatus};
use crate::service::Service;
use crate::service::internal::{
    HealthRound, health_round, latest_conditions, set_health_round, staleness, take_zone_transfer,
};
use crate::transport::PeerDirectory;
use crate::transport::internal::last_failure;
use crate::types::{Instant, NodeId, Term};

/// The core gives up a transfer after an election timeout. This only bounds the wait for its outcome.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct VitalsWatch {
    monitor: HealthMonitor,
    replica: Handle,
    service: Arc<Service>,
    directory: PeerDirectory,
    unheard_since: BTreeMap<NodeId, Instant>,
    /// When each member's latest vitals came.
    heard_at: BTreeMap<NodeId, Instant>,
}

impl VitalsWatch {
    pub(super) fn new(node: &Listening, replica: Handle) -> Self {
        Self {
            monitor: HealthMonitor::new(driver::now(), replica.identity().1, &node.config.raft),
            replica,
            service: Arc::clone(&node.service),
            directory: node.directory.clone(),
            unheard_since: BTreeMap::new(),
            heard_at: BTreeMap::new(),
        }
    }

    /// Takes the others' bulletins with the times of their arrival. Returns what to tell them, and what was decided.
    pub(super) fn round(
        &mut self,
        status: &ReplicaStatus,
        bulletins: &mut BTreeMap<NodeId, (Instant, Bulletin)>,
    ) -> (Box<(Vitals, MemberConditions)>, Remedies) {
        let now = driver::now();
        let mut heard = BTreeMap::new();
        let mut members = BTreeMap::new();
        for id in status.configuration.members().into_keys().filter(|id| *id != status.node_id) {
            let news = match bulletins
                .get_mut(&id)
                .and_then(|(at, bulletin)| Some((*at, bulletin.health.take()?)))
            {
                Some((received_at, health)) => {
                    self.heard_at.insert(id, received_at);
                    heard.insert(id, HeardVitals { received_at, vitals: health.0.clone() });
                    MemberNews::Heard(health)
                }
                None if self.responds_without_vitals(now, status, id) => MemberNews::Older,
                None => MemberNews::Silent(last_failure(&self.directory, id)),
            };
            members.insert(id, news);
        }
        self.heard_at.retain(|id, _| members.contains_key(id));

        if take_zone_transfer(&self.service) {
            self.monitor.note_zone_transfer(now);
        }
        let in_touch: Vec<NodeId> =
            status.peers.iter().filter(|peer| peer.active).map(|peer| peer.id).collect();
        let (vitals, remedies) = self.monitor.round(&MonitorInput {
            now,
            configuration: &status.configuration,
            leader: status.leader,
            in_touch: &in_touch,
            stages: sample_stages(&self.replica),
            staleness: staleness(&self.service),
            logged_bytes: self.service.metrics.wal_write_bytes_total.get(),
            heard: &heard,
        });
        let conditions = MemberConditions {
            unheard: self.unheard(now, status.term, &members),
            leads_in: (status.leader == Some(status.node_id)).then_some(status.term),
            ..latest_conditions(&self.service)
        };
        let own = Box::new((vitals, conditions));
        members.insert(status.node_id, MemberNews::Heard(own.clone()));
        let before = &health_round(&self.service).remedies;
        if remedies.sick != before.sick || remedies.stalled != before.stalled {
            set_sick_members(&self.replica, &remedies);
        }
        set_health_round(&self.service, HealthRound { remedies: remedies.clone(), members });
        (own, remedies)
    }

    fn responds_without_vitals(&self, now: Instant, status: &ReplicaStatus, id: NodeId) -> bool {
        let Some(connected_for) = self.directory.connected_for(id) else { return false };
        // Vitals from before this connection may be from before a rollback.
        let has_fallen_silent = self.heard_at.get(&id).is_some_and(|at| now.since(*at) <= connected_for);
        !has_fallen_silent && !status.peers.iter().any(|peer| peer.id == id && peer.silent_for > SILENCE_MAX)
    }

    fn unheard(
        &mut self,
        now: Instant,
        term: Term,
        members: &BTreeMap<NodeId, MemberNews>,
    ) -> BTreeMap<NodeId, bool> {
        let silent =
            members.iter().filter(|(_, news)| matches!(news, MemberNews::Silent(_)) || news.is_deposed(term));
        let silent: BTreeSet<NodeId> = silent.map(|(id, _)| *id).collect();
        self.unheard_since.retain(|id, _| silent.contains(id));
        let has_lasted = |id| (id, now.since(*self.unheard_since.entry(id).or_insert(now)) >= SILENCE_MAX);
        silent.into_iter().map(has_lasted).collect()
    }

    /// Starts a transfer. Call it after the vitals are sent, so that the successor knows the reason.
    pub(super) fn hand_over(&self, status: &ReplicaStatus, to: NodeId) {
        let successor = status.configuration.member(to).map(|member| member.name.clone());
        tracing::warn!(successor, "this leader is slow or stalled: transferring leadership");
        let replica = self.replica.clone();
        tokio::spawn(async move {
            if let Err(refusal) = replica.transfer_leadership(Some(to), TRANSFER_TIMEOUT).await {
                tracing::info!("leadership was not handed over: {refusal}");
            }
        });
    }
}
