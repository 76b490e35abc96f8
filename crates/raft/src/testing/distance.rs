//! Requests over long links: none waits for a round trip that is not its own.

use std::time::Duration;

use kuberaft_types::internal::Random;

use super::clients::TestRequest;
use super::cluster::{InitialNode, TestCluster};
use super::parse;
use crate::paper::role::Role;
use crate::types::{FeatureLevel, Instant, NodeId, RequestId};
use crate::{Event, HardState, Settings};

const ONE_WAY: Duration = Duration::from_millis(20);
/// What the manual allows for batching, at each member that a request passes.
const HOLD: Duration = Duration::from_millis(1);
const TICK: Duration = Duration::from_micros(100);
/// Far beyond the end of a run, so that a request ends only by being served.
const TIMEOUT: Duration = Duration::from_mins(1);

fn cluster_of(voters: u64, seed: u64) -> TestCluster {
    let settings = Settings { follower_commit_level: Some(FeatureLevel(0)), ..Settings::default() };
    let mut cluster = TestCluster::new(settings, seed, false);
    let ids: Vec<NodeId> = (1..=voters).map(NodeId).collect();
    for id in &ids {
        let voters = Some(parse::configuration(&ids));
        cluster.found(InitialNode {
            id: *id,
            voters,
            hard_state: HardState::default(),
            log: Vec::new(),
            applied: 0,
        });
    }
    cluster.advance_slowly(Duration::from_secs(3), ONE_WAY);
    cluster
}

#[derive(Clone, Copy, Debug)]
struct Case {
    voters: u64,
    is_write: bool,
    at_leader: bool,
    round_trips: u32,
}

/// Returns the longest that a request takes, when `per_thousand` ticks bring one.
fn slowest(case: Case, per_thousand: u32) -> Duration {
    let seed = u64::from(per_thousand);
    let mut cluster = cluster_of(case.voters, seed);
    let leader = cluster.leader().unwrap();
    let member = *cluster.nodes.keys().find(|id| (**id == leader) == case.at_leader).unwrap();
    let mut random = Random::from_seed(seed);
    let mut waiting: Vec<(TestRequest, Instant)> = Vec::new();
    let mut slowest = Duration::ZERO;
    for tick in 0..5_000 {
        if tick < 3_000 && random.chance(per_thousand) {
            let request = if case.is_write {
                TestRequest::Write(cluster.propose(member, vec![format!("k={tick}").into()], TIMEOUT)[0])
            } else {
                TestRequest::Read(cluster.read(member, 1, TIMEOUT)[0])
            };
            waiting.push((request, cluster.now));
        }
        cluster.advance_slowly(TICK, ONE_WAY);
        for (_, began) in waiting.extract_if(.., |(request, _)| cluster.clients.is_answered(*request)) {
            slowest = slowest.max(cluster.now.since(began));
        }
    }
    assert_eq!(cluster.violation, None);
    assert_eq!(cluster.leader(), Some(leader));
    assert!(waiting.is_empty(), "{case:?}: {waiting:?}");
    slowest
}

fn check(case: Case) {
    let least = ONE_WAY * 2 * case.round_trips;
    for per_thousand in [10, 50, 300] {
        let took = slowest(case, per_thousand);
        assert!(
            (least..=least + HOLD * case.round_trips).contains(&took),
            "{case:?}, {per_thousand}: {took:?}"
        );
    }
}

#[test]
fn no_write_waits_for_the_commit_of_another() {
    check(Case { voters: 3, is_write: true, at_leader: true, round_trips: 1 });
    check(Case { voters: 3, is_write: true, at_leader: false, round_trips: 1 });
    check(Case { voters: 5, is_write: true, at_leader: false, round_trips: 2 });
}

#[test]
fn no_read_waits_for_the_round_of_another() {
    check(Case { voters: 3, is_write: false, at_leader: true, round_trips: 1 });
    check(Case { voters: 3, is_write: false, at_leader: false, round_trips: 1 });
    check(Case { voters: 5, is_write: false, at_leader: false, round_trips: 2 });
}

#[test]
fn a_message_that_takes_seconds_is_no_silence_while_its_bytes_arrive() {
    let mut cluster = cluster_of(3, 1);
    let leader = cluster.leader().unwrap();
    let term = cluster.raft(leader).unwrap().node.hard_state.term;
    let followers: Vec<NodeId> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    cluster.cuts.extend(followers.iter().map(|follower| (leader, *follower)));
    for _ in 0..30 {
        cluster.advance_slowly(Duration::from_millis(100), ONE_WAY);
        for follower in &followers {
            cluster.note_receiving(*follower, leader);
        }
    }
    assert_eq!(cluster.leader(), Some(leader));
    assert!(cluster.nodes.keys().all(|id| cluster.raft(*id).unwrap().node.hard_state.term == term));

    cluster.advance_slowly(Duration::from_secs(3), ONE_WAY);
    assert!(followers.contains(&cluster.leader().unwrap()));
    assert_eq!(cluster.violation, None);
}

#[test]
fn next_to_each_other_requests_share_a_response_that_is_late_but_not_one_that_stays_away() {
    let mut cluster = cluster_of(3, 1);
    cluster.advance(Duration::from_secs(1), true);
    let leader = cluster.leader().unwrap();
    cluster.timeout(leader);
    cluster.stabilize();
    let round = |cluster: &TestCluster| {
        let Role::Leader(leader) = &cluster.raft(leader).unwrap().role else { panic!("it leads") };
        (leader.round, leader.batches.len())
    };
    let (first_round, _) = round(&cluster);
    for write in 0..4 {
        cluster.propose(leader, vec![format!("k={write}").into()], TIMEOUT);
        cluster.read(leader, 1, TIMEOUT);
        cluster.advance(HOLD, false);
    }
    assert_eq!(round(&cluster), (first_round + 1, 2));
    cluster.advance(HOLD * 2, false);
    assert_eq!(round(&cluster), (first_round + 2, 3));
}

#[test]
fn a_transfer_that_gets_nowhere_holds_writes_up_for_seconds_however_long_the_timeout_has_grown() {
    let mut cluster = cluster_of(3, 1);
    let leader = cluster.leader().unwrap();
    let target = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    let node = &mut cluster.nodes.get_mut(&leader).unwrap().raft.as_mut().unwrap().node;
    node.settings.election_timeout = Duration::from_secs(1);
    node.follow_timeout(10_000);
    cluster.cuts.insert((leader, target));
    let deadline = cluster.now.after(TIMEOUT);
    cluster.step(leader, Event::TransferLeadership { request: RequestId(1), to: Some(target), deadline });
    let Role::Leader(leading) = &cluster.raft(leader).unwrap().role else { panic!("it leads") };
    assert_eq!(leading.transfer.as_ref().unwrap().deadline.since(cluster.now), Duration::from_secs(3));
}
