//! `kuberaft sim`: runs seeds of the deterministic simulator, over all cores, until one breaks a rule.

mod planted;

use std::fmt::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use kuberaft_plant::Planted;
use kuberaft_runtime::transport;
use kuberaft_server::config::Span;
use kuberaft_sim::faults::FaultKind;
use kuberaft_sim::lies::WireCodec;
use kuberaft_sim::mix::Mix;
use kuberaft_sim::run::{RunFailure, RunOutcome, RunPlan, run, shrink};
use kuberaft_sim::{run_archive, run_damage, run_follow, run_kubernetes, run_mixed, run_sick};
use parking_lot::Mutex;

use super::list::{CommaSeparated, list};
use super::{CliError, file, plant, print};

/// Time between two lines of progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `kuberaft sim`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Sim {
    /// Range of seeds to run, excluding the end
    #[arg(long, value_name = "A..B", value_parser = parse_seeds, conflicts_with = "replay", default_value = "0..1000")]
    seeds: (u64, u64),
    /// Run one seed and print its full trace
    #[arg(long, value_name = "SEED")]
    replay: Option<u64>,
    /// Simulated time during which faults are injected, per seed
    #[arg(long, value_name = "DURATION", default_value = "60s")]
    time: Span,
    /// Number of nodes [default: 3, and 5 for every fourth seed]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=7))]
    nodes: Option<u8>,
    /// Number of clients [default: chosen by the seed]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    clients: Option<u16>,
    /// Fault mix [default: chosen by the seed]
    ///
    /// Network profiles: usual, link-30, link-100, link-300 (message latency in milliseconds), one-way,
    /// refused-push. Or liar, for a member that lies.
    #[arg(long, value_name = "MIX", value_parser = parse_mix)]
    mix: Option<Mix>,
    /// Run only the seeds with tenants, whose permissions keep changing (about a third of all seeds)
    #[arg(long, conflicts_with = "replay")]
    tenants: bool,
    /// Add archivers and a store with faults of their own, and check restores; these count as operations
    #[arg(long, conflicts_with_all = ["mix", "plant"])]
    archive: bool,

    /// Simulate a cluster that follows another one and is promoted
    #[arg(long, conflicts_with_all = ["mix", "plant", "archive", "tenants", "without"])]
    follow: bool,
    /// Give every seed the phase in which members stay slow or stalled (with at least 3 nodes)
    #[arg(long, conflicts_with_all = ["mix", "plant", "archive", "follow"])]
    sick: bool,
    /// Damage the members' files after the faults, and check that they repair them (with at least 3 nodes)
    #[arg(long, conflicts_with_all = ["mix", "plant", "archive", "follow", "sick"])]
    damage: bool,
    /// Give every seed the phase in which several lasting conditions meet, and nobody helps (with at least 3 nodes)
    #[arg(long, conflicts_with_all = ["mix", "plant", "archive", "follow", "sick", "damage"])]
    mixed: bool,
    /// Simulate a release on Kubernetes, whose operator scales, upgrades and loses nodes without waiting
    #[arg(long, conflicts_with_all = ["mix", "plant", "archive", "follow", "sick", "damage", "mixed", "nodes", "tenants", "without", "time"])]
    kubernetes: bool,
    /// Kinds of faults to disable
    #[arg(long, value_name = "KIND,…", value_parser = list(parse_fault))]
    without: Vec<CommaSeparated<FaultKind>>,
    /// Plant a bug, or each bug in turn, and check that it is found
    ///
    /// Runs up to 2000 seeds from each of five starting points. Requires a build with `--features
    /// planted-bugs`.
    #[arg(long, value_name = "BUG|all", value_parser = parse_planting)]
    plant: Option<Planting>,
    /// With `--plant all`: write a report of which check caught each bug to this file
    #[arg(long, value_name = "FILE", requires = "plant")]
    write: Option<PathBuf>,
    /// Number of seeds to run in parallel [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,
    /// Print a line for each seed
    #[arg(long)]
    verbose: bool,
}

