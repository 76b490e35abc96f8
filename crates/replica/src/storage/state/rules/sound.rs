//! The rules of the state on disk. As in `raft/rules/sound.rs`, each is a small function that decides.
#![allow(clippy::unused_self, reason = "the rules that a store carries may be other ones")]

use kuberaft_core::kv::Row;
use kuberaft_plant::Planted;
use kuberaft_types::LogPosition;

/// The rules of a correct state store. A value, so that a store can carry other ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateRules {}

impl StateRules {
    /// Whether what the state at `view` does not hold may be removed from the disk. Only if that is the state of the newest
    /// `durable` checkpoint: after a crash, the node starts from there, and needs every value that this state holds.
    #[must_use]
    pub fn may_collect(self, view: LogPosition, durable: LogPosition) -> bool {
        view == durable
    }

    /// The rows whose values a collection keeps: all that the state has, those of its history too.
    #[must_use]
    pub fn kept(self, live: Vec<&Row>) -> Vec<&Row> {
        live
    }
}

impl From<Planted> for StateRules {
    /// These are the only rules of this program, whose [`Planted`] can name no bug.
    fn from(_: Planted) -> Self {
        Self {}
    }
}
