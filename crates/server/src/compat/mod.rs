//! Released items that the product does not use. They convert at the boundary and keep their results.

mod config;
mod error;
pub(crate) mod recovery;
mod run;
#[cfg(test)]
mod tests;

pub use config::Config;
pub use error::ConfigError;
pub use run::{OWN_ARENA, RunOptions, run, run_with};
