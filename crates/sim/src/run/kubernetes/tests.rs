//! Seeds on Kubernetes, the overlaps that the run was made for, and the old rules that it must find.

use super::Operation::{
    Canary, DeleteAllPods, DeletePod, Drain, ExpectLeader, FillDisk, ForcePod, NewAccount, Partition,
    PowerOff, PreferZone, Quota, ReplaceVolume, Rollback, Scale, SlowDisk, StopApiServer, StopKubelet,
    Upgrade,
};
use super::*;
use crate::kubernetes::TemplateFlaw;
use crate::stream::Stream;
use crate::tests::plan;

const BROKEN: Operation = Upgrade { flaw: Some(TemplateFlaw::MissingImage), replicas: None };

/// Installs so many replicas on local volumes, and returns what the operator has had to do on the Events' advice. Each operation has
/// its second.
fn remedies(replicas: usize, operations: &[(u64, Operation)]) -> Vec<&'static str> {
    remedies_with(|kubernetes| kubernetes.replicas = replicas, operations)
}

fn remedies_with(shape: impl Fn(&mut ControlPlane), operations: &[(u64, Operation)]) -> Vec<&'static str> {
    let mut all = RepairCounts::new();
    for seed in 0..4 {
        let mut kubernetes = ControlPlane::new(Stream::ControlPlane.of(seed));
        kubernetes.grace = Duration::from_mins(5);
        kubernetes.has_local_volumes = true;
        kubernetes.staging.min_ready = Duration::ZERO;
        shape(&mut kubernetes);
        // After the slowest start.
        let agenda =
            operations.iter().map(|(second, operation)| (Instant((20 + second) * 1_000_000), *operation));
        let (outcome, counts) = run_release(&plan(seed), false, kubernetes, |_| agenda.collect());
        assert_eq!(outcome.failure, None, "seed {seed}");
        all.extend(counts);
    }
    all.into_keys().filter(|what| *what != "verification").collect()
}

#[test]
fn a_scale_down_to_the_pod_whose_volume_is_being_replaced_finishes() {
    assert_eq!(remedies(3, &[(0, ReplaceVolume(0, Some(0))), (1, Scale(1))]), ["volume replaced"]);
    assert_eq!(
        remedies(3, &[(0, ReplaceVolume(0, None)), (1, Scale(1))]),
        ["pod deleted", "volume replaced"]
    );
}

#[test]
fn a_rollback_to_fewer_replicas_replaces_the_broken_pod_first() {
    // The restart gives the first pod the broken template, whoever leads.
    let operations = [(0, Scale(3)), (30, DeletePod(0)), (31, BROKEN), (60, Rollback(1))];
    assert_eq!(remedies(1, &operations), [""; 0]);
}

#[test]
fn the_job_of_an_upgrade_replaces_the_broken_pod_that_a_surplus_one_waits_for() {
    let operations = [(0, BROKEN), (0, DeletePod(0)), (20, Upgrade { flaw: None, replicas: Some(1) })];
    assert_eq!(remedies(2, &operations), [""; 0]);
}

#[test]
fn surplus_pods_wait_through_an_outage_of_the_api_server_and_serve_meanwhile() {
    assert_eq!(remedies(3, &[(0, Drain(0, 40)), (8, Scale(1)), (12, StopApiServer(10))]), [""; 0]);
}

#[test]
fn the_events_restore_the_member_of_a_dead_node_and_replace_only_a_local_volume() {
    assert_eq!(remedies(3, &[(0, PowerOff(1, None))]), ["claim deleted", "pod freed"]);
    let network =
        |kubernetes: &mut ControlPlane| (kubernetes.replicas, kubernetes.has_local_volumes) = (3, false);
    assert_eq!(remedies_with(network, &[(0, PowerOff(1, None))]), ["pod freed"]);
    assert_eq!(remedies_with(network, &[(0, PowerOff(0, None)), (0, PowerOff(1, None))]), ["pod freed"]);
}

#[test]
fn an_event_names_the_pods_that_a_quota_keeps_away() {
    assert_eq!(remedies(3, &[(0, Quota), (1, Scale(5))]), ["quota raised"]);
}

#[test]
fn members_that_all_stop_do_not_pass_the_leadership_round() {
    // The oracle counts the elections.
    for replicas in [2, 3, 5] {
        assert_eq!(remedies(replicas, &[(0, DeleteAllPods)]), [""; 0]);
        assert_eq!(remedies(replicas, &[(0, Scale(0))]), [""; 0]);
    }
}

