//! The one function that makes findings. Every tool shows its result as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kuberaft_raft::Configuration;
use kuberaft_types::internal::{Finding, HealthReport, Severity};
use kuberaft_types::{NodeId, Term};
use serde::{Deserialize, Serialize};

use super::catalog::{FindingCode, naming};
use super::vitals::Vitals;
use crate::membership::{MemberSilence, SilenceCause};

/// A daily backup may fail once.
const BACKUP_AGE_MAX: Duration = Duration::from_hours(48);
/// An archiver is late after three of its intervals, and never before this.
const ARCHIVE_LATE_MIN_MS: u64 = 60_000;
const DETAIL_CHARS_MAX: usize = 1_000;

/// Something that a member has noticed by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// `None` for one of a later version, which must not spoil its bulletin.
    #[serde(with = "wire_code")]
    pub(crate) code: Option<FindingCode>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) detail: String,
    /// The member that it is about, if that is not the one that has noticed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
}

mod wire_code {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::FindingCode;

    #[expect(clippy::ref_option, clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
    pub(super) fn serialize<S: Serializer>(code: &Option<FindingCode>, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(code.map_or("", FindingCode::as_str))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<FindingCode>, D::Error> {
        String::deserialize(from).map(|code| FindingCode::parse(&code))
    }
}

impl Condition {
    #[must_use]
    pub fn new(code: FindingCode, detail: &str) -> Self {
        Self { code: Some(code), detail: detail.chars().take(DETAIL_CHARS_MAX).collect(), subject: None }
    }

    #[must_use]
    pub fn about(self, member: &str) -> Self {
        Self { subject: Some(member.into()), ..self }
    }
}

/// An archiver's latest report to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveNews {
    pub age_ms: u64,
    pub interval_ms: u64,
    pub has_base: bool,
}

/// What only one member knows, apart from its vitals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberConditions {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub noticed: Vec<Condition>,
    /// Members that it does not hear, and whether that has lasted for a while.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unheard: BTreeMap<NodeId, bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leads_in: Option<Term>,
    /// Equal for members that share a kernel.
    pub machine: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveNews>,
    /// The member has not surveyed its state since it caught up, so `noticed` may lack what depends on the data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_provisional: bool,
}

impl MemberConditions {
    /// Returns whether the member has damage that is not repaired yet.
    #[must_use]
    pub fn has_damage(&self) -> bool {
        [FindingCode::LogDamaged, FindingCode::StateDamaged, FindingCode::ValueDamaged]
            .into_iter()
            .any(|code| self.has(code))
    }

    #[must_use]
    pub fn has(&self, code: FindingCode) -> bool {
        self.noticed.iter().any(|noticed| noticed.code == Some(code))
    }
}

/// What is known of a member.
#[derive(Clone, Debug)]
pub enum MemberNews {
    Heard(Box<(Vitals, MemberConditions)>),
    /// It responds, but its version sends no vitals.
    Older,
    Silent(Option<MemberSilence>),
}

impl MemberNews {
    /// Returns whether the member's last word is that it leads an earlier term. An election is quicker than the news goes stale.
    #[must_use]
    pub fn is_deposed(&self, term: Term) -> bool {
        matches!(self, Self::Heard(heard) if heard.1.leads_in.is_some_and(|led| led < term))
    }
}

/// The cluster, as one member sees it.
pub struct ClusterPicture<'a> {
    pub own: NodeId,
    pub own_name: &'a str,
    /// Empty until it has joined.
    pub configuration: &'a Configuration,
    pub term: Term,
    pub leader: Option<NodeId>,
    /// False at a leader that no majority responds to.
    pub has_quorum: bool,
    /// Including the member itself.
    pub members: &'a BTreeMap<NodeId, MemberNews>,
    /// What follows from the replicated state.
    pub of_state: &'a [Condition],
    pub backup_age: Option<Duration>,
}

