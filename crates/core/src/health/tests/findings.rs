//! From what members report to findings.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_types::internal::HealthReport;
use kuberaft_types::{NodeId, Term};

use super::three_voters;
use crate::health::{
    Ailment, ArchiveNews, ClusterPicture, Condition, FindingCode, MemberConditions, MemberNews, Vitals,
    assess,
};

fn heard(change: impl FnOnce(&mut Vitals, &mut MemberConditions)) -> MemberNews {
    let mut news = Box::<(Vitals, MemberConditions)>::default();
    change(&mut news.0, &mut news.1);
    MemberNews::Heard(news)
}

fn missing(ids: &[u64]) -> MemberNews {
    heard(|_, conditions| conditions.unheard = ids.iter().map(|id| (NodeId(*id), true)).collect())
}

fn seen_by(own: u64, leader: Option<u64>, mut members: [MemberNews; 3]) -> HealthReport {
    if let Some(MemberNews::Heard(leader)) = leader.map(|id| &mut members[usize::try_from(id).unwrap()]) {
        leader.1.leads_in = Some(Term(2));
    }
    assess(&ClusterPicture {
        own: NodeId(own),
        own_name: &own.to_string(),
        configuration: &three_voters(),
        term: Term(2),
        leader: leader.map(NodeId),
        has_quorum: leader.is_some(),
        members: &(0..).map(NodeId).zip(members).collect::<BTreeMap<_, _>>(),
        of_state: &[],
        backup_age: Some(Duration::ZERO),
    })
}

fn brief(report: &HealthReport) -> String {
    report
        .findings
        .iter()
        .fold(report.state.clone(), |text, found| format!("{text} {}:{}", found.code, found.subject))
}

#[test]
fn leader_and_follower_name_a_dead_member_in_the_same_words() {
    let members = [missing(&[2]), missing(&[2]), MemberNews::Silent(None)];
    let report = seen_by(0, Some(0), members.clone());
    assert_eq!(brief(&report), "degraded member_down:2");
    assert_eq!(
        report.summary,
        "Node 0 is the leader (term 2). 2 of 3 voters are responding; one more failure would stop writes."
    );
    assert_eq!(seen_by(1, Some(0), members), report);
    assert_eq!(
        brief(&seen_by(
            2,
            Some(0),
            [0, 1, 2].map(|id| heard(|_, its| its.unheard.extend((id < 2).then_some((NodeId(2), false)))))
        )),
        "healthy",
        "it is back"
    );
}

#[test]
fn a_broken_link_and_an_older_member_are_not_taken_for_a_crash() {
    let report = seen_by(1, Some(0), [missing(&[]), missing(&[2]), MemberNews::Silent(None)]);
    assert_eq!(brief(&report), "needs_attention link_down:1");
    assert_eq!(brief(&seen_by(1, Some(0), [MemberNews::Older, missing(&[]), MemberNews::Older])), "healthy");
}

#[test]
fn a_leader_that_has_not_noticed_its_successor_does_not_count_as_responding() {
    let frozen = heard(|_, its| its.leads_in = Some(Term(1)));
    assert_eq!(brief(&seen_by(1, Some(0), [missing(&[]), missing(&[]), frozen])), "degraded member_down:2");
}

#[test]
fn a_cause_hides_its_effects() {
    let effect = || vec![Condition::new(FindingCode::CutOff, "")];
    let stalled = heard(|vitals, conditions| {
        (vitals.ailment, conditions.noticed) = (Some(Ailment::LogStalled), effect());
    });
    assert_eq!(brief(&seen_by(0, Some(0), [missing(&[]), missing(&[]), stalled])), "degraded log_stalled:2");
    let alone = heard(|_, conditions| {
        (conditions.unheard, conditions.noticed) = ([1, 2].map(|id| (NodeId(id), true)).into(), effect());
    });
    let report = seen_by(0, None, [alone, MemberNews::Silent(None), MemberNews::Silent(None)]);
    assert_eq!(brief(&report), "no_quorum no_quorum: member_down:1 member_down:2");
}

#[test]
fn the_failure_tolerance_counts_no_member_that_is_down_or_behind() {
    let behind = |ailment| {
        heard(|vitals, conditions| {
            vitals.ailment = ailment;
            conditions.noticed = vec![Condition::new(FindingCode::NotCaughtUp, "")];
        })
    };
    let slow = || heard(|vitals, _| vitals.ailment = Some(Ailment::SlowNetwork));
    let with = |third| seen_by(0, Some(0), [missing(&[]), missing(&[]), third]);
    assert_eq!(with(missing(&[])).failure_tolerance, Some(1));
    assert_eq!(with(slow()).failure_tolerance, Some(1));
    for ailment in [None, Some(Ailment::SlowNetwork), Some(Ailment::SlowDisk)] {
        let report = with(behind(ailment));
        assert_eq!((report.failure_tolerance, &*report.state), (Some(0), "degraded"), "{ailment:?}");
        assert!(report.summary.ends_with("one more failure would stop writes."), "{}", report.summary);
    }
    let one_down = || [missing(&[2]), missing(&[2]), MemberNews::Silent(None)];
    assert_eq!(seen_by(0, Some(0), one_down()).failure_tolerance, Some(0));
    assert_eq!(seen_by(0, None, one_down()).failure_tolerance, None);
}

#[test]
fn what_refuses_writes_decides_the_state() {
    let with = |code| heard(|_, its| its.noticed = vec![Condition::new(code, "")]);
    let at_two = |code| brief(&seen_by(0, Some(0), [missing(&[]), with(code), with(code)]));
    assert_eq!(at_two(FindingCode::Fenced), "fenced fenced:");
    assert_eq!(at_two(FindingCode::DiskLow), "out_of_space disk_low:1 disk_low:2");
}

#[test]
fn advice_leaves_a_cluster_healthy() {
    let on = |machines: [u32; 3]| {
        brief(&seen_by(0, Some(0), machines.map(|id| heard(|_, its| its.machine = Some(id)))))
    };
    assert_eq!(on([1, 2, 3]), "healthy");
    assert_eq!(on([1, 2, 2]), "healthy majority_on_one_machine:");
}

#[test]
fn only_the_latest_report_of_the_archiver_counts() {
    let reported = |age_ms| {
        heard(|_, its| its.archive = Some(ArchiveNews { age_ms, interval_ms: 1000, has_base: true }))
    };
    assert_eq!(brief(&seen_by(0, Some(0), [900_000, 500, 70_000].map(reported))), "healthy");
    assert_eq!(
        brief(&seen_by(0, Some(0), [900_000, 80_000, 70_000].map(reported))),
        "needs_attention archive_late:"
    );
}

#[test]
fn the_manual_lists_every_finding() {
    let page = include_str!("../../../../../docs/health.md");
    let row = |code: &FindingCode| {
        let found = code.about("N", "");
        format!(
            "| [`{}`]({}) | {} | {} |",
            found.code,
            code.text().page,
            found.severity.as_str(),
            found.summary
        )
    };
    let listed: Vec<_> = page.lines().filter(|line| line.starts_with("| [`")).collect();
    assert_eq!(listed, FindingCode::ALL.iter().map(row).collect::<Vec<_>>());
}
