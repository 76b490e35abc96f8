//! `GET /v1/folders`: the keys below a prefix as folders, with counts and sizes.

use axum::extract::Request;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use kuberaft_client::client::wire::{KeyEntry, Text};
use kuberaft_core::kv::Row;
use kuberaft_types::Revision;
use serde::Serialize;

use super::cursor::ListingId;
use super::json::json_held;
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::txn::entry;
use super::{Call, HttpResult, Problem};
use crate::service::FolderUsage;

/// Folders and keys on a page, by default and at most.
const PAGE_ENTRIES: u64 = 100;
const PAGE_ENTRIES_MAX: u64 = 1_000;

#[derive(Serialize)]
struct FoldersReport {
    revision: Revision,
    count: u64,
    folders: Vec<FolderEntry>,
    keys: Vec<SizedKey>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

#[derive(Serialize)]
struct FolderEntry {
    prefix: Text,
    count: u64,
    bytes: Option<u64>,
}

#[derive(Serialize)]
struct SizedKey {
    #[serde(flatten)]
    entry: KeyEntry,
    bytes: usize,
}

pub(super) async fn folders(call: &Call, request: Request) -> HttpResult {
    let known = ["prefix", "depth", "limit", "cursor", "consistency", "timeout"];
    let parameters = Parameters::parse(request.uri().query(), &known)?;
    let deadline = call.time(parameters.timeout).deadline();
    let prefix = parameters.prefix.unwrap_or_default();
    let depth = parameters.depth.unwrap_or(1);
    let listing = ListingId::of(&[("prefix", Some(&prefix)), ("depth", Some(&depth.to_be_bytes()))]);
    let from = match &parameters.cursor {
        Some(cursor) => first_key(listing.position(&call.service, cursor)?, &prefix)?,
        None => prefix.clone(),
    };
    let limit = parameters.limit.unwrap_or(PAGE_ENTRIES).min(PAGE_ENTRIES_MAX);
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let depth = usize::try_from(depth).unwrap_or(usize::MAX);
    let page = call
        .service
        .keys
        .folders(&call.permit, (prefix, from), (depth, limit), parameters.consistency, deadline)
        .await?;
    let folder = |FolderUsage { prefix, count, bytes }| FolderEntry { prefix: Text(prefix), count, bytes };
    let key = |row: Row| SizedKey { entry: entry(&row, true), bytes: row.key().len() + row.value_len() };
    let report = FoldersReport {
        revision: page.revision,
        count: page.count,
        folders: page.folders.into_iter().map(folder).collect(),
        keys: page.rows.into_iter().map(key).collect(),
        cursor: page.next.map(|key| listing.cursor(&call.service, BASE64_URL_SAFE_NO_PAD.encode(key))),
    };
    json_held(call, &report, deadline).await
}

/// Decodes a cursor's position. It holds no revision, so a page can be refreshed for as long as someone looks at it.
fn first_key(cursor: &str, prefix: &[u8]) -> Result<Bytes, Problem> {
    let key = BASE64_URL_SAFE_NO_PAD.decode(cursor).ok().filter(|key| key.starts_with(prefix));
    key.map(Bytes::from)
        .ok_or_else(|| Problem::bad_request("`cursor` does not belong to a listing of this prefix"))
}
