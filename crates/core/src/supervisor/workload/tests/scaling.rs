//! Single steps of a scale-down, among members that report nothing about themselves.

use kuberaft_raft::{Change, Configuration, Member};
use kuberaft_types::NodeId;

use crate::membership::fuzzing::reconcile;
use crate::membership::{MemberHealth, Reconciliation, Workload};

/// Voters n1, n2, … as pods kv-0, kv-1, …
fn configuration(voters: u64) -> Configuration {
    let member = |id: u64| (NodeId(id), Member { name: format!("kv-{}", id - 1), ..Member::default() });
    Configuration { voters: (1..=voters).map(member).collect(), ..Configuration::default() }
}

fn health(in_touch: &[u64]) -> Vec<MemberHealth> {
    (1..=5)
        .map(|id| MemberHealth { id: NodeId(id), in_touch: in_touch.contains(&id), caught_up: true })
        .collect()
}

fn wanting(replicas: u32) -> Workload {
    Workload { name: "kv".into(), replicas, ..Workload::default() }
}

fn removal(ids: &[u64]) -> Reconciliation {
    Reconciliation::Remove(Change { remove: ids.iter().map(|id| NodeId(*id)).collect(), ..Change::default() })
}

#[test]
fn all_that_leave_go_at_once() {
    let five = configuration(5);
    assert_eq!(reconcile(NodeId(1), &five, &health(&[1, 2, 3]), &wanting(3)), removal(&[4, 5]));
    assert_eq!(reconcile(NodeId(1), &five, &health(&[1, 2, 3, 4, 5]), &wanting(1)), removal(&[2, 3, 4, 5]));
}

#[test]
fn enough_members_or_too_few_are_left_alone() {
    for (voters, replicas) in [(3, 3), (3, 5), (3, 0)] {
        let settled = reconcile(NodeId(1), &configuration(voters), &health(&[1, 2, 3]), &wanting(replicas));
        assert_eq!(settled, Reconciliation::Settled, "{voters} voters, {replicas} wanted");
    }
    let deleted = Workload { is_deleted: true, ..wanting(1) };
    assert_eq!(
        reconcile(NodeId(1), &configuration(3), &health(&[1, 2, 3]), &deleted),
        Reconciliation::Settled
    );
}

#[test]
fn nothing_is_removed_while_those_that_stay_are_no_majority() {
    let decision = reconcile(NodeId(5), &configuration(5), &health(&[3, 4, 5]), &wanting(3));
    assert!(matches!(&decision, Reconciliation::Wait { why } if why.contains("1 of the 3")), "{decision:?}");
    let mut behind = health(&[1, 2, 3, 4, 5]);
    for health in &mut behind[..2] {
        health.caught_up = false;
    }
    assert!(matches!(
        reconcile(NodeId(3), &configuration(5), &behind, &wanting(3)),
        Reconciliation::Wait { .. }
    ));
}

#[test]
fn a_leader_that_leaves_hands_over_to_one_that_stays() {
    let decision = reconcile(NodeId(5), &configuration(5), &health(&[2, 3, 4, 5]), &wanting(3));
    assert_eq!(decision, Reconciliation::HandOver(NodeId(2)));
}

#[test]
fn learners_leave_too_and_strangers_stay() {
    let mut mixed = configuration(3);
    mixed.learners.insert(NodeId(4), Member { name: "kv-3".into(), ..Member::default() });
    mixed.learners.insert(NodeId(5), Member { name: "elsewhere".into(), ..Member::default() });
    assert_eq!(reconcile(NodeId(1), &mixed, &health(&[1, 2, 3]), &wanting(3)), removal(&[4]));
}
