//! Judges the phase by what is true of the members, and not only by what they report.
//!
//! | rule | what must hold |
//! | --- | --- |
//! | some member serves | if a connected majority has working logs, and one of them can serve, a ready member completes writes and reads |
//! | deletes work | the same for deletes, if that majority needs members whose disks are low |
//! | a needed voter stays | an error of the state ends no member without which there has been no quorum for some seconds |
//! | nobody holds requests | a member without a state, or one that does not serve while a well one does, refuses requests at once |
//! | a follower keeps its entries | a leader with room drops none that a low disk lacks, unless a snapshot fits there; see `disks` |
//! | repairs are limited | no member sets more than three states aside in a day |
//! | the way back stays open | an upgrade is finalized only after its window; see `versions` |
//! | the last copy stays | no member deletes, or leaves behind, the last good copy of a value; see `check_copies` |
//! | a majority keeps each entry | a member without a state drops only entries that a majority of the voters still has; see `check_dropped_entries` |
//! | a member keeps its place | a copy replaces only a member that has been away for long; see `keep_striking` |
//! | no remedy without a cause | if no member is worse than the others, none is blamed, turns clients away or hands over |
//! | conditions end | then all members become sound voters, or a human is really needed and a finding names the member |

use std::time::Duration;

use kuberaft_core::supervisor::{PROBE_INTERVAL, Survey};
use kuberaft_raft::internal::{ReserveLeft, before_log};
use kuberaft_types::Instant;

use super::MixedPhase;
use super::disks::SNAPSHOTS_PER_DAY;
use crate::founding::IDS;
use crate::health::Illness;
use crate::invariants::CheckResult;
use crate::run::sick::demand;
use crate::state::Failing;
use crate::supervision::Supervised;

/// A stall takes seconds to show, a slow member slows each step of an election, and a member without a state stands last.
const SERVICE_GAP_MAX: Duration = Duration::from_secs(15);
/// By then, a member knows that another is gone.
const ABSENCE_KNOWN_AFTER: Duration = Duration::from_secs(3);
/// For a member without a state to turn clients away, even on a throttled CPU.
const REFUSAL_DELAY_MAX: Duration = Duration::from_secs(1);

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

    /// Returns for how long the service has been owed and not given.
    fn gap(&mut self, now: Instant, able: Vec<(bool, bool)>, is_owed: bool, served_at: Instant) -> Duration {
        // The time begins anew when a member that the cluster could count on is taken away.
        let is_worse =
            self.able.iter().zip(&able).any(|(before, now)| before.0 && !now.0 || before.1 && !now.1);
        let is_owed = is_owed && able.iter().any(|(_, can_serve)| *can_serve);
        self.since = if is_owed && !is_worse { self.since.max(served_at) } else { now };
        self.able = able;
        now.since(self.since)
    }
}

