//! Judges the phase by what is true of the members, and not only by what they report.
//!
//! | rule | what must hold |
//! | --- | --- |
//! | some member serves | if a connected majority has working logs, and one of them can serve, a ready member completes writes and reads |
//! | the last copy stays | no member deletes, or leaves behind, the last good copy of a value; see `check_copies` |
//! | a member keeps its place | a copy replaces only a member that has been away for long; see `keep_striking` |
//! | no remedy without a cause | if no member is worse than the others, none is blamed, turns clients away or hands over |
//! | conditions end | then all members become sound voters, or a human is really needed and a finding names the member |

use std::time::Duration;

use kuberaft_core::internal::Survey;

use super::MixedPhase;
use crate::raft::internal::before_log;
use crate::sim::founding::IDS;
use crate::sim::health::Illness;
use crate::sim::invariants::CheckResult;
use crate::sim::run::sick::demand;
use crate::types::Instant;

/// A stall takes seconds to show, a slow member slows each step of an election, and a member without a state stands last.
const SERVICE_GAP_MAX: Duration = Duration::from_secs(15);

/// Since when the members have owed service, and not given it.
pub(super) struct ServiceWatch {
    since: Instant,
    /// Who had a working log, and who could serve, at the last look.
    able: Vec<(bool, bool)>,
}

impl ServiceWatch {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, able: Vec::new() }
    }
}

