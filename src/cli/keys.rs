//! `kuberaft put`, `get`, `del`.

use std::ffi::OsString;
use std::io::{IsTerminal, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use bytes::Bytes;
use clap::Args;
use kuberaft_client::client::internal::GENERATED_KEY_PREFIX;
use kuberaft_client::client::wire::{KeyEntry, Text};
use kuberaft_client::client::{ClientError, GetResult, Listing};
use kuberaft_types::{Condition, IdempotencyKey, LeaseId, Revision};
use serde::Serialize;

use super::client::{ClientFlags, ReadMode, block_on};
use super::lease::ttl;
use super::moment::{ChosenState, MomentFlags, SourceFlags, entries};
use super::outcome::Outcome;
use super::output::{AnswerFormat, Format};
use super::{CliError, listing, print, terminal};

/// Most that is read from standard input, in bytes: no server takes more.
const VALUE_BYTES_MAX: u64 = 12 << 20;

const PUT_EXAMPLES: &str = "Examples:
  kuberaft put color blue
  kuberaft put color green --if-revision 7  # compare-and-swap
  kuberaft put config < config.json
  kuberaft put worker/3 busy --ttl 30       # expires after 30 s unless it is put again";
const GET_EXAMPLES: &str = "Examples:
  kuberaft get color
  kuberaft get --prefix app/
  kuberaft get color --revision 7
  kuberaft get color --time '10m ago'
  kuberaft get color --time '2d ago' --from s3://backups/kv
  kuberaft get color --consistency stale  # works without a quorum";
const DEL_EXAMPLES: &str = "Examples:
  kuberaft del color
  kuberaft del --prefix app/";

/// The flags of `put`.
#[derive(Clone, Debug, Args)]
#[command(after_help = PUT_EXAMPLES)]
pub(super) struct Put {
    /// The key
    key: OsString,

    /// The value; - reads it from standard input [default: standard input, if it is redirected]
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,

    #[command(flatten)]
    condition: IfRevision,

    /// Attach the key to this lease; see `kuberaft lease grant`
    #[arg(long, value_name = "ID")]
    lease: Option<LeaseId>,

    /// Delete the key after this time (30, 30s, 5m), unless it is put again
    #[arg(long, value_name = "TTL", conflicts_with = "lease", value_parser = ttl(1))]
    ttl: Option<u64>,

    /// Write only if the key does not exist
    #[arg(long, conflicts_with = "if_revision")]
    if_absent: bool,

    #[command(flatten)]
    once: Once,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// The flags of `get`.
#[derive(Clone, Debug, Args)]
#[command(after_help = GET_EXAMPLES)]
#[command(mut_arg("output", |output| output.help("Output format: text (the raw value) or json (with its revisions)")))]
pub(super) struct Get {
    /// The key
    key: OsString,

    /// Print all keys that start with KEY, each followed by its value
    #[arg(long, conflicts_with = "expect")]
    prefix: bool,

    /// linearizable, or stale to read the node's local state, even without a quorum
    #[arg(long, value_enum, default_value_t, value_name = "NAME", hide_possible_values = true)]
    consistency: ReadMode,

    #[command(flatten)]
    moment: MomentFlags,

    /// Fail unless the value is exactly this
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    expect: Option<OsString>,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    source: SourceFlags,
}

/// The flags of `del`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DEL_EXAMPLES)]
pub(super) struct Del {
    /// The key
    key: OsString,

    /// Delete all keys that start with KEY
    #[arg(long, conflicts_with = "if_revision")]
    prefix: bool,

    /// Confirm that an empty prefix deletes all keys
    #[arg(short, long, requires = "prefix")]
    yes: bool,

    #[command(flatten)]
    condition: IfRevision,

    #[command(flatten)]
    once: Once,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

#[derive(Clone, Copy, Debug, Args)]
struct IfRevision {
    /// Write only if the key was last modified at this revision
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,
}

impl IfRevision {
    fn condition(self) -> Condition {
        self.if_revision.map_or(Condition::Always, |revision| Condition::ModRevision(Revision(revision)))
    }
}

#[derive(Clone, Debug, Args)]
pub(super) struct Once {
    /// Make the write safe to retry: a repeat with this key within ten minutes has no effect [default: random]
    #[arg(long, value_name = "KEY", value_parser = parse_idempotency_key)]
    idempotency_key: Option<IdempotencyKey>,
}

impl Once {
    /// The key that was given, or one that nobody else uses.
    pub(super) fn key(self) -> Result<IdempotencyKey, CliError> {
        self.idempotency_key.map_or_else(random_idempotency_key, Ok)
    }
}

/// An idempotency key that nobody else uses.
pub(super) fn random_idempotency_key() -> Result<IdempotencyKey, CliError> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|error| CliError::Failed(format!("cannot generate an idempotency key: {error}")))?;
    Ok(IdempotencyKey::new(format!("{GENERATED_KEY_PREFIX}{:032x}", u128::from_le_bytes(random)))
        .expect("37 characters"))
}

fn parse_idempotency_key(text: &str) -> Result<IdempotencyKey, String> {
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("an idempotency key must consist of visible ASCII characters".to_owned());
    }
    IdempotencyKey::new(text.to_owned()).map_err(|error| error.to_string())
}

