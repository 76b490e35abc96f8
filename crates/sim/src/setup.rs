//! What a run is made of: sizes, speeds and settings, drawn from a seed or chosen by a script.

use std::time::Duration;

use kuberaft_core::consensus::raft_settings;
use kuberaft_core::kv::access::ACCESS_LEVEL;
use kuberaft_plant::Planted;
use kuberaft_replica::parts::turn::Credits;
use kuberaft_types::FeatureLevel;
use kuberaft_types::internal::Random;

use crate::disk::DiskTraits;
use crate::network::NetworkTraits;
use crate::stream::Stream;
use crate::tenants::has_tenants;
use crate::workload::{CROWDED_LEASES, ClientWorkload};

/// A cluster to be.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent traits of a world")]
pub struct Setup {
    /// Everything random comes from here.
    pub seed: u64,
    /// Nodes, spare ones included.
    pub nodes: usize,
    /// The first so many are the voters at the begin.
    pub voters: usize,
    /// Mean time between two requests of the administrator, in microseconds; `None`: members stay as they are.
    pub churn: Option<u64>,
    /// Clients that ask by themselves.
    pub clients: usize,
    /// Clients that watch.
    pub watchers: usize,
    /// The core's settings, the same on all nodes.
    pub raft: kuberaft_raft::Settings,
    /// Size of the log's segments.
    pub segment_bytes: u32,
    /// Speed of disks.
    pub disk: DiskTraits,
    /// Speed of the network.
    pub network: NetworkTraits,
    /// What clients do.
    pub workload: ClientWorkload,
    /// Messages that may wait for a core.
    pub message_queue: usize,
    /// Requests that may wait for a core.
    pub request_queue: usize,
    /// Jobs that may be on their way to log and apply.
    pub(super) credits: Credits,
    /// Time between checkpoints, in microseconds.
    pub checkpoint_interval: u64,
    /// Largest chunk of a snapshot, in bytes.
    pub chunk_bytes: usize,
    /// Clocks may differ in pace by more than leases bear, and jump although leases are on.
    pub wild_clocks: bool,
    /// Paces of clocks, of which each node has one, in microseconds in a million.
    pub paces: Option<[u64; 3]>,
    /// Longest time that a checkpoint takes, in microseconds.
    pub checkpoint_micros: u64,
    /// Longest time from a queue being filled to its part being at work, in microseconds.
    pub wake_micros: u64,
    /// A process that ended by itself is started again after up to this time, in microseconds.
    pub restart_micros: Option<u64>,
    /// Nodes start with empty directories, and form the cluster first.
    pub founds: bool,
    /// What keys and leases may take, in bytes; a little more at some nodes. `None`: any number.
    pub quota_bytes: Option<u64>,
    /// Clients and watchers are users whose permissions keep changing.
    pub(super) has_tenants: bool,
    /// The nodes are the pods of a StatefulSet.
    pub(super) is_on_kubernetes: bool,
    pub(super) failures: SystemFailures,
    /// The feature level, unless the seed chooses it.
    pub(super) level: Option<FeatureLevel>,
    /// Values are compressed, if that level allows it.
    pub(super) compresses: bool,
}

/// [`ClientWorkload::leases`] of a seed.
fn lease_share(seed: u64) -> u32 {
    Stream::Leases.of(seed).pick(&[0, if has_tenants(seed) { CROWDED_LEASES } else { 100 }, 300])
}

/// Failures that the operating system reports to a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SystemFailures {
    /// The port of a killed process refuses connections.
    pub(super) refuses_connections: bool,
    /// Apply sometimes cannot read a value.
    pub(super) fails_reads: bool,
    /// Files get damaged, and nodes repair them.
    pub(super) damages_files: bool,
}

impl Setup {
    /// Returns the feature level with which the cluster begins. One that founds itself stays at 0.
    pub(super) fn feature_level(&self) -> FeatureLevel {
        if let Some(level) = self.level {
            level
        } else if !self.founds && Stream::Level.of(self.seed).chance(500) {
            kuberaft_core::consensus::FEATURE_LEVEL
        } else if self.has_tenants {
            ACCESS_LEVEL
        } else {
            FeatureLevel(0)
        }
    }

