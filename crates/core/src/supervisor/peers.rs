//! One record for each other member, whichever message has brought the news.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kuberaft_types::{FeatureLevel, Instant, NodeId};

use super::{Measurements, PeerLink, RepairNews, Step};
use crate::bulletin::{Bulletin, SILENCE_MAX};
use crate::health::{
    Ailment, Condition, FRESH_FOR, FindingCode, HeardVitals, LinkTraffic, MemberConditions, MemberNews,
    Vitals,
};

#[derive(Default)]
struct PeerRecord {
    link: PeerLink,
    /// At most [`SILENCE_MAX`] old.
    bulletin: Option<(Instant, Arc<Bulletin>)>,
    /// When its latest vitals came, however long ago.
    heard_at: Option<Instant>,
    unheard_since: Option<Instant>,
    /// Why it has given up its repair, until it is heard again.
    blocked: Option<Condition>,
}

#[derive(Default)]
pub(super) struct Peers(BTreeMap<NodeId, PeerRecord>);

impl PeerRecord {
    fn health(&self) -> Option<(Instant, &(Vitals, MemberConditions))> {
        let (at, bulletin) = self.bulletin.as_ref()?;
        Some((*at, bulletin.health.as_deref()?))
    }

    fn repair(&self) -> Option<&RepairNews> {
        self.bulletin.as_ref()?.1.repair.as_ref()
    }

    fn responds_without_vitals(&self, step: &Step<'_>, id: NodeId) -> bool {
        let Some(connected_for) = self.link.connected_for else { return false };
        // Vitals from before this connection may be from before a rollback.
        let has_fallen_silent = self.heard_at.is_some_and(|at| step.now.since(at) <= connected_for);
        !has_fallen_silent
            && !step.replica.followers.iter().any(|peer| peer.id == id && peer.silent_for > SILENCE_MAX)
    }
}

impl Peers {
    pub(super) fn update(&mut self, step: &Step<'_>, measured: &Measurements<'_>) {
        let members = step.replica.configuration.members();
        // A member that has lost its configuration knows the others only by their streams.
        let strangers = measured.bulletins.keys().filter(|_| members.is_empty());
        let ids: BTreeSet<NodeId> =
            members.keys().chain(strangers).copied().filter(|id| *id != step.replica.id).collect();
        self.0.retain(|id, _| ids.contains(id));
        for id in ids {
            let peer = self.0.entry(id).or_default();
            peer.link = (measured.link_to)(id);
            peer.bulletin =
                measured.bulletins.get(&id).filter(|(at, _)| step.now.since(*at) <= SILENCE_MAX).cloned();
            if let Some((at, _)) = peer.health() {
                (peer.heard_at, peer.blocked) = (Some(at), None);
            }
        }
    }

    pub(super) fn note_blocked(&mut self, step: &Step<'_>, member: NodeId, why: &str) {
        if let Some((peer, known)) = self.0.get_mut(&member).zip(step.replica.configuration.member(member)) {
            peer.blocked = Some(Condition::new(FindingCode::RepairBlocked, why).about(&known.name));
        }
    }

    pub(super) fn blocked(&self) -> impl Iterator<Item = Condition> {
        self.0.values().filter_map(|peer| peer.blocked.clone())
    }

    /// Returns what is known of each, and notes who is not heard.
    pub(super) fn news(&mut self, step: &Step<'_>) -> BTreeMap<NodeId, MemberNews> {
        let of_peer = |(id, peer): (&NodeId, &mut PeerRecord)| {
            let news = match peer.health() {
                Some((_, health)) => MemberNews::Heard(Box::new(health.clone())),
                None if peer.responds_without_vitals(step, *id) => MemberNews::Older,
                None => MemberNews::Silent(peer.link.silence.clone()),
            };
            let is_unheard = matches!(news, MemberNews::Silent(_)) || news.is_deposed(step.replica.term);
            peer.unheard_since = is_unheard.then(|| peer.unheard_since.unwrap_or(step.now));
            (*id, news)
        };
        self.0.iter_mut().map(of_peer).collect()
    }

