//! Input as people save and type it: text encodings, JSON, durations, sizes, paths and misspelt names.
//!
//! Every reader of users' flags, variables, files and request bodies goes through this module, so that all of them
//! accept the same forms and describe a mistake in the same words. Values that are stored as raw bytes never do.

mod home;
mod json;
mod records;
mod spelling;
mod text;
mod units;

pub(crate) use home::expand_home_in_paths;
pub(crate) use json::{explain_json, json};
pub(crate) use records::{JsonRecord, JsonRecordError, JsonRecords};
pub(crate) use spelling::{is_service_link, nearest};
pub(crate) use text::{BOM, text, to_utf8};
pub(crate) use units::{duration, seconds, size};
