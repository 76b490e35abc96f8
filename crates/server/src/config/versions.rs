//! The flag by which tests run programs of different feature levels.

use clap::Args;

use crate::raft::Settings;
use crate::types::FeatureLevel;

/// What a node may understand.
#[derive(Clone, Debug, Args)]
pub(super) struct VersionFlags {
    /// Highest feature level that this node supports, for upgrade tests; level 1 exists only for such tests
    #[arg(long, value_name = "LEVEL", default_value_t = own_level(), value_parser = clap::value_parser!(u64).range(..=own_level()), hide = true)]
    feature_level: u64,
}

fn own_level() -> u64 {
    Settings::default().feature_level.0
}

impl VersionFlags {
    pub(super) fn feature_level(&self) -> FeatureLevel {
        FeatureLevel(self.feature_level)
    }
}
