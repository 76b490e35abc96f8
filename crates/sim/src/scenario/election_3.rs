//! Heartbeats keep the leader.

use kuberaft_raft::{Message, Observation, RoleName, Signal};
use kuberaft_types::{Instant, Term};

use super::Scenario;
use super::narrator::{Beats, name};
use super::stage::{Details, NODES, Stage, StoryResult};
use crate::trace::Happening;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "election-3",
    title: "Heartbeats",
    about: "A leader sends its followers empty AppendEntries messages at a fixed interval. Each of these heartbeats \
            resets the follower's election timer. When they stop, a timer expires and an election begins. See \
            section 5.2 of the Raft paper.",
    play,
};

fn play(stage: &mut Stage) -> StoryResult {
    stage.details = Details::Logs;
    let leader = stage.begin_led()?;
    let term = stage.term(leader);
    two_rounds(stage)?;
    many_timeouts(stage, leader, term)?;
    cut_heartbeats(stage, leader, term)
}

fn two_rounds(stage: &mut Stage) -> StoryResult {
    stage.section("Heartbeats");
    let before = stage.narrator.beats;
    stage.narrator.tells_heartbeats = true;
    stage.run_for(65);
    // The second round is only counted: it would be told in the same words.
    stage.narrator.tells_heartbeats = false;
    stage.run_for(65);
    let Beats { sent, arrived, .. } = since(stage.narrator.beats, before);
    let found = format!("{sent} sent, {arrived} arrived");
    stage.check("each follower gets a heartbeat every 60 ms", arrived >= 4, &found)
}

fn since(now: Beats, before: Beats) -> Beats {
    Beats {
        sent: now.sent - before.sent,
        arrived: now.arrived - before.arrived,
        answered: now.answered - before.answered,
    }
}

/// When a node last heard the leader, and the longest time it heard nothing, from `mark` on.
fn silence(stage: &Stage, mark: usize, node: usize) -> (Instant, u128) {
    let mut heard = stage.past.get(mark).map_or(stage.cluster.now(), |(at, _)| *at);
    let mut longest = 0;
    for (at, happening) in &stage.past[mark..] {
        if let Happening::Delivered { to, message: Message::Signal(Signal::Append(_)), .. } = happening
            && *to == node
        {
            longest = longest.max(at.since(heard).as_millis());
            heard = *at;
        }
    }
    (heard, longest)
}

fn many_timeouts(stage: &mut Stage, leader: usize, term: Term) -> StoryResult {
    stage.section("Ten election timeouts later");
    let (mark, before) = (stage.past.len(), stage.narrator.beats);
    stage.run_for(6000);
    let Beats { sent, arrived, answered } = since(stage.narrator.beats, before);
    let text = format!(
        "in six seconds {} sends {sent} heartbeats ({arrived} arrive, {answered} are acknowledged)",
        name(leader)
    );
    stage.summarize(text);
    for node in (0..NODES).filter(|node| *node != leader) {
        let (_, longest) = silence(stage, mark, node);
        let expected = format!("{} never waits 300 ms, the shortest election timeout", name(node));
        stage.check(&expected, longest < 300, &format!("it waited {longest} ms at most"))?;
    }
    let now = stage.term(leader);
    let stays = stage.role(leader) == Some(RoleName::Leader)
        && stage.terms() == vec![term; NODES]
        && stage.count(mark, stood) == 0;
    let found = format!("{} in term {now}, {} started an election", name(leader), stage.count(mark, stood));
    stage.check("the leader and its term are unchanged", stays, &found)
}

fn stood(happening: &Happening) -> bool {
    matches!(happening, Happening::Observed { observation: Observation::RoleChanged { role, .. }, .. }
        if matches!(role, RoleName::PreCandidate | RoleName::Candidate))
}

fn cut_heartbeats(stage: &mut Stage, leader: usize, term: Term) -> StoryResult {
    stage.section("The heartbeats stop");
    let what = format!("the outgoing links of {} are cut", name(leader));
    stage.act(&what, |cluster| {
        (0..NODES).for_each(|node| cluster.network.set_cut(leader, node, true));
    });
    let mark = stage.past.len();
    let is_replaced =
        |stage: &Stage| stage.cluster.leader().is_some_and(|next| next != leader && stage.term(next) > term);
    stage.run_until(5000, is_replaced);
    let Some(first) = stage.find(mark, stood) else {
        return stage.check("a follower starts an election", false, &stage.cluster.summary());
    };
    let (at, Happening::Observed { node, .. }) = stage.past[first].clone() else { return Ok(()) };
    let waited = at.since(silence(stage, 0, node).0).as_millis();
    let found = format!("{} waited {waited} ms", name(node));
    let expected = "the election timeout is a random time from 300 to 600 ms";
    stage.check(expected, (299..=601).contains(&waited), &found)?;
    let next = stage.cluster.leader().unwrap_or(leader);
    let found = format!("{} leads term {}", name(next), stage.term(next));
    stage.check("a new leader is elected in a higher term", is_replaced(stage), &found)?;
    stage.run_until(1000, |stage| stage.role(leader) == Some(RoleName::Follower));
    let is_follower =
        stage.role(leader) == Some(RoleName::Follower) && stage.term(leader) == stage.term(next);
    let found = format!("{} is {}", name(leader), stage.role(leader).map_or("down", RoleName::as_str));
    stage.check("the old leader can still receive, and follows the new one", is_follower, &found)
}
