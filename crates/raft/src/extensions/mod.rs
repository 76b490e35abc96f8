//! What a Raft in production adds to elections and replication: snapshots, membership changes, and most of the thesis.

pub(crate) mod compaction;
pub(crate) mod follower_commit;
pub(crate) mod hold;
pub(crate) mod install;
pub(crate) mod lease;
pub(crate) mod members;
pub(crate) mod pre_vote;
pub(crate) mod promotion;
pub(crate) mod reach;
pub(crate) mod read_ahead;
pub(crate) mod read_index;
pub(crate) mod reads;
pub(crate) mod reconfiguration;
pub(crate) mod removal;
pub(crate) mod timing;
pub(crate) mod transfer;