/// Sets a key.
pub(super) fn put(args: Put) -> Result<(), CliError> {
    let key = key(args.key)?;
    let value = value(args.value)?;
    let condition = if args.if_absent { Condition::Absent } else { args.condition.condition() };
    let name = args.once.key()?;
    let written = block_on(async {
        let mut cluster = args.client.cluster()?;
        let written = match (args.lease, args.ttl) {
            (Some(lease), _) => cluster.put_leased_once(&key, value, condition, lease, &name).await,
            (None, Some(ttl)) => cluster.put_expiring_once(&key, value, condition, ttl, &name).await,
            (None, None) => cluster.put_once(&key, value, condition, &name).await,
        };
        written.map_err(|error| args.client.explain_write(&error))
    })?;
    match args.answer.output {
        Format::Text => print::text(&format!("revision {}\n", written.revision)),
        Format::Json => print::json(&written),
    }
}

/// Prints what a key holds.
pub(super) fn get(args: Get) -> Result<(), CliError> {
    if args.prefix {
        return get_prefix(args);
    }
    let key = key(args.key)?;
    let found = match args.moment.choose(&args.source, &args.client)? {
        ChosenState::Live(revision) => block_on(async {
            let mut cluster = args.client.cluster()?;
            let found = match revision {
                Some(revision) => cluster.get_at(&key, revision).await,
                None => cluster.get(&key, args.consistency.into()).await,
            };
            found.map_err(|error| args.client.explain(&error))
        })?,
        ChosenState::Stored(view) => {
            view.get(&key).map(super::moment::whole).transpose()?.map(|row| GetResult {
                value: row.shared_value(),
                mod_revision: row.mod_revision(),
                create_revision: row.create_revision(),
                version: row.version(),
                revision: view.revision(),
            })
        }
    };
    let found = found.ok_or_else(|| no_such_key_for("get", &key))?;
    let expected = args.expect.map(OsString::into_vec);
    if expected.is_some_and(|expected| expected != found.value) {
        return Err(CliError::Detailed(
            Outcome::ConditionFailed,
            format!(
                "the key `{}` has a different value: {} bytes, last modified at revision {}",
                listing::shown(&key),
                found.value.len(),
                found.mod_revision
            ),
        ));
    }
    match args.answer.output {
        Format::Json => print::json(&KeyJson::new(&key, &found)),
        Format::Text => {
            terminal::print_stored(&found.value)?;
            // Only a person needs the line ended; a program gets the value as it is.
            if std::io::stdout().is_terminal() && !found.value.ends_with(b"\n") {
                print::text("\n")?;
            }
            Ok(())
        }
    }
}

/// Prints each key and its value on lines of their own, as etcdctl does.
fn get_prefix(args: Get) -> Result<(), CliError> {
    // With one system call for all of them.
    let show = |entries: Vec<KeyEntry>| {
        let mut text = Vec::new();
        for entry in entries {
            match args.answer.output {
                Format::Json => entry.write_json(&mut text),
                Format::Text => {
                    text.extend([&entry.key.0[..], b"\n", &entry.value.unwrap_or_default().0].concat());
                }
            }
            text.push(b'\n');
        }
        if args.answer.output == Format::Json { print::bytes(&text) } else { terminal::print_stored(&text) }
    };
    let prefix = args.key.into_vec().into();
    match args.moment.choose(&args.source, &args.client)? {
        ChosenState::Live(revision) => {
            let keys =
                Listing { prefix, revision, consistency: args.consistency.into(), ..Listing::default() };
            listing::for_each(&args.client, keys, show)
        }
        ChosenState::Stored(view) => entries(&view, &prefix).try_for_each(|entry| show(vec![entry?])),
    }
}

