//! No majority, no leader: terms rise without `PreVote`, and do not with it.

use kuberaft_raft::{Message, Observation, RoleName, Signal};
use kuberaft_types::Term;

use super::Scenario;
use super::narrator::{name, names};
use super::stage::{Details, NODES, Stage, StoryResult};
use crate::trace::Happening;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "election-1",
    title: "Split votes and PreVote",
    about: "A candidate that gets no majority times out and tries again in the next term. An isolated node therefore \
            returns with a high term and deposes a healthy leader. With PreVote, a node first checks that it could \
            win, and only then raises its term. See section 5.2 of the Raft paper and section 9.6 of the thesis.",
    play,
};

fn play(stage: &mut Stage) -> StoryResult {
    stage.details = Details::Logs;
    split_vote(stage)?;
    cut_off(stage)?;
    come_back(stage)?;
    disturb(stage)?;
    stage.check_rules()?;
    with_pre_vote(stage)?;
    stay_quiet(stage)
}

fn is_vote_request(happening: &Happening, node: usize) -> bool {
    matches!(happening, Happening::Sent { from, message: Message::Signal(Signal::RequestVote(_)), .. }
        if *from == node)
}

fn elections(stage: &Stage, mark: usize, node: usize) -> usize {
    stage.count(mark, |happening| {
        matches!(happening, Happening::Observed { node: at, observation: Observation::ElectionStarted { .. } }
            if *at == node)
    })
}

fn pre_votes(stage: &Stage, mark: usize, node: usize) -> usize {
    let asked = |happening: &Happening| {
        matches!(happening, Happening::Sent { from, message: Message::Signal(Signal::PreVote(_)), .. }
            if *from == node)
    };
    stage.count(mark, asked) / (NODES - 1)
}

/// Checks all nodes in one sentence. `judge` returns whether it holds for a node, and the evidence.
fn check_each_node(
    stage: &mut Stage,
    expected: &str,
    judge: impl Fn(&Stage, usize) -> (bool, String),
) -> StoryResult {
    let (holds, found): (Vec<_>, Vec<_>) = (0..NODES).map(|node| judge(stage, node)).unzip();
    stage.check(expected, !holds.contains(&false), &found.join("; "))
}

fn split_vote(stage: &mut Stage) -> StoryResult {
    stage.begin("Without PreVote: a split vote", |setup| setup.raft.pre_vote = false);
    for node in 0..NODES {
        stage.cluster.hold_elections(node, true);
    }
    stage.run_until(100, |stage| stage.cluster.status(NODES - 1).is_some());
    stage.run_for(5);
    stage.act("all three election timeouts expire at once", |cluster| {
        (0..NODES).for_each(|node| cluster.time_out(node));
    });
    stage.run_for(20);
    let asked = (0..NODES).all(|node| stage.count(0, |happening| is_vote_request(happening, node)) == 2);
    let stood = (0..NODES)
        .all(|node| stage.role(node) == Some(RoleName::Candidate) && stage.term(node) == Term(2))
        && asked;
    let found: Vec<String> = (0..NODES)
        .map(|node| format!("{} {:?}", name(node), stage.narrator.voters(node, Term(2)).len()))
        .collect();
    let expected = "nobody leads, because each candidate has only its own vote";
    stage.check(expected, stood, &format!("votes: {}", found.join(", ")))
}

fn cut_off(stage: &mut Stage) -> StoryResult {
    stage.section("Without PreVote: no majority is reachable");
    let mark = stage.past.len();
    let before = stage.terms();
    stage.act("all links are cut", |cluster| {
        for node in 0..NODES {
            cluster.network.split(|other| other == node);
            cluster.hold_elections(node, false);
        }
    });
    stage.run_for(2500);
    check_each_node(stage, "each failed election raises the term", |stage, node| {
        let (term, count) = (stage.term(node), elections(stage, mark, node));
        let found = format!("{} went from {} to {term} in {count} elections", name(node), before[node]);
        (count >= 3 && term.0 == before[node].0 + count as u64, found)
    })?;
    let leads = (0..NODES).filter(|node| stage.role(*node) == Some(RoleName::Leader)).collect::<Vec<_>>();
    stage.check("nobody leads", leads.is_empty(), &format!("leaders: {}", names(&leads)))
}

