//! Sequences of faults that aim at one rule. Independent faults would line up like this too seldom.

use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use super::{FaultKind, Faults, Remedy};
use crate::cluster::Cluster;

impl Faults {
    /// Where the cluster's settings make it worthwhile, may turn a plain fault into a sequence. Returns whether it did.
    pub(super) fn stage(&mut self, cluster: &mut Cluster, kind: FaultKind, random: &mut Random) -> bool {
        let Some(leader) = cluster.leader().filter(|_| cluster.is_led()) else { return false };
        if matches!(kind, FaultKind::Partition | FaultKind::OneWay | FaultKind::SlowLink)
            && compacts_at_once(cluster)
            && random.chance(500)
        {
            self.leave_behind(cluster, leader, random);
        } else if matches!(kind, FaultKind::Kill | FaultKind::OneWay)
            && cluster.setup().raft.lease_reads
            && random.chance(400)
        {
            self.challenge_leader(cluster, kind == FaultKind::Kill, random);
        } else {
            return false;
        }
        true
    }

    /// A leader that is cut off comes back when the others have cut their logs behind what it knows to be committed, but
    /// not beyond what it wrote alone: clients write to it for a while, and then to nobody, so that the others only
    /// elect a leader, commit its first entry and take a checkpoint. Nothing else goes wrong until then.
    fn leave_behind(&mut self, cluster: &mut Cluster, leader: usize, random: &mut Random) {
        cluster.tell(|| format!("n{} is cut off from all others", leader + 1));
        cluster.network.mend();
        cluster.network.split(|node| node == leader);
        // Whatever else was cut is whole again.
        self.remedies.retain(|(_, remedy)| !matches!(remedy, Remedy::Mend | Remedy::Mute(_)));
        let timeout = election_timeout(cluster);
        let (interval, takes) = (cluster.setup().checkpoint_interval, cluster.setup().checkpoint_micros);
        let rest = random.below(timeout);
        let reunion = rest + timeout * random.between(2, 5) + (interval + takes) * 2;
        // Each client waits for its one write, so on their own they leave a tail that is too short.
        for write in 0..random.below(12) {
            self.later(cluster, write * 2000, Remedy::WriteTo(leader));
        }
        self.later(cluster, rest, Remedy::ClientsRest);
        self.later(cluster, reunion, Remedy::Reunion);
        self.next_at = Instant(cluster.now().0 + reunion);
    }

    /// What the leader hears is late; then nothing gets out of it any more. Its clock is slow, and those of the others
    /// are fast.
    pub(super) fn mute(&mut self, cluster: &mut Cluster, node: usize, random: &mut Random) {
        let node = cluster.leader().unwrap_or(node);
        let timeout = election_timeout(cluster);
        let slow = random.between(timeout / 4, timeout);
        cluster.tell(|| format!("{slow} µs more to n{}", node + 1));
        let paces = random.chance(700);
        for other in 0..cluster.setup().nodes {
            if other != node {
                cluster.network.set_slow(other, node, slow);
            }
        }
        if paces {
            self.pace_apart(cluster, node, timeout * 6);
        }
        self.later(cluster, slow + random.below(timeout), Remedy::Mute(node));
        self.later(cluster, timeout * 5, Remedy::Mend);
    }

    /// A follower is cut off and asks for votes. The others have promised the leader not to vote; they restart, or hear no more
    /// of it. Clients rest first, so that the candidate's log is up to date.
    /// With leases, nothing else goes wrong until the promises are over.
    pub(super) fn challenge_leader(&mut self, cluster: &mut Cluster, restarts: bool, random: &mut Random) {
        let Some(leader) = cluster.leader() else { return };
        let mut followers = cluster.running_members(leader);
        followers.retain(|node| *node != leader);
        if followers.is_empty() {
            return;
        }
        let (out, timeout) = (random.pick(&followers), election_timeout(cluster));
        let rest = timeout / 2;
        let wait = rest + random.between(timeout * 2, timeout * 3);
        cluster.run_clients(false);
        self.later(cluster, rest, Remedy::CutOff { leader, out });
        if restarts {
            self.later(cluster, wait, Remedy::RestartQuickly { leader, out });
        } else {
            self.pace_apart(cluster, leader, wait + timeout * 2);
            self.later(cluster, wait, Remedy::Forsake { leader, out });
        }
        if cluster.setup().raft.lease_reads {
            // It asks often, so that it asks as soon as a promise is forgotten or over.
            let gap = timeout / random.between(20, 60);
            for at in (0..timeout * 6 / 5).step_by(usize::try_from(gap.max(1)).unwrap_or(1)) {
                self.later(cluster, wait + at, Remedy::StandAgain(out));
            }
            self.next_at = Instant(cluster.now().0 + wait + timeout);
        }
        self.later(cluster, wait + timeout * 2, Remedy::Mend);
    }

    /// The leader's clock is slow for some time, and those of the others are fast.
    fn pace_apart(&mut self, cluster: &mut Cluster, leader: usize, lasts: u64) {
        let (slow, fast) =
            if cluster.setup().wild_clocks { (500_000, 2_000_000) } else { (953_000, 1_047_000) };
        for node in 0..cluster.setup().nodes {
            cluster.set_clock_rate(node, if node == leader { slow } else { fast });
            self.later(cluster, lasts, Remedy::ClockRate(node));
        }
    }
}

/// In microseconds.
fn election_timeout(cluster: &Cluster) -> u64 {
    u64::try_from(cluster.setup().raft.election_timeout.as_micros()).unwrap_or(u64::MAX / 8)
}

/// Whether logs are cut behind every checkpoint, and those come often.
fn compacts_at_once(cluster: &Cluster) -> bool {
    cluster.setup().raft.trailing_entries == 0 && cluster.setup().checkpoint_interval <= 1_000_000
}
