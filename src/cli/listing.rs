//! `kuberaft list`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::{Arg, ArgAction, Args, value_parser};
use kuberaft_client::client::Listing;
use kuberaft_client::client::wire::KeyEntry;
pub(super) use kuberaft_types::internal::on_one_line as shown;

use super::client::{ClientFlags, ReadMode, block_on};
use super::moment::MomentFlags;
use super::output::{AnswerFormat, Format};
use super::{CliError, print, tree};

const EXAMPLES: &str = "Examples:
  kuberaft list app/
  kuberaft list --tree
  kuberaft list -o json --revision 7  # with values, as of revision 7";

/// The flags of `list`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
// `del` and `watch` need this flag, so people give it here, too.
#[command(arg(Arg::new("is_prefix").long("prefix").action(ArgAction::SetTrue).hide(true)))]
#[command(mut_arg("output", |output| {
    output.help("Output format: text (one key per line) or json (one object per line, with the value and revisions)")
}))]
pub(super) struct List {
    /// Only list keys with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,

    /// Show the keys as a tree, split at each /
    #[arg(long)]
    tree: bool,

    /// Maximum number of keys [default: all]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,

    #[command(flatten)]
    moment: MomentFlags,

    /// linearizable, or stale to read the node's local state, even without a quorum
    #[arg(long, value_enum, default_value_t, value_name = "NAME", hide_possible_values = true)]
    consistency: ReadMode,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// Prints the keys with a prefix, all of one revision.
pub(super) fn list(args: List) -> Result<(), CliError> {
    let (format, mut keys) = (args.answer.output, Vec::new());
    if args.tree && format == Format::Json {
        return Err(CliError::Usage("--tree has no JSON output; use -o text".to_owned()));
    }
    let listing = Listing {
        prefix: args.prefix.into_vec().into(),
        revision: args.moment.live_revision(&args.client)?,
        keys_only: format == Format::Text,
        consistency: args.consistency.into(),
        limit: args.limit,
    };
    if !args.tree {
        return for_each(&args.client, listing, |page| show(&page, format));
    }
    for_each(&args.client, listing, |page| {
        keys.extend(page.into_iter().map(|entry| entry.key.0));
        Ok(())
    })?;
    print::text(&tree::draw(&keys))
}

/// Visits the keys of a listing page by page. Its limit is for all pages together.
pub(super) fn for_each(
    client: &ClientFlags,
    mut listing: Listing,
    mut visit: impl FnMut(Vec<KeyEntry>) -> Result<(), CliError>,
) -> Result<(), CliError> {
    block_on(async {
        let mut cluster = client.cluster()?;
        let (mut cursor, mut left) = (None, listing.limit);
        loop {
            let page = cluster.list(&listing, cursor.as_deref()).await;
            let page = page.map_err(|error| client.explain(&error))?;
            left = left.map(|left| left.saturating_sub(page.keys.len() as u64));
            listing.limit = left.or(Some(page.next_limit()));
            visit(page.keys)?;
            cursor = page.cursor;
            if cursor.is_none() || left == Some(0) {
                return Ok(());
            }
        }
    })
}

/// Prints a page with one system call.
fn show(page: &[KeyEntry], format: Format) -> Result<(), CliError> {
    let mut lines = Vec::new();
    for entry in page {
        match format {
            Format::Json => entry.write_json(&mut lines),
            Format::Text => lines.extend_from_slice(shown(&entry.key.0).as_bytes()),
        }
        lines.push(b'\n');
    }
    print::bytes(&lines)
}
