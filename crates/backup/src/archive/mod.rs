//! The archive: base backups and the log between them, in a store that may lose or damage any of it.
//!
//! ```text
//! timeline 1   B━━━━┿━━━━┿━━B━┿━━━━┿━━━━┥○         B  a base backup
//!                          ╲ the volumes were       ┿  two log objects meet, and both name the entry there
//!                           ╲ put back to here      ○  a heartbeat: the log ended here from one time to another
//! timeline 2                   ○B━━━━┿━━━━┥○
//! ```
//!
//! Neither an index nor a time identifies a state: a cluster can go back and use an index again, and a clock can show anything.
//! So everything is joined by [`EntryId`](entry_id::EntryId), and ordered by its place in the log.
//!
//! - [`object`] names objects so that a listing is enough to plan with, and [`catalog`] holds such a listing.
//! - [`plan`] has the decisions, as pure functions: what to upload, how to restore, and what to delete.
//! - [`archiver`] and [`restore`] carry them out. They reach the world only through [`ports`], so the simulator runs them too.

pub(crate) mod archiver;
pub(crate) mod bugs;
mod catalog;
mod entry_id;
pub(crate) mod error;
pub(crate) mod inventory;
mod object;
mod plan;
pub(crate) mod ports;
mod reader;
pub(crate) mod restore;
