//! `kuberaft quota`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::{ArgGroup, Args, Subcommand};
use kuberaft_client::client::wire::{AccessRequest, QuotaEntry, QuotaLimits};
use kuberaft_server::config::Size;

use super::{AccessFlags, NamedFlags, check_quota_prefix, shown, shown_name, source, table};
use crate::cli::CliError;

#[derive(Clone, Debug, Subcommand)]
pub(in crate::cli) enum QuotaCommand {
    /// Create or replace a quota on a key prefix
    #[command(
        after_help = "Example: kuberaft quota set team-a --prefix /team-a/ --max-bytes 100MiB --max-keys 50000"
    )]
    Set(SetQuotaFlags),
    /// Delete a quota, keeping its keys
    Delete(NamedFlags),
    /// List quotas and their usage
    List(AccessFlags),
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true))]
pub(in crate::cli) struct SetQuotaFlags {
    /// Key prefix that the quota applies to
    #[arg(long)]
    prefix: OsString,
    /// Maximum total size of keys and values, excluding history
    #[arg(long, value_name = "SIZE", group = "limits")]
    max_bytes: Option<Size>,
    /// Maximum number of keys
    #[arg(long, value_name = "COUNT", group = "limits")]
    max_keys: Option<u64>,
    /// Confirm a prefix that contains a `*`
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    named: NamedFlags,
}

pub(in crate::cli) fn run(command: QuotaCommand) -> Result<(), CliError> {
    match command {
        QuotaCommand::Set(SetQuotaFlags {
            prefix,
            max_bytes,
            max_keys,
            yes,
            named: NamedFlags { name, common },
        }) => {
            let limits =
                QuotaLimits::new(&name, prefix.as_bytes(), max_bytes.map(|size| size.0 as u64), max_keys);
            check_quota_prefix(&limits.prefix, yes)?;
            common.change(&AccessRequest::SetQuota(limits), &format!("quota {name} set"))
        }
        QuotaCommand::Delete(NamedFlags { name, common }) => common
            .change(&AccessRequest::DeleteQuota { name: name.clone() }, &format!("quota {name} deleted")),
        QuotaCommand::List(common) => {
            let quotas = common.ask(async |cluster| cluster.quotas().await)?;
            let rows = quotas.iter().map(|QuotaEntry { quota, bytes, keys, declared, .. }| {
                let (bytes, keys) = (
                    usage(*bytes, quota.max_bytes, size),
                    usage(*keys, quota.max_keys, |keys| keys.to_string()),
                );
                [shown_name(&quota.name), shown(&quota.prefix), bytes, keys, source(*declared)]
            });
            common.show(&quotas, &table(["QUOTA", "PREFIX", "BYTES", "KEYS", "SOURCE"], rows))
        }
    }
}

fn usage(used: u64, limit: Option<u64>, unit: fn(u64) -> String) -> String {
    limit.map_or_else(|| unit(used), |limit| format!("{} of {}", unit(used), unit(limit)))
}

/// In the largest binary unit that leaves a whole part, with one decimal unless that is 0.
pub(super) fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let power = (bytes.max(1).ilog2() as usize / 10).min(UNITS.len() - 1);
    match (u128::from(bytes) * 10) >> (10 * power) {
        tenths if tenths % 10 == 0 => format!("{} {}", tenths / 10, UNITS[power]),
        tenths => format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[power]),
    }
}
