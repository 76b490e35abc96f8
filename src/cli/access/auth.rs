//! `kuberaft auth` and `kuberaft whoami`.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use kuberaft_client::client::wire::{AccessRequest, AuthReport};
use kuberaft_platform::input;
use kuberaft_server::declared::AccessDocument;
use serde_json::json;

use super::{
    AccessArgument, AccessFlags, RangeFlags, access_name, archiver, check_quota_prefix, keys_name,
    on_one_line, shown_name, shown_names, warn_of_wildcard,
};
use crate::cli::CliError;
use crate::cli::credentials::warn_of_blanks;
use crate::cli::file::{input_name, open};

const DOCUMENT: &str = "Example of a document:
  enabled: true
  roles:
    - name: team-a
      permissions:
        - {prefix: /team-a/, access: readwrite}
  users:
    - {name: root, roles: [root], passwordFile: root.txt}
    - {name: alice, roles: [team-a], passwordFile: alice.txt}
  serviceAccounts:
    - {namespace: team-a, name: app, roles: [team-a]}
  quotas:
    - {name: team-a, prefix: /team-a/, maxBytes: 100MiB, maxKeys: 50000}";

#[derive(Clone, Debug, Subcommand)]
pub(in crate::cli) enum AuthCommand {
    /// Enable authentication and check permissions on every request
    ///
    /// The user `root` must have the role `root`.
    Enable(AccessFlags),
    /// Disable authentication, letting every client read and write every key
    ///
    /// Users and roles are kept.
    Disable(AccessFlags),
    /// Print whether authentication is enabled
    Status(AccessFlags),
    /// Apply a document that declares users, roles and quotas, atomically
    #[command(after_help = DOCUMENT)]
    Apply(ApplyFlags),
    /// Check whether a request would be allowed; exits with 1 if not
    CanI(CanIFlags),
    /// Log in as --user with a password and print the token
    Login(AccessFlags),
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct ApplyFlags {
    /// Document to apply, in YAML or JSON, or - for standard input
    file: PathBuf,
    /// Print the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Confirm a quota whose prefix contains a `*`
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: AccessFlags,
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct CanIFlags {
    /// Type of access to check
    #[arg(value_enum)]
    access: AccessArgument,
    #[command(flatten)]
    keys: RangeFlags,
    /// Check as another user (root only)
    #[arg(long = "as", value_name = "USER")]
    other: Option<String>,
    #[command(flatten)]
    common: AccessFlags,
}

pub(in crate::cli) fn run(command: AuthCommand) -> Result<(), CliError> {
    match command {
        AuthCommand::Enable(common) => {
            let has_archiver = archiver::is_running(&common.client);
            common.change(&AccessRequest::SetEnabled(true), "authentication enabled")?;
            if has_archiver {
                archiver::warn();
            }
            Ok(())
        }
        AuthCommand::Disable(common) => {
            common.change(&AccessRequest::SetEnabled(false), "authentication disabled")
        }
        AuthCommand::Status(common) => {
            let AuthReport { enabled, auth_revision, .. } =
                common.ask(async |cluster| cluster.whoami().await)?;
            let text = format!("authentication is {}\n", if enabled { "enabled" } else { "disabled" });
            common.show(&json!({ "enabled": enabled, "auth_revision": auth_revision }), &text)
        }
        AuthCommand::Apply(flags) => apply(flags),
        AuthCommand::CanI(CanIFlags { access, keys, other, common }) => {
            let allowed =
                common.ask(async |cluster| cluster.is_allowed(keys.with(access), other.as_deref()).await)?;
            common.show(&json!({ "allowed": allowed }), if allowed { "yes\n" } else { "no\n" })?;
            if allowed { Ok(()) } else { Err(CliError::Reported(1)) }
        }
        AuthCommand::Login(common) => {
            let missing = || CliError::Usage("specify the user with --user".into());
            let (name, password) = common.client.endpoints.auth.user()?.ok_or_else(missing)?;
            let token = common.ask(async |cluster| cluster.login(name, &password).await)?;
            common.show(&json!({ "token": token }), &format!("{token}\n"))
        }
    }
}

fn apply(ApplyFlags { file, dry_run, yes, mut common }: ApplyFlags) -> Result<(), CliError> {
    let wrong =
        |error: &dyn Error| CliError::Failed(format!("{}: {error}; nothing was changed", input_name(&file)));
    let bytes = open(&file).and_then(input::small_input).map_err(|error| wrong(&error))?;
    let document = AccessDocument::parse(&bytes).map_err(|error| wrong(&error))?;
    let declaration =
        document.with_files(file.parent().unwrap_or(Path::new(""))).map_err(|error| wrong(&error))?;
    for user in &declaration.users {
        if let Some(password) = &user.password {
            warn_of_blanks(&user.name, password);
        }
    }
    let permissions = declaration.roles.iter().flat_map(|role| &role.permissions);
    let keys = permissions.flat_map(|permission| permission.key.iter().chain(&permission.prefix));
    keys.for_each(warn_of_wildcard);
    declaration.quotas.iter().try_for_each(|quota| check_quota_prefix(&quota.prefix, yes))?;
    let locks_out_archiver = declaration.enabled == Some(true)
        && archiver::is_running(&common.client)
        && common.ask(async |cluster| cluster.whoami().await).is_ok_and(|report| !report.enabled);
    // The node hashes one password at a time.
    common.client.timeout.0 += Duration::from_secs(declaration.users.len() as u64);
    let changes = common.ask(async |cluster| cluster.declare_access(&declaration, dry_run).await)?;
    if locks_out_archiver {
        archiver::warn();
    }
    let end = if dry_run { " (dry run)\n" } else { "\n" };
    let lines: Vec<_> = changes.iter().map(on_one_line).collect();
    let text = if lines.is_empty() { "no changes".to_owned() } else { lines.join(end) } + end;
    common.show(&json!({ "changes": changes, "dry_run": dry_run }), &text)
}

pub(in crate::cli) fn whoami(common: &AccessFlags) -> Result<(), CliError> {
    let report = common.ask(async |cluster| cluster.whoami().await)?;
    let mut lines = vec![match &report.user {
        Some(name) => {
            format!("user {}, authenticated by {}", shown_name(name), report.method.replace('_', " "))
        }
        None if report.root => "a holder of the peer secret".into(),
        None => "anonymous".into(),
    }];
    lines.extend((!report.roles.is_empty()).then(|| format!("roles: {}", shown_names(&report.roles))));
    if !report.enabled {
        lines.push("authentication is disabled, so every client may read and write every key".into());
    } else if report.root {
        lines.push("has all permissions".into());
    } else if report.permissions.is_empty() {
        lines.push("has no permissions".into());
    } else {
        lines.extend(
            report.permissions.iter().map(|given| format!("{} on {}", access_name(given), keys_name(given))),
        );
    }
    if let Some(usage) = report.usage {
        let (held, limit) =
            (super::quota::size(usage.outcome_bytes), super::quota::size(usage.max_outcome_bytes));
        lines.push(format!("leases: {} of {}", usage.leases, usage.max_leases));
        lines.push(format!("idempotency outcomes: {held} of {limit}"));
    }
    common.show(&report, &(lines.join("\n") + "\n"))
}
