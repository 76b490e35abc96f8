//! What the HTTP and gRPC APIs both need to know about a request: its body, its caller, how long it can last, and whether
//! it requires a leader.

pub(super) mod body;
pub(super) mod call;
pub(super) mod caller;
pub(super) mod headers;
pub(super) mod leader;
pub(super) mod operation;
pub(super) mod record;
