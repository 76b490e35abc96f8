//! Single decisions about a StatefulSet. The simulator tries how they combine.

mod changes;
mod rollout;
mod scaling;

use std::sync::Arc;

use kuberaft_raft::{Configuration, Member, PeerStatus};

use super::*;
use crate::health::{MemberConditions, MemberNews, Vitals};
use crate::membership::{Pod, Workload};

fn at(seconds: u64) -> Instant {
    Instant(seconds * 1_000_000)
}

/// Member `n` is on pod `kv-n`, ready and of the newest template. Member 0 leads.
struct Release {
    steering: Steering,
    view: ReleaseView,
    replica: ReplicaFacts,
    state: MemberState,
    /// A verification that is asked for passes at once.
    verifies: bool,
}

impl Release {
    fn new(voters: u64, replicas: u32) -> Self {
        let member = |id| (NodeId(id), Member { name: format!("kv-{id}"), ..Member::default() });
        let configuration =
            Configuration { voters: (0..voters).map(member).collect(), ..Configuration::default() };
        let pod = |id| {
            let pod = Pod {
                name: format!("kv-{id}"),
                revision: "new".into(),
                is_ready: true,
                node: format!("node-{id}"),
                ..Pod::default()
            };
            PodFacts { pod, process: MemberProcess::Serving, ..PodFacts::default() }
        };
        let workload = Workload {
            name: "kv".into(),
            replicas,
            is_observed: true,
            update_revision: "new".into(),
            volumes: vec!["data".into()],
            ..Workload::default()
        };
        let mut release = Self {
            steering: Steering::default(),
            view: ReleaseView {
                namespace: "ns".into(),
                workload,
                members_max: 9,
                pods: (0..voters).map(pod).collect(),
                ..ReleaseView::default()
            },
            replica: ReplicaFacts {
                leader: Some(NodeId(0)),
                configuration: Arc::new(configuration),
                ..ReplicaFacts::blank(NodeId(0))
            },
            state: MemberState::default(),
            verifies: true,
        };
        release.silence(&[]);
        release
    }

    fn silence(&mut self, silent: &[u64]) {
        let peer = |id: &NodeId| PeerStatus {
            id: *id,
            match_index: LogIndex(id.0),
            next_index: LogIndex(1),
            is_learner: false,
            active: !silent.contains(&id.0),
            caught_up: true,
            silent_for: Duration::ZERO,
            in_flight: (0, 0),
            gets_snapshot: false,
        };
        self.replica.followers = self.replica.configuration.voters.keys().skip(1).map(peer).collect();
        for facts in self
            .view
            .pods
            .iter_mut()
            .filter(|facts| silent.iter().any(|id| facts.pod.name == format!("kv-{id}")))
        {
            facts.pod.is_ready = false;
            facts.process = MemberProcess::Down;
        }
    }

    fn hear(&mut self, id: u64, vitals: Vitals, conditions: MemberConditions) {
        self.state.members.insert(NodeId(id), MemberNews::Heard(Box::new((vitals, conditions))));
    }

    fn outdate(&mut self, pods: &[usize]) {
        for at in pods {
            self.view.pods[*at].pod.revision = "old".into();
        }
    }

    fn look(&mut self, second: u64) -> Course {
        self.steering.should_look(at(second), &self.replica, &self.state);
        let course = self.steering.decide(at(second), &self.view, &self.replica, &self.state);
        match course.step {
            ReleaseStep::Verify { ticket } if self.verifies => {
                self.state.verified.insert(NodeId(0), ticket);
                self.look(second)
            }
            _ => course,
        }
    }

    fn step(&mut self, second: u64) -> String {
        match self.look(second).step {
            ReleaseStep::Remove { change, .. } => format!("remove {}", change.remove.len()),
            ReleaseStep::Replace { pod, .. } => format!("replace {pod}"),
            ReleaseStep::ScaleDownWaits(why)
            | ReleaseStep::RolloutWaits(why)
            | ReleaseStep::RolloutHeld(why) => why,
            ReleaseStep::Verify { .. } => "verify".into(),
            step => format!("{step:?}"),
        }
    }

