//! The proof on virtual time: the applications, through the production client, `api` and `service`, under faults from a seed.

mod certificates;
mod connections;
mod forgotten;
mod planted;
mod ranges;
mod scripted;
mod stray_key;
mod world;

use std::fmt::Write;
use std::time::Duration;

use kuberaft_types::internal::Random;
use tokio::time::{Instant, sleep, timeout};

use self::world::{Bug, ClientSetup, Faults, Health, World};
use super::Apps;
use super::oracle::locked;

const RUN_TIME: Duration = Duration::from_secs(70);
const PACE: Duration = Duration::from_millis(1_200);
/// Virtual time would otherwise run for ever.
const FINISH_TIME_MAX: Duration = Duration::from_mins(4);
/// A stream of random numbers that no client uses.
const COSTLY_DRAWS: u64 = 99;

/// Returns the next faults, and whether they are only those of one member.
fn draw(random: &mut Random, is_stormy: bool) -> (Faults, bool) {
    let (mut faults, kinds) = (Faults::default(), [Health::Hung, Health::CutOff, Health::Down]);
    faults.members[random.index(3)] = random.pick(&kinds);
    match random.below(5) {
        0 if is_stormy => faults.mishaps = random.pick(&[30, 150]),
        1 if is_stormy => faults.isolated = random.next_u64(),
        2 if is_stormy => (0..3).for_each(|_| faults.members[random.index(3)] = random.pick(&kinds)),
        _ => return (faults, true),
    }
    (faults, false)
}

/// Returns the violations, followed by the faults.
fn run(seed: u64, bug: Option<Bug>) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let (world, mut random, started) = (World::start(seed, bug), Random::from_seed(seed), Instant::now());
        let (balanced, http1, is_stormy) = (random.next_u64(), random.next_u64(), random.chance(600));
        // Handshakes and floods cost more than all else in a run, so only some have them.
        let mut costly = Random::new(seed, COSTLY_DRAWS);
        let (certified, mut floods) = (costly.next_u64() & costly.next_u64(), u32::from(costly.chance(300)));
        let client = |number: usize| {
            let [is_balanced, is_http1, has_certificate] =
                [balanced, http1, certified].map(|clients| clients >> number & 1 == 1);
            world.client_with(number, ClientSetup { is_balanced, is_http1, has_certificate })
        };
        let (mut apps, mut story) = (Apps::start(&client, "apps/", seed, PACE), String::new());
        while started.elapsed() < RUN_TIME {
            locked(&apps.oracle.weather).mild_since.get_or_insert_with(Instant::now);
            sleep(Duration::from_millis(random.between(2_000, 6_000))).await;
            let (faults, is_mild) = draw(&mut random, is_stormy);
            let lasts = Duration::from_millis(random.between(200, 3_000))
                + random.pick(&[0, 4, 16]) * Duration::from_secs(1);
            writeln!(story, "after {:.1?}, for {lasts:.1?}: {faults:?}", started.elapsed()).unwrap();
            {
                // A second fault within a call's timeout is not "one failed member".
                let mut weather = locked(&apps.oracle.weather);
                let is_alone =
                    weather.struck_at.replace(Instant::now()).is_none_or(|at| at.elapsed() > super::TTL);
                weather.mild_since = weather.mild_since.filter(|_| is_mild && is_alone);
                if is_mild {
                    weather.mild_since.get_or_insert_with(Instant::now);
                }
            }
            world.set(faults);
            sleep(lasts).await;
            if random.chance(250) {
                world.compact();
            }
            if floods > 0 && costly.chance(400) {
                floods -= 1;
                // The manual lets a write that is in doubt now end with an unknown outcome.
                locked(&apps.oracle.weather).mild_since = None;
                writeln!(story, "after {:.1?}: all outcomes are evicted", started.elapsed()).unwrap();
                world.flood_outcomes();
            }
            world.set(Faults::default());
        }
        let has_finished = timeout(FINISH_TIME_MAX, apps.finish()).await.is_ok();
        let mut violations: Vec<_> =
            apps.reports().into_iter().flat_map(|report| report.violations).collect();
        violations.extend((!has_finished).then(|| "an application hangs on a healthy cluster".to_owned()));
        if violations.is_empty() {
            Ok(())
        } else {
            Err(format!("seed {seed}\n{}\n{story}", violations.join("\n")))
        }
    })
}

#[test]
fn applications_get_what_the_manual_promises() {
    let seeds = std::env::var("KUBERAFT_APP_SEEDS").unwrap_or_else(|_| "0..3".into());
    let (first, end) = seeds.split_once("..").expect("KUBERAFT_APP_SEEDS is a range such as 0..12");
    let seeds = first.parse().unwrap()..end.parse().unwrap();
    assert!(!seeds.is_empty());
    let failures: Vec<_> = seeds.filter_map(|seed| run(seed, None).err()).collect();
    assert!(failures.is_empty(), "{} seeds failed:\n{}", failures.len(), failures.join("\n"));
}
