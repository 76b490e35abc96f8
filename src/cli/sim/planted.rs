//! `kuberaft sim --plant all`: how many seeds it takes to catch each bug, and which check does.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Instant;

use kuberaft_sim::hunt::{Hunt, hunt};
use kuberaft_sim::run::{RunFailure, RunPlan};

use super::{CliError, Planted, Sim, command_options, file, print};

/// A bug must be caught within so many seeds from any start.
const SEEDS_MOST: u64 = 2000;
/// Where the hunts start: the first seed of the range, and on from there in steps.
const STARTS: u64 = 5;
const STEP: u64 = 10_000;

/// Hunts for each bug, and for none.
pub(super) fn hunt_all(args: &Sim) -> Result<(), CliError> {
    // A bug may bring a node into a state that it asserts against: one more way to be caught.
    std::panic::set_hook(Box::new(|_| {}));
    let started = Instant::now();
    let mut rows = String::new();
    let mut missed = Vec::new();
    for &plant in kuberaft_plant::Plant::ALL {
        let planted = Planted::new(plant);
        let name = plant.name();
        let plan = |seed| RunPlan { planted, ..args.plan(seed) };
        let hunts: Vec<Hunt> = starts(args).map(|start| hunt(start, SEEDS_MOST, args.jobs(), plan)).collect();
        if hunts.iter().any(|hunt| hunt.failure.is_none()) {
            missed.push(name);
        }
        let row = row(name, plant.describe(), &hunts);
        print::text(&format!("{:>6.0} s  {row}\n", started.elapsed().as_secs_f64()))?;
        let _ = writeln!(rows, "{row}");
    }
    let sound: Vec<Hunt> =
        starts(args).map(|start| hunt(start, SEEDS_MOST, args.jobs(), |seed| args.plan(seed))).collect();
    let verdict = none_planted(args, &sound);
    let printed = print::text(&format!("{:>6.0} s  {verdict}\n", started.elapsed().as_secs_f64()));
    if let Some(path) = &args.write {
        file::write(path, page(args, &rows, &verdict).as_bytes())?;
    }
    if let Some(failure) = sound.into_iter().find_map(|hunt| hunt.failure) {
        return Err(CliError::Failed(format!("{} broken with no bug planted", failure.rule)));
    }
    if missed.is_empty() {
        printed
    } else {
        Err(CliError::Failed(format!("not caught: {}", missed.join(", "))))
    }
}

fn starts(args: &Sim) -> impl Iterator<Item = u64> {
    let first = args.seeds.0;
    (0..STARTS).map(move |start| first + start * STEP)
}

fn row(name: &str, what: &str, hunts: &[Hunt]) -> String {
    let mut rules = BTreeMap::<&str, usize>::new();
    for failure in hunts.iter().filter_map(|hunt| hunt.failure.as_ref()) {
        *rules.entry(&failure.rule).or_default() += 1;
    }
    let mut rules: Vec<(&str, usize)> = rules.into_iter().collect();
    rules.sort_by_key(|(_, times)| std::cmp::Reverse(*times));
    let rules: Vec<String> = rules.iter().map(|(rule, times)| format!("{rule} ({times})")).collect();
    let mut seeds: Vec<u64> =
        hunts.iter().map(|hunt| if hunt.failure.is_some() { hunt.seeds } else { u64::MAX }).collect();
    seeds.sort_unstable();
    let told = |seeds: u64| if seeds == u64::MAX { "not caught".to_owned() } else { seeds.to_string() };
    let (median, most) = (told(seeds[seeds.len() / 2]), told(seeds[seeds.len() - 1]));
    let checks = if rules.is_empty() { "none".to_owned() } else { rules.join(", ") };
    format!("| `{name}` | {what} | {checks} | {median} | {most} |")
}

fn none_planted(args: &Sim, sound: &[Hunt]) -> String {
    let mut verdict =
        format!("With none planted, {SEEDS_MOST} seeds from each of the {STARTS} starts report nothing.");
    for (start, hunt) in starts(args).zip(sound) {
        if let Some(RunFailure { rule, what, .. }) = &hunt.failure {
            verdict =
                format!("With none planted, seed {} reports: {rule} broken: {what}", start + hunt.seeds - 1);
        }
    }
    verdict
}

fn page(args: &Sim, rows: &str, verdict: &str) -> String {
    let nodes = args.nodes.map_or_default(|nodes| format!(" --nodes {nodes}"));
    let options = format!("{nodes}{}", command_options(&args.plan(args.seeds.0)));
    let first = args.seeds.0;
    let starts: Vec<String> = starts(args).map(|start| start.to_string()).collect();
    let sound = format!("kuberaft sim --seeds {first}..{}{options}", first + SEEDS_MOST);
    format!(
        "# Planted bugs\n\n\
         A clean simulator run means something only if the simulator can find real bugs. The cargo feature `planted-bugs`, which \
         is off in a normal build, swaps each `rules/sound.rs` of `raft`, `kv`, `storage/state` and `storage/wal` for the `planted.rs` next to \
         it, where each bug breaks one rule. The calling code is the production code. `crates/plant/src/lib.rs` lists all \
         bugs, including a few outside those files. These commands write this page:\n\n\
         ```console\n\
         $ cargo build --release --features planted-bugs\n\
         $ target/release/kuberaft sim --plant all{options} --write target/planted-bugs.md\n\
         ```\n\n\
         For each bug, the search starts at the seeds {} and runs up to {SEEDS_MOST} seeds from each. \"Caught by\" is the \
         first check that failed, and for how many of the {STARTS} starts. Most checks are in `crates/sim/src/invariants/`. \
         `linearizable` and `whole transactions` check the responses to clients, `liveness` checks recovery after the faults \
         stop, and `an impossible state` is an assertion in a node. `kuberaft sim --plant BUG` prints a command that replays a \
         failing seed.\n\n\
         One classic bug is not planted, because it is harmless here: counting acknowledgements from an earlier membership. A \
         node ID is added once and removed permanently. Only an uncommitted addition can be repeated, by a leader of a later \
         term, which ignores responses from earlier terms. The session check is a second safeguard.\n\n\
         | bug | what it does | caught by | seeds, median | seeds, most |\n\
         | --- | --- | --- | ---: | ---: |\n\
         {rows}\n\
         {verdict} A normal build does the same from the first start with `{sound}`.\n",
        starts.join(", "),
    )
}
