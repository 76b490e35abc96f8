//! etcd's files: its bbolt database, the snapshots made of it, and a member's data directory.
//!
//! `import` reads them, and `export` writes the snapshot that etcd's `Snapshot` call sends. Both go through `bolt` for the pages
//! and `schema` for the buckets.

mod bolt;
pub(crate) mod export;
pub(crate) mod file_hash;
pub(crate) mod hash;
pub(crate) mod import;
pub(crate) mod limits;
mod member;
pub(crate) mod messages;
pub(crate) mod schema;
mod users;
mod wal;

#[cfg(test)]
mod tests;