fn parse_seeds(text: &str) -> Result<(u64, u64), String> {
    let expected = "expected a range such as 0..1000";
    let (first, end) = text.split_once("..").ok_or(expected)?;
    let number = |text: &str| text.parse::<u64>().map_err(|_| expected.to_owned());
    let (first, end) = (number(first)?, number(end)?);
    if first < end { Ok((first, end)) } else { Err("the range is empty".to_owned()) }
}

fn parse_fault(text: &str) -> Result<FaultKind, String> {
    let found = FaultKind::ALL.iter().find(|(_, name)| *name == text).map(|(kind, _)| *kind);
    found.ok_or_else(|| {
        let names: Vec<&str> = FaultKind::ALL.iter().map(|(_, name)| *name).collect();
        format!("the kinds of faults are {}", names.join(", "))
    })
}

fn parse_mix(text: &str) -> Result<Mix, String> {
    let found = Mix::ALL.iter().find(|(_, name)| *name == text).map(|(mix, _)| *mix);
    found.ok_or_else(|| {
        let names: Vec<&str> = Mix::ALL.iter().map(|(_, name)| *name).collect();
        format!("the mixes are {}", names.join(", "))
    })
}

/// What `--plant` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planting {
    One(Planted),
    All,
}

fn parse_planting(text: &str) -> Result<Planting, String> {
    if Planted::POSSIBLE && text == "all" {
        return Ok(Planting::All);
    }
    plant::parse_plant(text)
        .map(Planted::new)
        .map(Planting::One)
        .map_err(|error| error + if Planted::POSSIBLE { ", or all" } else { "" })
}

/// Runs the seeds, or replays one.
pub(super) fn sim(args: &Sim) -> Result<(), CliError> {
    if args.plant == Some(Planting::All) {
        if args.replay.is_some() {
            return Err(CliError::Failed("--replay needs one bug, not all".to_owned()));
        }
        if args.tenants {
            return Err(CliError::Failed("--tenants needs one bug, not all".to_owned()));
        }
        return planted::hunt_all(args);
    }
    match args.replay {
        Some(seed) => replay(args, &args.plan(seed)),
        None => run_seeds(args),
    }
}

impl Sim {
    fn plan(&self, seed: u64) -> RunPlan {
        RunPlan {
            seed,
            nodes: self.nodes.map_or_else(|| RunPlan::nodes_of(seed), usize::from),
            time: self.time.0,
            clients: self.clients.map(usize::from),
            mix: self.mix,
            wire: WireCodec(transport::carried),
            without: self.without.iter().flat_map(|list| &list.0).copied().collect(),
            planted: match self.plant {
                Some(Planting::One(planted)) => planted,
                Some(Planting::All) | None => Planted::NONE,
            },
        }
    }

    fn run(&self, plan: &RunPlan, keep: bool) -> RunOutcome {
        if self.archive {
            run_archive(plan, keep)
        } else if self.follow {
            run_follow(plan, keep)
        } else if self.sick {
            run_sick(plan, keep)
        } else if self.damage {
            run_damage(plan, keep).0
        } else if self.mixed {
            run_mixed(plan, keep).0
        } else if self.kubernetes {
            run_kubernetes(plan, keep).0
        } else {
            run(plan, keep)
        }
    }

    /// Returns the flag that selects another kind of run than the usual one.
    fn mode(&self) -> Option<&'static str> {
        let modes = [
            (self.archive, "archive"),
            (self.follow, "follow"),
            (self.sick, "sick"),
            (self.damage, "damage"),
            (self.mixed, "mixed"),
            (self.kubernetes, "kubernetes"),
        ];
        modes.into_iter().find_map(|(is_set, flag)| is_set.then_some(flag))
    }

    fn jobs(&self) -> usize {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.map_or_else(cores, usize::from)
    }
}