    /// Returns the advice on a pod whose trouble begins now and lasts.
    fn advice(&mut self, pod: &str) -> String {
        self.steering = Steering::default();
        assert_eq!(self.look(0).stuck, BTreeMap::new());
        self.look(30).stuck[pod].clone()
    }
}

#[test]
fn no_data_is_left_to_a_member_that_may_be_about_to_lose_it() {
    let leaving = |release: &mut Release| {
        let mut vitals = Vitals::default();
        vitals.is_leaving = true;
        release.hear(0, vitals, MemberConditions::default());
    };
    let threats: [fn(&mut Release); 4] = [
        |release| release.view.pods[0].pod.is_terminating = true,
        |release| release.view.pods[0].loses_volume = true,
        |release| drop(release.view.pods.remove(0)),
        leaving,
    ];
    for threat in threats {
        let mut release = Release::new(3, 1);
        assert_eq!(release.step(0), "remove 2");
        threat(&mut release);
        let why = release.step(1);
        assert!(
            why.contains("(kv-0)") && why.contains("`kubectl scale statefulset kv --replicas=3 -n ns`"),
            "{why}"
        );
    }
    // Two of three are a quorum, and hold the data.
    let mut release = Release::new(5, 3);
    release.view.pods[1].loses_volume = true;
    assert_eq!(release.step(0), "remove 2");
}

#[test]
fn a_removal_waits_for_a_verification_and_an_endpoint_while_the_grace_period_allows() {
    let mut release = Release::new(3, 1);
    release.verifies = false;
    release.view.pods[0].pod.is_ready = false;
    assert_eq!([release.step(1), release.step(15), release.step(16)], ["Pause", "Pause", "verify"]);
    release.state.verified.insert(NodeId(0), at(0).0);
    assert_eq!(release.step(17), "verify", "that of another request");
    release.state.verified.insert(NodeId(0), at(1).0);
    assert_eq!(release.step(18), "remove 2");

    release.state.verified.clear();
    for (length, left, step) in
        [(300, 61, "verify"), (300, 60, "remove 2"), (30, 16, "verify"), (30, 15, "remove 2")]
    {
        release.view.pods[2].grace =
            Some(GracePeriod { length: Duration::from_secs(length), left: Duration::from_secs(left) });
        assert_eq!(release.step(19), step, "{left} of {length} s");
    }
}

#[test]
fn a_scale_down_that_waits_for_a_broken_pod_lets_the_rollout_replace_it() {
    let mut release = Release::new(3, 2);
    release.silence(&[1]);
    assert!(release.step(0).starts_with("waiting to scale down to 2"));
    release.outdate(&[0, 1]);
    assert_eq!(release.step(1), "replace kv-1");
}

#[test]
fn a_pod_that_is_down_gets_a_template_only_if_that_is_proven_or_tried_nowhere_else() {
    let mut release = Release::new(5, 5);
    release.silence(&[3, 4]);
    release.outdate(&[3]);
    assert_eq!(release.step(0), "replace kv-3");
    release.outdate(&[0, 1, 2]);
    assert_eq!(release.step(1), "kv-4 of the newest revision is not ready");
}

#[test]
fn a_rollout_evicts_no_pod_whose_data_the_quorum_would_lose() {
    for (voters, step) in [(1, "the claim of kv-0"), (2, "the claim of kv-1"), (3, "replace kv-2")] {
        let mut release = Release::new(voters.into(), voters);
        let last = release.view.pods.len() - 1;
        release.outdate(&[last]);
        release.view.pods[last].loses_volume = true;
        assert!(release.step(0).starts_with(step), "{voters} voters");
    }
}

#[test]
fn damage_holds_back_only_the_eviction_of_a_ready_pod() {
    let mut release = Release::new(3, 3);
    release.outdate(&[0, 1, 2]);
    let noticed = vec![crate::health::Condition::new(crate::health::FindingCode::ValueDamaged, "")];
    release.hear(2, Vitals::default(), MemberConditions { noticed, ..MemberConditions::default() });
    assert_eq!(release.step(0), "kv-2 has damaged data that is not repaired yet");
    release.view.pods[1].pod.is_ready = false;
    assert_eq!(release.step(1), "replace kv-1");
}

