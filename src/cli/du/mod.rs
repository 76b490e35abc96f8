//! `kuberaft du`: key counts and sizes by prefix.

mod measuring;

use std::cmp::Reverse;
use std::ffi::OsString;
use std::io::{IsTerminal, stdout};
use std::os::unix::ffi::OsStrExt;

use clap::{Arg, ArgAction, Args, value_parser};
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_client::client::internal::{QuotaUsage, quota_usage, sizes};
use kuberaft_client::client::wire::Text;
use kuberaft_client::client::{ClientError, ClusterClient};
use kuberaft_types::internal::{Column, Table, on_one_line};
use serde::Serialize;

use self::measuring::{keep_largest, measure};
use super::client::{ClientFlags, block_on};
use super::listing::shown;
use super::output::{AnswerFormat, Format};
use super::{CliError, print};

const DETAILS: &str =
    "Groups the keys by the next `/`, largest first. Keys without one are grouped by the start of their
names, as in `session:*`. A size is the bytes of keys and current values. The rows of each level add
up to their parent, and the last line is the total. If leases or the keys' metadata take much of a
quota, a note on standard error says so.

Examples:
  kuberaft du
  kuberaft du /registry/ --depth 2
  kuberaft du --largest 10
  kuberaft du --history";

/// Rows for the keys that are directly in one folder, and for the history. One more row has the rest.
const GROUPS_MAX: usize = 10;
/// Rows for a folder that was opened without being asked for, or that has too many.
const OPENED_ROWS_MAX: usize = 30;
/// On a terminal, a folder with more rows than this is folded. It holds IDs, and not names that somebody looks for.
const UNFOLDED_ROWS_MAX: usize = 100;
/// Each level scans the keys again.
const OPENED_LEVELS_MAX: usize = 3;

/// The flags of `du`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
// `del` and `history` need this flag, so people give it here, too.
#[command(arg(Arg::new("is_prefix").long("prefix").action(ArgAction::SetTrue).hide(true)))]
pub(super) struct DuFlags {
    /// Only count keys with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,

    /// Levels of prefixes to show; 0 shows only the total [default: 1, below what all keys have in common]
    #[arg(short, long, value_name = "N", value_parser = value_parser!(u8).range(..=32))]
    depth: Option<u8>,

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
    /// Only the largest and those with many keys, by size.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<GroupUsage>,
    /// It tells no applications apart, so the table shows what is in it instead.
    #[serde(skip)]
    is_opened: bool,
    /// Only for the whole store, and only if `bytes` does not explain it.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota: Option<QuotaUsage>,
}

/// Keys without a further `/` whose names start alike.
#[derive(Debug, Serialize)]
struct GroupUsage {
    /// The key if there is only one, and otherwise the start.
    name: Text,
    keys: u64,
    bytes: u64,
    /// What the table shows instead of a group that has all the keys.
    #[serde(skip)]
    opened: Option<PrefixUsage>,
}

pub(super) fn run(args: &DuFlags) -> Result<(), CliError> {
    if args.history || args.largest.is_some() {
        return show_largest(args);
    }
    let usage = block_on(async {
        let measured =
            survey(&mut args.client.cluster()?, Text::new(args.prefix.as_bytes()), args.depth).await;
        measured.map_err(|error| args.client.explain(&error))
    })?;
    if args.answer.output == Format::Json {
        return print::json(&usage);
    }
    // A script may be looking for any of the folders.
    let unfolded_max = if stdout().is_terminal() { UNFOLDED_ROWS_MAX } else { usize::MAX };
    let mut lines = lines_below(&usage, unfolded_max);
    lines.push(line(usage.bytes, usage.keys, "(total)"));
    print_table("KEYS", "PREFIX", lines)?;
    if let Some(quota) = &usage.quota {
        note!(
            "{}% of the {} is used. It also counts leases, and the metadata of each key. {}.",
            quota.percent(),
            on_one_line(&quota.name),
            quota.contents().replace(" (see `kuberaft du`)", "")
        );
    }
    Ok(())
}