fn replay(args: &Sim, plan: &RunPlan) -> Result<(), CliError> {
    let outcome = args.run(plan, true);
    for (at, happening) in &outcome.happenings {
        print::text(&format!("{:>12.6}  {happening}\n", Duration::from_micros(at.0).as_secs_f64()))?;
    }
    let printed = print::text(&format!("{}\n", told(plan.seed, &outcome)));
    match &outcome.failure {
        None => printed,
        Some(failure) => Err(CliError::Failed(failure_text(plan.seed, failure))),
    }
}

fn failure_text(seed: u64, failure: &RunFailure) -> String {
    let at = Duration::from_micros(failure.at.0).as_secs_f64();
    format!("seed {seed}, {at:.6} s: {} broken: {}", failure.rule, failure.what)
}

fn told(seed: u64, outcome: &RunOutcome) -> String {
    let RunOutcome { hash, events, elections, committed, operations, faults, .. } = outcome;
    format!(
        "seed {seed}: {:.1} s, {events} events, {faults} faults, {elections} elections, {committed} entries, \
         {operations} operations, trace {hash:016x}",
        outcome.simulated.as_secs_f64()
    )
}

/// What all seeds came to so far.
#[derive(Default)]
struct SeedTotals {
    seeds: AtomicU64,
    events: AtomicU64,
    simulated_millis: AtomicU64,
    operations: AtomicU64,
}

impl SeedTotals {
    fn add(&self, outcome: &RunOutcome) {
        let millis = u64::try_from(outcome.simulated.as_millis()).unwrap_or(0);
        self.seeds.fetch_add(1, Ordering::Relaxed);
        self.events.fetch_add(outcome.events, Ordering::Relaxed);
        self.simulated_millis.fetch_add(millis, Ordering::Relaxed);
        self.operations.fetch_add(outcome.operations as u64, Ordering::Relaxed);
    }

    #[allow(clippy::cast_precision_loss)] // for people to read
    fn told(&self, took: Duration) -> String {
        let took = took.as_secs_f64().max(0.001);
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
        format!(
            "{} seeds in {took:.1} s: {:.1} seeds/s, {:.0} events/s, {:.0} simulated seconds per second, {} operations",
            self.seeds.load(Ordering::Relaxed),
            of(&self.seeds) / took,
            of(&self.events) / took,
            of(&self.simulated_millis) / 1000.0 / took,
            self.operations.load(Ordering::Relaxed),
        )
    }
}

fn run_seeds(args: &Sim) -> Result<(), CliError> {
    let (first, end) = args.seeds;
    let jobs = args.jobs();
    let (next, tally) = (AtomicU64::new(first), SeedTotals::default());
    let (found, is_over) = (Mutex::new(None::<(RunPlan, RunFailure)>), AtomicBool::new(false));
    let started = Instant::now();
    // What cannot be printed ends the search.
    let failed = Mutex::new(None::<CliError>);
    let print = |line: &str| {
        if let Err(error) = print::text(line) {
            is_over.store(true, Ordering::Relaxed);
            *failed.lock() = Some(error);
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs)
            .map(|_| {
                scope.spawn(|| {
                    while !is_over.load(Ordering::Relaxed) {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed >= end {
                            return;
                        }
                        if args.tenants && !RunPlan::has_tenants(seed) {
                            continue;
                        }
                        let plan = args.plan(seed);
                        let outcome = args.run(&plan, false);
                        tally.add(&outcome);
                        if args.verbose {
                            print(&format!("{}\n", told(seed, &outcome)));
                        }
                        if let Some(failure) = outcome.failure {
                            is_over.store(true, Ordering::Relaxed);
                            keep_first(&found, plan, failure);
                        }
                    }
                })
            })
            .collect();
        let mut reported = started;
        while workers.iter().any(|worker| !worker.is_finished()) {
            std::thread::sleep(Duration::from_millis(20));
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                print(&format!("{}\n", tally.told(started.elapsed())));
            }
        }
    });
    print(&format!("{}\n", tally.told(started.elapsed())));
    let failed = failed.into_inner();
    let found = found.into_inner();
    let Some((plan, failure)) = found else { return failed.map_or(Ok(()), Err) };
    Err(CliError::Failed(match args.mode() {
        Some("kubernetes") => {
            let clients = plan.clients.map_or_default(|clients| format!(" --clients {clients}"));
            format!(
                "{}\nreplay: kuberaft sim --replay {}{clients} --kubernetes",
                failure_text(plan.seed, &failure),
                plan.seed
            )
        }
        Some(flag) => format!("{}\nreplay: {} --{flag}", failure_text(plan.seed, &failure), command(&plan)),
        None => explain(plan, failure),
    }))
}