#[test]
fn the_pod_of_a_dead_node_is_freed_first_and_its_claim_deleted_only_with_a_quorum() {
    let mut release = Release::new(3, 3);
    release.silence(&[1]);
    release.view.pods[1].is_node_lost = true;
    let advice = release.advice("kv-1");
    assert!(
        advice.contains("`kubectl delete pod kv-1 --force -n ns`") && advice.contains("taint node node-1 "),
        "{advice}"
    );
    assert!(!advice.contains("pvc"), "{advice}");

    release.view.pods[1].is_node_lost = false;
    release.view.pods[1].process = MemberProcess::Started;
    release.state.members.insert(NodeId(1), MemberNews::Silent(None));
    assert_eq!(release.advice("kv-1"), advice, "it was not ready yet when its node died");

    release.view.pods[1].process = MemberProcess::Down;
    release.view.pods[1].pod.node.clear();
    assert!(release.advice("kv-1").contains("`kubectl delete pvc data-kv-1 --wait=false -n ns`"));
    release.view.pods[2].loses_volume = true;
    assert!(release.advice("kv-1").contains("Keep its claim"));
    release.view.pods[2].loses_volume = false;
    release.replica.leader = None;
    assert!(release.advice("kv-1").contains("Keep its claim"));
}

#[test]
fn missing_pods_are_named_with_the_way_out() {
    let mut release = Release::new(3, 5);
    release.outdate(&[1]);
    let advice = release.advice("kv-3");
    assert!(
        advice.contains("kv-3, kv-4") && advice.contains("ResourceQuota") && advice.contains("--replicas=3"),
        "{advice}"
    );
    assert_eq!(release.step(31), format!("kv-3 does not exist yet. {advice}"));
    release.view.pods.remove(2);
    assert!(!release.advice("kv-2").contains("--replicas"), "a lower count does not bring a member back");
}

#[test]
fn a_lower_count_is_blamed_for_a_lack_of_leader_at_once_only_if_it_leaves_no_majority() {
    for (replicas, at_once, later) in [(1, true, true), (2, false, true), (3, false, false)] {
        let mut release = Release::new(3, replicas);
        release.replica.leader = None;
        let blamed = [0, 15].map(|second| {
            release.look(second).too_few_replicas.is_some_and(|why| why.contains("--replicas=3"))
        });
        assert_eq!(blamed, [at_once, later], "{replicas} replicas");
    }
}

/// Returns the first second at which a pod exits, if the API server responds so in each second, and from then on as in the last.
fn exit_of(pod: &str, can_be_spared: bool, fates: &[PodFate]) -> Option<u64> {
    let mut release = Release::new(3, 3);
    release.state.can_be_spared = can_be_spared;
    let mut wait = ExitWait::new(at(0), Duration::from_secs(2), pod, Planted::NONE);
    let mut fates = fates.iter().chain(std::iter::repeat(&fates[fates.len() - 1]));
    (0..300).find(|second| {
        wait.note(at(*second), *fates.next().unwrap());
        wait.may_exit(at(*second), &release.replica, &release.state)
    })
}

#[test]
fn a_stopping_pod_takes_no_answer_for_an_answer() {
    use PodFate::{Stays, Surplus, Unanswered};
    assert_eq!(exit_of("kv-1", false, &[Stays, Unanswered]), Some(2));
    assert_eq!(exit_of("kv-1", true, &[Surplus, Unanswered]), None);
    assert_eq!(exit_of("kv-1", true, &[Surplus, Unanswered, Surplus]), None);
    // Without any answer, only a pod that the quorum may need waits.
    assert_eq!(exit_of("kv-1", false, &[Unanswered]), None);
    assert_eq!(exit_of("kv-1", true, &[Unanswered]), Some(5));
    assert_eq!(exit_of("kv-0", false, &[Unanswered]), Some(2));
}

