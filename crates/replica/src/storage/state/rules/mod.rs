//! What the state on disk may give up: `sound` has the answers. With the cargo feature `planted-bugs`, `planted` answers instead.

#[cfg(feature = "planted-bugs")]
mod planted;
mod sound;

#[cfg(feature = "planted-bugs")]
pub use planted::StateRules;
#[cfg(not(feature = "planted-bugs"))]
pub use sound::StateRules;
