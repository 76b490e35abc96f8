//! What members tell each other about the holders of locks. `service/queue/holds.rs` in `node` says why.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kuberaft_types::Revision;

/// The first key in the queue of a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct HeldKey {
    pub key: Bytes,
    pub create_revision: Revision,
}

/// What one member sends to all others.
#[derive(Clone, Debug, Default)]
pub struct HoldsRequest {
    /// Keys whose locks the sender has granted.
    pub granted: Vec<HeldKey>,
    /// A key that the receiver's calls shall leave alone.
    pub asked: Option<HeldKey>,
}

/// Whether a call that has ended may still delete a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldSafety {
    /// Its lock was granted, so no call at any member will.
    Granted,
    /// No call at this member will.
    Spared,
    /// One may, or the member has not responded.
    Unsure,
}

/// One response for each other member. The caller sets the timeout.
pub type HoldsResponses = Vec<BoxFuture<'static, HoldSafety>>;