impl MixedPhase<'_> {
    fn illness(&self, node: usize) -> Option<Illness> {
        self.truth[node].illness.filter(|(_, until)| self.cluster.now() < *until).map(|(illness, _)| illness)
    }

    fn has_whole_log(&self, node: usize) -> bool {
        self.truth[node].lost_log != Some(self.cluster.machines[node].id)
    }

    /// Whether it runs does not matter, unless it was stopped from outside: a member that exits by itself still owes its vote.
    fn has_working_log(&self, node: usize) -> bool {
        let (truth, machine) = (&self.truth[node], &self.cluster.machines[node]);
        let is_there = !truth.is_down && !truth.is_cut_off && machine.paused_until <= self.cluster.now();
        let takes_entries =
            !truth.is_low && !truth.lacks_room && self.illness(node) != Some(Illness::StalledLog);
        is_there && takes_entries && self.has_whole_log(node) && self.cluster.invariants.is_voter(machine.id)
    }

    fn can_serve(&self, node: usize) -> bool {
        self.has_working_log(node)
            && !self.truth[node].has_damage
            && !self.illness(node).is_some_and(Illness::is_stall)
            && !self.is_stranded(node)
    }

    /// Returns whether only a snapshot can bring a member up to date, and none can be made: no member that is ahead has a state, or a
    /// value has no copy that can be read.
    fn is_stranded(&self, node: usize) -> bool {
        let last = |node| self.cluster.status(node).map(|status| status.last_log_index);
        let Some(own) = last(node) else { return false };
        let ahead = self.nodes().filter(|other| last(*other) > Some(own));
        let ahead: Vec<_> = ahead.filter_map(|other| self.cluster.machines[other].process.as_ref()).collect();
        !ahead.is_empty()
            && ahead.iter().all(|other| own < before_log(other.raft()).index)
            && (ahead.iter().all(|other| !other.is_current()) || self.cluster.has_lost_value())
    }

    pub(super) fn check_service(&mut self) -> CheckResult {
        let now = self.cluster.now();
        let able: Vec<_> =
            self.nodes().map(|node| (self.has_working_log(node), self.can_serve(node))).collect();
        let has_log = |id| self.nodes().any(|node| self.cluster.machines[node].id == id && able[node].0);
        let is_owed = able.iter().any(|(_, can_serve)| *can_serve)
            && self
                .cluster
                .invariants
                .open_configurations()
                .iter()
                .all(|configuration| configuration.has_quorum(has_log));
        let ready = self
            .nodes()
            .filter(|node| self.cluster.is_ready(*node))
            .filter_map(|node| self.cluster.supervised(node));
        let served_at = ready.map(|member| member.read_at.min(member.written_at)).max().unwrap_or_default();
        // The time begins anew when a member that the cluster could count on is taken away.
        let is_worse =
            self.service.able.iter().zip(&able).any(|(before, now)| before.0 && !now.0 || before.1 && !now.1);
        self.service.since = if is_owed && !is_worse { self.service.since.max(served_at) } else { now };
        self.service.able = able;
        let gap = now.since(self.service.since);
        demand(gap <= SERVICE_GAP_MAX, "some member serves", || {
            format!("no ready member has served for {gap:?}")
        })
    }

    pub(super) fn check_calm(&self) -> CheckResult {
        const RULE: &str = "no remedy without a cause";
        for node in self.nodes() {
            let remedies = self.cluster.supervised(node).map(|supervised| &supervised.state.remedies);
            let is_calm =
                remedies.is_some_and(|remedies| remedies.sick.is_empty() && !remedies.turns_clients_away);
            demand(is_calm, RULE, || format!("n{} decides {remedies:?}", node + 1))?;
        }
        demand(self.cluster.supervision.transfers.is_empty(), RULE, || {
            "the leadership was handed over".to_owned()
        })
    }

    /// Returns a member that is not a sound voter, and why.
    pub(super) fn unsound(&self) -> Option<(usize, String)> {
        // A lost log comes first, because it can leave intact members in the middle of a change.
        let lost = self.nodes().filter(|node| !self.has_whole_log(*node));
        lost.chain(self.nodes()).find_map(|node| Some((node, self.cluster.audit(node).err()?)))
    }

    /// Returns why no safe action of a member can make all sound again.
    fn need_of_human(&self) -> Option<&'static str> {
        let cluster = &*self.cluster;
        let is_whole =
            |id| self.nodes().any(|node| cluster.machines[node].id == id && self.has_whole_log(node));
        let has_state = |node: usize| {
            let machine = &cluster.machines[node];
            machine.process.as_ref().is_some_and(|process| process.is_current() || machine.state.opens())
        };
        if cluster
            .invariants
            .open_configurations()
            .iter()
            .any(|configuration| !configuration.has_quorum(is_whole))
        {
            Some("logs lost")
        } else if self.nodes().any(|node| !self.has_whole_log(node) && cluster.machines[node].id.0 > IDS) {
            // One replacement a day: a disk that loses a second log is failing.
            Some("log lost twice")
        } else if cluster.has_lost_value() {
            Some("value lost")
        } else {
            (!self.nodes().any(|node| has_state(node) && !self.is_stranded(node))).then_some("states lost")
        }
    }

    pub(super) fn check_end(&mut self) -> CheckResult {
        const RULE: &str = "conditions end";
        let Some((node, why)) = self.unsound() else { return Ok(()) };
        let need = self.need_of_human();
        demand(need.is_some(), RULE, || format!("n{} is not sound, and needs no human: {why}", node + 1))?;
        self.cluster.repairs.count(need.unwrap_or_default(), 1);
        // Where nothing runs, the message of its exit is all that there is.
        let cluster = &*self.cluster;
        let name = format!("n{}", node + 1);
        let names_it = |other: usize| {
            let Some((facts, supervised)) = cluster.replica_facts(other).zip(cluster.supervised(other))
            else {
                return false;
            };
            let report = supervised.state.assess(
                &format!("n{}", other + 1),
                &facts,
                &Survey::default(),
                cluster.unix_ms(other),
            );
            report.findings.iter().any(|finding| finding.subject == name && !finding.advice.is_empty())
        };
        demand(self.nodes().any(names_it) || cluster.repairs.given_up.contains_key(&node), RULE, || {
            format!("{need:?}, and no finding names {name}: {why}")
        })
    }
}
