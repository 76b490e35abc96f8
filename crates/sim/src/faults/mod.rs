//! What goes wrong in a run, drawn from its seed: which kinds of faults at all (swarm testing: Groce and others,
//! 2012), how often, for how long; the mix changes during the run.
//!
//! Never more than Raft and disks allow: what was flushed stays, unless a bit of it flips, and such a node may
//! stay out permanently, so only a minority of disks gets that.

mod staged;

use std::collections::BTreeSet;

use bytes::Bytes;
use kuberaft_core::kv::Txn;
use kuberaft_types::internal::Random;
use kuberaft_types::{Condition, Instant};

use crate::clients::ClientCall;
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::snapshots::RESERVE_BYTES;
use crate::stream::Stream;

/// Something that goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// A process is killed.
    Kill,
    /// A process is told to stop, and ends in order.
    Stop,
    /// A machine loses power.
    PowerCut,
    /// All machines lose power at once.
    Blackout,
    /// A process is killed between two effects.
    CrashAtEffect,
    /// A process stops for a while and continues.
    Pause,
    /// A clock jumps forward.
    ClockJump,
    /// A clock runs fast or slow.
    ClockRate,
    /// The network splits in two.
    Partition,
    /// One direction of one link is cut.
    OneWay,
    /// A link is slow.
    SlowLink,
    /// Messages are lost, doubled, late.
    Lossy,
    /// A disk hangs.
    DiskStall,
    /// A flush fails.
    FlushFails,
    /// A write fails.
    WriteFails,
    /// A disk is full.
    DiskFull,
    /// Power is cut and a bit flips.
    BitFlip,
    /// Answers to clients are lost.
    LostReplies,
    /// Nothing gets out of the leader any more, and what it hears is late.
    Mute,
    /// One follower is cut off from the leader and stands for election, while the others restart or stop hearing from the
    /// leader.
    QuickRestart,
}

impl FaultKind {
    /// All of them, with the names they have on the command line.
    pub const ALL: [(Self, &'static str); 20] = [
        (Self::Kill, "kill"),
        (Self::Stop, "stop"),
        (Self::PowerCut, "power-cut"),
        (Self::Blackout, "blackout"),
        (Self::CrashAtEffect, "crash-at-effect"),
        (Self::Pause, "pause"),
        (Self::ClockJump, "clock-jump"),
        (Self::ClockRate, "clock-rate"),
        (Self::Partition, "partition"),
        (Self::OneWay, "one-way"),
        (Self::SlowLink, "slow-link"),
        (Self::Lossy, "lossy"),
        (Self::DiskStall, "disk-stall"),
        (Self::FlushFails, "flush-fails"),
        (Self::WriteFails, "write-fails"),
        (Self::DiskFull, "disk-full"),
        (Self::BitFlip, "bit-flip"),
        (Self::LostReplies, "lost-replies"),
        (Self::Mute, "mute"),
        (Self::QuickRestart, "quick-restart"),
    ];

    /// As on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(kind, _)| *kind == self).map_or("", |(_, name)| name)
    }
}

/// What ends a fault.
#[derive(Clone, Copy, Debug)]
enum Remedy {
    Restart(usize),
    Mend,
    MendLink(usize, usize),
    CalmNetwork,
    ClockRate(usize),
    EmptyDisk(usize),
    KeepReplies,
    Mute(usize),
    CutOff { leader: usize, out: usize },
    RestartQuickly { leader: usize, out: usize },
    Forsake { leader: usize, out: usize },
    StandAgain(usize),
    WriteTo(usize),
    ClientsRest,
    Reunion,
}

/// The faults of one run.
pub struct Faults {
    random: Random,
    off: BTreeSet<FaultKind>,
    /// Kinds of this epoch; those drawn twice come twice as often.
    mix: Vec<FaultKind>,
    mean: u64,
    next_at: Instant,
    epoch_ends: Instant,
    remedies: Vec<(Instant, Remedy)>,
    struck: u64,
}

impl Faults {
    /// What `seed` says, but for the kinds in `off`.
    #[must_use]
    pub fn new(seed: u64, off: BTreeSet<FaultKind>) -> Self {
        let mut faults = Self {
            random: Stream::Faults.of(seed),
            off,
            mix: Vec::new(),
            mean: 1,
            next_at: Instant(0),
            epoch_ends: Instant(0),
            remedies: Vec::new(),
            struck: 0,
        };
        faults.begin_epoch(Instant(0));
        faults
    }

