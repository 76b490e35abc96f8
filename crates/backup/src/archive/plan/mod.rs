//! The decisions of an archive. None of them does I/O or reads a clock.
//!
//! | question | module |
//! | --- | --- |
//! | What is uploaded next? | [`cutter`] for the log, [`upkeep`] for base backups |
//! | How is a target restored? | [`target`] and [`time_scan`] find its entry, and [`route`] the files that lead there |
//! | What is deleted? | [`expiry`] for its age and [`budget`] for space, which both ask [`route`] |

pub(super) mod budget;
pub(super) mod cutter;
pub(super) mod expiry;
pub(super) mod route;
pub(super) mod target;
pub(super) mod time_scan;
pub(super) mod upkeep;
