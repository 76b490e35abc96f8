//! What goes into a supervisor's step, and what comes out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_raft::internal::{Advice, Succession};
use kuberaft_raft::{Configuration, LatestTerms, PeerStatus};
use kuberaft_types::internal::Finding;
use kuberaft_types::{FeatureLevel, Instant, LogIndex, NodeId, Term};

use super::{DiskFault, Halt, Recovery, RepairGuard};
use crate::bulletin::{ArchiveId, ArchivedEntries, Bulletin, ClusterFacts, Notes};
use crate::health::{
    ArchiveNews, Condition, MemberNews, Remedies, RepairKind, RepairRecord, Stage, StageSample,
};
use crate::kv::{ApplyHold, ValueError};
use crate::membership::{LogSummary, MemberSilence, Testimony, Verdict};

/// Where a replica stands.
#[derive(Clone, Debug)]
pub struct ReplicaFacts {
    pub id: NodeId,
    pub term: Term,
    pub leader: Option<NodeId>,
    pub last: LogIndex,
    pub commit: LogIndex,
    pub applied: LogIndex,
    pub terms: LatestTerms,
    /// Empty until it has joined, or if it was lost with the state.
    pub configuration: Arc<Configuration>,
    pub configuration_index: LogIndex,
    /// Empty unless it leads.
    pub followers: Arc<[PeerStatus]>,
    pub has_quorum: bool,
    pub is_heard: bool,
    pub is_space_low: bool,
}

impl ReplicaFacts {
    /// Returns those of a replica that has not joined.
    #[must_use]
    pub fn blank(id: NodeId) -> Self {
        Self {
            id,
            term: Term::default(),
            leader: None,
            last: LogIndex(0),
            commit: LogIndex(0),
            applied: LogIndex(0),
            terms: LatestTerms::default(),
            configuration: Arc::default(),
            configuration_index: LogIndex(0),
            followers: Arc::default(),
            has_quorum: false,
            is_heard: false,
            is_space_low: false,
        }
    }

    #[must_use]
    pub fn leads(&self) -> bool {
        self.leader == Some(self.id)
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        self.configuration.is_voter(self.id) && self.configuration.other_voters(self.id).next().is_none()
    }

    #[must_use]
    pub fn log_summary(&self) -> LogSummary {
        LogSummary {
            term: self.term,
            leader: self.leader,
            last: self.last,
            commit: self.commit,
            terms: self.terms.to_vec(),
            configuration: (*self.configuration).clone(),
            configuration_index: self.configuration_index,
        }
    }
}

/// What a replica has found wrong with its data, and has not repaired yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "any of them can be so at once")]
pub struct KnownDamage {
    pub in_log: bool,
    pub in_state: bool,
    pub in_values: bool,
    /// Another member has told of another digest.
    pub state_differs: bool,
}

impl KnownDamage {
    #[must_use]
    pub fn needs_repair(self) -> bool {
        self.in_log || self.in_state || self.in_values
    }
}

/// What a replica's threads have recorded. Reading it waits for none of them.
#[derive(Clone, Debug, Default)]
pub struct StorageFacts {
    /// Since the last step, in the order of [`Stage`].
    pub stages: [StageSample; Stage::COUNT],
    /// Since the last step.
    pub repaired: BTreeMap<RepairKind, u64>,
    /// Since the start.
    pub logged_bytes: u64,
    /// Where the log begins.
    pub first_entry: LogIndex,
    /// A durable checkpoint covers at least the entries up to here.
    pub checkpointed: LogIndex,
    pub intake: SnapshotIntake,
    pub damage: KnownDamage,
    pub hold: Option<ApplyHold>,
    /// If it has started without a state: a number that changes with each snapshot that is installed.
    pub stand_in: Option<u64>,
    /// Reads of values keep failing.
    pub failed_disk: Option<ValueError>,
    /// A checkpoint has failed, and this replica writes no further one.
    pub failed_state: Option<DiskFault>,
}

/// How the snapshots fare that are sent to a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotIntake {
    /// Staged since the start.
    pub chunks: u64,
    /// For lack of room, since the start.
    pub refused: u64,
    /// The room for the rest of the one that is coming.
    pub needed_bytes: Option<u64>,
    /// One is staged and verified, and waits for its [`SnapshotGate`].
    pub is_whole: bool,
    /// Why the last one could not be staged.
    pub failure: Option<DiskFault>,
}

/// What takes a disk's space.
#[derive(Clone, Debug, Default)]
pub struct RoomMeasure {
    pub free_bytes: u64,
    pub reserve_bytes: u64,
    pub state_bytes: u64,
    /// The log's closed segments, unless they are on another disk that has room.
    pub log_bytes: u64,
    /// The copies that repairs and removals have left, with their sizes.
    pub set_aside: Vec<(PathBuf, u64)>,
}

/// What the transport knows of a peer.
#[derive(Clone, Debug, Default)]
pub struct PeerLink {
    pub connected_for: Option<Duration>,
    /// With which it last introduced itself.
    pub level: Option<FeatureLevel>,
    pub has_other_version: bool,
    /// Why there is no stream.
    pub silence: Option<MemberSilence>,
    pub traffic: crate::health::LinkTraffic,
}

/// What is measured before each step.
pub struct Measurements<'a> {
    pub unix_ms: u64,
    pub replica: ReplicaFacts,
    pub succession: Option<Succession>,
    pub storage: StorageFacts,
    /// The latest one on each open stream, and when it came.
    pub bulletins: &'a BTreeMap<NodeId, (Instant, Arc<Bulletin>)>,
    pub link_to: &'a dyn Fn(NodeId) -> PeerLink,
}