    /// Faults so far.
    #[must_use]
    pub fn struck(&self) -> u64 {
        self.struck
    }

    fn begin_epoch(&mut self, now: Instant) {
        let share = self.random.pick(&[100, 300, 600]);
        self.mix.clear();
        for (kind, _) in FaultKind::ALL {
            let times = u32::from(self.random.chance(share)) * self.random.pick(&[1, 2, 5]);
            for _ in 0..times {
                self.mix.push(kind);
            }
        }
        self.mean = self.random.pick(&[50_000, 300_000, 1_000_000, 3_000_000]);
        self.epoch_ends = Instant(now.0 + self.random.between(2_000_000, 15_000_000));
        self.next_at = Instant(now.0 + self.random.around(self.mean));
    }

    /// When to call [`Faults::strike`] next.
    #[must_use]
    pub fn next_at(&self) -> Instant {
        self.remedies.iter().map(|(at, _)| *at).fold(self.next_at.min(self.epoch_ends), Instant::min)
    }

    /// Does what is due.
    pub fn strike(&mut self, cluster: &mut Cluster) {
        let now = cluster.now();
        while let Some(at) = self.remedies.iter().position(|(at, _)| *at <= now) {
            let (_, remedy) = self.remedies.remove(at);
            Self::apply(cluster, remedy);
        }
        if now >= self.epoch_ends {
            self.begin_epoch(now);
        }
        if now >= self.next_at {
            self.next_at = Instant(now.0 + self.random.around(self.mean));
            if self.mix.is_empty() {
                return;
            }
            let kind = self.random.pick(&self.mix);
            // What follows draws from a stream of its own, so that a kind that is off changes nothing else.
            let mut random = Random::new(self.random.next_u64(), 0);
            if !self.off.contains(&kind) {
                self.struck += 1;
                self.inflict(cluster, kind, &mut random);
            }
        }
    }

    fn later(&mut self, cluster: &Cluster, micros: u64, remedy: Remedy) {
        self.remedies.push((Instant(cluster.now().0 + micros), remedy));
    }

    fn inflict(&mut self, cluster: &mut Cluster, kind: FaultKind, random: &mut Random) {
        let nodes = cluster.setup().nodes;
        let node = match cluster.leader() {
            Some(leader) if random.chance(350) => leader,
            _ => random.index(nodes),
        };
        let lasts = random.around(pick_duration(random));
        if self.stage(cluster, kind, random) {
            return;
        }
        match kind {
            FaultKind::Kill => self.end(cluster, node, Crash::Killed, lasts),
            FaultKind::Stop => cluster.stop(node),
            FaultKind::PowerCut => self.end(cluster, node, Crash::PowerLost, lasts),
            FaultKind::Blackout => {
                for node in 0..nodes {
                    let lasts = random.around(lasts);
                    self.end(cluster, node, Crash::PowerLost, lasts);
                }
            }
            FaultKind::CrashAtEffect => {
                cluster.crash_after(node, u32::try_from(random.below(40)).unwrap_or(0));
                self.later(cluster, lasts, Remedy::Restart(node));
            }
            FaultKind::Pause => {
                cluster.tell(|| format!("n{} pauses for {lasts} µs", node + 1));
                cluster.pause(node, lasts);
            }
            FaultKind::ClockJump => {
                if !bears_wild_clocks(cluster) {
                    return;
                }
                let jump = random.around(300_000);
                cluster.tell(|| format!("n{}'s clock jumps by {jump} µs", node + 1));
                cluster.jump_clock(node, jump);
            }
            FaultKind::ClockRate => {
                let rate = if bears_wild_clocks(cluster) {
                    random.pick(&[500_000, 900_000, 990_000, 1_010_000, 1_100_000, 2_000_000])
                } else {
                    random.pick(&[953_000, 990_000, 1_010_000, 1_047_000])
                };
                cluster.tell(|| format!("n{}'s clock runs at {rate} of a million", node + 1));
                cluster.set_clock_rate(node, rate);
                self.later(cluster, lasts, Remedy::ClockRate(node));
            }
            FaultKind::Mute => self.mute(cluster, node, random),
            FaultKind::QuickRestart => {
                let restarts = !cluster.setup().raft.lease_reads || random.chance(400);
                self.challenge_leader(cluster, restarts, random);
            }
            FaultKind::BitFlip => self.flip_bit(cluster, node, lasts),
            FaultKind::Partition | FaultKind::OneWay | FaultKind::SlowLink | FaultKind::Lossy => {
                self.trouble_network(cluster, kind, node, lasts, random);
            }
            FaultKind::DiskStall | FaultKind::FlushFails | FaultKind::WriteFails | FaultKind::DiskFull => {
                self.trouble_disk(cluster, kind, node, lasts);
            }
            FaultKind::LostReplies => {
                cluster.tell(|| "answers to clients get lost".to_owned());
                cluster.lose_replies(random.pick(&[100, 500]));
                self.later(cluster, lasts, Remedy::KeepReplies);
            }
        }
    }

