//! The rules of the state on disk with a bug that is chosen when the program runs.

use kuberaft_core::kv::Row;
use kuberaft_plant::{Plant, Planted};
use kuberaft_types::LogPosition;

use super::sound;

/// The sound rules but for one bug, or none.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateRules {
    planted: Planted,
}

impl From<Planted> for StateRules {
    fn from(planted: Planted) -> Self {
        Self { planted }
    }
}

impl StateRules {
    /// See the sound rule.
    #[must_use]
    pub fn kept(self, mut live: Vec<&Row>) -> Vec<&Row> {
        if self.planted == Planted::new(Plant::CollectHistory) {
            let newest: std::collections::BTreeMap<_, _> =
                live.iter().map(|row| (row.key(), row.revision())).collect();
            live.retain(|row| newest[row.key()] == row.revision());
        }
        sound::StateRules {}.kept(live)
    }

    /// See the sound rule.
    #[must_use]
    pub fn may_collect(self, view: LogPosition, durable: LogPosition) -> bool {
        if self.planted == Planted::new(Plant::CollectAheadOfCheckpoint) {
            return view.index >= durable.index;
        }
        sound::StateRules {}.may_collect(view, durable)
    }
}
