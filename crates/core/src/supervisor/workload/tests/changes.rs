//! Staged rollouts, and changes that could strand a member.

use super::*;
use crate::health::Condition;

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

impl Release {
    /// Returns three members, of which the last has just got the newest template.
    fn with_canary() -> Self {
        let mut release = Self::new(3, 3);
        release.outdate(&[0, 1]);
        release.view.pods[2].created_s = 100;
        release
    }

    fn notice(&mut self, id: u64, codes: &[FindingCode]) {
        let noticed = codes.iter().map(|code| Condition::new(*code, "")).collect();
        self.hear(id, Vitals::default(), MemberConditions { noticed, ..MemberConditions::default() });
    }
}

#[test]
fn no_other_pod_gets_a_template_before_the_first_has_been_ready_for_long_enough() {
    for silent in [&[][..], &[1]] {
        let mut release = Release::with_canary();
        release.silence(silent);
        release.view.staging.min_ready = seconds(90);
        release.view.pods[2].ready_for = seconds(89);
        assert!(release.step(0).contains("kv-2 has been ready for 90 s"));
        release.view.pods[2].ready_for = seconds(90);
        assert_eq!(release.step(1), "replace kv-1");
    }
}

#[test]
fn a_pod_that_has_restarted_must_outlast_its_previous_run() {
    for (last_run, running_for, goes_on) in
        [(60, 119, false), (60, 120, true), (1, 29, false), (500, 600, true), (600, 5, true)]
    {
        let mut release = Release::with_canary();
        release.view.pods[2].restarts =
            Some(Restarts { exits: 1, last_run: seconds(last_run), running_for: seconds(running_for) });
        assert_eq!(release.step(0) == "replace kv-1", goes_on, "{running_for} s after a run of {last_run} s");
    }
}

#[test]
fn a_partition_holds_the_rollout_and_the_finalization_but_no_scale_down() {
    let mut release = Release::new(5, 5);
    release.view.staging.partition = 4;
    release.outdate(&[0, 1, 2, 3, 4]);
    assert_eq!(release.step(0), "replace kv-4");
    release.view.pods[4].pod.revision = "new".into();
    release.silence(&[3]);
    assert!(release.step(1).contains("held at partition 4"));
    assert!(release.look(2).is_rolling_out);
    release.view.workload.replicas = 3;
    assert_eq!(release.step(3), "remove 2");
}

#[test]
fn a_partition_holds_no_pod_that_stays_down_unless_the_canary_is_down_too() {
    for (is_canary_ready, step) in
        [(true, "replace kv-1"), (false, "kv-4 of the newest revision is not ready")]
    {
        let mut release = Release::new(5, 5);
        release.view.staging.partition = 4;
        release.outdate(&[0, 1, 2, 3]);
        release.silence(if is_canary_ready { &[1] } else { &[1, 4] });
        assert!(release.step(0).contains("held at partition 4"), "it may be about to start");
        assert!(release.step(30).starts_with(step), "{is_canary_ready}");
    }
}

#[test]
fn a_broken_pod_below_the_partition_is_replaced_before_a_canary_that_would_wait_for_it() {
    let mut release = Release::new(3, 3);
    release.view.staging.partition = 2;
    release.outdate(&[0, 1, 2]);
    release.silence(&[1]);
    assert_eq!([release.step(0), release.step(30)], ["kv-1 is not caught up", "replace kv-1"]);
}

#[test]
fn a_partition_holds_no_pod_that_cannot_join() {
    let mut release = Release::new(2, 3);
    release.view.pods = Release::new(3, 3).view.pods;
    release.view.staging.partition = 3;
    release.outdate(&[2]);
    (release.view.pods[2].pod.is_ready, release.view.pods[2].process) = (false, MemberProcess::Started);
    assert!(release.step(0).contains("held at partition 3"));
    assert_eq!(release.step(30), "replace kv-2");
}

#[test]
fn a_rollback_waits_for_neither_the_partition_nor_the_time() {
    let mut release = Release::with_canary();
    release.view.staging = Staging { min_ready: seconds(90), partition: 3 };
    release.view.workload.update_revision = "old".into();
    assert_eq!(release.step(0), "replace kv-2");
}

#[test]
fn a_template_whose_quota_is_below_the_data_reaches_one_pod() {
    let mut release = Release::with_canary();
    release.notice(2, &[FindingCode::QuotaTooSmall]);
    assert!(release.step(0).contains("exceeds a quota that kv-2 has"));
    assert_eq!(choose_successor(&release.replica, &release.state), Some(NodeId(1)));
    release.notice(2, &[]);
    assert_eq!(release.step(1), "replace kv-1");
}

#[test]
fn a_ready_pod_vouches_for_its_template_only_once_its_findings_are_known() {
    let mut release = Release::with_canary();
    release.hear(
        2,
        Vitals::default(),
        MemberConditions { is_provisional: true, ..MemberConditions::default() },
    );
    assert!(release.step(0).contains("kv-2 of the newest revision has not reported on its data"));
    release.notice(2, &[]);
    assert_eq!(release.step(1), "replace kv-1");
}

#[test]
fn the_advice_names_the_setting_that_cuts_a_pod_off() {
    let mut release = Release::with_canary();
    release.silence(&[2]);
    release.view.pods[2].process = MemberProcess::Started;
    // Behind a network policy, a closed port looks like a dead node.
    release.state.members.insert(NodeId(2), MemberNews::Silent(None));
    for (at, port) in [(0, "7000"), (2, "7100")] {
        release.view.pods[at].peering.insert("ports.peer", port.into());
    }
    let advice = release.advice("kv-2");
    assert!(advice.contains("another ports.peer") && advice.contains("--replicas=0"), "{advice}");
}

