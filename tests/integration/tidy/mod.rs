//! The rules of `ARCHITECTURE.md` and `CONTRIBUTING.md` that the compiler, clippy and `deny.toml` cannot check.

mod crates;
mod service;
mod text;
