//! `kuberaft watch`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;

use clap::{Args, value_parser};
use kuberaft_client::client::wire::{ChangeEntry, WatchEvent};
use kuberaft_types::Revision;

use super::client::{ClientFlags, block_on};
use super::listing::shown;
use super::outage::OutageFlags;
use super::output::{AnswerFormat, Format};
use super::runner::Runner;
use super::{CliError, file, print};

const EXAMPLES: &str = "Examples:
  kuberaft watch color
  kuberaft watch config -- ./reload.sh    # run a command for each change
  kuberaft watch --prefix app/ --since 7  # replay the changes after revision 7 first";

/// The flags of `watch`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("output", |output| {
    output.help("Output format: text (one change per line) or json (one revision per line)")
}))]
pub(super) struct WatchFlags {
    /// The key [default: all keys]
    key: Option<OsString>,

    /// Command to run for each change, with the value on standard input
    ///
    /// It gets `ETCD_WATCH_REVISION`, `ETCD_WATCH_EVENT_TYPE`, `ETCD_WATCH_KEY` and `ETCD_WATCH_VALUE`.
    #[arg(last = true)]
    command: Vec<OsString>,

    /// Watch all keys that start with KEY
    #[arg(long)]
    prefix: bool,

    /// Start after this revision [default: now]
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    since: Option<u64>,

    /// Exit after this many revisions
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,

    #[command(flatten)]
    outage: OutageFlags,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// Prints changes of keys until it is interrupted.
pub(super) fn watch(mut args: WatchFlags) -> Result<(), CliError> {
    if args.key.is_none() && args.command.len() > 1 {
        return Err(CliError::Usage("a command needs a key before `--`; pass '' for all keys".into()));
    }
    // `--` also protects a key that starts with a dash.
    let key = args.key.take().or_else(|| args.command.pop()).unwrap_or_default();
    block_on(async {
        let mut runner = Runner::new()?;
        let (store, key, explain) =
            (args.client.store()?, key.as_bytes(), |error| args.client.explain_store(&error));
        let mut request =
            if args.prefix || key.is_empty() { store.watch_prefix(key) } else { store.watch(key) };
        if let Some(since) = args.since {
            request = request.since(Revision(since));
        }
        let mut watch = runner.wait_for(async { request.await.map_err(explain) }).await?;
        let (mut outage, mut left) = (std::pin::pin!(args.outage.report(watch.status())), args.count);
        while left != Some(0) {
            let next = async {
                tokio::select! {
                    biased;
                    Some(event) = watch.next() => event.map(WatchEvent::from).map_err(explain),
                    error = &mut outage => Err(error),
                }
            };
            let event = runner.wait_for(next).await?;
            show(&event, args.answer.output)?;
            if !args.command.is_empty() {
                for change in &event.changes {
                    run_for(&mut runner, change, event.revision, &args.command).await?;
                }
            }
            left = left.map(|left| left - 1);
        }
        Ok(())
    })
}

async fn run_for(
    runner: &mut Runner,
    change: &ChangeEntry,
    revision: Revision,
    words: &[OsString],
) -> Result<(), CliError> {
    /// Linux refuses to start a program with a variable of twice this size.
    const VARIABLE_BYTES_MAX: usize = 64 << 10;
    let (kind, key, value) = match change {
        ChangeEntry::Put(entry) => ("PUT", &entry.key, entry.value.clone()),
        ChangeEntry::Delete { key, .. } => ("DELETE", key, None),
    };
    let value = value.unwrap_or_default().0;
    let mut command = tokio::process::Command::new(&words[0]);
    command.env("ETCD_WATCH_REVISION", revision.to_string()).env("ETCD_WATCH_EVENT_TYPE", kind);
    for (name, bytes) in [("ETCD_WATCH_KEY", &key.0), ("ETCD_WATCH_VALUE", &value)] {
        if bytes.len() > VARIABLE_BYTES_MAX || bytes.contains(&0) {
            note!("warning: {name} is not set for revision {revision}: it is too long or has a NUL byte");
            command.env_remove(name);
        } else {
            command.env(name, OsStr::from_bytes(bytes));
        }
    }
    // Unlike a pipe, an unnamed file does not depend on the command reading it.
    let input = tempfile::tempfile().and_then(|input| input.write_all_at(&value, 0).map(|()| input));
    let input = input.map_err(|error| file::failed("create a file in", &std::env::temp_dir(), &error))?;
    runner.run(command.args(&words[1..]).stdin(input)).await
}

/// Prints the changes of one revision.
pub(super) fn show(event: &WatchEvent, format: Format) -> Result<(), CliError> {
    match format {
        Format::Json => print::json(event),
        Format::Text => print::text(&lines(event)),
    }
}

fn lines(event: &WatchEvent) -> String {
    let line = |change: &ChangeEntry| match change {
        ChangeEntry::Put(entry) => {
            let value = entry.value.as_ref().map_or_else(String::new, |value| shown(&value.0));
            format!("{} put {} {value}\n", event.revision, shown(&entry.key.0))
        }
        ChangeEntry::Delete { key, .. } => format!("{} delete {}\n", event.revision, shown(&key.0)),
    };
    event.changes.iter().map(line).collect()
}
