//! `kuberaft role`.

use clap::{Args, Subcommand};
use kuberaft_client::client::wire::{AccessRequest, RoleEntry};
use kuberaft_core::kv::access::ROOT;

use super::{
    AccessArgument, AccessFlags, NamedFlags, RangeFlags, access_name, keys_name, shown_name, source, table,
    warn_of_wildcard,
};
use crate::cli::{CliError, terminal};

#[derive(Clone, Debug, Subcommand)]
pub(in crate::cli) enum RoleCommand {
    /// Add a role without permissions
    Add(NamedFlags),
    /// Delete a role, and revoke it from all users
    Delete(NamedFlags),
    /// Grant a role access to a key or range
    #[command(after_help = "Example: kuberaft role grant team-a readwrite /team-a/ --prefix")]
    Grant(GrantPermissionFlags),
    /// Revoke a role's permission on exactly this key or range
    Revoke(RevokePermissionFlags),
    /// List roles and their permissions
    List(AccessFlags),
    /// Show a role and its permissions
    Get(NamedFlags),
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct GrantPermissionFlags {
    /// Role name
    role: String,
    /// Type of access to grant
    #[arg(value_enum)]
    access: AccessArgument,
    #[command(flatten)]
    keys: RangeFlags,
    /// Confirm that an empty prefix gives access to all keys
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: AccessFlags,
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct RevokePermissionFlags {
    /// Role name
    role: String,
    #[command(flatten)]
    keys: RangeFlags,
    #[command(flatten)]
    common: AccessFlags,
}

pub(in crate::cli) fn run(command: RoleCommand) -> Result<(), CliError> {
    match command {
        RoleCommand::Add(NamedFlags { name, common }) => {
            common.change(&AccessRequest::AddRole { name: name.clone() }, &format!("role {name} added"))
        }
        RoleCommand::Delete(NamedFlags { name, common }) => {
            common.change(&AccessRequest::DeleteRole { name: name.clone() }, &format!("role {name} deleted"))
        }
        RoleCommand::Grant(GrantPermissionFlags { role, access, keys, yes, common }) => {
            let permission = keys.with(access);
            // An empty prefix is usually a variable that is not set. The server refuses an empty key or end of a range.
            if keys.prefix && keys.key.is_empty() {
                let hazard =
                    format!("an empty prefix gives the role {} access to ALL keys", shown_name(&role));
                terminal::require_consent(yes, &hazard)?;
            }
            permission.key.iter().chain(&permission.prefix).for_each(warn_of_wildcard);
            let done =
                format!("{} on {} granted to role {role}", access_name(&permission), keys_name(&permission));
            common.change(&AccessRequest::GrantPermission { role, permission }, &done)
        }
        RoleCommand::Revoke(RevokePermissionFlags { role, keys, common }) => {
            let permission = keys.with(AccessArgument::Readwrite);
            let done = format!("{} revoked from role {role}", keys_name(&permission));
            common.change(&AccessRequest::RevokePermission { role, permission }, &done)
        }
        RoleCommand::Get(NamedFlags { name, common }) => {
            let roles = common.ask(async |cluster| cluster.roles().await)?;
            let shown = shown_name(&name);
            let missing = || common.not_listed(&format!("role {shown}"));
            let role = roles.iter().find(|role| role.name == name).ok_or_else(missing)?;
            let mut lines = vec![format!("Role: {shown}\n")];
            lines.extend(
                role.permissions
                    .iter()
                    .map(|given| format!("{} on {}\n", access_name(given), keys_name(given))),
            );
            common.show(role, &lines.concat())
        }
        RoleCommand::List(common) => {
            let roles = common.ask(async |cluster| cluster.roles().await)?;
            common.show(&roles, &table(["ROLE", "ACCESS", "KEYS", "SOURCE"], roles.iter().flat_map(rows)))
        }
    }
}

fn rows(role: &RoleEntry) -> Vec<[String; 4]> {
    let row =
        |access: &str, keys: String| [shown_name(&role.name), access.into(), keys, source(role.declared)];
    match &role.permissions[..] {
        _ if role.name == ROOT => vec![row("everything", "all keys".into())],
        [] => vec![row("-", "-".into())],
        permissions => permissions.iter().map(|given| row(access_name(given), keys_name(given))).collect(),
    }
}
