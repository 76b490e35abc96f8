//! What every kuberaft crate shares: identifiers, terms, indexes and revisions.

mod backoff;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzz_input;
mod health;
mod key_group;
mod plant;
mod random;
mod shown;
mod table;
pub mod types;
mod wall_time;

/// For the other crates of the workspace. Not part of the API: it may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::backoff::Backoff;
    pub use crate::health::{Finding, HealthReport, Severity};
    pub use crate::key_group::{key_group, text_bytes};
    pub use crate::plant::internal::StatePlant;
    pub use crate::plant::{AccessPlant, Plant, Planted};
    pub use crate::random::Random;
    pub use crate::shown::{escaped, on_one_line, shortened, shown_key, shown_message, shown_name};
    pub use crate::table::{Column, Table};
    pub use crate::wall_time::{CLOCK_TOLERANCE, WallTime};
}
