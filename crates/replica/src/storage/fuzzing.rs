//! The fuzz targets of stored data.

pub use super::legacy::fuzzing::{legacy, samples as legacy_samples};
pub use super::state::fuzzing::{blocks, samples as block_samples};
pub use super::wal::fuzzing::{log, samples as log_samples};