    /// Returns the name of the member on a machine.
    pub(super) fn name_of(&self, node: usize) -> String {
        if self.is_on_kubernetes { crate::kubernetes::pod_name(node) } else { format!("n{}", node + 1) }
    }

    /// A calm cluster for scripts: nothing is lost, no client asks by itself, nothing is restarted.
    #[must_use]
    pub fn calm(seed: u64, nodes: usize) -> Self {
        Self {
            seed,
            nodes,
            voters: nodes,
            churn: None,
            clients: 0,
            watchers: 0,
            raft: raft_settings(),
            segment_bytes: 256 << 10,
            disk: DiskTraits::default(),
            network: NetworkTraits::default(),
            workload: ClientWorkload {
                keys: 8,
                think: 20_000,
                reads: 400,
                stale: 100,
                ranges: 0,
                txns: 0,
                compactions: 0,
                leases: 0,
                conditional: 200,
                deletes: 100,
                named: 200,
                looked_at: 200,
                value_bytes: 1024,
                timeout: Duration::from_secs(2),
            },
            message_queue: 4096,
            request_queue: 16_384,
            credits: Credits::default(),
            checkpoint_interval: 1_000_000,
            chunk_bytes: 256 << 10,
            wild_clocks: false,
            paces: None,
            checkpoint_micros: 20_000,
            wake_micros: 20,
            restart_micros: None,
            founds: false,
            quota_bytes: None,
            has_tenants: false,
            is_on_kubernetes: false,
            level: None,
            compresses: false,
            failures: SystemFailures::default(),
        }
    }

    /// The bug in all nodes, if any.
    #[must_use]
    pub fn planted(&self) -> Planted {
        self.raft.rules.into()
    }

    /// What the seed says.
    #[must_use]
    pub fn from_seed(seed: u64, nodes: usize) -> Self {
        let mut random = Stream::Setup.of(seed);
        let random = &mut random;
        let more = &mut Stream::Workload.of(seed);
        let workload = ClientWorkload {
            keys: random.between(1, 12),
            think: random.pick(&[5_000, 20_000, 50_000, 100_000]),
            reads: random.pick(&[200, 400, 600]),
            stale: random.pick(&[0, 100, 300]),
            ranges: more.pick(&[0, 300, 800]),
            txns: more.pick(&[0, 300, 800]),
            compactions: more.pick(&[0, 10, 50]),
            leases: lease_share(seed),
            conditional: random.pick(&[0, 200, 500]),
            deletes: random.pick(&[0, 100, 300]),
            named: random.pick(&[0, 200, 1000]),
            looked_at: random.pick(&[0, 300, 1000]),
            value_bytes: random.pick(&[64, 512, 2048, 20_000]),
            timeout: Duration::from_millis(random.pick(&[300, 1000, 3000])),
        };
        let disk = DiskTraits {
            write_micros: random.pick(&[5, 20, 100]),
            flush_micros: random.pick(&[200, 500, 2000, 8000]),
            slow_of_thousand: random.pick(&[0, 2, 20]),
        };
        let network = NetworkTraits {
            delay_least: random.pick(&[20, 100, 500]),
            delay_mean: random.pick(&[50, 300, 2000]),
            loss: 0,
            duplication: 0,
            straggling: 0,
            reorders: random.chance(500),
            told: random.pick(&[0, 500, 1000]),
        };
        // From streams of their own, so that the rest of a seed stays as it was.
        let founds = nodes > 1 && Stream::Founding.of(seed).chance(300) && !has_tenants(seed);
        let members = draw_members(&mut Stream::Members.of(seed), nodes, founds);
        let clients = random.index(6) + 1;
        let mut raft = draw_raft(random);
        draw_snapshots(&mut Stream::Snapshots.of(seed), &mut raft);
        raft.state_check_interval =
            Duration::from_millis(Stream::StateChecks.of(seed).pick(&[50, 300, 1000]));
        Self {
            clients,
            watchers: more.pick(&[0, 1, 4]),
            // As far apart as leases bear.
            paces: raft.lease_reads.then_some([953_000, 1_000_000, 1_047_000]),
            raft,
            checkpoint_micros: Stream::CheckpointTime.of(seed).pick(&[20_000, 20_000, 500_000]),
            chunk_bytes: Stream::ChunkSize.of(seed).pick(&[1000, 10_000, 256 << 10]),
            segment_bytes: random.pick(&[16 << 10, 64 << 10, 256 << 10]),
            disk,
            network,
            workload,
            message_queue: random.pick(&[8, 64, 4096]),
            request_queue: random.pick(&[2, 64, 16_384]),
            // Few, so that they run out in many seeds.
            credits: Credits { log: Stream::Credits.of(seed).pick(&[32, 32, 1024]), ..Credits::default() },
            checkpoint_interval: random.pick(&[50_000, 1_000_000, 10_000_000]),
            wake_micros: random.pick(&[5, 30, 300]),
            restart_micros: Some(random.pick(&[100_000, 1_000_000, 5_000_000])),
            founds,
            has_tenants: has_tenants(seed),
            compresses: true,
            failures: SystemFailures {
                refuses_connections: Stream::RefusedConnections.of(seed).chance(500),
                fails_reads: Stream::FailedReads.of(seed).chance(200),
                damages_files: false,
            },
            // Somewhat more than the largest keys take, so that history does not fit in, and no put is refused.
            quota_bytes: Stream::Quota.of(seed).chance(300).then_some(keys_bytes_max(&workload)),
            voters: members.voters,
            churn: members.churn,
            ..Self::calm(seed, members.nodes)
        }
    }
}