/// What takes the store's lock to find out, or is known only to the service.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub noticed: Vec<Condition>,
    /// What every member can read from the replicated state.
    pub of_state: Vec<Condition>,
    pub machine: Option<u32>,
    pub archive: Option<ArchiveNews>,
    /// When the latest backup was taken that a client has reported to this process as stored.
    pub backup_unix_ms: Option<u64>,
    /// What a copy of the state takes on a disk.
    pub copy_bytes: Option<u64>,
}

/// How an errand has ended, or what others tell the supervisor.
#[derive(Debug)]
pub enum News {
    /// The index that was applied then, unless the read has failed.
    Probed(Option<LogIndex>),
    Surveyed(Survey),
    /// Whether every value could be read or repaired.
    Verified(bool),
    RoomMeasured(Option<RoomMeasure>),
    /// Whether the files work now.
    Reread(bool),
    Answered {
        name: String,
        testimony: Option<Box<Testimony>>,
    },
    PlaceChecked {
        has_problem: bool,
    },
    LatchRead,
    /// Or it was refused.
    LevelRaised,
    Stored(bool),

    /// A node has asked for this one's testimony, and given its own.
    Called(Box<Testimony>),
    /// A member that cannot start wants to leave its copy behind.
    VerificationWanted {
        member: NodeId,
        ticket: u64,
    },
    /// A member gives up its repair and exits, so the others speak for it.
    Blocked {
        member: NodeId,
        why: String,
    },
    /// An archiver has reported that its archive has the log up to the entry `stored`.
    Archived {
        archive: ArchiveId,
        stored: LogIndex,
        unix_ms: u64,
    },
    /// This leader moves the leadership to the preferred zone.
    ZoneTransfer,
    /// Whether pods still have an earlier template. The controller says so after each look.
    RollingOut(bool),
    Halted(Halt),
    /// The process was told to stop.
    Stopping,
}

/// What to do.
#[derive(Debug)]
pub enum Action {
    Advise(Advice),
    Ration(Ration),
    Post(Arc<Bulletin>),
    Publish(Arc<MemberState>),
    Warn(String),
    /// Findings that have lasted, and those of them that have ended.
    Report {
        begun: Vec<Finding>,
        ended: Vec<Finding>,
    },
    End(Ending),
    Errand(Errand),
}

/// An action that may hang. It runs by itself, and all but the last two must end in their [`News`].
#[derive(Debug)]
pub enum Errand {
    /// Make a linearizable read.
    Probe,
    Survey,
    /// Read all values from the disk, and repair them.
    Verify,
    MeasureRoom,
    /// Read a file or database that has failed, and write a new file beside it.
    Reread(PathBuf),
    /// Exchange testimony with a node, beginning at its `attempt`th address.
    Ask {
        name: String,
        attempt: usize,
    },
    /// Ask the expected members about their cluster. `known` has the latest testimony of each, by name.
    CheckPlace {
        known: BTreeMap<String, Testimony>,
        rejoins: bool,
    },
    /// Look whether Kubernetes' latch names this cluster.
    ReadLatch,
    RaiseLevel {
        level: FeatureLevel,
        expected: LogIndex,
    },
    /// Write those that are given.
    Store {
        notes: Option<Box<Notes>>,
        record: Option<RepairRecord>,
    },
    Transfer(NodeId),
    Announce(RepairKind),
}

/// Why a replica must stop.
#[derive(Clone, Debug)]
pub enum Ending {
    Overtaken(Verdict),
    /// Delete the state, and start again without one.
    MakeRoom,
    /// Start again, and try the stored state anew.
    Reopen,
    /// Find out what the directory has lost, and repair that.
    Examine,
    /// Set the data aside, because this entry has removed the member.
    Removed(LogIndex),
    /// Exit with the error behind a [`Halt`].
    Exit,
    /// Exit, because the disk has failed.
    DiskFailed(DiskFault),
    /// Exit, because nobody can send a state.
    Unrepairable(ApplyHold, RepairGuard),
}

/// What the storage is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ration {
    pub gate: SnapshotGate,
    pub recovery: Option<Recovery>,
    pub archived: ArchivedEntries,
}

/// How far a snapshot may get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotGate {
    #[default]
    Open,
    StageOnly,
    Closed,
}

/// What a supervisor has concluded. The rest of the member only reads it.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct MemberState {
    pub remedies: Remedies,
    /// When the latest probe began that has completed. The state holds all that was committed then.
    pub confirmed: Option<Instant>,
    pub is_stateless: bool,
    pub is_leaving: bool,
    /// The members that are about to stop. Unlike `members`, this does not wait for the next round.
    pub leaving: BTreeSet<NodeId>,
    /// The other voters that stay form a quorum.
    pub can_be_spared: bool,
    /// Including this one.
    pub members: BTreeMap<NodeId, MemberNews>,
    /// This member's conditions, apart from those of a [`Survey`].
    pub noticed: Vec<Condition>,
    pub facts: ClusterFacts,
    pub repairs: RepairRecord,
    /// Of the members that it is connected to.
    pub levels: BTreeMap<NodeId, FeatureLevel>,
    /// See [`Soundness`](super::Soundness).
    pub verified: BTreeMap<NodeId, u64>,
    pub is_verifying: bool,
}
