//! The connections of the client port, below both protocols: accepting them, their memory, keep-alive and their end.

pub(super) mod activity;
mod authority;
pub(super) mod buffers;
mod executor;
mod gathered;
pub(super) mod hangup;
mod keepalive;
mod port;
mod resets;
pub(super) mod serve;
mod small_frames;
pub(super) mod stream_memory;

pub use port::PortAccess;
#[cfg(any(test, feature = "fuzzing"))]
pub use serve::MemoryPort;
pub use serve::serve_port;
