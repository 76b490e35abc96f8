//! Single steps of a rollout, among members that report nothing about themselves.

use kuberaft_raft::{Configuration, Member};
use kuberaft_types::NodeId;

use crate::membership::fuzzing::next_rollout_step as next;
use crate::membership::rollout::RolloutStep;
use crate::membership::{MemberHealth, Pod, Workload};

fn configuration() -> Configuration {
    let member = |id: u64| (NodeId(id), Member { name: format!("kv-{}", id - 1), ..Member::default() });
    Configuration { voters: (1..=3).map(member).collect(), ..Configuration::default() }
}

fn health() -> Vec<MemberHealth> {
    (1..=3).map(|id| MemberHealth { id: NodeId(id), in_touch: true, caught_up: true }).collect()
}

fn workload() -> Workload {
    Workload {
        name: "kv".into(),
        replicas: 3,
        is_observed: true,
        update_revision: "new".into(),
        ..Workload::default()
    }
}

fn pods(revisions: [&str; 3]) -> Vec<Pod> {
    let pod = |(ordinal, revision): (usize, &&str)| Pod {
        name: format!("kv-{ordinal}"),
        uid: format!("u{ordinal}"),
        revision: (*revision).into(),
        is_ready: true,
        ..Pod::default()
    };
    revisions.iter().enumerate().map(pod).collect()
}

fn step(pods: &[Pod]) -> RolloutStep {
    next(NodeId(1), &configuration(), &health(), &workload(), pods)
}

fn evict(ordinal: usize) -> RolloutStep {
    RolloutStep::Evict { pod: format!("kv-{ordinal}"), uid: format!("u{ordinal}") }
}

#[test]
fn followers_first_then_the_leader_hands_over() {
    assert_eq!(step(&pods(["old", "old", "old"])), evict(1));
    assert_eq!(step(&pods(["old", "new", "old"])), evict(2));
    assert_eq!(step(&pods(["old", "new", "new"])), RolloutStep::HandOver(NodeId(2)));
    assert_eq!(step(&pods(["new", "old", "new"])), evict(1));
    assert_eq!(step(&pods(["new", "new", "new"])), RolloutStep::Done);
}

#[test]
fn one_at_a_time() {
    let mut replaced = pods(["old", "old", "old"]);
    replaced[2].is_terminating = true;
    assert!(matches!(step(&replaced), RolloutStep::Wait { .. }));
    replaced.pop();
    assert!(matches!(step(&replaced), RolloutStep::Wait { .. }), "the new pod is not there yet");
}

#[test]
fn a_broken_new_pod_stops_it_and_a_newer_template_mends_it() {
    let mut broken = pods(["old", "new", "old"]);
    broken[1].is_ready = false;
    assert!(matches!(step(&broken), RolloutStep::Wait { .. }));
    let newer = Workload { update_revision: "newer".into(), ..workload() };
    assert_eq!(next(NodeId(1), &configuration(), &health(), &newer, &broken), evict(1), "what is down first");
}

#[test]
fn an_unready_pod_that_votes_stays_while_another_member_is_away() {
    let mut unready = pods(["old", "old", "old"]);
    unready[1].is_ready = false;
    let step =
        |health: &[MemberHealth], pods: &[Pod]| next(NodeId(1), &configuration(), health, &workload(), pods);
    assert_eq!(step(&health(), &unready), evict(1), "the others are a majority");
    let mut frozen = health();
    frozen[2].in_touch = false;
    assert_eq!(step(&frozen, &unready), RolloutStep::Wait { why: "kv-2 is not caught up".into() });
    assert!(matches!(step(&health(), &unready[..2]), RolloutStep::Wait { .. }), "kv-2 is not there");
    // Silent itself, it does not vote: the template may be what mends it.
    frozen[1].in_touch = false;
    assert!(matches!(step(&frozen, &unready), RolloutStep::Wait { .. }), "nobody is known to be there");
    frozen[2].in_touch = true;
    assert_eq!(step(&frozen, &unready), evict(1));
    // Of two that are down, the silent one first.
    unready[2].is_ready = false;
    frozen[1].in_touch = true;
    frozen[2].in_touch = false;
    assert_eq!(step(&frozen, &unready), evict(2));
}

#[test]
fn a_silent_pod_goes_although_another_member_of_five_is_away() {
    let member = |id: u64| (NodeId(id), Member { name: format!("kv-{}", id - 1), ..Member::default() });
    let five = Configuration { voters: (1..=5).map(member).collect(), ..Configuration::default() };
    let health = |away: &[u64]| {
        let one = |id| MemberHealth { id: NodeId(id), in_touch: !away.contains(&id), caught_up: true };
        (1..=5).map(one).collect::<Vec<_>>()
    };
    let pod = |ordinal: usize| Pod {
        name: format!("kv-{ordinal}"),
        uid: format!("u{ordinal}"),
        revision: "old".into(),
        is_ready: ordinal != 1,
        ..Pod::default()
    };
    let pods: Vec<Pod> = (0..5).map(pod).collect();
    let workload = Workload { replicas: 5, ..workload() };
    let step = |away: &[u64]| next(NodeId(1), &five, &health(away), &workload, &pods);
    assert_eq!(step(&[2, 3]), evict(1));
    assert!(matches!(step(&[3]), RolloutStep::Wait { .. }), "it votes");
    let joint = Configuration { outgoing: (1..=3).map(member).collect(), ..five.clone() };
    let step = next(NodeId(1), &joint, &health(&[2, 3]), &workload, &pods);
    assert!(matches!(step, RolloutStep::Wait { .. }), "no majority of the outgoing voters");
}

#[test]
fn the_leader_is_last_even_if_its_own_pod_is_not_ready() {
    let mut unready = pods(["old", "old", "new"]);
    unready[0].is_ready = false;
    assert_eq!(step(&unready), evict(1));
    unready[1].revision = "new".into();
    assert_eq!(step(&unready), RolloutStep::HandOver(NodeId(2)));
}

#[test]
fn nothing_while_a_member_lags_or_the_revision_is_not_known() {
    let mut behind = health();
    behind[2].caught_up = false;
    let old = pods(["old", "old", "old"]);
    assert!(matches!(
        next(NodeId(1), &configuration(), &behind, &workload(), &old),
        RolloutStep::Wait { .. }
    ));
    let unseen = Workload { is_observed: false, ..workload() };
    assert_eq!(next(NodeId(1), &configuration(), &health(), &unseen, &old), RolloutStep::Done);
}

#[test]
fn a_cluster_of_one_evicts_itself() {
    let one = Configuration {
        voters: [(NodeId(1), Member { name: "kv-0".into(), ..Member::default() })].into(),
        ..Configuration::default()
    };
    let workload = Workload { replicas: 1, ..workload() };
    let pods = &pods(["old", "old", "old"])[..1];
    assert_eq!(next(NodeId(1), &one, &health()[..1], &workload, pods), evict(0));
}