/// More than all keys take at any time.
fn keys_bytes_max(workload: &ClientWorkload) -> u64 {
    workload.keys * (workload.value_bytes + 100) + 200
}

/// Who there is at the begin, and whether that changes.
struct MemberPlan {
    nodes: usize,
    voters: usize,
    churn: Option<u64>,
}

fn draw_members(random: &mut Random, nodes: usize, founds: bool) -> MemberPlan {
    if founds || !random.chance(500) {
        return MemberPlan { nodes, voters: nodes, churn: None };
    }
    let voters = random.pick(&[1, nodes, nodes]);
    let spare = random.index(4);
    let churn = Some(random.pick(&[100_000, 400_000, 1_500_000]));
    MemberPlan { nodes: (nodes + spare).min(7), voters, churn }
}

/// What is kept of the log, and how reads are served.
fn draw_snapshots(random: &mut Random, settings: &mut kuberaft_raft::Settings) {
    settings.trailing_entries = random.pick(&[0, 5, 50, 500, 10_000]);
    settings.transfer_log_entries_max = random.pick(&[10, 1000, 1_000_000]);
    settings.disk_stall_timeout = Duration::from_millis(random.pick(&[300, 1000, 3000]));
    settings.promotion = random.chance(850);
    if random.chance(350) {
        (settings.lease_reads, settings.check_quorum) = (true, true);
    }
}

fn draw_raft(random: &mut Random) -> kuberaft_raft::Settings {
    let (heartbeat, election) = random.pick(&[(60, 300), (60, 300), (30, 150), (100, 1000), (150, 300)]);
    let is_tight = random.chance(400);
    let mut settings = kuberaft_raft::Settings {
        heartbeat_interval: Duration::from_millis(heartbeat),
        election_timeout: Duration::from_millis(election),
        pre_vote: random.chance(750),
        check_quorum: random.chance(750),
        ..raft_settings()
    };
    if is_tight {
        settings.batch_entries = random.pick(&[1, 4, 256]);
        settings.batch_bytes = random.pick(&[256, 4096]);
        settings.append_bytes_max = random.pick(&[64, 1024, 65_536]);
        settings.window_messages = random.pick(&[1, 2, 8]);
        settings.window_bytes = random.pick(&[512, 8192]);
        // The smallest is filled by a handful of writes; longer ones are refused then.
        settings.uncommitted_bytes_max = random.pick(&[3000, 25_000, 100_000]);
    }
    // Small, so that followers that lag are served from the disk.
    settings.cache_bytes = random.pick(&[0, 2000, 16 << 20]);
    settings
}