    fn trouble_network(
        &mut self,
        cluster: &mut Cluster,
        kind: FaultKind,
        node: usize,
        lasts: u64,
        random: &mut Random,
    ) {
        let nodes = cluster.setup().nodes;
        let other = (node + 1 + random.index(nodes.max(2) - 1)) % nodes;
        match kind {
            FaultKind::Partition => {
                let mut first = vec![false; nodes];
                first[node] = true;
                if random.chance(500) {
                    for side in &mut first {
                        *side |= random.chance(400);
                    }
                }
                cluster.tell(|| format!("the network splits: {first:?}"));
                cluster.network.split(|node| first[node]);
                self.later(cluster, lasts, Remedy::Mend);
            }
            FaultKind::OneWay => {
                cluster.tell(|| format!("nothing gets from n{} to n{}", node + 1, other + 1));
                cluster.network.set_cut(node, other, true);
                self.later(cluster, lasts, Remedy::MendLink(node, other));
            }
            FaultKind::SlowLink => {
                let slow = random.around(200_000);
                cluster.tell(|| format!("{slow} µs more from n{} to n{}", node + 1, other + 1));
                cluster.network.set_slow(node, other, slow);
                self.later(cluster, lasts, Remedy::MendLink(node, other));
            }
            _ => {
                let traits = &mut cluster.network.traits;
                traits.loss = random.pick(&[0, 10, 100, 400]);
                traits.duplication = random.pick(&[0, 10, 300]);
                traits.straggling = random.pick(&[0, 10, 100]);
                let (loss, duplication, straggling) = (traits.loss, traits.duplication, traits.straggling);
                cluster.tell(|| {
                    format!("of 1000 messages {loss} are lost, {duplication} doubled, {straggling} late")
                });
                self.later(cluster, lasts, Remedy::CalmNetwork);
            }
        }
    }

    fn trouble_disk(&mut self, cluster: &mut Cluster, kind: FaultKind, node: usize, lasts: u64) {
        cluster.tell(|| format!("n{}'s disk: {}, {lasts} µs", node + 1, kind.name()));
        let until = Instant(cluster.now().0 + lasts);
        cluster.with_disk(node, |disk| match kind {
            FaultKind::DiskStall => disk.stall(until),
            FaultKind::FlushFails => disk.fail_next(false),
            FaultKind::WriteFails => disk.fail_next(true),
            _ => {}
        });
        if kind == FaultKind::DiskFull {
            // The room for snapshots ends first, then the reserve is touched; what is not of the log may eat that up,
            // too.
            let free_bytes = [0, RESERVE_BYTES, RESERVE_BYTES - 1, 0, RESERVE_BYTES - 1, RESERVE_BYTES - 1];
            cluster.set_free_bytes(node, free_bytes[usize::try_from(lasts % 6).unwrap_or(0)]);
            self.later(cluster, lasts, Remedy::EmptyDisk(node));
        }
    }

    fn end(&mut self, cluster: &mut Cluster, node: usize, crash: Crash, lasts: u64) {
        cluster.crash(node, crash, "told to");
        self.later(cluster, lasts, Remedy::Restart(node));
    }