async fn survey(
    cluster: &mut ClusterClient,
    prefix: Text,
    depth: Option<u8>,
) -> Result<PrefixUsage, ClientError> {
    let mut usage = measure(cluster, prefix, depth.unwrap_or(1)).await?;
    if depth.is_none() {
        open_common_folders(cluster, &mut usage).await?;
    }
    if usage.prefix.0.is_empty() {
        // The table is right without it, so a failure is not worth reporting.
        let quota = quota_usage(cluster).await.ok().flatten();
        usage.quota = quota.filter(|quota| quota.bytes.saturating_sub(usage.bytes) > quota.quota_bytes / 10);
    }
    Ok(usage)
}

/// Looks into a folder without a name, such as the `/` of `/app/a`, and into one that has all the keys.
async fn open_common_folders(
    cluster: &mut ClusterClient,
    usage: &mut PrefixUsage,
) -> Result<(), ClientError> {
    if let [group] = &mut usage.groups[..]
        && group.keys == usage.keys
        && group.keys > 1
        && group.name.0.ends_with(b":")
    {
        let inner = measure(cluster, group.name.clone(), 1).await?;
        // Names that end in `:` again, as in `prod:billing:7`, are applications. Others are the IDs of one.
        group.opened = inner.groups.iter().any(|group| group.name.0.ends_with(b":")).then_some(inner);
    }
    for folder in &mut usage.prefixes {
        let is_nameless = folder.prefix.0.len() == usage.prefix.0.len() + 1;
        // A folder of plain keys is one application. So is one with too many entries for a page, which would also be slow to list.
        let is_common = !is_nameless && folder.keys == usage.keys && {
            let page = cluster.folders(&folder.prefix.0, None).await?;
            page.cursor.is_none() && !page.folders.is_empty()
        };
        if is_nameless || is_common {
            *folder = PrefixUsage { is_opened: true, ..measure(cluster, folder.prefix.clone(), 1).await? };
            if folder.prefix.0.iter().filter(|byte| **byte == b'/').nth(OPENED_LEVELS_MAX).is_none() {
                Box::pin(open_common_folders(cluster, folder)).await?;
            }
        }
    }
    Ok(())
}

fn show_largest(args: &DuFlags) -> Result<(), CliError> {
    let report = block_on(async {
        let limit = args.largest.unwrap_or(GROUPS_MAX as u64);
        let measured = sizes(&mut args.client.cluster()?, args.prefix.as_bytes(), limit, args.history).await;
        measured.map_err(|error| args.client.explain_client_route(&error))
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

/// Bytes, keys, the name, and the lines below it.
type UsageRow = (u64, u64, String, Vec<[String; 3]>);

fn rows_of(usage: &PrefixUsage, unfolded_max: usize) -> Vec<UsageRow> {
    let mut rows: Vec<UsageRow> = Vec::new();
    for inner in &usage.prefixes {
        if inner.is_opened {
            rows.extend(rows_of(inner, unfolded_max).into_iter().take(OPENED_ROWS_MAX));
        } else {
            rows.push((inner.bytes, inner.keys, shown(&inner.prefix.0), lines_below(inner, unfolded_max)));
        }
    }
    for group in &usage.groups {
        match &group.opened {
            Some(inner) => rows.extend(rows_of(inner, unfolded_max).into_iter().take(OPENED_ROWS_MAX)),
            None => rows.push((group.bytes, group.keys, pattern(&group.name, group.keys > 1), Vec::new())),
        }
    }
    rows.sort_by_key(|(bytes, ..)| Reverse(*bytes));
    rows
}

fn lines_below(usage: &PrefixUsage, unfolded_max: usize) -> Vec<[String; 3]> {
    let mut rows = rows_of(usage, unfolded_max);
    if rows.len() > unfolded_max {
        keep_largest(&mut rows, OPENED_ROWS_MAX, usage.keys, |(_, keys, ..)| *keys);
    }
    let sizes = rows.iter().map(|(bytes, keys, ..)| (*bytes, *keys));
    let rest =
        remainder((usage.bytes, usage.keys), sizes, &shown(&usage.prefix.0)).filter(|_| !rows.is_empty());
    let lines = rows
        .into_iter()
        .flat_map(|(bytes, keys, name, below)| [line(bytes, keys, &name)].into_iter().chain(below));
    lines.chain(rest).collect()
}

/// Shows which keys a row stands for.
fn pattern(Text(name): &Text, is_group: bool) -> String {
    shown(name) + if is_group && !name.ends_with(b"/") { "*" } else { "" }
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
