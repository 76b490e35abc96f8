//! Configurations of any bytes, and decisions about any members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kuberaft_raft::{Configuration, MEMBERS_MAX, Member, NewMember};
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{LogIndex, NodeId, Session};

use super::Reconciliation;
use super::join::{ClusterView, JoinStep, on_join};
use super::rollout::RolloutStep;
use super::stranded::stranded;
use super::workload::{MemberHealth, Pod, Workload, is_majority_on_one_node};
use crate::supervisor::{MemberRoll, PodFacts, ReleaseView, Rollout, next_scaling_step};

fn configuration(input: &mut Input<'_>) -> Configuration {
    let mut configuration = Configuration::default();
    for _ in 0..input.below(8) {
        let id = NodeId(u64::from(input.below(8)));
        let name = format!("kv-{}", input.below(8));
        let member = Member { name, session: Session(input.number()), ..Member::default() };
        match input.below(8) {
            0 => drop(configuration.outgoing.insert(id, member)),
            1 => drop(configuration.learners.insert(id, member)),
            2 => drop(configuration.removed.insert(id, LogIndex(input.number()))),
            _ => drop(configuration.voters.insert(id, member)),
        }
    }
    configuration
}

fn workload(input: &mut Input<'_>) -> Workload {
    Workload {
        name: "kv".into(),
        uid: "set".into(),
        replicas: u32::from(input.below(6)),
        first_ordinal: u32::from(input.below(3)),
        is_deleted: input.below(16) == 0,
        is_observed: input.below(8) != 0,
        update_revision: if input.below(8) == 0 { String::new() } else { "new".into() },
        volumes: vec!["data".into()],
    }
}

fn pods(input: &mut Input<'_>) -> Vec<Pod> {
    let pod = |ordinal: u8, input: &mut Input<'_>| Pod {
        name: format!("kv-{ordinal}"),
        uid: format!("uid-{ordinal}"),
        revision: if input.is_set() { "new".into() } else { "old".into() },
        is_ready: input.below(4) != 0,
        is_terminating: input.below(8) == 0,
        node: format!("node-{}", input.below(3)),
    };
    (0..input.below(8)).map(|ordinal| pod(ordinal, input)).collect()
}

/// Compares the members with what the StatefulSet wants. `health` is of all members, the leader `own` included.
/// Members that are no pods of this StatefulSet are left alone.
pub(crate) fn reconcile(
    own: NodeId,
    configuration: &Configuration,
    health: &[MemberHealth],
    workload: &Workload,
) -> Reconciliation {
    let members = configuration.members();
    let pod =
        |name: &String| PodFacts { pod: Pod { name: name.clone(), ..Pod::default() }, ..PodFacts::default() };
    let pods = members.values().map(|member| pod(&member.name)).collect();
    let view = ReleaseView { workload: workload.clone(), members_max: 9, pods, ..ReleaseView::default() };
    next_scaling_step(&MemberRoll::new(own, configuration, health), &view)
}

/// Returns the next step of a rollout among members that report nothing about themselves.
pub(crate) fn next_rollout_step(
    own: NodeId,
    configuration: &Configuration,
    health: &[MemberHealth],
    workload: &Workload,
    pods: &[Pod],
) -> RolloutStep {
    let wanted = pods.iter().filter(|pod| workload.wants(&pod.name));
    let pods = wanted.map(|pod| PodFacts { pod: pod.clone(), ..PodFacts::default() }).collect();
    let view = ReleaseView {
        workload: workload.clone(),
        members_max: workload.replicas,
        pods,
        ..ReleaseView::default()
    };
    Rollout { members: &MemberRoll::new(own, configuration, health), view: &view, advice: &|_| None }.next()
}

/// No decision removes a member that should stay, evicts a pod that is not there, or adds a node that was removed permanently.
///
/// # Panics
/// If one does.
pub fn decisions(data: &[u8]) {
    let mut input = Input::new(data);
    if input.below(4) == 0 {
        let Ok(configuration) = Configuration::decode(input.rest()) else { return };
        assert_eq!(Configuration::decode(&configuration.encode()).ok(), Some(configuration));
        return;
    }
    let (configuration, workload) = (configuration(&mut input), workload(&mut input));
    let members: BTreeSet<_> = configuration.members().into_keys().collect();
    let health: Vec<_> = members
        .iter()
        .map(|id| MemberHealth { id: *id, in_touch: input.below(4) != 0, caught_up: input.below(4) != 0 })
        .collect();
    let own = NodeId(u64::from(input.below(8)));
    let stays = |id: &NodeId| configuration.member(*id).is_some_and(|member| workload.wants(&member.name));
    match reconcile(own, &configuration, &health, &workload) {
        Reconciliation::Remove(change) => {
            assert!(!change.remove.is_empty() && !change.remove.iter().any(stays));
            assert!(change.add.is_empty() && change.promote.is_empty() && change.demote.is_empty());
        }
        Reconciliation::HandOver(to) => assert!(to != own && configuration.voters.contains_key(&to)),
        Reconciliation::Settled | Reconciliation::Wait { .. } => {}
    }
    let pods = pods(&mut input);
    match next_rollout_step(own, &configuration, &health, &workload, &pods) {
        RolloutStep::Evict { pod, .. } => {
            assert!(pods.iter().any(|there| there.name == pod && there.revision != workload.update_revision));
        }
        RolloutStep::HandOver(to) => assert!(configuration.voters.contains_key(&to)),
        RolloutStep::Done | RolloutStep::Wait { .. } => {}
    }
    let _ = (stranded(&configuration, &workload), is_majority_on_one_node(&configuration, &pods));
    let new = NewMember {
        id: NodeId(u64::from(input.below(10))),
        name: format!("kv-{}", input.below(10)),
        peer_addr: None,
        stays_learner: input.is_set(),
    };
    let silent: BTreeMap<_, _> =
        members.iter().map(|id| (*id, Duration::from_millis(input.number() % 100_000_000))).collect();
    let election_timeout = Duration::from_millis(300);
    let view = ClusterView {
        own,
        configuration: &configuration,
        silent: &silent,
        election_timeout,
        replace_after: 10 * election_timeout,
        not_admitted: None,
    };
    if let JoinStep::Change(change) = on_join(&view, &new) {
        assert!(!change.add.iter().any(|added| configuration.removed.contains_key(&added.id)));
        assert!(change.add.is_empty() || members.len() < MEMBERS_MAX);
        assert!(!change.remove.contains(&own), "a leader does not replace itself");
    }
}

/// Inputs to begin with.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let three: Vec<u8> = (1..=3).flat_map(|id| [id, id - 1, 1, 7]).collect();
    let decision = [&[1, 3][..], &three, &[2, 0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 3], &[1; 24]].concat();
    let member = |id: u64| (NodeId(id), Member { name: format!("n{id}"), ..Member::default() });
    let configuration = Configuration {
        voters: (1..=3).map(member).collect(),
        learners: BTreeMap::from([member(4)]),
        removed: BTreeMap::from([(NodeId(5), LogIndex(6))]),
        ..Configuration::default()
    };
    vec![decision, [&[0][..], &configuration.encode()].concat()]
}