    /// Returns those that [`Peers::news`] has not heard, and whether that has lasted.
    pub(super) fn unheard(&self, now: Instant) -> BTreeMap<NodeId, bool> {
        self.each(|peer| Some(now.since(peer.unheard_since?) >= SILENCE_MAX)).collect()
    }

    fn each<'a, T>(
        &'a self,
        fact: impl Fn(&'a PeerRecord) -> Option<T>,
    ) -> impl Iterator<Item = (NodeId, T)> {
        self.0.iter().filter_map(move |(id, peer)| Some((*id, fact(peer)?)))
    }

    fn those(&self, is_so: impl Fn(&PeerRecord) -> Option<bool>) -> BTreeSet<NodeId> {
        self.each(is_so).filter(|(_, is_so)| *is_so).map(|(id, _)| id).collect()
    }

    pub(super) fn vitals(&self) -> BTreeMap<NodeId, HeardVitals> {
        self.each(|peer| {
            peer.health().map(|(received_at, health)| HeardVitals { received_at, vitals: health.0.clone() })
        })
        .collect()
    }

    pub(super) fn traffic(&self) -> BTreeMap<NodeId, LinkTraffic> {
        self.each(|peer| Some(peer.link.traffic)).collect()
    }

    pub(super) fn bulletins(&self) -> BTreeMap<NodeId, Bulletin> {
        self.each(|peer| Some(Bulletin::clone(&peer.bulletin.as_ref()?.1))).collect()
    }

    pub(super) fn repair_news(&self) -> impl Iterator<Item = (NodeId, &RepairNews)> {
        self.each(PeerRecord::repair)
    }

    pub(super) fn repair_news_of(&self, id: NodeId) -> Option<&RepairNews> {
        self.0.get(&id)?.repair()
    }

    /// Returns the member that could send this one a snapshot.
    pub(super) fn source(&self, step: &Step<'_>) -> Option<NodeId> {
        step.replica.leader.filter(|id| *id != step.replica.id && !self.stateless().contains(id))
    }

    /// Returns what that member offers.
    pub(super) fn offer(&self, step: &Step<'_>) -> Option<&RepairNews> {
        self.repair_news_of(self.source(step)?)
    }

    pub(super) fn link(&self, id: NodeId) -> Option<&PeerLink> {
        self.0.get(&id).map(|peer| &peer.link)
    }

    pub(super) fn connected_levels(&self) -> BTreeMap<NodeId, FeatureLevel> {
        self.each(|peer| peer.link.connected_for.and(peer.link.level)).collect()
    }

    pub(super) fn with_low_disks(&self) -> BTreeSet<NodeId> {
        self.those(|peer| Some(peer.health()?.1.1.has(FindingCode::DiskLow)))
    }

    pub(super) fn leaving(&self) -> BTreeSet<NodeId> {
        self.those(|peer| Some(peer.health()?.1.0.is_leaving))
    }

    pub(super) fn stateless(&self) -> BTreeSet<NodeId> {
        self.those(|peer| Some(peer.health()?.1.0.is_stateless))
    }

    pub(super) fn loading(&self) -> BTreeSet<NodeId> {
        self.those(|peer| Some(peer.health()?.1.0.is_loading))
    }

    /// Returns those that are heard and have a state.
    pub(super) fn with_state(&self) -> BTreeSet<NodeId> {
        self.those(|peer| Some(!peer.health()?.1.0.is_stateless))
    }

    pub(super) fn awaiting_state(&self) -> BTreeSet<NodeId> {
        self.those(|peer| Some(peer.repair()?.wants_state))
    }

    /// Returns whether a member has just said that its log works, and that it does not mean to leave.
    pub(super) fn stays(&self, now: Instant, id: NodeId) -> bool {
        self.0.get(&id).and_then(PeerRecord::health).is_some_and(|(at, (vitals, conditions))| {
            let has_log =
                vitals.ailment != Some(Ailment::LogStalled) && !conditions.has(FindingCode::DiskLow);
            now.since(at) <= FRESH_FOR && has_log && !vitals.is_leaving
        })
    }
}
