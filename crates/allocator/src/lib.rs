//! Makes jemalloc the global allocator of a program that links this crate.
//!
//! Rust generates the entry points of the allocator in the crate that declares it, and a release build does not optimize
//! the root package.

mod allocator;

pub use allocator::use_io_arena;
