//! Runs of the playground: random ones, replays, and the limits.

use super::script::ACTIONS_MAX;
use super::*;
use crate::scenario::SCENARIOS;
use crate::stream::Stream;

fn record(actions: &str, until: u64) -> Recording {
    PlaygroundScript::parse(1, 3, None, actions, until).unwrap().record()
}

fn says(recording: &Recording, part: &str) -> bool {
    recording.events.iter().any(|event| event.text.contains(part))
}

#[test]
fn random_actions_break_nothing_and_the_drawn_logs_agree_once_all_is_restored() {
    let seeds = std::env::var("KUBERAFT_PLAYGROUND_SEEDS").map_or(40, |count| count.parse().unwrap());
    for seed in 1..=seeds {
        let mut random = Stream::Setup.of(seed);
        let scenario = SCENARIOS.get(usize::try_from(seed % 20).unwrap()).map(|scenario| scenario.name);
        let nodes = if scenario.is_some() { 3 } else { random.pick(&[3, 5]) };
        let mut at = 0;
        let mut actions = Vec::new();
        for _ in 0..random.between(1, 85) {
            at += random.pick(&[0, 1, 300, 5_000, 20_000, 60_000, 400_000]);
            let node = random.between(1, nodes);
            let action = match random.pick(&[
                "write", "write", "stop", "start", "start", "expire", "cut", "restore", "restore", "drop",
                "prevote", "shortcut",
            ]) {
                "write" => format!("write.{node}.{}", actions.len()),
                "cut" if random.chance(700) => format!("cut.{node}.{}", node % nodes + 1),
                "drop" => format!("drop.{}", random.below(at / 3_000 + 30)),
                "prevote" => format!("prevote.{}", random.pick(&["on", "off"])),
                "shortcut" => random.pick(&["split", "partition", "heal"]).to_owned(),
                verb => format!("{verb}.{node}"),
            };
            actions.push(format!("{at}.{action}"));
        }
        actions.extend((1..=nodes).map(|node| format!("{at}.start.{node},{at}.restore.{node}")));
        let recording = PlaygroundScript::parse(seed, nodes, scenario, &actions.join(","), at + 10_000_000)
            .unwrap()
            .record();
        assert_eq!(recording.failure, None, "seed {seed}");
        assert!(!says(&recording, "NO majority"), "seed {seed}");
        assert!(recording.messages.iter().all(|message| message.kind != "LeaseQuestion"), "seed {seed}");
        let log = recording.nodes[0].log.last().unwrap();
        for node in &recording.nodes {
            assert_eq!(
                (node.log.last().unwrap(), node.state.last().unwrap().commit),
                (log, log.last().unwrap().0),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn an_action_changes_nothing_before_it() {
    let calm = record("", 700_000);
    let stopped = record("700000.stop.1", 2_000_000);
    assert_eq!(calm.events, stopped.events[..calm.events.len()]);
}

#[test]
fn a_dropped_message_does_not_arrive() {
    let asked = record("1.expire.1", 25_000);
    assert!(says(&asked, "n2 grants n1"));
    let id = asked.messages[0].id.unwrap();
    let dropped = record(&format!("1.expire.1,9.drop.{id},9.drop.{id}"), 25_000);
    assert!(
        says(&dropped, "n3 grants n1") && !says(&dropped, "n2 grants n1") && says(&dropped, "not in flight")
    );
}

fn field<'a>(recording: &'a Recording, kind: &str, name: &str) -> &'a str {
    let message = recording.messages.iter().rfind(|message| message.kind == kind).unwrap();
    &recording.contents[message.content].iter().find(|(known, _)| *known == name).unwrap().1
}

#[test]
fn messages_have_their_fields() {
    let recording = record("1.expire.1,300000.write.1.a", 340_000);
    for (kind, name, value) in [
        ("RequestVote", "term", "2"),
        ("RequestVote", "lastLogIndex", "1"),
        ("VoteGranted", "voteGranted", "true"),
        ("AppendEntries", "prevLogIndex", "2"),
        ("AppendEntries", "entries", "x = a"),
        ("Appended", "matchIndex", "3"),
    ] {
        assert_eq!(field(&recording, kind, name), value, "{name} of {kind}");
    }
}

#[test]
fn votes_and_match_indexes_are_those_that_have_reached_the_node() {
    let unanswered = record("1.cut.1,2.expire.1", 100_000);
    assert_eq!(unanswered.nodes[0].election.last().unwrap().votes, [1]);
    let led = record("1.cut.3,2.expire.1,200000.write.1.a", 290_000);
    let [leader, voter, absent] = [0, 1, 2].map(|node| led.nodes[node].election.last().unwrap());
    assert_eq!(leader.votes, [1, 2]);
    assert_eq!((voter.voted_for, voter.leader), (Some(1), Some(1)));
    assert_eq!((absent.voted_for, absent.leader), (None, None));
    assert_eq!(led.nodes[0].matched.last().unwrap(), &[(2, 3), (3, 0)]);
}

#[test]
fn one_action_splits_the_vote_in_any_state() {
    let pasts = [
        (1, ""),
        (50_000, "1.expire.1,"),
        (1_500_000, ""),
        (1_500_000, "1400000.split,"),
        (1_500_000, "1.expire.1,300000.stop.2,"),
        (3_000_000, "1.expire.1,300000.partition,3000000.heal,"),
        (3_000_000, "1.prevote.off,2.cut.3,3000000.heal,"),
    ];
    for (at, past) in pasts {
        for (seed, nodes) in (1..=4).flat_map(|seed| [(seed, 3), (seed, 5)]) {
            let actions = format!("{past}{at}.split");
            let recording =
                PlaygroundScript::parse(seed, nodes, None, &actions, at + 200_000).unwrap().record();
            let states = recording.nodes.iter().map(|node| node.state.last().unwrap());
            let up: Vec<_> = states.filter(|state| state.role != "down").collect();
            let is_split = up.iter().all(|state| (state.role, state.term) == ("candidate", up[0].term));
            assert!(is_split, "seed {seed}, {nodes} nodes, {actions}");
            assert_eq!(recording.pre_vote.last(), Some(&!past.contains("prevote.off")));
        }
    }
    assert!(says(&record("1.stop.1,1.stop.2,2.split", 10), "needs two running nodes"));
}

#[test]
fn a_partition_leaves_the_leader_in_the_minority_until_all_is_healed() {
    let record = |actions| PlaygroundScript::parse(1, 5, None, actions, 1).unwrap().record();
    let parted = record("1.expire.5,300000.cut.2.3,300001.partition");
    assert!(says(&parted, "you cut n1 and n5 off from n2, n3 and n4"));
    assert_eq!(parted.cuts.last().unwrap().len(), 2 * 2 * 3);
    let healed = record("1.partition,2.stop.4,3.heal");
    assert!(healed.cuts.last().unwrap().is_empty());
    assert_ne!(healed.nodes[3].state.last().unwrap().role, "down");
}

#[test]
fn the_longest_run_is_played_and_a_longer_one_is_refused_without_playing() {
    let writes: Vec<_> = (1..=ACTIONS_MAX).map(|at| format!("{}.write.1.abcdef", at * 290_000)).collect();
    let parse = |actions: &str, until| PlaygroundScript::parse(1, 5, None, actions, until);
    let longest = parse(&writes.join(","), RUN_MICROS_MAX).unwrap().record();
    assert_eq!(longest.until, RUN_MICROS_MAX);
    assert!(serde_json::to_vec(&longest).unwrap().len() < 3 << 19);
    assert!(parse("", RUN_MICROS_MAX + 1).is_err());
    for actions in [
        &"1.stop.1,".repeat(ACTIONS_MAX + 1),
        "30000001.stop.1",
        "2.stop.1,1.stop.2",
        "1.stop.0",
        "1.stop.6",
        "1.cut.1.1",
        "1.write.1.<b>",
        "1.heal.1",
        ",",
    ] {
        assert!(parse(actions, 1).is_err(), "{actions}");
    }
}

#[test]
fn a_rejection_is_narrated_with_the_reason_of_the_core() {
    // n2 has an entry that n3 lacks, but n3 never compares the logs.
    let deposed = record("422448.cut.2,422449.write.2.lone,922450.restore.2", 1_000_000);
    assert!(says(&deposed, "n3 rejects the AppendEntries from n2 because n2 has an older term than 3"));
    assert!(!says(&deposed, "from n2 because it lacks"));
}

#[test]
fn a_leader_and_a_starting_node_are_narrated_as_such() {
    assert!(says(&record("800000.write.3.f", 900_000), "its write is entry 3, which is not committed yet"));
    assert!(says(
        &record("600000.expire.1", 700_000),
        "n2 ignores n1's pre-vote request because it is the leader"
    ));
    assert!(says(&record("600000.stop.1,700000.start.1,700001.expire.1", 800_000), "n1 is still starting"));
}