/// Returns the cluster's health.
#[must_use]
pub fn assess(picture: &ClusterPicture<'_>) -> HealthReport {
    let mut findings = picture.of_members();
    if picture.configuration.voters.is_empty() {
        let summary = naming("{} has not joined a cluster yet.", picture.own_name);
        return report("Starting", Some(Severity::Warning), summary, findings);
    }
    findings.extend(picture.of_state.iter().filter_map(|condition| finding(condition, "")));
    findings.extend(picture.of_backups());
    findings.extend(picture.of_layout().map(|code| code.about("", "")));
    picture.summarize(findings)
}

fn report(
    headline: &str,
    severity: Option<Severity>,
    summary: String,
    mut findings: Vec<Finding>,
) -> HealthReport {
    findings.sort();
    findings.dedup_by(|later, first| {
        let is_same = later.code == first.code && later.subject == first.subject;
        if is_same && !first.advice.contains(&later.advice) {
            first.advice = format!("{} {}", first.advice, later.advice);
        }
        is_same
    });
    let state = headline.to_lowercase().replace(' ', "_");
    HealthReport { state, headline: headline.into(), severity, summary, failure_tolerance: None, findings }
}

fn finding(condition: &Condition, member: &str) -> Option<Finding> {
    Some(condition.code?.about(condition.subject.as_deref().unwrap_or(member), &condition.detail))
}

