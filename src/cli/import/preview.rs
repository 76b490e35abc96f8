//! `kuberaft import --dry-run`: compares a file with the store.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use kuberaft_client::client::wire::{GetRequest, KeyEntry, OpReport, OpRequest, Text, TxnRequest};
use kuberaft_client::client::{ClientError, ClusterClient};
use kuberaft_types::IdempotencyKey;
use kuberaft_types::internal::on_one_line;
use serde::Serialize;

use super::source::SourceKey;
use crate::cli::output::Format;
use crate::cli::{CliError, print, progress};

/// What the import would have done so far.
#[derive(Default, Serialize)]
pub(super) struct ImportPreview {
    create: u64,
    overwrite: u64,
    unchanged: u64,
    /// With `--missing`: the keys that are left as they are, whatever their values.
    #[serde(skip_serializing_if = "Option::is_none")]
    existing: Option<u64>,
    left_out: u64,
    /// Hashes of keys and of their values. A file may have a key twice, and the store does not show the first write.
    #[serde(skip)]
    written: HashMap<u64, u64>,
    #[serde(skip)]
    hasher: RandomState,
    #[serde(skip)]
    format: Format,
}

/// Returns what each of `keys` holds now. The transaction only reads, so the cluster does not store its `name`.
pub(super) async fn current_entries(
    cluster: &mut ClusterClient,
    keys: &[SourceKey],
    name: &IdempotencyKey,
) -> Result<Vec<Option<KeyEntry>>, ClientError> {
    let get =
        |key: &SourceKey| OpRequest::Get(GetRequest { key: Some(key.key.clone()), ..GetRequest::default() });
    let report = cluster
        .txn_once(&TxnRequest { then: keys.iter().map(get).collect(), ..TxnRequest::default() }, name)
        .await?;
    let mut entries = Vec::new();
    for (key, result) in keys.iter().zip(report.results) {
        entries.push(match result {
            OpReport::Get { mut keys, count } if keys.len() as u64 == count => keys.pop(),
            // The response had no room for its value.
            _ => cluster.entry(&key.key.0).await?,
        });
    }
    Ok(entries)
}

impl ImportPreview {
    pub(super) fn new(format: Format, only_missing: bool) -> Self {
        Self { format, existing: only_missing.then_some(0), ..Self::default() }
    }

    pub(super) fn compare(&mut self, new: &SourceKey, current: Option<KeyEntry>) -> Result<(), CliError> {
        let value = self.hasher.hash_one(&new.value);
        let earlier = self.written.insert(self.hasher.hash_one(&new.key), value);
        if let Some(existing) = self.existing.as_mut().filter(|_| earlier.is_some() || current.is_some()) {
            *existing += 1;
            return Ok(());
        }
        // An import also detaches a key from its lease.
        let is_stored =
            current.map(|entry| entry.lease.is_none() && entry.value.unwrap_or_default() == new.value);
        match earlier.map(|earlier| earlier == value).or(is_stored) {
            Some(true) => {
                self.unchanged += 1;
                Ok(())
            }
            Some(false) => {
                self.overwrite += 1;
                self.show("overwrite", &new.key)
            }
            None => {
                self.create += 1;
                self.show("create", &new.key)
            }
        }
    }

    pub(super) fn skip(&mut self, key: &Text) -> Result<(), CliError> {
        self.left_out += 1;
        self.show("skip", key)
    }

    fn show(&self, action: &str, key: &Text) -> Result<(), CliError> {
        progress::above_bar(|| match self.format {
            Format::Json => print::json(&serde_json::json!({ "action": action, "key": key })),
            Format::Text => print::text(&format!("{action} {}\n", on_one_line(&key.0))),
        })
    }

    pub(super) fn show_summary(&self) -> Result<(), CliError> {
        let Self { create, overwrite, unchanged, existing, left_out, .. } = self;
        let others = match existing {
            Some(existing) => format!("{existing} already exist"),
            None => format!("{overwrite} to overwrite, {unchanged} unchanged"),
        };
        match self.format {
            Format::Json => print::json(self),
            Format::Text => print::text(&format!(
                "dry run, nothing was written: {create} to create, {others}, {left_out} skipped for their lease\n"
            )),
        }
    }
}
