//! What is wrong with this member, and which of the cluster's findings have lasted.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kuberaft_types::internal::{Finding, HealthReport, Severity};
use kuberaft_types::{Instant, NodeId};

use super::peers::Peers;
use super::timers::{FLUSH_WINDOW, LASTING_AFTER, SURVEY_INTERVAL, TROUBLED_SURVEY_INTERVAL, Timer};
use super::{Action, Errand, KnownDamage, MemberState, RepairGuard, ReplicaFacts, Step, Survey};
use crate::health::{
    ClusterPicture, Condition, FindingCode, MemberConditions, MemberNews, RepairRecord, StageSample, Vitals,
    assess,
};

const SLOW_FLUSH: Duration = Duration::from_millis(25);
const FLUSHES_MIN: u32 = 50;

#[derive(Default)]
pub(super) struct Conditions {
    pub(super) survey: Survey,
    /// Whether the member had caught up when `survey` began.
    is_survey_complete: bool,
    /// The same for the survey that is under way.
    is_next_complete: bool,
    pub(super) unix_ms: u64,
    /// The warnings and critical findings that have lasted for some seconds.
    lasting: Vec<Finding>,
    /// By code and subject.
    first_seen: BTreeMap<(String, String), Instant>,
    /// Of the latest rounds that had any.
    flushes: VecDeque<(Instant, StageSample)>,
}

impl KnownDamage {
    /// Returns a condition for each kind.
    pub fn conditions(self) -> impl Iterator<Item = Condition> {
        let flags = [
            (self.state_differs, FindingCode::StateDiffers),
            (self.in_log, FindingCode::LogDamaged),
            (self.in_state, FindingCode::StateDamaged),
            (self.in_values, FindingCode::ValueDamaged),
        ];
        flags.into_iter().filter(|(is_so, _)| *is_so).map(|(_, code)| Condition::new(code, ""))
    }
}

impl MemberState {
    /// Returns the cluster's health, with this member's own part as of `replica` and `survey`.
    #[must_use]
    pub fn assess(&self, name: &str, replica: &ReplicaFacts, survey: &Survey, unix_ms: u64) -> HealthReport {
        let mut members = self.members.clone();
        let (vitals, unheard) = match members.remove(&replica.id) {
            Some(MemberNews::Heard(heard)) => (heard.0, heard.1.unheard),
            _ => (Vitals::default(), BTreeMap::new()),
        };
        let own = conditions_of(replica, survey, &self.noticed, unheard);
        members.insert(replica.id, MemberNews::Heard(Box::new((vitals, own))));
        assess(&ClusterPicture {
            own: replica.id,
            own_name: name,
            configuration: &replica.configuration,
            term: replica.term,
            leader: replica.leader,
            has_quorum: replica.has_quorum,
            members: &members,
            of_state: &survey.of_state,
            backup_age: self.facts.backup_unix_ms.map(|at| Duration::from_millis(unix_ms.saturating_sub(at))),
        })
    }
}

fn conditions_of(
    replica: &ReplicaFacts,
    survey: &Survey,
    noticed: &[Condition],
    unheard: BTreeMap<NodeId, bool>,
) -> MemberConditions {
    // The replica's status may be newer than the supervisor's last round, which only supplies the detail.
    let (low, noticed): (Vec<_>, Vec<_>) =
        noticed.iter().partition(|known| known.code == Some(FindingCode::DiskLow));
    let detail = low.first().map_or("", |known| &known.detail);
    let disk_low = replica.is_space_low.then(|| Condition::new(FindingCode::DiskLow, detail));
    MemberConditions {
        noticed: survey.noticed.iter().chain(noticed).cloned().chain(disk_low).collect(),
        unheard,
        leads_in: replica.leads().then_some(replica.term),
        machine: survey.machine,
        archive: survey.archive,
        is_provisional: false,
    }
}

impl Conditions {
    pub(super) fn of_member(
        &self,
        replica: &ReplicaFacts,
        noticed: &[Condition],
        unheard: BTreeMap<NodeId, bool>,
    ) -> MemberConditions {
        let is_provisional = !self.is_survey_complete;
        MemberConditions { is_provisional, ..conditions_of(replica, &self.survey, noticed, unheard) }
    }

    pub(super) fn begin_survey(&mut self, step: &mut Step<'_>, has_caught_up: bool) {
        self.is_next_complete = has_caught_up;
        step.start(Errand::Survey);
    }

    pub(super) fn note_flushes(&mut self, now: Instant, sample: StageSample) {
        self.flushes.extend((sample.done > 0).then_some((now, sample)));
        let mut count = self.recent_flushes().done;
        while let Some((_, oldest)) = self.flushes.pop_front_if(|(at, oldest)| {
            now.since(*at) > FLUSH_WINDOW && count.saturating_sub(oldest.done) >= FLUSHES_MIN
        }) {
            count -= oldest.done;
        }
    }

    fn recent_flushes(&self) -> StageSample {
        self.flushes.iter().fold(StageSample::default(), |all, (_, later)| all.and(*later))
    }

    /// Returns the conditions that need no survey.
    pub(super) fn noticed(
        &self,
        step: &Step<'_>,
        is_stateless: bool,
        blocked: Option<RepairGuard>,
        peers: &Peers,
        record: &RepairRecord,
    ) -> Vec<Condition> {
        let damage =
            KnownDamage { in_state: step.storage.damage.in_state || is_stateless, ..step.storage.damage };
        let flushes = self.recent_flushes();
        let is_slow = flushes.done >= FLUSHES_MIN && flushes.mean() > Some(SLOW_FLUSH);
        let flagged =
            damage.conditions().chain(is_slow.then(|| Condition::new(FindingCode::SlowFlushes, "")));
        let repaired = record.recent(step.steady_unix_ms);
        flagged
            .chain(repaired.map(|kind| Condition::new(FindingCode::Repaired, &format!("it {}", kind.deed()))))
            .chain(blocked.map(|guard| Condition::new(FindingCode::RepairBlocked, &guard.to_string())))
            .chain(peers.blocked())
            .collect()
    }

    pub(super) fn take_survey(
        &mut self,
        step: &mut Step<'_>,
        survey: Survey,
        name: &str,
        state: &MemberState,
    ) {
        let HealthReport { severity, mut findings, .. } =
            state.assess(name, step.replica, &survey, self.unix_ms);
        (self.survey, self.is_survey_complete) = (survey, self.is_next_complete);
        let key = |finding: &Finding| (finding.code.clone(), finding.subject.clone());
        let has =
            |list: &[Finding], wanted: &(String, String)| list.iter().any(|finding| key(finding) == *wanted);
        self.first_seen.retain(|seen, _| has(&findings, seen));
        findings.retain(|finding| {
            finding.severity != Severity::Advice
                && step.now.since(*self.first_seen.entry(key(finding)).or_insert(step.now)) >= LASTING_AFTER
        });
        let without = |all: &[Finding], those: &[Finding]| -> Vec<Finding> {
            all.iter().filter(|finding| !has(those, &key(finding))).cloned().collect()
        };
        let (begun, ended) = (without(&findings, &self.lasting), without(&self.lasting, &findings));
        self.lasting = findings;
        if !(begun.is_empty() && ended.is_empty()) {
            step.actions.push(Action::Report { begun, ended });
        }
        step.set(Timer::Survey, if severity.is_some() { TROUBLED_SURVEY_INTERVAL } else { SURVEY_INTERVAL });
    }
}
