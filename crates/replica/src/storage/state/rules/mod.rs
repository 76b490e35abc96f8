//! What the state on disk may give up: `sound` has the answers. With the cargo feature `planted-bugs`, `planted` answers instead.

#[cfg(feature = "planted-bugs")]
mod planted;
#[cfg_attr(feature = "planted-bugs", allow(unreachable_pub))] // only `planted` is exported then
mod sound;

#[cfg(feature = "planted-bugs")]
pub use planted::StateRules;
#[cfg(not(feature = "planted-bugs"))]
pub use sound::StateRules;