#[test]
fn a_scale_down_that_is_called_off_ends_no_pod_that_holds_the_last_copies() {
    use PodFate::{LosesData, Stays, Surplus};
    assert_eq!(exit_of("kv-1", false, &[Surplus, LosesData]), None);
    assert_eq!(exit_of("kv-1", true, &[Surplus, LosesData]), Some(5));
    assert_eq!(exit_of("kv-1", false, &[Surplus, Stays]), Some(2));
    assert_eq!(exit_of("kv-1", false, &[LosesData]), Some(2));
}

#[test]
fn a_removal_relies_only_on_members_that_have_responded_since_it_became_due() {
    let mut release = Release::new(3, 2);
    for second in 0..2 {
        std::sync::Arc::make_mut(&mut release.replica.followers)[0].silent_for =
            Duration::from_millis(second * 1000 + 100);
        assert_eq!(release.step(second), "Pause");
    }
    std::sync::Arc::make_mut(&mut release.replica.followers)[0].silent_for = Duration::from_millis(100);
    assert_eq!(release.step(2), "remove 1");
}

#[test]
fn scaling_back_is_advised_only_if_a_quorum_keeps_its_data() {
    let advice = |has_claims: bool, deleted: &[usize]| {
        let mut release = Release::new(3, 1);
        release.view.pods[0].pod.is_terminating = true;
        release.view.workload.volumes.retain(|_| has_claims);
        for at in deleted {
            release.view.pods[*at].loses_volume = true;
        }
        let step = release.look(0).step;
        let ReleaseStep::ScaleDownWaits(why) = step else { panic!("{step:?}") };
        (why.contains("--replicas=3"), why.contains("Do not scale back"))
    };
    assert_eq!(advice(true, &[]), (true, false));
    assert_eq!(advice(true, &[2]), (true, false));
    assert_eq!(advice(true, &[1, 2]), (false, true));
    assert_eq!(advice(false, &[]), (false, true));
}

#[test]
fn only_a_pod_that_has_to_wait_takes_clients_while_it_stops() {
    let release = Release::new(3, 1);
    for (fate, takes_clients) in
        [(PodFate::Surplus, true), (PodFate::Stays, false), (PodFate::Unanswered, false)]
    {
        let mut wait = ExitWait::new(at(0), Duration::from_secs(5), "kv-1", Planted::NONE);
        wait.note(at(0), fate);
        assert_eq!(wait.takes_clients(at(0), &release.replica, &release.state), takes_clients, "{fate:?}");
    }
}

#[test]
fn a_member_that_stops_hands_over_to_the_furthest_that_stays_and_otherwise_keeps_leading() {
    let mut release = Release::new(4, 4);
    release.silence(&[3]);
    let successor = |release: &Release| choose_successor(&release.replica, &release.state).map(|id| id.0);
    assert_eq!(successor(&release), Some(2));
    release.state.remedies.ailing.insert(NodeId(2));
    assert_eq!(successor(&release), Some(1));
    release.state.leaving.insert(NodeId(1));
    assert_eq!(successor(&release), Some(2));
    release.state.leaving.insert(NodeId(2));
    assert_eq!(successor(&release), None);
}

#[test]
fn a_majority_in_one_zone_is_seen() {
    let spread = |voters, zones: &[&str]| {
        let zones =
            zones.iter().enumerate().map(|(id, zone)| (format!("kv-{id}"), (*zone).to_owned())).collect();
        ZoneSpread::of(&Release::new(voters, 3).replica.configuration, &zones)
    };
    assert_eq!(spread(3, &["a", "b", "a"]), ZoneSpread::Crowded("a".into()));
    assert_eq!(spread(3, &["a", "a", "a"]), ZoneSpread::Single("a".into()));
    for (voters, zones) in
        [(3, &["a", "b", "c"][..]), (5, &["a", "a", "b", "b", "c"]), (2, &["a", "a"]), (3, &[])]
    {
        assert_eq!(spread(voters, zones), ZoneSpread::Fine, "{zones:?}");
    }
}
