//! Reads the keys of an export of kuberaft, etcdctl or Consul.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::ValueEnum;
use kuberaft_client::client::wire::{OpRequest, PutRequest, Text};
use kuberaft_platform::input;
use kuberaft_platform::input::{JsonRecord, JsonRecordError, JsonRecords};
use kuberaft_types::LeaseId;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::losses::{Loss, Losses};
use crate::cli::CliError;
use crate::cli::snapshot::KeyFlags;

/// Longest object, in bytes: the longest value that a server can be set to take, with each byte written as `\u0000`.
const OBJECT_BYTES_MAX: usize = 20 << 20;

/// What the exporters write about a key's past. The cluster sets its own, so nothing is lost.
const BOOKKEEPING: [&str; 6] =
    ["mod_revision", "version", "revision", "CreateIndex", "ModifyIndex", "LockIndex"];

/// The program that wrote an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Exporter {
    /// kuberaft export, or list -o json
    Kuberaft,
    /// etcdctl get -w json: keys and values are base64
    Etcd,
    /// consul kv export: values are base64
    Consul,
}

/// A key to import.
pub(super) struct SourceKey {
    pub(super) key: Text,
    pub(super) value: Text,
    pub(super) has_lease: bool,
    /// Where its object begins.
    pub(super) line: u64,
    /// Length of its object.
    pub(super) bytes: usize,
}

impl SourceKey {
    /// Returns the operation that sets it.
    pub(super) fn put(&self) -> OpRequest {
        OpRequest::Put(PutRequest { key: self.key.clone(), value: self.value.clone(), lease: None })
    }
}

/// The fields that matter of any of the formats. `null` counts as absent.
#[derive(Deserialize)]
struct ExportedFields {
    key: Option<Value>,
    value: Option<Value>,
    lease: Option<Value>,
    create_revision: Option<Value>,
    flags: Option<Value>,
    /// Of the envelope of etcdctl.
    header: Option<Value>,
    kvs: Option<Value>,
    more: Option<Value>,
    /// Consul's HTTP API writes the names in upper case.
    #[serde(rename = "Key")]
    api_key: Option<Value>,
    #[serde(rename = "Value")]
    api_value: Option<Value>,
    #[serde(rename = "Flags")]
    api_flags: Option<Value>,
    #[serde(flatten)]
    others: BTreeMap<String, Option<IgnoredAny>>,
}

impl ExportedFields {
    /// Whether this is what etcdctl writes around the keys. Without keys, it writes only the header.
    fn is_envelope(&self) -> bool {
        let has_revision = self.header.as_ref().is_some_and(|header| header.get("revision").is_some());
        self.key.is_none() && (has_revision || self.kvs.as_ref().is_some_and(Value::is_array))
    }
}

/// The keys of a file.
pub(super) struct KeySource {
    name: String,
    records: JsonRecords<Box<dyn Read + Send>>,
    from: Option<Exporter>,
    /// An object with revisions had text that is no base64, so `list -o json` wrote the file.
    is_listing: bool,
    losses: Losses,
}

impl KeySource {
    /// Reads `input`, which messages call `name`.
    pub(super) fn new(
        name: &str,
        input: Box<dyn Read + Send>,
        from: Option<Exporter>,
        keys: &KeyFlags,
    ) -> Result<Self, CliError> {
        let reader = keys.unseal(Path::new(name), input)?;
        let records = JsonRecords::new(reader, "kvs", OBJECT_BYTES_MAX);
        Ok(Self { name: name.to_owned(), records, from, is_listing: false, losses: Losses::default() })
    }

    /// Describes what importing the objects that were read would lose.
    pub(super) fn into_losses(self) -> Vec<String> {
        self.losses.describe(&self.name)
    }

    pub(super) fn next(&mut self) -> Result<Option<SourceKey>, CliError> {
        self.read().map_err(|error| failure(&self.name, error))
    }

    fn read(&mut self) -> Result<Option<SourceKey>, JsonRecordError> {
        while let Some(record) = self.records.next()? {
            let mut fields: ExportedFields = record.parse()?;
            if fields.is_envelope() {
                if fields.more == Some(Value::Bool(true)) {
                    self.losses.add(record.line, Loss::Incomplete);
                }
                continue;
            }
            let others = std::mem::take(&mut fields.others);
            let key = self
                .key(&record, fields)
                .map_err(|what| JsonRecordError::Content { line: record.line, what })?;
            for (name, value) in others {
                if value.is_some() && !BOOKKEEPING.contains(&name.as_str()) {
                    self.losses.add_unknown_field(record.line, name);
                }
            }
            if key.has_lease {
                self.losses.add(record.line, Loss::Leased);
            }
            return Ok(Some(key));
        }
        Ok(None)
    }