#[test]
fn a_template_that_crashes_late_reaches_one_pod_if_the_rollout_is_staged() {
    let crashing = Upgrade { flaw: Some(TemplateFlaw::CrashesAfter(60)), replicas: None };
    let slow = |kubernetes: &mut ControlPlane| {
        kubernetes.replicas = 3;
        kubernetes.staging.min_ready = Duration::from_secs(70);
    };
    // The oracle checks each eviction.
    assert_eq!(remedies_with(slow, &[(0, crashing), (150, Rollback(1))]), [""; 0]);
    assert_eq!(remedies(3, &[(0, Partition(2, 100)), (3, crashing), (80, Rollback(1))]), [""; 0]);
}

#[test]
fn a_corrected_canary_ends_the_outage_although_the_partition_stays() {
    let corrected = Upgrade { flaw: None, replicas: None };
    let operations = [(0, Canary(2, Some(TemplateFlaw::MissingImage))), (20, DeleteAllPods), (40, corrected)];
    for replicas in [3, 5] {
        assert_eq!(remedies(replicas, &operations), [""; 0]);
    }
}

#[test]
fn a_process_whose_pod_is_gone_makes_way_although_the_quorum_needs_it() {
    // Its grace period is far longer than the oracle's patience.
    assert_eq!(remedies(3, &[(0, PowerOff(1, None)), (3, ForcePod(2, 5))]), ["claim deleted", "pod freed"]);
    assert_eq!(remedies(2, &[(0, ForcePod(1, 5))]), [""; 0]);
}

#[test]
fn a_new_service_account_rolls_out_although_the_old_one_loses_its_role() {
    assert_eq!(remedies(3, &[(0, NewAccount)]), [""; 0]);
}

#[test]
fn a_leader_whose_kubelet_stops_hands_over() {
    for pod in 0..3 {
        assert_eq!(remedies(3, &[(0, StopKubelet(pod, 60))]), [""; 0]);
    }
}

#[test]
fn a_rollback_to_the_first_revision_repairs_two_replicas() {
    // The last operation only keeps the operator from helping.
    let shrinking = Upgrade { flaw: Some(TemplateFlaw::MissingImage), replicas: Some(2) };
    for (replicas, upgrade) in [(2, BROKEN), (3, shrinking)] {
        assert_eq!(remedies(replicas, &[(0, upgrade), (50, Rollback(1)), (100, Quota)]), [""; 0]);
    }
}

/// Gives each of the first `pods` a slow disk, and in other runs a full one, before `operation` makes the leader hand over.
fn hand_over_beside_unwell(replicas: usize, pods: usize, operation: Operation) {
    let shape = |kubernetes: &mut ControlPlane| {
        kubernetes.replicas = replicas;
        // So a replaced member has been diagnosed again before the next step.
        kubernetes.staging.min_ready = Duration::from_secs(40);
    };
    for pod in 0..pods {
        for trouble in [SlowDisk(pod, 240), FillDisk(pod, 240)] {
            // The first pod founds the cluster. Its restart lets another one lead.
            assert_eq!(remedies_with(shape, &[(0, DeletePod(0)), (20, trouble), (80, operation)]), [""; 0]);
        }
    }
}

#[test]
fn a_rollout_hands_over_to_a_healthy_member() {
    hand_over_beside_unwell(3, 3, Upgrade { flaw: None, replicas: None });
}

#[test]
fn a_scale_down_hands_over_to_a_healthy_member() {
    hand_over_beside_unwell(5, 3, Scale(3));
}

#[test]
fn the_preferred_zone_gets_the_leadership_once_its_member_is_well() {
    for trouble in [SlowDisk(2, 150), FillDisk(2, 150)] {
        let operations =
            [(0, trouble), (30, PreferZone(2)), (140, ExpectLeader(2, false)), (600, ExpectLeader(2, true))];
        assert_eq!(remedies(3, &operations), [""; 0]);
    }
}

#[test]
fn fixed_seeds_reach_their_wishes() {
    // In the first large one, a deleted pod that the quorum needs must not hold up a corrected template. In the second, a partition
    // has the leader of two replaced first.
    for seed in (0..24).chain([9_201_971, 1_373_432_866]) {
        assert_eq!(run_kubernetes(&plan(seed), false).0.failure, None, "seed {seed}");
    }
    assert_eq!(run_kubernetes(&plan(1), false).0.hash, run_kubernetes(&plan(1), true).0.hash);
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_old_rules_are_caught() {
    let rules = ["the data stays", oracle::WISHES, "no step costs the quorum", "the Service has an endpoint"];
    for (bug, rule) in PLANTS.into_iter().zip(rules) {
        let plans =
            (0..2_000).map(|seed| RunPlan { planted: kuberaft_plant::Planted::new(bug), ..plan(seed) });
        let mut failures = plans.filter_map(|plan| crate::run::run(&plan, false).failure);
        assert!(failures.any(|failure| failure.rule == rule), "{bug:?}");
    }
}
