//! Programs that were written for a release still compile and run.

// Clippy has nothing to say about generated code, and would need seconds to find that out.
#[cfg(not(clippy))]
mod compiles;
mod examples;