    fn key(&mut self, record: &JsonRecord, fields: ExportedFields) -> Result<SourceKey, String> {
        // Only etcd writes an envelope, so that needs no --from.
        let (key, value, has_lease) = match self.from.or(record.is_enveloped.then_some(Exporter::Etcd)) {
            Some(Exporter::Kuberaft) => of_kuberaft(fields)?,
            Some(Exporter::Etcd) => {
                // One key without a value is just empty. If none has one, they were left out.
                match fields.value {
                    Some(_) => self.losses.rule_out(Loss::NoValues),
                    None => self.losses.add(record.line, Loss::NoValues),
                }
                of_etcd(fields)?
            }
            Some(Exporter::Consul) => {
                if fields.flags.as_ref().or(fields.api_flags.as_ref()).is_some_and(|flags| *flags != 0) {
                    self.losses.add(record.line, Loss::ConsulFlags);
                }
                of_consul(fields)?
            }
            None => match self.guess(&fields) {
                None => of_kuberaft(fields)?,
                Some((from, loss)) => {
                    let key = of_kuberaft(fields).map_err(|what| format!("{what}; try --from {from}"))?;
                    self.losses.add(record.line, loss);
                    key
                }
            },
        };
        Ok(SourceKey { key, value, has_lease, line: record.line, bytes: record.text.len() })
    }

    /// Returns the `--from` that an object suggests, and the loss without it. It cannot be sure: `list -o json` writes the
    /// same fields as etcdctl, and a word such as `test` is valid base64.
    fn guess(&mut self, fields: &ExportedFields) -> Option<(&'static str, Loss)> {
        let is_base64 = |field: &Option<Value>| decode("", field.as_ref()).is_ok();
        if fields.create_revision.is_some() && !self.is_listing {
            self.is_listing = !(is_base64(&fields.key) && is_base64(&fields.value));
            if self.is_listing {
                self.losses.rule_out(Loss::LooksLikeEtcd);
            }
            return (!self.is_listing).then_some(("etcd", Loss::LooksLikeEtcd));
        }
        let is_consul = (fields.flags.is_some() && is_base64(&fields.value)) || fields.api_flags.is_some();
        is_consul.then_some(("consul", Loss::LooksLikeConsul))
    }
}

fn failure(name: &str, error: JsonRecordError) -> CliError {
    CliError::Failed(match error {
        JsonRecordError::Read(error) => format!("cannot read {name}: {error}"),
        JsonRecordError::Encoding(error) => format!("{name} {error}"),
        JsonRecordError::Content { line, what } => format!("line {line} of {name}: {what}"),
    })
}

/// Returns the key, its value, and whether it has a lease.
fn of_kuberaft(fields: ExportedFields) -> Result<(Text, Text, bool), String> {
    let (key, value) = (text("key", fields.key)?, text("value", fields.value)?);
    let lease = fields.lease.map(LeaseId::deserialize).transpose();
    let lease = lease.map_err(|error| format!("`lease`: {}", input::explain_json(&error)))?;
    Ok((key, value, lease.is_some()))
}

/// etcd leaves out an empty value. Its gateway writes the lease as a string.
fn of_etcd(fields: ExportedFields) -> Result<(Text, Text, bool), String> {
    let key = fields.key.ok_or_else(|| missing("key"))?;
    let has_lease = fields.lease.is_some_and(|lease| lease != 0 && lease != "0");
    Ok((decode("key", Some(&key))?, decode("value", fields.value.as_ref())?, has_lease))
}

fn of_consul(fields: ExportedFields) -> Result<(Text, Text, bool), String> {
    let value = fields.value.or(fields.api_value);
    Ok((text("key", fields.key.or(fields.api_key))?, decode("value", value.as_ref())?, false))
}

fn text(name: &str, field: Option<Value>) -> Result<Text, String> {
    match field.ok_or_else(|| missing(name))? {
        // The parser does not keep the spelling: `1.10` would be stored as `1.1`.
        Value::Number(number) if number.is_f64() => {
            Err(format!("`{name}` is a number whose spelling could change: put it in quotes"))
        }
        exact @ (Value::Number(_) | Value::Bool(_)) => Ok(Text(exact.to_string().into())),
        other => {
            Text::deserialize(other).map_err(|error| format!("`{name}`: {}", input::explain_json(&error)))
        }
    }
}

/// An absent field is empty.
fn decode(name: &str, field: Option<&Value>) -> Result<Text, String> {
    let Some(field) = field else { return Ok(Text::default()) };
    let bytes = field.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    bytes
        .map(|bytes| Text(bytes.into()))
        .ok_or_else(|| format!("`{name}` is not a string of base64: check --from"))
}

fn missing(name: &str) -> String {
    format!("missing field `{name}`, or it is null")
}