impl MixedPhase<'_> {
    pub(super) fn illness(&self, node: usize) -> Option<Illness> {
        self.truth[node].illness.filter(|(_, until)| self.cluster.now() < *until).map(|(illness, _)| illness)
    }

    fn has_whole_log(&self, node: usize) -> bool {
        self.truth[node].lost_log != Some(self.cluster.machines[node].id)
    }

    /// Whether it runs does not matter, unless it was stopped from outside: a member that exits by itself still owes its vote.
    pub(super) fn is_there(&self, node: usize) -> bool {
        let truth = &self.truth[node];
        !truth.is_down && !truth.is_cut_off && self.cluster.machines[node].paused_until <= self.cluster.now()
    }

    pub(super) fn is_well(&self, node: usize) -> bool {
        self.takes_puts(node)
            && self.illness(node).is_none()
            && !self.truth[node].has_damage
            && !self.has_small_disk(node)
    }

    pub(super) fn is_low(&self, node: usize) -> bool {
        self.cluster.machines[node].is_low()
    }

    fn takes_deletes(&self, node: usize) -> bool {
        let (truth, machine) = (&self.truth[node], &self.cluster.machines[node]);
        let takes_no_snapshot = self.is_low(node)
            || self.has_small_disk(node)
            || self.copies(node) >= SNAPSHOTS_PER_DAY
            || machine.state.volume(|volume| !volume.failing.is_empty());
        let takes_entries = truth.low != Some(ReserveLeft::Spent)
            && !truth.lacks_room
            && self.illness(node) != Some(Illness::StalledLog)
            && !(takes_no_snapshot && self.is_beyond_log(node));
        self.is_there(node)
            && takes_entries
            && self.has_whole_log(node)
            && self.cluster.invariants.is_voter(machine.id)
    }

    fn takes_puts(&self, node: usize) -> bool {
        !self.is_low(node) && self.takes_deletes(node)
    }

    fn can_serve(&self, node: usize) -> bool {
        self.takes_deletes(node)
            && !self.truth[node].has_damage
            && !self.illness(node).is_some_and(Illness::is_stall)
            && !self.is_stranded(node)
    }

    /// Returns whether only a snapshot can bring a member up to date, and none can be made: no member that is ahead can send its state,
    /// or a value has no copy that can be read.
    fn is_stranded(&self, node: usize) -> bool {
        let last = |node| self.cluster.status(node).map(|status| status.last_log_index);
        let Some(own) = last(node) else { return false };
        let ahead = self.nodes().filter(|other| last(*other) > Some(own));
        let ahead: Vec<_> =
            ahead.filter_map(|other| Some((other, self.cluster.machines[other].process.as_ref()?))).collect();
        let has_sender =
            ahead.iter().any(|(other, process)| process.is_current() && self.has_working_state(*other));
        !ahead.is_empty()
            && ahead.iter().all(|(_, process)| own < before_log(process.raft()).index)
            && (!has_sender || self.cluster.has_lost_value())
    }

    /// The manual promises no snapshot from a member whose checkpoints fail or hang, or whose reads hang.
    fn has_working_state(&self, node: usize) -> bool {
        self.cluster.machines[node].state.check(Failing::StateWrites).is_ok()
            && !matches!(self.illness(node), Some(Illness::StalledReads | Illness::StalledCheckpoint))
    }

    fn has_quorum(&self, able: &[(bool, bool)]) -> bool {
        let has_log = |id| self.nodes().any(|node| self.cluster.machines[node].id == id && able[node].0);
        self.cluster
            .invariants
            .open_configurations()
            .iter()
            .all(|configuration| configuration.has_quorum(has_log))
    }

    pub(super) fn check_service(&mut self) -> CheckResult {
        let now = self.cluster.now();
        let deleting: Vec<_> =
            self.nodes().map(|node| (self.takes_deletes(node), self.can_serve(node))).collect();
        let putting: Vec<_> = self
            .nodes()
            .map(|node| if self.is_low(node) { (false, false) } else { deleting[node] })
            .collect();
        let (owes_puts, owes_deletes) = (self.has_quorum(&putting), self.has_quorum(&deleting));
        let ready = self.nodes().filter(|node| self.cluster.is_ready(*node));
        let ready: Vec<_> = ready.filter_map(|node| self.cluster.supervised(node)).collect();
        let served_at = |done_at: fn(&Supervised) -> Instant| {
            ready.iter().map(|member| member.read_at.min(done_at(member))).max().unwrap_or_default()
        };
        let gap = self.puts.gap(now, putting, owes_puts, served_at(|member| member.written_at));
        demand(gap <= SERVICE_GAP_MAX, "some member serves", || {
            format!("no ready member has served for {gap:?}")
        })?;
        let gap = self.deletes.gap(
            now,
            deleting,
            owes_deletes && !owes_puts,
            served_at(|member| member.deleted_at),
        );
        demand(gap <= SERVICE_GAP_MAX, "deletes work", || format!("no ready member has deleted for {gap:?}"))
    }

    /// Here a process is started again at once, which would hide the outage. A kubelet backs off for minutes.
    pub(super) fn check_exits(&mut self) -> CheckResult {
        let now = self.cluster.now();
        for node in self.nodes() {
            if !self.truth[node].is_down {
                self.seen_at[node] = now;
            }
        }
        for node in std::mem::take(&mut self.cluster.repairs.exits) {
            let stays =
                |other: usize| (other != node && now.since(self.seen_at[other]) < ABSENCE_KNOWN_AFTER, false);
            let others: Vec<_> = self.nodes().map(stays).collect();
            demand(self.has_quorum(&others), "a needed voter stays", || format!("n{} has exited", node + 1))?;
        }
        Ok(())
    }

    pub(super) fn check_refusal(&mut self, node: usize) -> CheckResult {
        let (now, cluster) = (self.cluster.now(), &*self.cluster);
        let serves = |member: &Supervised| {
            member.state.confirmed.is_some() && now.since(member.read_at) < 2 * PROBE_INTERVAL
        };
        let holds = cluster
            .supervised(node)
            .filter(|own| !own.state.remedies.turns_clients_away && self.is_there(node));
        let patience = holds.and_then(|own| {
            // One that joins may hold requests until it has caught up.
            let is_left_behind = !serves(own)
                && (cluster.machines[node].id.0 <= IDS || own.state.confirmed.is_some())
                && cluster.status(node)?.configuration.is_some()
                && self
                    .nodes()
                    .any(|other| self.is_well(other) && cluster.supervised(other).is_some_and(serves));
            own.state.is_stateless.then_some(REFUSAL_DELAY_MAX).or(is_left_behind.then_some(SERVICE_GAP_MAX))
        });
        let since = &mut self.holding_since[node];
        *since = patience.and(since.or(Some(now)));
        demand(since.map(|since| now.since(since)) <= patience, "nobody holds requests", || {
            format!("n{} has neither served nor refused for {patience:?}", node + 1)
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
        // Damage comes next, because it can keep intact members from being ready.
        let damaged = self.nodes().filter(|node| {
            self.cluster.machines[*node].process.as_ref().is_none_or(|process| !process.is_current())
        });
        lost.chain(damaged).chain(self.nodes()).find_map(|node| Some((node, self.audit(node).err()?)))
    }

    fn audit(&self, node: usize) -> Result<(), String> {
        self.cluster.audit(node)?;
        if !self.cluster.is_ready(node)
            || self.is_low(node)
            || self.cluster.supervised(node).is_some_and(|own| own.state.is_leaving)
        {
            return Err("it is not ready, has no room, or wants to leave".into());
        }
        if self.upgraded_at.is_some() && !self.is_finalized() {
            return Err("its upgrade is not finalized".into());
        }
        Ok(())
    }

    /// Returns why no safe action of a member can make all sound again. `docs/repair.md` has the same list.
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
        } else if self.nodes().any(|node| self.copies(node) >= SNAPSHOTS_PER_DAY && !has_state(node)) {
            Some("snapshots used up")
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
