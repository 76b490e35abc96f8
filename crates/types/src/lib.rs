//! What every kuberaft crate shares: identifiers, terms, indexes and revisions.

#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzz_input;
pub mod types;
