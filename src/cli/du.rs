//! `kuberaft du`: key counts and sizes by prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::{Args, value_parser};
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_types::internal::{Column, Table};
use serde::Serialize;

use super::client::{ClientFlags, block_on};
use super::listing::shown;
use super::output::{AnswerFormat, Format};
use super::{CliError, print};
use crate::client::wire::Text;
use crate::client::{ClientError, ClusterClient, Listing};

const DETAILS: &str =
    "Groups the keys by the next `/`, largest first. A size is the bytes of keys and current values.
The last line is the total, which includes keys that are in no group.

Examples:
  kuberaft du
  kuberaft du /registry/ --depth 2";

/// The flags of `du`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
pub(super) struct DuFlags {
    /// Only count keys with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,

    /// Levels of prefixes to show; 0 shows only the total
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(..=32))]
    depth: u8,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    client: ClientFlags,
}

#[derive(Debug, Default, Serialize)]
struct PrefixUsage {
    prefix: Text,
    keys: u64,
    bytes: u64,
    /// Largest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    prefixes: Vec<PrefixUsage>,
}

pub(super) fn run(args: &DuFlags) -> Result<(), CliError> {
    let usage = block_on(async {
        let measured =
            measure(&mut args.client.cluster()?, Text::new(args.prefix.as_bytes()), args.depth).await;
        measured.map_err(|error| args.client.explain(&error))
    })?;
    if args.answer.output == Format::Json {
        return print::json(&usage);
    }
    let columns =
        [Column::right("SIZE").at_least(11), Column::right("KEYS").at_least(11), Column::left("PREFIX")];
    let mut lines = Vec::new();
    add_lines(&usage, &mut lines);
    lines.push(line(&usage, "(total)"));
    print::text(&Table::new(columns, lines).to_string())
}

async fn measure(cluster: &mut ClusterClient, prefix: Text, depth: u8) -> Result<PrefixUsage, ClientError> {
    let (mut usage, mut cursor) = (PrefixUsage { prefix, ..PrefixUsage::default() }, None);
    loop {
        let page = cluster.folders(&usage.prefix.0, cursor.as_deref()).await?;
        usage.keys += page.keys.len() as u64;
        usage.bytes += page.keys.iter().map(|key| key.bytes).sum::<u64>();
        for folder in page.folders {
            let inner = match folder.bytes {
                _ if depth > 1 => Box::pin(measure(cluster, folder.prefix, depth - 1)).await?,
                Some(bytes) => {
                    PrefixUsage { prefix: folder.prefix, keys: folder.count, bytes, prefixes: Vec::new() }
                }
                None => download(cluster, folder.prefix).await?,
            };
            usage.keys += inner.keys;
            usage.bytes += inner.bytes;
            usage.prefixes.extend((depth > 0).then_some(inner));
        }
        cursor = page.cursor;
        if cursor.is_none() {
            usage.prefixes.sort_by_key(|inner| std::cmp::Reverse(inner.bytes));
            return Ok(usage);
        }
    }
}

/// Measures a prefix with more keys than a server scans for one request.
async fn download(cluster: &mut ClusterClient, prefix: Text) -> Result<PrefixUsage, ClientError> {
    let listing = Listing { prefix: prefix.0.clone(), limit: Some(10_000), ..Listing::default() };
    let (mut usage, mut cursor) = (PrefixUsage { prefix, ..PrefixUsage::default() }, None);
    loop {
        let page = cluster.list(&listing, cursor.as_deref()).await?;
        for entry in page.keys {
            usage.keys += 1;
            usage.bytes += (entry.key.0.len() + entry.value.map_or(0, |value| value.0.len())) as u64;
        }
        cursor = page.cursor;
        if cursor.is_none() {
            return Ok(usage);
        }
    }
}

fn add_lines(usage: &PrefixUsage, lines: &mut Vec<[String; 3]>) {
    for inner in &usage.prefixes {
        lines.push(line(inner, &shown(&inner.prefix.0)));
        add_lines(inner, lines);
    }
}

fn line(usage: &PrefixUsage, name: &str) -> [String; 3] {
    [BinaryBytes(usage.bytes).to_string(), HumanCount(usage.keys).to_string(), name.to_owned()]
}
