//! `kuberaft edit`: a compare-and-swap around the user's editor.

use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use clap::Args;
use kuberaft_client::client::ClientError;
use kuberaft_client::client::wire::KeyEntry;
use kuberaft_types::{Condition, Revision};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use super::client::{ClientFlags, block_on};
use super::keys::{key, random_idempotency_key};
use super::listing::shown;
use super::outcome::Outcome;
use super::{CliError, file, print};

const DETAILS: &str =
    "Runs $VISUAL, $EDITOR or vi. The value is saved only if nobody changed the key in the meantime,
and the key keeps its lease. A final newline is dropped unless the value had one.";

/// The flags of `edit`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
pub(super) struct EditFlags {
    /// The key; it is created if it does not exist
    key: OsString,

    #[command(flatten)]
    client: ClientFlags,
}

pub(super) fn run(args: &EditFlags) -> Result<(), CliError> {
    let key = key(args.key.clone())?;
    let entry = block_on(async {
        args.client.cluster()?.entry(&key).await.map_err(|error| args.client.explain(&error))
    })?;
    let before = entry.as_ref().and_then(|entry| entry.value.clone()).unwrap_or_default().0;
    let mut draft = tempfile::Builder::new()
        .prefix("kuberaft-edit-")
        .suffix(&suffix(&key))
        .tempfile()
        .map_err(|error| file::failed("create a file in", &std::env::temp_dir(), &error))?;
    draft.write_all(&before).map_err(|error| file::failed("write", draft.path(), &error))?;
    let edited = block_on(run_editor(draft.path()));
    // By its path, because editors replace the file.
    let mut after =
        std::fs::read(draft.path()).map_err(|error| file::failed("read", draft.path(), &error))?;
    if !before.ends_with(b"\n") {
        after.pop_if(|last| *last == b'\n');
    }
    if after == before {
        return edited.map(|()| note!("the value is unchanged; nothing was written"));
    }
    match edited.and_then(|()| save(&args.client, &key, entry.as_ref(), after)) {
        Ok(revision) => print::text(&format!("revision {revision}\n")),
        Err(error) => {
            draft.disable_cleanup(true);
            let message = format!("{error}\nyour edit is kept in {}", draft.path().display());
            Err(match error {
                CliError::Detailed(outcome, _) => CliError::Detailed(outcome, message),
                _ => CliError::Failed(message),
            })
        }
    }
}

/// The extension of the key, for the editor's syntax highlighting.
fn suffix(key: &[u8]) -> String {
    let extension = Path::new(OsStr::from_bytes(key)).extension().and_then(OsStr::to_str);
    let is_plain = |text: &&str| text.len() <= 8 && text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    extension.filter(is_plain).map_or_else(String::new, |extension| format!(".{extension}"))
}

async fn run_editor(path: &Path) -> Result<(), CliError> {
    let given = ["VISUAL", "EDITOR"].into_iter().filter_map(std::env::var_os).find(|name| !name.is_empty());
    let editor = given.unwrap_or_else(|| "vi".into());
    let listen =
        |kind| signal(kind).map_err(|error| CliError::Failed(format!("cannot listen for signals: {error}")));
    // The terminal sends these to the editor too, which decides what they mean. This process and the shell must outlive it.
    let _ignored = [listen(SignalKind::interrupt())?, listen(SignalKind::quit())?];
    let mut script = OsString::from("trap : INT QUIT; ");
    // The variable may hold flags, as in `code --wait`.
    script.push(&editor);
    script.push(" \"$1\"");
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    let mut shell = Command::new("sh");
    let status = tokio::select! {
        status = shell.arg("-c").arg(script).arg("sh").arg(path).status() => status,
        _ = terminate.recv() => return Err(CliError::Interrupted("SIGTERM")),
        _ = hangup.recv() => return Err(CliError::Interrupted("SIGHUP")),
    };
    let why = match status {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    Err(CliError::Failed(format!("the editor `{}` failed ({why}); nothing was written", editor.display())))
}

fn save(
    client: &ClientFlags,
    key: &[u8],
    entry: Option<&KeyEntry>,
    value: Vec<u8>,
) -> Result<Revision, CliError> {
    let condition = entry.map_or(Condition::Absent, |entry| Condition::ModRevision(entry.mod_revision));
    let name = random_idempotency_key()?;
    block_on(async {
        let mut cluster = client.cluster()?;
        let written = match entry.and_then(|entry| entry.lease) {
            Some(lease) => cluster.put_leased_once(key, value.into(), condition, lease, &name).await,
            None => cluster.put_once(key, value.into(), condition, &name).await,
        };
        written.map(|written| written.revision).map_err(|error| match error {
            ClientError::Problem(problem) if problem.code == "precondition_failed" => CliError::Detailed(
                Outcome::ConditionFailed,
                format!("the key `{}` changed while you were editing it; nothing was written", shown(key)),
            ),
            error => client.explain_write(&error),
        })
    })
}