fn come_back(stage: &mut Stage) -> StoryResult {
    stage.section("Without PreVote: the network heals");
    let highest = stage.terms().into_iter().max().unwrap_or_default();
    stage.act("all links are restored", |cluster| cluster.network.mend());
    let leader = stage.lead(10_000)?;
    let term = stage.term(leader);
    let found = format!("{} leads term {term}; the highest was {highest}", name(leader));
    stage.check("a majority elects a leader, and the term never falls", term >= highest, &found)
}

/// Cuts off a follower and returns it.
fn cut_follower(stage: &mut Stage, leader: usize, setting: &str) -> usize {
    let alone = (leader + 1) % NODES;
    let what = format!("{setting}, {} is cut off for two seconds", name(alone));
    stage.act(&what, |cluster| cluster.network.split(|node| node == alone));
    stage.run_for(2000);
    alone
}

fn disturb(stage: &mut Stage) -> StoryResult {
    stage.section("Without PreVote: an isolated node returns");
    let leader = stage.lead(1000)?;
    let term = stage.term(leader);
    let alone = cut_follower(stage, leader, "without PreVote");
    let risen = stage.term(alone);
    let found = format!(
        "{} still leads term {}, while {} is at term {risen}",
        name(leader),
        stage.term(leader),
        name(alone)
    );
    let led = stage.role(leader) == Some(RoleName::Leader) && stage.term(leader) == term;
    stage.check("the other two are a majority and keep their leader", led && risen > term.next(), &found)?;
    let mark = stage.past.len();
    stage.act(&format!("{}'s links are restored", name(alone)), |cluster| cluster.network.mend());
    let steps_down = |happening: &Happening| {
        matches!(happening, Happening::Observed { node, observation: Observation::RoleChanged { role, .. } }
            if *node == leader && *role == RoleName::Follower)
    };
    stage.run_until(1000, |stage| stage.find(mark, steps_down).is_some());
    let deposed = stage.find(mark, steps_down).is_some();
    let found = format!("{} is at term {}", name(leader), stage.term(leader));
    stage.check("the higher term deposes a healthy leader", deposed, &found)?;
    let next = stage.lead(10_000)?;
    let found = format!("{} leads term {}", name(next), stage.term(next));
    stage.check("it takes another election to recover", stage.term(next) >= risen, &found)
}

fn with_pre_vote(stage: &mut Stage) -> StoryResult {
    stage.begin("With PreVote: no majority is reachable", |_| ());
    stage.act("a new cluster starts with PreVote, and with all links cut", |cluster| {
        for node in 0..NODES {
            cluster.network.split(|other| other == node);
        }
    });
    stage.run_for(2500);
    check_each_node(stage, "the term stays 1", |stage, node| {
        let (term, count) = (stage.term(node), pre_votes(stage, 0, node));
        let found = format!("{} asked {count} times, and is at term {term}", name(node));
        (count >= 3 && term == Term(1), found)
    })?;
    stage.act("the nodes can reach each other again", |cluster| cluster.network.mend());
    let leader = stage.lead(10_000)?;
    let term = stage.term(leader);
    let found = format!("{} leads term {term}", name(leader));
    // Two that ask at the same moment may split a vote even so.
    stage.check("a leader is elected in a low term", term <= Term(4), &found)
}

fn stay_quiet(stage: &mut Stage) -> StoryResult {
    stage.section("With PreVote: an isolated node returns");
    let leader = stage.lead(1000)?;
    let term = stage.term(leader);
    let mark = stage.past.len();
    let alone = cut_follower(stage, leader, "with PreVote");
    let count = pre_votes(stage, mark, alone);
    let found = format!("{} asked {count} times, and is at term {}", name(alone), stage.term(alone));
    stage.check("its term does not rise", count >= 3 && stage.term(alone) == term, &found)?;
    let mark = stage.past.len();
    stage.act(&format!("{} is reconnected", name(alone)), |cluster| cluster.network.mend());
    let again = stage.lead(2000)?;
    stage.run_for(1000);
    let changes = elections(stage, mark, 0) + elections(stage, mark, 1) + elections(stage, mark, 2);
    let found = format!("{} leads term {}, {changes} elections since", name(again), stage.term(again));
    let same = again == leader && stage.term(leader) == term && changes == 0;
    stage.check("the leader and its term are unchanged", same, &found)
}
