//! `kuberaft du`: key counts and sizes by prefix.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use clap::{Arg, ArgAction, Args, value_parser};
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_types::internal::{Column, Table, key_group};
use serde::Serialize;

use super::client::{ClientFlags, block_on};
use super::listing::shown;
use super::output::{AnswerFormat, Format};
use super::{CliError, print};
use crate::client::internal::sizes;
use crate::client::wire::{KeyEntry, KeySize, Text};
use crate::client::{ClientError, ClusterClient, Listing};

const DETAILS: &str =
    "Groups the keys by the next `/`, largest first. Keys without one are grouped by the start of their
names, as in `session:*`. A size is the bytes of keys and current values. The rows of each level add
up to their parent, and the last line is the total.

Examples:
  kuberaft du
  kuberaft du /registry/ --depth 2
  kuberaft du --largest 10
  kuberaft du --history";

/// Rows for the keys that are directly in one folder, and for the history. One more row has the rest.
const GROUPS_MAX: usize = 10;

/// The flags of `du`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
// `del` and `history` need this flag, so people give it here, too.
#[command(arg(Arg::new("is_prefix").long("prefix").action(ArgAction::SetTrue).hide(true)))]
pub(super) struct DuFlags {
    /// Only count keys with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,

    /// Levels of prefixes to show; 0 shows only the total
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(..=32))]
    depth: u8,

    /// List the N largest keys instead of prefixes
    #[arg(long, value_name = "N", conflicts_with = "depth", value_parser = value_parser!(u64).range(1..=1_000))]
    largest: Option<u64>,

    /// Measure the overwritten and deleted values that a compaction would free
    #[arg(long, conflicts_with = "depth")]
    history: bool,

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
    /// Only the largest, in that order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<GroupUsage>,
}

/// Keys without a further `/` whose names start alike.
#[derive(Debug, Serialize)]
struct GroupUsage {
    /// The key if there is only one, and otherwise the start.
    name: Text,
    keys: u64,
    bytes: u64,
}

pub(super) fn run(args: &DuFlags) -> Result<(), CliError> {
    if args.history || args.largest.is_some() {
        return show_largest(args);
    }
    let usage = block_on(async {
        let measured =
            measure(&mut args.client.cluster()?, Text::new(args.prefix.as_bytes()), args.depth).await;
        measured.map_err(|error| args.client.explain(&error))
    })?;
    if args.answer.output == Format::Json {
        return print::json(&usage);
    }
    let mut lines = lines_below(&usage);
    lines.push(line(usage.bytes, usage.keys, "(total)"));
    print_table("KEYS", "PREFIX", lines)
}

fn show_largest(args: &DuFlags) -> Result<(), CliError> {
    let report = block_on(async {
        let limit = args.largest.unwrap_or(GROUPS_MAX as u64);
        let measured = sizes(&mut args.client.cluster()?, args.prefix.as_bytes(), limit, args.history).await;
        measured.map_err(|error| args.client.explain_new_route(&error))
    })?;
    if args.answer.output == Format::Json {
        return print::json(&report);
    }
    let (rows, heading) =
        if args.largest.is_some() { (&report.largest, "KEY") } else { (&report.prefixes, "PREFIX") };
    let mut lines: Vec<_> =
        rows.iter().map(|row| line(row.bytes, row.count, &pattern(&row.name, row.is_prefix))).collect();
    lines.extend(remainder((report.bytes, report.count), rows.iter().map(|row| (row.bytes, row.count)), ""));
    lines.push(line(report.bytes, report.count, "(total)"));
    print_table(if args.history { "VERSIONS" } else { "KEYS" }, heading, lines)
}

async fn measure(cluster: &mut ClusterClient, prefix: Text, depth: u8) -> Result<PrefixUsage, ClientError> {
    let (mut usage, mut cursor) = (PrefixUsage { prefix, ..PrefixUsage::default() }, None);
    let mut groups = BTreeMap::<Bytes, GroupUsage>::new();
    loop {
        let page = cluster.folders(&usage.prefix.0, cursor.as_deref()).await?;
        for KeySize { entry: KeyEntry { key, .. }, bytes, .. } in page.keys {
            usage.keys += 1;
            usage.bytes += bytes;
            let start = key.0.slice_ref(key_group(&key.0, usage.prefix.0.len()));
            let group = groups.entry(start.clone()).and_modify(|group| group.name = Text(start));
            let group = group.or_insert(GroupUsage { name: key, keys: 0, bytes: 0 });
            group.keys += 1;
            group.bytes += bytes;
        }
        for folder in page.folders {
            let inner = match folder.bytes {
                _ if depth > 1 => Box::pin(measure(cluster, folder.prefix, depth - 1)).await?,
                Some(bytes) => {
                    PrefixUsage { prefix: folder.prefix, keys: folder.count, bytes, ..PrefixUsage::default() }
                }
                None => download(cluster, folder.prefix).await?,
            };
            usage.keys += inner.keys;
            usage.bytes += inner.bytes;
            usage.prefixes.extend((depth > 0).then_some(inner));
        }
        cursor = page.cursor;
        if cursor.is_none() {
            usage.prefixes.sort_by_key(|inner| Reverse(inner.bytes));
            usage.groups.extend(groups.into_values().filter(|_| depth > 0));
            usage.groups.sort_by_key(|group| Reverse(group.bytes));
            usage.groups.truncate(GROUPS_MAX);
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

fn lines_below(usage: &PrefixUsage) -> Vec<[String; 3]> {
    let folders = usage
        .prefixes
        .iter()
        .map(|inner| (inner.bytes, inner.keys, shown(&inner.prefix.0), lines_below(inner)));
    let groups = usage
        .groups
        .iter()
        .map(|group| (group.bytes, group.keys, pattern(&group.name, group.keys > 1), Vec::new()));
    let mut rows: Vec<_> = folders.chain(groups).collect();
    rows.sort_by_key(|(bytes, ..)| Reverse(*bytes));
    let sizes = rows.iter().map(|(bytes, keys, ..)| (*bytes, *keys));
    let rest =
        remainder((usage.bytes, usage.keys), sizes, &shown(&usage.prefix.0)).filter(|_| !rows.is_empty());
    let lines = rows
        .into_iter()
        .flat_map(|(bytes, keys, name, below)| [line(bytes, keys, &name)].into_iter().chain(below));
    lines.chain(rest).collect()
}

/// Shows which keys a row stands for. A group that does not end at a separator ends before a number.
fn pattern(Text(name): &Text, is_group: bool) -> String {
    let rest = match name.last().filter(|_| is_group) {
        None | Some(b'/') => "",
        Some(b':') => "*",
        Some(_) => "[0-9]*",
    };
    shown(name) + rest
}

/// Returns the row that makes `rows` add up to `total`, if they need one. Both have bytes and a count.
fn remainder(total: (u64, u64), rows: impl Iterator<Item = (u64, u64)>, parent: &str) -> Option<[String; 3]> {
    let (bytes, count) =
        rows.fold(total, |left, row| (left.0.saturating_sub(row.0), left.1.saturating_sub(row.1)));
    (count > 0).then(|| line(bytes, count, &format!("{parent}(other)")))
}

fn line(bytes: u64, count: u64, name: &str) -> [String; 3] {
    [BinaryBytes(bytes).to_string(), HumanCount(count).to_string(), name.to_owned()]
}

fn print_table(counted: &str, named: &str, lines: Vec<[String; 3]>) -> Result<(), CliError> {
    let columns =
        [Column::right("SIZE").at_least(11), Column::right(counted).at_least(11), Column::left(named)];
    print::text(&Table::new(columns, lines).to_string())
}
