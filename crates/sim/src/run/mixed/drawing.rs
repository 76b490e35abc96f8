//! Which conditions meet in a seed.

use std::time::Duration;

use kuberaft_raft::internal::ReserveLeft;
use kuberaft_types::internal::Random;

use super::conditions::{Blow, Trouble};
use crate::health::Illness;
use crate::state::Failing;

type Blows = Vec<(Duration, Blow)>;

/// Draws two or three conditions. Most seeds take them from one family, because related ones meet in more ways.
pub(super) fn draw(random: &mut Random, nodes: usize, leader: usize) -> Blows {
    if random.chance(400) {
        return draw_story(random, nodes);
    }
    let family = random.below(6);
    // Each condition takes the next members of this order, so that few fall on the same one.
    let first = if random.chance(300) { leader } else { random.index(nodes) };
    let mut order = (0..nodes).cycle().skip(first);
    let mut blows = Blows::new();
    let mut conditions = random.between(2, 3);
    if let Some((of_one, of_rest)) = draw_pair(random, family) {
        let troubles = std::iter::once(of_one).chain(std::iter::repeat_n(of_rest, nodes - 1));
        for (trouble, node) in troubles.zip(order.by_ref()) {
            blows.push((Duration::from_millis(random.below(3_000)), Blow::At(node, trouble)));
        }
        conditions -= 2;
    }
    for _ in 0..conditions {
        let at = Duration::from_millis(random.below(6_000));
        let family = if family == 5 { random.below(5) } else { family };
        if family == 4 {
            blows.extend(draw_even(random, at, nodes));
            continue;
        }
        let trouble = draw_trouble(random, family);
        let count = if random.chance(450) { random.index(nodes - 1) + 1 } else { 1 };
        let count = if trouble == Trouble::Copied { 1 } else { count };
        let skipped = usize::from(random.chance(200));
        for node in order.by_ref().skip(skipped).take(count) {
            blows.push((at, Blow::At(node, trouble)));
            if trouble == Trouble::Copied {
                // The member restarts, or its disk was really moved.
                let absence =
                    if random.chance(700) { Trouble::Away(random.between(1, 8)) } else { Trouble::Down };
                blows.push((Duration::from_millis(random.below(12_000)), Blow::At(node, absence)));
            }
        }
        if trouble == Trouble::ReplayedValue {
            blows.push((at, Blow::Overwrite));
        }
    }
    blows
}

/// Sometimes draws a trouble for one member and another for all the rest. Then no member is well, and none can be relied on blindly.
fn draw_pair(random: &mut Random, family: u64) -> Option<(Trouble, Trouble)> {
    let (any, other) = (draw_trouble(random, family), draw_trouble(random, family));
    let (of_one, of_rest) = match family {
        0 => (Trouble::Ill(Illness::StalledLog), Trouble::HungRead),
        2 => (random.pick(&[Trouble::Cramped, Trouble::Log]), Trouble::ColdValues { is_known: false }),
        _ => return None,
    };
    let pair = (random.pick(&[of_one, of_one, any]), random.pick(&[of_rest, of_rest, other]));
    random.chance(400).then_some(pair)
}

fn draw_trouble(random: &mut Random, family: u64) -> Trouble {
    let absence = [Trouble::Down, Trouble::CutOff, Trouble::Away(random.between(1, 8))];
    let cold_values = Trouble::ColdValues { is_known: random.chance(300) };
    let read_errors = Trouble::ReadErrors { in_new_files: random.chance(300) };
    let (absence, illness) = (random.pick(&absence), Trouble::Ill(Illness::draw(random)));
    match family {
        0 => random.pick(&[
            absence,
            illness,
            illness,
            Trouble::Ill(Illness::StalledLog),
            Trouble::HungRead,
            Trouble::HungRead,
        ]),
        1 => random.pick(&[
            absence,
            Trouble::ReplayedValue,
            Trouble::ReplayedValue,
            Trouble::State,
            Trouble::Log,
            read_errors,
        ]),
        2 => random.pick(&[
            cold_values,
            cold_values,
            cold_values,
            Trouble::Cramped,
            Trouble::Cramped,
            Trouble::LowDisk(ReserveLeft::Ample),
            Trouble::Log,
        ]),
        _ => random.pick(&[absence, Trouble::Copied, Trouble::Copied, Trouble::Log, Trouble::State, illness]),
    }
}

fn draw_even(random: &mut Random, at: Duration, nodes: usize) -> Blows {
    let node = random.index(nodes);
    match random.below(7) {
        0 | 1 => vec![(at, Blow::At(node, Trouble::LongList))],
        2 => {
            vec![(at, Blow::Everywhere(Illness::SlowCheckpoints { takes_ms: random.between(3_500, 5_000) }))]
        }
        3 => vec![(at, Blow::At(node, Trouble::SteppedClock(random.pick(&[-7_200, -30, 30, 172_800]))))],
        4 => vec![(at, Blow::Compaction)],
        5 => vec![(at, Blow::Reservation)],
        _ => vec![(at, Blow::Grant)],
    }
}

/// Draws a trouble of one kind for most members, and an absence for some. They begin at once or far apart, so that logs drift apart.
fn draw_story(random: &mut Random, nodes: usize) -> Blows {
    let (kind, small_disk) = match random.below(13) {
        12 => (0, Trouble::SmallDiskAndState),
        kind => (kind, Trouble::SmallDisk),
    };
    let times = [0, random.below(2_000), random.between(4_000, 16_000)].map(Duration::from_millis);
    let failing = [Failing::StateWrites, Failing::SnapshotWrites, Failing::RecordWrites, Failing::StateReads];
    let shared = random.pick(&[Failing::StateWrites, Failing::StateReads]);
    let small = random.index(nodes);
    let mut blows = Blows::new();
    for node in 0..nodes {
        let (at, away) = (random.pick(&times), Trouble::Away(random.between(1, 20)));
        let seconds = random.pick(&[3, 12, 60]);
        let absence = random.pick(&[Trouble::Down, Trouble::CutOff, away, away]);
        let (first, second) = match kind {
            0 if node == small => {
                blows.push((Duration::ZERO, Blow::At(node, small_disk)));
                continue;
            }
            0 if random.chance(700) => continue,
            1 | 2 => (Trouble::Upgraded, random.pick(&[Trouble::RolledBack, absence])),
            _ if kind == 0 || random.chance(250) => (absence, absence),
            _ if random.chance(200) => continue,
            3..7 => {
                let left = [ReserveLeft::Ample, ReserveLeft::Thin, ReserveLeft::Thin, ReserveLeft::Spent];
                let illness = Trouble::Ill(Illness::draw(random));
                (
                    Trouble::LowDisk(random.pick(&left)),
                    random.pick(&[Trouble::Roomy, Trouble::State, illness, away]),
                )
            }
            7..10 => (Trouble::Errors(shared, seconds), away),
            _ => (Trouble::Errors(random.pick(&failing), seconds), Trouble::State),
        };
        blows.push((at, Blow::At(node, first)));
        if random.chance(300) {
            blows.push((at + random.pick(&times), Blow::At(node, second)));
        }
    }
    blows
}
