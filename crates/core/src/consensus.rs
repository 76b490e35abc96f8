//! What [`kuberaft_raft`] is told about the key-value store: the format of its commands, and its feature level.

use kuberaft_raft::internal::{CommandFormat, TimeStamps};
use kuberaft_raft::{Entry, Message, MessageSize, Settings};
use kuberaft_types::FeatureLevel;

use crate::kv::{command_bytes, is_access_change};
use crate::wall_time::{TIME_LEVEL, with_time, without_time};

/// The highest feature level that this program understands.
pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(12);

/// From this level on, followers commit by themselves. An earlier version would not wait for that in its reads.
const FOLLOWER_COMMIT_LEVEL: FeatureLevel = FeatureLevel(12);

/// Starts a Raft node for the store. `Raft::new` would treat its commands as opaque.
pub const KV_COMMANDS: CommandFormat = CommandFormat {
    size_bytes: command_bytes,
    // Otherwise a member could crash, and then serve stale reads by permissions and passwords that it had already withdrawn.
    needs_durable_commit: is_access_change,
    time_stamps: Some(TimeStamps { level: TIME_LEVEL, add: with_time, remove: without_time }),
};

/// Returns Raft's default settings, at this program's feature level.
#[must_use]
pub fn raft_settings() -> Settings {
    Settings {
        feature_level: FEATURE_LEVEL,
        follower_commit_level: Some(FOLLOWER_COMMIT_LEVEL),
        ..Settings::default()
    }
}

/// Returns what an entry counts for against windows and batch limits.
#[must_use]
#[inline]
pub fn entry_bytes(entry: &Entry) -> usize {
    KV_COMMANDS.entry_bytes(entry)
}

/// Returns how much a message carries.
#[must_use]
#[inline]
pub fn message_size(message: &Message) -> MessageSize {
    KV_COMMANDS.message_size(message)
}
