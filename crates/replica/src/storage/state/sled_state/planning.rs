//! Runs the survey of a round where it delays no checkpoint.
//!
//! All members reach the same garbage at the same moment. If their checkpoints waited for the survey of a large store, so would
//! apply, and with it every write of the cluster.

use std::io;
use std::panic::resume_unwind;
use std::thread::{Builder, JoinHandle};

use crate::storage::state::LiveState;
use crate::storage::state::garbage::Garbage;
use crate::storage::state::value_files::CollectionPlan;

/// What a survey has found, and what is to be done about it.
pub(super) struct RoundPlan {
    pub(super) garbage: Garbage,
    /// As of the survey's start.
    pub(super) free_bytes: u64,
    pub(super) collection: CollectionPlan,
    /// The live records if sled's blocks are to be rewritten, with the first block that they do not cover.
    pub(super) rewrite: Option<(LiveState, u64)>,
}

/// A survey, until its round begins. One that is dropped runs to its end, which is harmless, because it only reads memory.
pub(super) enum Planning {
    Done(RoundPlan),
    Running(JoinHandle<RoundPlan>),
}

impl Planning {
    pub(super) fn in_background(survey: impl FnOnce() -> RoundPlan + Send + 'static) -> io::Result<Self> {
        Builder::new().name("survey".into()).spawn(survey).map(Self::Running)
    }

    pub(super) fn is_done(&self) -> bool {
        match self {
            Self::Done(_) => true,
            Self::Running(thread) => thread.is_finished(),
        }
    }

    pub(super) fn into_plan(self) -> RoundPlan {
        match self {
            Self::Done(plan) => plan,
            Self::Running(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
        }
    }
}
