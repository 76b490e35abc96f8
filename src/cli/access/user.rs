//! `kuberaft user`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kuberaft_client::client::wire::AccessRequest;

use super::{AccessFlags, NamedFlags, shown_name, shown_names, source, table};
use crate::cli::CliError;
use crate::cli::credentials::new_password;

#[derive(Clone, Debug, Subcommand)]
pub(in crate::cli) enum UserCommand {
    /// Add a user
    ///
    /// Prompts for the password, or reads it from standard input.
    Add(AddUserFlags),
    /// Delete a user
    Delete(NamedFlags),
    /// Change a user's password, revoking its tokens and closing its watches
    Passwd(PasswordFlags),
    /// Grant a role to a user
    Grant(HolderFlags),
    /// Revoke a role from a user
    Revoke(HolderFlags),
    /// Show a user and its roles
    Get(NamedFlags),
    /// List users and their roles
    List(AccessFlags),
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct AddUserFlags {
    /// Create the user without a password
    ///
    /// The user authenticates with a client certificate that has this common name, or as the service account
    /// system:serviceaccount:NAMESPACE:NAME.
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    with: PasswordFlags,
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct PasswordFlags {
    /// Read the new password from this file
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    #[command(flatten)]
    named: NamedFlags,
}

#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct HolderFlags {
    /// User name
    name: String,
    /// Role name; `root` has all permissions
    role: String,
    #[command(flatten)]
    common: AccessFlags,
}

pub(in crate::cli) fn run(command: UserCommand) -> Result<(), CliError> {
    match command {
        UserCommand::Add(AddUserFlags { no_password, with: PasswordFlags { new_password_file, named } }) => {
            let NamedFlags { name, common } = named;
            let password =
                (!no_password).then(|| new_password(&name, new_password_file.as_deref())).transpose()?;
            common.change(
                &AccessRequest::AddUser { name: name.clone(), password },
                &format!("user {name} added"),
            )
        }
        UserCommand::Delete(NamedFlags { name, common }) => {
            common.change(&AccessRequest::DeleteUser { name: name.clone() }, &format!("user {name} deleted"))
        }
        UserCommand::Passwd(PasswordFlags { new_password_file, named: NamedFlags { name, common } }) => {
            let (password, done) =
                (new_password(&name, new_password_file.as_deref())?, format!("password of {name} changed"));
            common.change(&AccessRequest::SetPassword { name, password }, &done)
        }
        UserCommand::Grant(HolderFlags { name, role, common }) => {
            let done = format!("role {role} granted to user {name}");
            common.change(&AccessRequest::GrantRole { user: name, role }, &done)
        }
        UserCommand::Revoke(HolderFlags { name, role, common }) => {
            let done = format!("role {role} revoked from user {name}");
            common.change(&AccessRequest::RevokeRole { user: name, role }, &done)
        }
        UserCommand::Get(NamedFlags { name, common }) => {
            let users = common.ask(async |cluster| cluster.users().await)?;
            let shown = shown_name(&name);
            let missing = || common.not_listed(&format!("user {shown}"));
            let user = users.iter().find(|user| user.name == name).ok_or_else(missing)?;
            common.show(user, &format!("User: {shown}\nRoles: {}\n", shown_names(&user.roles)))
        }
        UserCommand::List(common) => {
            let users = common.ask(async |cluster| cluster.users().await)?;
            let rows = users.iter().map(|user| {
                let roles = if user.roles.is_empty() { "-".into() } else { shown_names(&user.roles) };
                let password = if user.has_password { "yes" } else { "no" };
                [shown_name(&user.name), roles, password.into(), source(user.declared)]
            });
            common.show(&users, &table(["USER", "ROLES", "PASSWORD", "SOURCE"], rows))
        }
    }
}
