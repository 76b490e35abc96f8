//! What the answers of the store and of its watches depend on: `sound` has the rules. With the cargo feature
//! `planted-bugs`, `planted` answers instead: one of its answers is wrong, to show that the simulator notices.

#[cfg(feature = "planted-bugs")]
mod planted;
mod sound;

#[cfg(feature = "planted-bugs")]
pub use planted::StoreRules;
#[cfg(not(feature = "planted-bugs"))]
pub use sound::StoreRules;
