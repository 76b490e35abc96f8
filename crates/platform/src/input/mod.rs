//! Input as people save and type it: text encodings, JSON, durations, sizes and misspelt names.
//!
//! Every reader of users' flags, variables, files and request bodies goes through this module, so that all of them
//! accept the same forms and describe a mistake in the same words. Values that are stored as raw bytes never do.
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    reason = "public only for the other crates of this workspace"
)]

mod decoded;
mod json;
mod records;
mod spelling;
mod units;

pub use json::{explain_json, json};
pub use kuberaft_client::internal::{SMALL_FILE_BYTES_MAX, small_file, small_input, text};
pub use records::{JsonRecord, JsonRecordError, JsonRecords};
pub use spelling::{is_service_link, is_slip_for, nearest, typos_between};
pub use units::{duration, seconds, size};