    fn flip_bit(&mut self, cluster: &mut Cluster, node: usize, lasts: u64) {
        let nodes = cluster.setup().nodes;
        let others = (0..nodes).filter(|other| *other != node && cluster.is_flipped(*other)).count();
        let may_lose = match cluster.setup().churn {
            Some(_) => cluster.may_lose(node),
            None => others < cluster.spare_disks(),
        };
        self.end(cluster, node, Crash::PowerLost, lasts);
        if may_lose {
            cluster.flip_bit(node);
        }
    }

    fn apply(cluster: &mut Cluster, remedy: Remedy) {
        match remedy {
            Remedy::Restart(node) => cluster.restart(node),
            Remedy::Mend => {
                cluster.tell(|| "the network is whole again".to_owned());
                cluster.network.mend();
            }
            Remedy::MendLink(from, to) => {
                cluster.tell(|| format!("the way from n{} to n{} is well again", from + 1, to + 1));
                cluster.network.set_cut(from, to, false);
                cluster.network.set_slow(from, to, 0);
            }
            Remedy::CalmNetwork => {
                cluster.network.calm();
                cluster.tell(|| "messages arrive again".to_owned());
            }
            Remedy::ClockRate(node) => cluster.set_clock_rate(node, 1_000_000),
            Remedy::EmptyDisk(node) => {
                cluster.set_free_bytes(node, u64::MAX);
            }
            Remedy::KeepReplies => cluster.lose_replies(0),
            Remedy::Mute(node) => {
                cluster.tell(|| format!("nothing gets out of n{}", node + 1));
                for other in (0..cluster.setup().nodes).filter(|other| *other != node) {
                    cluster.network.set_cut(node, other, true);
                }
            }
            Remedy::Forsake { leader, out } => {
                cluster.tell(|| format!("nothing gets out of n{}, n{} asks for votes", leader + 1, out + 1));
                for other in (0..cluster.setup().nodes).filter(|other| *other != leader) {
                    cluster.network.set_cut(leader, other, true);
                }
                cluster.run_clients(true);
            }
            Remedy::StandAgain(node) => cluster.stand_again(node),
            Remedy::WriteTo(node) => {
                let delete = Txn::delete(Bytes::from_static(b"absent"), Condition::Always);
                cluster.ask(node, ClientCall::Write(delete.into()));
            }
            Remedy::ClientsRest => cluster.run_clients(false),
            Remedy::Reunion => {
                cluster.tell(|| "the network is whole again, and clients continue".to_owned());
                cluster.network.mend();
                cluster.run_clients(true);
            }
            Remedy::CutOff { leader, out } => {
                cluster.tell(|| format!("nothing gets from n{} to n{} and back", leader + 1, out + 1));
                cluster.network.set_cut(leader, out, true);
                cluster.network.set_cut(out, leader, true);
            }
            Remedy::RestartQuickly { leader, out } => {
                for node in cluster.running_members(leader) {
                    if node != leader && node != out {
                        cluster.network.set_cut(leader, node, true);
                        cluster.crash(node, Crash::Killed, "told to");
                        cluster.restart(node);
                    }
                }
                cluster.run_clients(true);
            }
        }
    }

    /// Nothing goes wrong any more: ends what lasts, but starts no node.
    pub fn stop(&mut self, cluster: &mut Cluster) {
        self.remedies.clear();
        cluster.tell(|| "no more faults".to_owned());
        cluster.network.mend();
        cluster.network.calm();
        cluster.lose_replies(0);
        cluster.run_clients(true);
        cluster.calm_down();
        for node in 0..cluster.setup().nodes {
            cluster.with_disk(node, crate::disk::SimDisk::repair);
            cluster.set_free_bytes(node, u64::MAX);
            cluster.set_clock_rate(node, 1_000_000);
            cluster.defuse(node);
            cluster.resume(node);
        }
    }
}

/// Leases depend on clocks that do not jump, and differ in pace by less than the margin: 1,047 to 953 are 10 % apart.
fn bears_wild_clocks(cluster: &Cluster) -> bool {
    cluster.setup().wild_clocks || !cluster.setup().raft.lease_reads
}

/// How long things last, in microseconds.
fn pick_duration(random: &Random) -> u64 {
    random.clone().pick(&[5_000, 100_000, 500_000, 2_000_000])
}
