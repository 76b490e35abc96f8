//! Follows another cluster through etcd's API, and takes over from it.
//!
//! Nothing here does I/O or reads a clock: a node and the simulator both implement [`ports`]. The leader runs [`lead`], and each
//! member passes its clients' requests through [`route`]. All that must survive a crash is [replicated](kuberaft_core::kv::follow), so any
//! task may be dropped at any point, and two leaders may run at once.
#![allow(clippy::missing_errors_doc, reason = "each variant of `FollowError` says what it means")]

mod copying;
mod error;
pub(crate) mod fence;
pub(crate) mod leader;
mod mirror;
mod pacing;
pub mod ports;
mod promotion;
mod routing;
mod succession;

use kuberaft_core::kv::follow::{FollowChange, FollowFault, FollowStep, SourceLink};
use kuberaft_types::Revision;

pub use self::error::FollowError;
pub use self::leader::lead;
use self::ports::{FollowEvent, FollowHost, FollowSource};
pub use self::routing::{RequestKind, catch_up, route};

/// The ID of a fence that was raised by hand.
pub const MANUAL_FENCE: u64 = 1;

/// The leader's tasks. They run side by side, so that a slow hash or snapshot never delays the watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FollowTask {
    /// Copies revisions.
    Mirror,
    /// Promotes and aborts, and afterwards settles which of the two clusters is the primary.
    Promotion,
    /// Measures the lag, and copies compactions and leases.
    Upkeep,
    /// Copies users, and looks for other followers' fences.
    Users,
    /// Compares hashes.
    Verification,
}

/// A bug for the simulator to find. None is in a program without the feature `planted-bugs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowBug {
    /// The promotion does not wait for the source's last revisions.
    PromotesBeforeDrain,
    /// Only the leases that have keys are copied.
    ForgetsKeylessLeases,
    /// A member trusts its own idea of the phase.
    ReadsWithoutBarrier,
}

impl FollowBug {
    fn is_in(self, host: &impl FollowHost) -> bool {
        cfg!(feature = "planted-bugs") && host.bug() == Some(self)
    }
}

/// One round of a task, on one connection to the source and in one epoch.
struct Round<'a, H: FollowHost> {
    host: &'a H,
    source: H::Source,
    link: &'a SourceLink,
}

impl<H: FollowHost> Round<'_, H> {
    async fn step(&self, step: FollowStep) -> Result<(), FollowError> {
        self.host.propose(FollowChange::Step(self.link.epoch, step)).await
    }

    async fn source_revision(&self) -> Result<Revision, FollowError> {
        source_revision(self.host, &self.source).await
    }

    /// Waits until this member has all that the source has now, and returns that revision.
    async fn catch_up(&self) -> Result<Revision, FollowError> {
        let asked = self.host.now();
        let revision = self.source_revision().await?;
        self.host.observe(FollowEvent::SourceAt(revision));
        self.host.reach(revision).await?;
        self.host.observe(FollowEvent::CurrentAsOf(asked));
        Ok(revision)
    }
}

/// Returns the source's revision, which is at least the one that this member had before it asked.
async fn source_revision<H: FollowHost>(host: &H, source: &H::Source) -> Result<Revision, FollowError> {
    let own = host.revision();
    match source.revision().await? {
        revision if revision >= own => Ok(revision),
        _ if host.state().following().is_none() => Err(FollowError::Superseded),
        revision => Err(FollowFault::Rewound(revision).into()),
    }
}