#[test]
fn a_leader_whose_pod_is_out_of_the_services_hands_over_to_a_ready_one() {
    let mut release = Release::new(3, 3);
    for at in [0, 1] {
        release.view.pods[at].pod.is_ready = false;
    }
    assert_eq!(release.step(0), "Settled");
    assert_eq!(release.look(15).step, ReleaseStep::HandOver(NodeId(2)));
    release.state.remedies.ailing.insert(NodeId(2));
    assert_eq!(release.step(16), "Settled", "it would hand back");
}

#[test]
fn a_leader_that_is_denied_says_so_and_hands_over_only_to_one_that_is_not() {
    let mut release = Release::new(3, 3);
    let denied = |release: &mut Release, second| {
        let course = release.steering.decide_denied(at(second), &release.replica, &release.state);
        (course.denied.is_some(), course.step)
    };
    assert_eq!(denied(&mut release, 0), (false, ReleaseStep::Settled));
    assert_eq!(denied(&mut release, 15), (true, ReleaseStep::Settled));
    for id in [1, 2] {
        release.notice(id, &[FindingCode::KubernetesDenied]);
    }
    assert_eq!(denied(&mut release, 30), (true, ReleaseStep::Settled));
    release.notice(2, &[]);
    assert_eq!(denied(&mut release, 31), (true, ReleaseStep::HandOver(NodeId(2))));
}

#[test]
fn a_rollout_hands_over_to_no_member_that_would_hand_back() {
    let mut release = Release::new(3, 3);
    release.outdate(&[0]);
    release.notice(1, &[FindingCode::KubernetesDenied]);
    assert_eq!(release.look(0).step, ReleaseStep::HandOver(NodeId(2)));
    release.notice(2, &[FindingCode::KubernetesDenied]);
    assert!(release.step(1).contains("denies access to kv-1 of the newest revision"));
}

#[test]
fn a_surplus_leader_hands_over_to_no_member_that_would_hand_back() {
    let mut release = Release::new(3, 2);
    // So the leader, kv-0, is the surplus one.
    release.view.workload.first_ordinal = 1;
    release.notice(1, &[FindingCode::KubernetesDenied]);
    assert_eq!(release.look(0).step, ReleaseStep::HandOver(NodeId(2)));
    release.notice(2, &[FindingCode::KubernetesDenied]);
    assert!(release.step(1).contains("denies access to the remaining voters"));
}

#[test]
fn a_template_is_tried_before_a_scale_down_to_two_and_its_failure_costs_no_quorum() {
    let mut release = Release::new(3, 2);
    release.outdate(&[0, 1, 2]);
    assert_eq!(release.step(0), "replace kv-1");
    release.view.pods[1].pod.revision = "new".into();
    assert_eq!(release.step(1), "remove 1");
    release.silence(&[1]);
    for (left, step) in [(101, "waiting to scale down"), (100, "remove 2")] {
        release.view.pods[2].grace = Some(GracePeriod { length: seconds(300), left: seconds(left) });
        assert!(release.step(2).starts_with(step), "with {left} s left");
    }
}

#[test]
fn a_rollout_without_volumes_needs_three_voters() {
    for (voters, step) in
        [(1, "kv-0 has no persistent volume"), (2, "kv-1 has no persistent volume"), (3, "replace kv-2")]
    {
        let mut release = Release::new(voters.into(), voters);
        release.view.is_ephemeral = true;
        release.outdate(&[release.view.pods.len() - 1]);
        assert!(release.step(0).starts_with(step), "{voters} voters");
    }
}

#[test]
fn every_occasion_prefers_a_healthy_member_then_a_sick_one_then_a_low_disk() {
    let stop =
        |release: &mut Release| choose_successor(&release.replica, &release.state).map(ReleaseStep::HandOver);
    let roll = |release: &mut Release| {
        release.outdate(&[0]);
        Some(release.look(0).step)
    };
    let shrink = |release: &mut Release| {
        (release.view.workload.first_ordinal, release.view.workload.replicas) = (1, 3);
        Some(release.look(0).step)
    };
    for occasion in [stop, roll, shrink] {
        let mut release = Release::new(4, 4);
        release.notice(3, &[FindingCode::DiskLow]);
        release.state.remedies.ailing.insert(NodeId(2));
        assert_eq!(occasion(&mut release), Some(ReleaseStep::HandOver(NodeId(1))));
        release.notice(1, &[FindingCode::DiskLow]);
        assert_eq!(occasion(&mut release), Some(ReleaseStep::HandOver(NodeId(2))));
    }
}

#[test]
fn only_a_member_that_stays_healthy_gets_the_leadership_for_its_zone() {
    let mut release = Release::new(3, 3);
    release.view.leader_zone = Some("near".into());
    release.view.zones = [("kv-1".into(), "near".into()), ("kv-2".into(), "near".into())].into();
    release.state.remedies.allows_zone_transfer = true;
    let mut look = |second, ailing: &[u64], has_paused| {
        release.state.remedies.ailing = ailing.iter().copied().map(NodeId).collect();
        release.state.remedies.allows_zone_transfer = has_paused;
        release.look(second).step
    };
    for (second, ailing) in [(0, &[1][..]), (20, &[2]), (30, &[]), (49, &[])] {
        assert_eq!(look(second, ailing, true), ReleaseStep::Settled);
    }
    assert_eq!(look(50, &[], false), ReleaseStep::Settled, "the shared pause is not over");
    assert_eq!(look(51, &[], true), ReleaseStep::MoveToZone(NodeId(1)));
}
