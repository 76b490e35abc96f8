//! Input as people save and type it: text encodings, JSON, durations, sizes and misspelt names.
//!
//! Every reader of users' flags, variables, files and request bodies goes through this module, so that all of them
//! accept the same forms and describe a mistake in the same words. Values that are stored as raw bytes never do.
#![allow(clippy::missing_errors_doc, reason = "public only for the other crates of this workspace")]

mod json;
mod records;
mod small_file;
mod spelling;
mod text;
mod units;

pub use json::{explain_json, json};
pub use records::{JsonRecord, JsonRecordError, JsonRecords};
pub use small_file::{SMALL_FILE_BYTES_MAX, small_file, small_input};
pub use spelling::{is_service_link, nearest};
pub use text::{BOM, text, to_utf8};
pub use units::{duration, seconds, size};

/// For the other crates of the workspace. Not part of the API.
pub mod internal {
    pub use super::spelling::{is_slip_for, typos_between};
}