/// Of several seeds that failed at once, the smallest is shown.
fn keep_first(found: &Mutex<Option<(RunPlan, RunFailure)>>, plan: RunPlan, failure: RunFailure) {
    let mut found = found.lock();
    if found.as_ref().is_none_or(|(first, _)| plan.seed < first.seed) {
        *found = Some((plan, failure));
    }
}

/// The failure, and how to see it again with as few other events as was found.
fn explain(plan: RunPlan, failure: RunFailure) -> String {
    // The failure is told at the end, too, whatever became of this.
    let _ = print::text(&format!(
        "{}\nreplay: {}\nsearching for a smaller run that also fails …\n",
        failure_text(plan.seed, &failure),
        command(&plan)
    ));
    let (plan, failure) = shrink(plan, failure);
    format!("{}\nreplay: {}", failure_text(plan.seed, &failure), command(&plan))
}

/// The command that replays a plan.
fn command(plan: &RunPlan) -> String {
    let RunPlan { seed, nodes, planted, .. } = plan;
    let mut command = format!("kuberaft sim --replay {seed} --nodes {nodes}{}", command_options(plan));
    if let Some(name) = planted.get().map(kuberaft_plant::Plant::name) {
        let _ = write!(command, " --plant {name}");
    }
    command
}

/// What may be the same for many seeds.
fn command_options(plan: &RunPlan) -> String {
    let RunPlan { time, clients, mix, without, .. } = plan;
    let mut options = format!(" --time {}", Span(*time));
    if let Some(clients) = clients {
        let _ = write!(options, " --clients {clients}");
    }
    if let Some(mix) = mix {
        let _ = write!(options, " --mix {}", mix.name());
    }
    if !without.is_empty() {
        let names: Vec<&str> = without.iter().map(|kind| kind.name()).collect();
        let _ = write!(options, " --without {}", names.join(","));
    }
    options
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kuberaft_plant::Plant;

    use super::*;

    #[test]
    fn seeds_are_a_range() {
        assert_eq!(parse_seeds("3..5"), Ok((3, 5)));
        for text in ["3", "3..3", "5..3", "a..b", ".."] {
            assert!(parse_seeds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn one_bug_is_planted_or_all() {
        if Planted::POSSIBLE {
            assert_eq!(parse_planting("no-flush"), Ok(Planting::One(Planted::new(Plant::NoFlush))));
            assert_eq!(parse_planting("all"), Ok(Planting::All));
        }
        assert!(parse_planting("no-such-bug").is_err());
    }

    #[test]
    fn the_command_repeats_the_plan() {
        let plan = RunPlan {
            seed: 7,
            nodes: 3,
            time: Duration::from_millis(1500),
            clients: Some(2),
            mix: Some(Mix::SlowLinks(100)),
            wire: WireCodec::default(),
            without: BTreeSet::from([FaultKind::Kill, FaultKind::BitFlip]),
            planted: Planted::NONE,
        };
        assert_eq!(
            command(&plan),
            "kuberaft sim --replay 7 --nodes 3 --time 1500ms --clients 2 --mix link-100 --without kill,bit-flip"
        );
    }
}