/// Deletes a key.
pub(super) fn del(args: Del) -> Result<(), CliError> {
    if args.prefix {
        return del_prefix(args);
    }
    let key = key(args.key)?;
    let name = args.once.key()?;
    let revision = block_on(async {
        let deleted = args.client.cluster()?.delete_once(&key, args.condition.condition(), &name).await;
        deleted.map_err(|error| match error {
            ClientError::Problem(problem) if problem.code == "key_not_found" => no_such_key_for("del", &key),
            error => args.client.explain_write(&error),
        })
    })?;
    match args.answer.output {
        Format::Text => print::text(&format!("revision {revision}\n")),
        Format::Json => print::json(&serde_json::json!({ "revision": revision })),
    }
}

fn del_prefix(args: Del) -> Result<(), CliError> {
    // An empty prefix is usually a variable that is not set.
    if args.key.is_empty() {
        let hazard = format!("an empty prefix deletes ALL keys at {}", args.client.endpoints.names());
        terminal::require_consent(args.yes, &hazard)?;
    }
    let name = args.once.key()?;
    let report = block_on(async {
        let deleted = args.client.cluster()?.delete_prefix_once(args.key.as_bytes(), &name).await;
        deleted.map_err(|error| args.client.explain_write(&error))
    })?;
    match args.answer.output {
        Format::Text => {
            print::text(&format!("revision {}, keys deleted: {}\n", report.revision, report.deleted))
        }
        Format::Json => print::json(&report),
    }
}

pub(super) fn no_such_key(key: &[u8]) -> CliError {
    CliError::Detailed(Outcome::NotFound, format!("there is no key `{}`", listing::shown(key)))
}

/// Reports a missing key, and suggests `--prefix` if it looks like a folder or a pattern.
fn no_such_key_for(command: &str, key: &[u8]) -> CliError {
    let Some(prefix) = key.strip_suffix(b"*").or_else(|| key.ends_with(b"/").then_some(key)) else {
        return no_such_key(key);
    };
    let line = format!("kuberaft {command} --prefix '{}'", listing::shown(prefix));
    no_such_key(key).reworded(|message| format!("{message}; for all keys with this prefix, run `{line}`"))
}

pub(super) fn key(key: OsString) -> Result<Vec<u8>, CliError> {
    if key.is_empty() {
        return Err(CliError::Usage("the key must not be empty".to_owned()));
    }
    Ok(key.into_vec())
}

fn value(given: Option<OsString>) -> Result<Bytes, CliError> {
    if let Some(given) = given {
        return if given == "-" { stdin() } else { Ok(given.into_vec().into()) };
    }
    let value = if std::io::stdin().is_terminal() { Bytes::new() } else { stdin()? };
    // `put key $UNSET` in a script must not erase the value.
    if value.is_empty() {
        let advice = "pass it after the key or on standard input, or pass '' for an empty one";
        return Err(CliError::Usage(format!("<VALUE> is missing: {advice}")));
    }
    Ok(value)
}

fn stdin() -> Result<Bytes, CliError> {
    let mut value = Vec::new();
    let read = std::io::stdin().lock().take(VALUE_BYTES_MAX + 1).read_to_end(&mut value);
    read.map_err(|error| CliError::Failed(format!("cannot read the value from standard input: {error}")))?;
    if value.len() as u64 > VALUE_BYTES_MAX {
        return Err(CliError::Failed(format!(
            "the value on standard input is larger than {VALUE_BYTES_MAX} bytes"
        )));
    }
    Ok(value.into())
}

/// What `get -o json` prints.
#[derive(Serialize)]
struct KeyJson {
    key: Text,
    value: Text,
    create_revision: Revision,
    mod_revision: Revision,
    version: u64,
    /// The store's, when it was read.
    revision: Revision,
}

impl KeyJson {
    fn new(key: &[u8], found: &GetResult) -> Self {
        Self {
            key: Text::new(key),
            value: Text(found.value.clone()),
            create_revision: found.create_revision,
            mod_revision: found.mod_revision,
            version: found.version,
            revision: found.revision,
        }
    }
}
