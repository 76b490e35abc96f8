//! Released items that the product does not use. They convert to and from those that it does.
#![cfg_attr(clippy, expect(deprecated, reason = "it wraps the released items of the crates below"))]

mod anonymous;
pub(crate) mod client;
pub(crate) mod cluster;
mod driver;
mod error;
mod service;
#[cfg(test)]
mod tests;

pub use driver::{Replica, start, start_on_disk, start_on_disk_with};
pub use error::ServiceError;
#[cfg(any(test, feature = "fuzzing"))]
pub use service::nobody;
pub use service::{ListenTo, MemberReports};
