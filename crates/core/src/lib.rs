//! The parts of kuberaft that only decide: the state machine ([`kv`]), who is a member ([`membership`]), and what a member does by
//! itself ([`supervisor`]). They use no clock, no I/O and no threads.

pub mod bulletin;
pub mod consensus;
pub mod health;
pub mod kv;
pub mod membership;
pub mod supervisor;
pub mod wall_time;
