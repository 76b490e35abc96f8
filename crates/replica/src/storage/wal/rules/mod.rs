//! What must be written and flushed before anybody may be told, and what must survive: `sound` has the answers. With the
//! cargo feature `planted-bugs`, `planted` answers instead: one of its answers is wrong.

#[cfg(feature = "planted-bugs")]
mod planted;
mod sound;

#[cfg(feature = "planted-bugs")]
pub use planted::Rules;
#[cfg(not(feature = "planted-bugs"))]
pub use sound::Rules;