impl ClusterPicture<'_> {
    fn name(&self, id: NodeId) -> Option<&str> {
        if id == self.own { Some(self.own_name) } else { Some(&self.configuration.member(id)?.name) }
    }

    fn heard(&self) -> impl Iterator<Item = (NodeId, &Vitals, &MemberConditions)> + Clone {
        self.members.iter().filter_map(|(id, news)| match news {
            MemberNews::Heard(heard) => Some((*id, &heard.0, &heard.1)),
            MemberNews::Older | MemberNews::Silent(_) => None,
        })
    }

    /// Returns whether a member is unheard, and whether that has lasted. The leader's word counts, so that all members agree.
    fn unheard(&self, id: NodeId) -> Option<bool> {
        let conditions_of =
            |witness| self.heard().find(|(id, ..)| *id == witness).map(|(.., conditions)| conditions);
        // A member that has just come back knows that before the leader's next bulletin says so.
        if id == self.own && conditions_of(id).is_some_and(|own| !own.has(FindingCode::CutOff)) {
            return None;
        }
        let leader = self.leader.and_then(conditions_of).filter(|leader| leader.leads_in == Some(self.term));
        let is_deposed =
            self.leader != Some(id) && self.members.get(&id).is_some_and(|news| news.is_deposed(self.term));
        leader.or(conditions_of(self.own))?.unheard.get(&id).copied().or(is_deposed.then_some(false))
    }

    fn is_down(&self, id: NodeId) -> bool {
        // Members notice a crash one after the other. Only a lasting disagreement is about a link.
        let is_heard_by_any =
            self.heard().any(|(by, _, theirs)| by != id && !theirs.unheard.contains_key(&id));
        self.unheard(id).is_some_and(|has_lasted| !(has_lasted && is_heard_by_any))
    }

    /// Returns whether a member says that it is behind. It may have no finding for that: if a snapshot saturates its link or
    /// its disk, only the slowness is named.
    fn is_behind(&self, name: &str) -> bool {
        self.heard()
            .any(|(id, _, theirs)| self.name(id) == Some(name) && theirs.has(FindingCode::NotCaughtUp))
    }

    fn of_members(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (id, news) in self.members {
            let Some(name) = self.name(*id) else { continue };
            if self.is_down(*id) {
                findings.push(member_down(name, news));
            }
            let MemberNews::Heard(heard) = news else { continue };
            let (vitals, conditions) = &**heard;
            findings.extend(
                vitals.ailment.map(|ailment| FindingCode::from(ailment).about(name, &vitals.evidence())),
            );
            // Only a cause is named, and not each of its effects.
            let is_explained = self.leader.is_none() || vitals.ailment.is_some();
            let effects = [FindingCode::CutOff, FindingCode::NotCaughtUp, FindingCode::Unapplied].map(Some);
            let causes = conditions
                .noticed
                .iter()
                .filter(|noticed| !(is_explained && effects.contains(&noticed.code)));
            findings.extend(causes.filter_map(|condition| finding(condition, name)));

            let cut = conditions
                .unheard
                .iter()
                .filter(|(other, has_lasted)| **has_lasted && !self.is_down(**other));
            let cut: Vec<&str> = cut.filter_map(|(other, _)| self.name(*other)).collect();
            if !cut.is_empty() {
                findings
                    .push(FindingCode::LinkDown.about(name, &format!("it does not hear {}", cut.join(", "))));
            }
        }
        findings
    }

    fn of_backups(&self) -> impl Iterator<Item = Finding> {
        // An archiver moves between members, so only its latest report counts.
        let latest =
            self.heard().filter_map(|(.., conditions)| conditions.archive).min_by_key(|news| news.age_ms);
        let of_archive = match latest {
            Some(news) if news.age_ms > ARCHIVE_LATE_MIN_MS.max(news.interval_ms.saturating_mul(3)) => {
                let detail = format!("its last report is {} s old", news.age_ms / 1000);
                Some(FindingCode::ArchiveLate.about("", &detail))
            }
            Some(news) if !news.has_base => Some(FindingCode::ArchiveWithoutBase.about("", "")),
            Some(_) | None => None,
        };
        // An archiver that merely runs may have stored nothing.
        let is_archived = latest.is_some() && of_archive.is_none();
        let is_backed_up = is_archived || self.backup_age.is_some_and(|age| age <= BACKUP_AGE_MAX);
        of_archive.into_iter().chain((!is_backed_up).then(|| FindingCode::NoRecentBackup.about("", "")))
    }

    fn of_layout(&self) -> impl Iterator<Item = FindingCode> {
        let voters = &self.configuration.voters;
        let machines =
            self.heard().filter(|(id, ..)| voters.contains_key(id)).filter_map(|(.., theirs)| theirs.machine);
        let most = machines.clone().map(|one| machines.clone().filter(|other| *other == one).count()).max();
        [
            (voters.len() == 1, FindingCode::SingleVoter),
            (voters.len().is_multiple_of(2), FindingCode::EvenVoters),
            (voters.len() > 1 && most > Some(voters.len() / 2), FindingCode::MajorityOnOneMachine),
        ]
        .into_iter()
        .filter_map(|(is_so, code)| is_so.then_some(code))
    }

    fn summarize(&self, mut findings: Vec<Finding>) -> HealthReport {
        use FindingCode as Code;
        let voters = &self.configuration.voters;
        let majority = voters.len() / 2 + 1;
        let heard = voters.iter().filter(|(id, _)| self.unheard(**id).is_none());
        let heard: BTreeSet<&str> = heard.map(|(_, voter)| &*voter.name).collect();
        let verb = if heard.len() == 1 { "is" } else { "are" };
        let responding = format!("{} of {} voters {verb} responding", heard.len(), voters.len());
        let critical = Some(Severity::Critical);

        // A confirmed leader outweighs the count, which lags by a round.
        let Some(leader) = self.leader.filter(|_| self.has_quorum) else {
            let (headline, code, summary) = if heard.len() >= majority {
                ("No leader", Code::NoLeader, format!("{responding}, which is enough to elect one."))
            } else {
                let elsewhere =
                    " If the others can reach each other, they may have a leader that this node cannot see.";
                let elsewhere = if voters.len() - heard.len() >= majority { elsewhere } else { "" };
                (
                    "No quorum",
                    Code::NoQuorum,
                    format!("{responding}, and an election needs {majority}.{elsewhere}"),
                )
            };
            findings.push(code.about("", ""));
            return report(headline, critical, summary, findings);
        };

        self.summarize_led(leader, &heard, &responding, findings)
    }

    /// Summarizes a cluster that has a leader. `heard` names the voters that respond.
    fn summarize_led(
        &self,
        leader: NodeId,
        heard: &BTreeSet<&str>,
        responding: &str,
        findings: Vec<Finding>,
    ) -> HealthReport {
        use FindingCode as Code;
        let voters = &self.configuration.voters;
        let majority = voters.len() / 2 + 1;
        let critical = Some(Severity::Critical);
        let who = naming("{} is the leader", self.name(leader).unwrap_or(&leader.to_string()));
        let who = format!("{who} (term {}).", self.term);
        let has = |subject: &str, codes: &[Code]| {
            findings
                .iter()
                .any(|found| found.subject == subject && codes.iter().any(|code| code.as_str() == found.code))
        };
        let without = |codes: &[Code]| heard.iter().filter(|name| !has(name, codes)).count();
        // These members still vote, but do not help to commit new data for long.
        let hindrances = [
            Code::DiskLow,
            Code::LogStalled,
            Code::ReadsStalled,
            Code::CheckpointStalled,
            Code::NotCaughtUp,
            Code::CutOff,
        ];
        let able = heard.iter().filter(|name| !has(name, &hindrances) && !self.is_behind(name)).count();
        let spare = able.checked_sub(majority);
        let report = |headline, severity, summary, findings| HealthReport {
            failure_tolerance: Some(spare.unwrap_or(0)),
            ..report(headline, severity, summary, findings)
        };
        let is_full = has("", &[Code::QuotaExceeded, Code::MemoryQuotaExceeded, Code::AlarmRaised])
            || (heard.len() >= majority && without(&[Code::DiskLow]) < majority);
        if has("", &[Code::Fenced]) {
            let summary = format!("{who} Writes are refused, because a standby was promoted.");
            return report("Fenced", critical, summary, findings);
        }
        if is_full {
            let summary = format!("{who} New data is rejected until there is space for it.");
            return report("Out of space", critical, summary, findings);
        }
        let unable =
            if able < heard.len() { format!(", but only {able} can store new data") } else { String::new() };
        let summary = match voters.len() {
            1 => format!("{who} It is the only voter."),
            _ => format!("{who} {responding}{unable}; {}.", tolerance(spare)),
        };
        let worst =
            findings.iter().map(|found| found.severity).min().filter(|worst| *worst != Severity::Advice);
        match worst {
            _ if able < majority => report("Degraded", critical, summary, findings),
            _ if able < voters.len() => {
                report("Degraded", worst.or(Some(Severity::Warning)), summary, findings)
            }
            Some(_) => report("Needs attention", worst, summary, findings),
            None => report("Healthy", None, summary, findings),
        }
    }
}

fn tolerance(spare: Option<usize>) -> String {
    match spare {
        None => "writes may stop".into(),
        Some(0) => "one more failure would stop writes".into(),
        Some(1) => "the cluster tolerates one failure".into(),
        Some(2) => "the cluster tolerates two failures".into(),
        Some(spare) => format!("the cluster tolerates {spare} failures"),
    }
}

fn member_down(name: &str, news: &MemberNews) -> Finding {
    let MemberNews::Silent(Some(silence)) = news else { return FindingCode::MemberDown.about(name, "") };
    let finding = FindingCode::MemberDown.about(name, &silence.why);
    let advice = match silence.cause {
        None => return finding,
        Some(SilenceCause::Refused) => "It refuses connections, so its process is probably not running.",
        Some(SilenceCause::Certificate) => "The two nodes do not accept each other’s certificates.",
        Some(SilenceCause::Unresolved) => "Its address cannot be resolved.",
        Some(SilenceCause::Timeout) => {
            "It does not respond in time. Its machine may be down, overloaded or cut off."
        }
        Some(SilenceCause::Stranger) => "Something other than this member responds at its address.",
    };
    Finding { advice: advice.into(), ..finding }
}
