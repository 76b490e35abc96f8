//! The commands of access control, and what they share.

mod archiver;
pub(super) mod auth;
pub(super) mod quota;
pub(super) mod role;
pub(super) mod user;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::{Args, ValueEnum};
use kuberaft_client::client::wire::{AccessKind, AccessRequest, PermissionEntry, Text};
use kuberaft_client::client::{ClientError, ClusterClient};
use kuberaft_types::internal::{Column, Table, on_one_line, shown_name};
use serde::Serialize;

use super::client::{ClientFlags, block_on};
use super::outcome::Outcome;
use super::output::{AnswerFormat, Format};
use super::{CliError, print, terminal};

/// The flags that all of these commands have.
#[derive(Clone, Debug, Args)]
pub(super) struct AccessFlags {
    #[command(flatten)]
    client: ClientFlags,
    #[command(flatten)]
    answer: AnswerFormat,
}

/// A user, role or quota, by name.
#[derive(Clone, Debug, Args)]
pub(super) struct NamedFlags {
    /// Name of the user, role or quota
    name: String,
    #[command(flatten)]
    common: AccessFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum AccessArgument {
    /// Get, list, watch and compare keys
    Read,
    /// Put and delete keys, without reading them
    Write,
    /// Read and write keys
    Readwrite,
}

/// Some keys.
#[derive(Clone, Debug, Args)]
struct RangeFlags {
    /// Key, or the start of a range with --prefix, --to or --from-key
    key: OsString,
    /// Match all keys with the prefix KEY
    #[arg(long, conflicts_with_all = ["to", "from_key"])]
    prefix: bool,
    /// Match the keys from KEY up to, but not including, this key
    #[arg(long, value_name = "END", conflicts_with = "from_key")]
    to: Option<OsString>,
    /// Match all keys greater than or equal to KEY
    #[arg(long)]
    from_key: bool,
}

impl RangeFlags {
    fn with(&self, access: AccessArgument) -> PermissionEntry {
        let access = match access {
            AccessArgument::Read => AccessKind::Read,
            AccessArgument::Write => AccessKind::Write,
            AccessArgument::Readwrite => AccessKind::ReadWrite,
        };
        let (key, to) = (self.key.as_bytes(), self.to.as_ref().map(|to| to.as_bytes()));
        if self.prefix {
            PermissionEntry::prefix(access, key)
        } else if self.from_key || to.is_some() {
            PermissionEntry::range(access, key, to)
        } else {
            PermissionEntry::key(access, key)
        }
    }
}

impl AccessFlags {
    fn ask<T>(
        &self,
        ask: impl AsyncFnOnce(&mut ClusterClient) -> Result<T, ClientError>,
    ) -> Result<T, CliError> {
        let mut cluster = self.client.cluster()?;
        block_on(async { ask(&mut cluster).await.map_err(|error| self.client.explain(&error)) })
    }

    /// Explains why a list lacks a user or role. Only root sees all of them.
    fn not_listed(&self, what: &str) -> CliError {
        match self.ask(async |cluster| cluster.whoami().await) {
            Ok(caller) if caller.enabled && !caller.root => {
                CliError::Failed(format!("permission denied: only root may look up {what}"))
            }
            Ok(_) => CliError::Detailed(Outcome::NotFound, format!("there is no {what}")),
            Err(error) => error,
        }
    }

    /// Makes a change, and says that it is `done`.
    fn change(&self, change: &AccessRequest, done: &str) -> Result<(), CliError> {
        self.ask(async |cluster| cluster.change_access(change).await)?;
        self.show(&serde_json::json!({ "changes": [done] }), &(on_one_line(done) + "\n"))
    }

    fn show(&self, json: &impl Serialize, text: &str) -> Result<(), CliError> {
        match self.answer.output {
            Format::Json => print::json(json),
            Format::Text => print::text(text),
        }
    }
}

/// Stops at a quota that was probably meant for a pattern, and would limit nothing.
fn check_quota_prefix(prefix: &Text, has_yes: bool) -> Result<(), CliError> {
    if !prefix.0.contains(&b'*') {
        return Ok(());
    }
    let hazard = format!(
        "the * in `{}` is not a wildcard, so the quota limits only keys with a * there; use a prefix that ends before it",
        shown(prefix)
    );
    terminal::require_consent(has_yes, &hazard)
}

/// A permission for a pattern allows less than was meant, so a warning is enough.
fn warn_of_wildcard(keys: &Text) {
    if keys.0.contains(&b'*') {
        note!("warning: the * in `{}` is not a wildcard; use a prefix that ends before it", shown(keys));
    }
}

/// Lists the names of roles.
fn shown_names(names: &[String]) -> String {
    names.iter().map(|name| shown_name(name)).collect::<Vec<_>>().join(", ")
}

/// Bytes as people can read them.
fn shown(Text(bytes): &Text) -> String {
    super::listing::shown(bytes)
}

fn access_name(permission: &PermissionEntry) -> &'static str {
    match permission.access {
        AccessKind::Read => "read",
        AccessKind::Write => "write",
        AccessKind::ReadWrite => "readwrite",
    }
}

fn keys_name(PermissionEntry { key, prefix, from, to, .. }: &PermissionEntry) -> String {
    match (key, prefix, from, to) {
        (Some(key), ..) => format!("key {}", shown(key)),
        (_, Some(prefix), ..) if !prefix.0.is_empty() => format!("prefix {}", shown(prefix)),
        (_, _, Some(from), Some(to)) => format!("keys from {} to before {}", shown(from), shown(to)),
        (_, _, Some(from), None) => format!("keys from {} on", shown(from)),
        _ => "all keys".into(),
    }
}

fn source(is_declared: bool) -> String {
    if is_declared { "declared" } else { "api" }.into()
}

/// Aligns rows below their headings.
fn table<const N: usize>(headings: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    Table::new(headings.map(Column::left), rows).to_string()
}
