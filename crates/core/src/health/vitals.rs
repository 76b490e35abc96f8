//! What a member measures of itself and tells the others. Its encoding is kept short, so that it still passes a link that loses
//! large packets.

use std::collections::BTreeMap;
use std::ops::Not;

use kuberaft_types::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::pause::TransferRecord;

/// A part of a replica that can stall by itself. Its number is its place in [`Vitals`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Log,
    Apply,
    Checkpoint,
    /// Of value files.
    Reads,
}

impl Stage {
    pub const COUNT: usize = 4;
}

/// The stages that wait for a disk, and what it is called if they wait too long. Those that stop clients come first.
pub(super) const DISK_STAGES: [(Stage, Ailment); 3] = [
    (Stage::Log, Ailment::LogStalled),
    (Stage::Reads, Ailment::ReadsStalled),
    (Stage::Checkpoint, Ailment::CheckpointStalled),
];

/// What is wrong with a member that is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ailment {
    LogStalled,
    ReadsStalled,
    CheckpointStalled,
    SlowCpu,
    SlowDisk,
    SlowNetwork,
    /// It completes no linearizable read although others do. Also stands for the ailments of later versions.
    #[serde(other)]
    Stuck,
}

impl Ailment {
    pub(super) fn is_stall(self) -> bool {
        self.stalled_stage().is_some()
    }

    pub(super) fn stalled_stage(self) -> Option<Stage> {
        DISK_STAGES.iter().find(|(_, stall)| *stall == self).map(|(stage, _)| *stage)
    }

    /// Returns the reason that a member with this ailment gives for being unready.
    #[must_use]
    pub fn as_reason(self) -> &'static str {
        match self {
            Self::LogStalled => "the disk has stalled: a flush of the log does not complete",
            Self::ReadsStalled => "the disk has stalled: a read of values does not complete",
            Self::CheckpointStalled => "the disk has stalled: a checkpoint does not complete",
            Self::SlowCpu | Self::SlowDisk | Self::SlowNetwork | Self::Stuck => {
                "this node has not caught up with the leader"
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_field_names, reason = "the unit")]
pub(super) struct StageVitals {
    #[serde(rename = "w")]
    pub(super) waiting_ms: u32,
    #[serde(rename = "m")]
    pub(super) median_ms: u32,
    #[serde(rename = "p")]
    pub(super) peak_ms: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LinkVitals {
    #[serde(rename = "d")]
    pub(super) delay_ms: u32,
    /// The peer's latest `sent_us`, plus the time since that arrived. The peer gets the round trip by subtracting it from its clock.
    #[serde(rename = "e")]
    pub(super) echo_us: u64,
}

/// Whether a member completes linearizable reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ReadService {
    #[default]
    None,
    /// For less than the stall timeout, so the others may be about to follow.
    Resumed,
    Steady,
}

/// One member's measurements of the last few seconds, and its diagnosis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, each with its name on the wire")]
pub struct Vitals {
    /// By the sender's monotonic clock.
    pub(super) sent_us: u64,
    /// Until the next ones are sent, at most.
    pub(super) next_ms: u32,
    /// `None` for a stage that was idle.
    pub(super) stages: Vec<Option<StageVitals>>,
    /// How late its timers fire.
    pub(super) late_ms: u32,
    pub(super) links: BTreeMap<NodeId, LinkVitals>,
    pub(super) service: ReadService,
    /// It has seen a delay, and asks for more frequent vitals.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) is_alert: bool,
    /// It is slow or stalled at the moment, however briefly.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) has_symptoms: bool,
    /// It votes, but cannot apply until it gets another state.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) is_stateless: bool,
    /// Its log continues a snapshot that it has not loaded yet.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) is_loading: bool,
    /// The first entry of its log, while it has no state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) first_entry: Option<LogIndex>,
    /// It stops, or would like to. Nobody may count on it.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) is_leaving: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ailment: Option<Ailment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) transfers: Option<TransferRecord>,
    /// The leader whose messages come too late for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) given_up: Option<NodeId>,
}

impl Vitals {
    pub(super) fn stage(&self, stage: Stage) -> Option<StageVitals> {
        *self.stages.get(stage as usize)?
    }

    /// Returns the longest that the work of `stage` has lately taken, if any was completed.
    pub(super) fn completed_ms(&self, stage: Stage) -> Option<u32> {
        // The wait for work that has just begun is in the peak too, and proves nothing.
        let has_completed = |stage: &StageVitals| stage.waiting_ms == 0 || stage.waiting_ms < stage.peak_ms;
        self.stage(stage).filter(has_completed).map(|stage| stage.peak_ms)
    }

    /// Returns the largest figure of the stages that use a disk.
    pub(super) fn of_disk(&self, figure: impl Fn(StageVitals) -> u32) -> u32 {
        DISK_STAGES.iter().filter_map(|(stage, _)| self.stage(*stage)).map(figure).max().unwrap_or(0)
    }

    /// Returns the measurement behind the ailment.
    pub(super) fn evidence(&self) -> String {
        match self.ailment.filter(|_| self.has_symptoms) {
            None | Some(Ailment::Stuck) => String::new(),
            Some(Ailment::SlowCpu) => format!("its timers fire {} ms late", self.late_ms),
            Some(Ailment::SlowDisk) => format!("it takes {} ms", self.of_disk(|stage| stage.median_ms)),
            Some(Ailment::SlowNetwork) => {
                let best_ms = self.links.values().map(|link| link.delay_ms).min().unwrap_or(0);
                format!("its best link has delays of {best_ms} ms")
            }
            Some(_) => format!("it has waited for {} s", self.of_disk(|stage| stage.waiting_ms) / 1000),
        }
    }
}
