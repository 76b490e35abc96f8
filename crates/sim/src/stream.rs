//! The random streams of a seed. Each purpose has its own, so a change in one leaves the draws of the others as they were.

use kuberaft_types::internal::Random;

/// A purpose. Its number decides what every seed draws, so it stays; the compiler refuses one that is taken.
#[derive(Clone, Copy)]
pub(crate) enum Stream {
    SpareDisk = 0,
    Setup = 1,
    Network = 2,
    Clients = 3,
    Cluster = 4,
    Faults = 5,
    Runner = 6,
    Founding = 7,
    Members = 8,
    Churn = 9,
    Snapshots = 10,
    ChunkSize = 11,
    CheckpointTime = 12,
    StateChecks = 13,
    Latch = 14,
    Credits = 15,
    Quota = 16,
    /// One for each node, from here on.
    Machines = 17,
    /// One for each node, from here on.
    Disks = 33,
    Watchers = 60,
    Workload = 61,
    Leases = 62,
    Mix = 63,
    Lie = 64,
    Liar = 65,
    Tenants = 70,
    Access = 71,
    Level = 72,
    ArchiveLevel = 73,
    RefusedConnections = 81,
    FailedReads = 82,
    HasRollbacks = 90,
    Rollbacks = 91,
    IsMixed = 92,
    Sickness = 93,
    Damage = 94,
    ControlPlane = 95,
    Operator = 96,
    TrailingEntries = 97,
    #[cfg(test)]
    Test = 99,
    ArchiveFaults = 200,
    Archive = 201,
    ArchiveWorld = 202,
    ArchiveSetup = 203,
    ArchiveHistory = 204,
    ArchiveChecks = 205,
    Follow = 301,
    /// One for each restore, from here on.
    RestoredClusters = 1000,
}

impl Stream {
    pub(crate) fn of(self, seed: u64) -> Random {
        self.nth(seed, 0)
    }

    pub(crate) fn nth(self, seed: u64, offset: u64) -> Random {
        Random::new(seed, self as u64 + offset)
    }
}
