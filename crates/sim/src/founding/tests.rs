//! Simulated nodes form one cluster.

use super::*;
use crate::setup::Setup;
use crate::stream::Stream;

fn founds(seed: u64, nodes: usize) -> Cluster {
    Cluster::new(Setup { founds: true, restart_micros: Some(100_000), ..Setup::calm(seed, nodes) })
}

#[test]
fn one_cluster_is_formed_and_led() {
    let mut outside = 0;
    for seed in 0..100 {
        let mut cluster = founds(seed, if seed % 2 == 0 { 3 } else { 5 });
        let limit = Instant(30_000_000);
        let done =
            cluster.run_until(limit, |cluster| cluster.now() > Instant(2_000_000) && cluster.is_formed());
        assert!(done, "seed {seed}: {}", cluster.summary());
        assert!(cluster.run_until(limit, Cluster::is_led), "seed {seed}: {}", cluster.summary());
        assert_eq!(cluster.violation(), None, "seed {seed}");
        outside += (0..cluster.setup().nodes).filter(|node| cluster.is_outside(*node)).count();
    }
    assert!(outside > 0, "no emptied directory stayed out");
}

#[test]
fn a_node_with_an_emptied_directory_is_outside_before_it_starts_again() {
    let mut cluster = founds(1, 3);
    cluster.run_to(Instant(1));
    cluster.empty_directory(2);
    assert!(cluster.machines[2].directory.was_emptied && !cluster.is_running(2));
    assert!(cluster.is_outside(2));
}

#[test]
fn processes_may_end_between_any_two_steps() {
    for seed in 0..100 {
        let mut cluster = founds(seed, 3);
        let mut random = Stream::Test.of(seed);
        for _ in 0..20 {
            cluster.run_to(Instant(cluster.now().0 + random.around(20_000)));
            let crash = random.pick(&[Crash::Killed, Crash::PowerLost]);
            let node = random.index(3);
            cluster.crash(node, crash, "at any moment");
            cluster.run_to(Instant(cluster.now().0 + random.around(20_000)));
            cluster.restart(node);
        }
        cluster.calm_founding();
        let limit = Instant(cluster.now().0 + 20_000_000);
        let formed = cluster.run_until(limit, Cluster::is_formed);
        assert!(formed, "seed {seed}: {:?}, {}", cluster.violation(), cluster.summary());
        assert!(cluster.run_until(limit, Cluster::is_led), "seed {seed}: {}", cluster.summary());
        assert_eq!(cluster.violation(), None, "seed {seed}");
    }
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_of_founding_are_caught() {
    use kuberaft_plant::Planted;
    for plant in [Plant::NonceNotChecked, Plant::IntentNotPersisted] {
        let is_caught = |seed| {
            let mut setup = Setup { founds: true, restart_micros: Some(100_000), ..Setup::calm(seed, 3) };
            setup.raft.rules = Planted::new(plant).into();
            let mut cluster = Cluster::new(setup);
            for node in 0..3 {
                cluster.run_to(Instant(cluster.now().0 + 80_000));
                cluster.crash(node, Crash::Killed, "at any moment");
                cluster.restart(node);
            }
            cluster.run_to(Instant(1_500_000));
            cluster.violation().is_some()
        };
        assert!((0..1000).any(is_caught), "{} is not caught", plant.name());
    }
}

#[test]
fn a_record_is_saved_before_a_paused_node_handles_anything_else() {
    let mut cluster = founds(1, 3);
    let is_saving =
        |cluster: &Cluster| cluster.machines[2].founder.as_ref().is_some_and(|it| it.saving.is_some());
    assert!(cluster.run_until(Instant(30_000_000), is_saving));
    cluster.pause(2, 10_000_000);
    cluster.run_to(Instant(cluster.now().0 + 1_000_000));
    cluster.resume(2);
    assert!(!is_saving(&cluster));
}
