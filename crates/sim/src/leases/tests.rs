//! The sentences of "Leases" in `docs/guarantees.md`, for a holder that renews in memory and then dies.
//!
//! The cluster's invariants check after every event that no lease ends early. These tests add how late it may end.

use std::time::Duration;

use kuberaft_core::consensus::FEATURE_LEVEL;
use kuberaft_core::kv::Action;
use kuberaft_types::LeaseId;
use kuberaft_types::internal::Random;

use crate::clients::ClientCall;
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::setup::Setup;

const LEASE: LeaseId = LeaseId(1);
const TTL: Duration = Duration::from_secs(30);
const SECOND: Duration = Duration::from_secs(1);
/// "Up to about half a second late."
const LATENESS: Duration = Duration::from_millis(600);
/// A member notices the begin and the end of an election only at its checks, which are 250 ms apart.
const AFTER_ELECTION: Duration = Duration::from_millis(1_250);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Partition,
    Pause,
    Crash,
}

struct Holder {
    cluster: Cluster,
    random: Random,
}

impl Holder {
    fn new(seed: u64) -> Self {
        let mut setup = Setup::calm(seed, if seed.is_multiple_of(3) { 5 } else { 3 });
        setup.level = Some(FEATURE_LEVEL);
        // Only then do the invariants trust the clocks.
        setup.raft.lease_reads = true;
        let mut holder = Self { cluster: Cluster::new(setup), random: Random::new(seed, 0) };
        holder.await_leader();
        holder.ask(Action::Grant { lease: LEASE, ttl_seconds: TTL.as_secs() });
        holder.wait(SECOND);
        holder
    }

    fn wait(&mut self, time: Duration) {
        self.cluster.run_to(self.cluster.now().after(time));
        assert_eq!(self.cluster.violation(), None);
    }

    fn await_leader(&mut self) {
        assert!(
            self.cluster.run_until(self.cluster.now().after(TTL), Cluster::is_led),
            "{}",
            self.cluster.summary()
        );
    }

    fn ask(&mut self, action: Action) {
        let node = self.random.index(self.cluster.setup().nodes);
        self.cluster.ask(node, ClientCall::Write(action.into()));
    }

    /// Renews at any member, and waits as long as a client would.
    fn renew(&mut self) {
        self.ask(Action::Renew(vec![LEASE]));
        self.wait(3 * SECOND);
    }

    /// Replaces the leader, and returns for how long some member had none. Its countdown has paused meanwhile.
    fn cause(&mut self, fault: Fault) -> Duration {
        let (began, leader) = (self.cluster.now(), self.cluster.leader().unwrap());
        let elections = self.cluster.invariants.elections();
        match fault {
            Fault::Partition => self.cluster.network.split(|node| node == leader),
            Fault::Pause => self.cluster.pause(leader, 2_500_000),
            Fault::Crash => self.cluster.crash(leader, Crash::PowerLost, "crashes"),
        }
        assert!(
            self.cluster.run_until(began.after(TTL), |cluster| cluster.invariants.elections() > elections)
        );
        self.cluster.network.mend();
        self.cluster.restart(leader);
        self.await_leader();
        self.cluster.now().since(began)
    }

    fn exists(&self) -> bool {
        self.cluster.invariants.lease_exists(LEASE)
    }
}

#[test]
fn renewals_at_any_member_write_nothing() {
    for seed in 0..3 {
        let mut holder = Holder::new(seed);
        let last_index = |holder: &Holder| holder.cluster.status(0).unwrap().last_log_index;
        let before = last_index(&holder);
        (0..30).for_each(|_| holder.renew());
        assert!(holder.exists());
        assert_eq!(holder.cluster.invariants.renewals_in_memory(), 30);
        assert_eq!(last_index(&holder), before);
    }
}

#[test]
fn a_renewed_lease_survives_crashes_partitions_and_pauses() {
    for seed in 0..9 {
        let mut holder = Holder::new(seed);
        for _ in 0..10 {
            // Sometimes long enough for the lease to become idle.
            let silence = SECOND * holder.random.pick(&[0, 0, 5, 14]);
            holder.wait(silence);
            let fault = holder.random.pick(&[Fault::Partition, Fault::Pause, Fault::Crash]);
            holder.cause(fault);
            holder.renew();
            assert!(holder.exists(), "seed {seed}, after {fault:?}");
        }
        assert!(holder.cluster.invariants.renewals_in_memory() > 0);
    }
}

#[test]
fn elections_in_a_row_add_a_second_each_and_a_restart_half_the_ttl() {
    for seed in 0..18 {
        let mut holder = Holder::new(seed);
        (0..4).for_each(|_| holder.renew());
        let mut ends_by = holder.cluster.now().after(TTL + LATENESS);
        holder.renew();
        let has_restart = seed % 2 == 1;
        for election in 0..4 {
            let pause = SECOND * holder.random.pick(&[1, 2, 5]);
            holder.wait(pause);
            if !holder.exists() {
                break;
            }
            let fault = if has_restart && election == 0 {
                Fault::Crash
            } else {
                holder.random.pick(&[Fault::Partition, Fault::Pause])
            };
            ends_by = ends_by.after(holder.cause(fault) + AFTER_ELECTION);
        }
        if has_restart {
            ends_by = ends_by.after(TTL / 2);
        }
        holder.wait(ends_by.since(holder.cluster.now()));
        assert!(!holder.exists(), "seed {seed}");
    }
}
