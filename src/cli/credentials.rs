//! The flags by which a client command authenticates, and the prompts for passwords.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use kuberaft_client::client::Credentials;
use kuberaft_server::declared::{PasswordError, password, password_file};
use kuberaft_types::Password;
use kuberaft_types::internal::shown_name;

use super::CliError;

/// The flags of commands that talk to nodes which may ask for a user.
#[derive(Clone, Debug, Args)]
pub(super) struct CredentialFlags {
    /// Authenticate as this user. Prompts for the password if none is given
    #[arg(
        long,
        value_name = "NAME[:PASSWORD]",
        env = "KUBERAFT_USER",
        hide_env_values = true,
        help_heading = "Authentication",
        hide_short_help = true
    )]
    user: Option<Hidden>,

    /// The user's password. Prefer the variable: other processes can see flags
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "KUBERAFT_PASSWORD",
        hide_env_values = true,
        requires = "user",
        help_heading = "Authentication",
        hide_short_help = true
    )]
    password: Option<Hidden>,

    /// File with the user's password, unless that is given. It is reloaded when it changes
    #[arg(
        long,
        value_name = "FILE",
        env = "KUBERAFT_PASSWORD_FILE",
        hide_env_values = true,
        requires = "user",
        help_heading = "Authentication",
        hide_short_help = true
    )]
    password_file: Option<PathBuf>,

    /// Authenticate with the token in this file, such as a service account's. It is reloaded when it changes
    #[arg(
        long,
        value_name = "FILE",
        env = "KUBERAFT_TOKEN_FILE",
        hide_env_values = true,
        conflicts_with = "user",
        help_heading = "Authentication",
        hide_short_help = true
    )]
    token_file: Option<PathBuf>,

    /// What was typed at the prompt, which comes only once.
    #[arg(skip)]
    typed: OnceLock<Hidden>,
}

/// Text that may hold a password.
#[derive(Clone)]
struct Hidden(String);

impl From<String> for Hidden {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl std::fmt::Debug for Hidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hidden")
    }
}

impl CredentialFlags {
    pub(super) fn are_given(&self) -> bool {
        self.user.is_some() || self.token_file.is_some()
    }

    /// Returns the user and the file with its password, unless the password itself is given. That wins, so that a pod with the
    /// variables of its Secret can run a command as another user.
    fn user_with_file(&self) -> Option<(&str, &Path)> {
        let Hidden(user) =
            self.user.as_ref().filter(|Hidden(user)| !user.contains(':') && self.password.is_none())?;
        Some((user, self.password_file.as_deref()?))
    }

    /// The user and its password, if `--user` is given.
    pub(super) fn user(&self) -> Result<Option<(&str, Password)>, CliError> {
        if let Some((user, path)) = self.user_with_file() {
            let password = password_file(path).map_err(|error| CliError::Failed(error.to_string()))?;
            return Ok(Some((user, password)));
        }
        let Some(Hidden(user)) = &self.user else { return Ok(None) };
        if let Some((name, password)) = user.split_once(':') {
            if self.password.is_some() {
                return Err(CliError::Usage(
                    "pass the password either as --user NAME:PASSWORD or with --password, not both".into(),
                ));
            }
            return Ok(Some((name, Password::new(password))));
        }
        let Hidden(password) = if let Some(known) = self.password.as_ref().or_else(|| self.typed.get()) {
            known
        } else {
            let typed = prompt(&format!("Password for {user}: "), "set KUBERAFT_PASSWORD")?;
            self.typed.get_or_init(|| Hidden(typed))
        };
        Ok(Some((user, Password::new(password))))
    }

    pub(super) fn credentials(&self) -> Result<Option<Credentials>, CliError> {
        if let Some(path) = &self.token_file {
            let failed =
                |error| CliError::Failed(format!("cannot use the token in {}: {error}", path.display()));
            return Credentials::token_file(path).map(Some).map_err(failed);
        }
        if let Some((user, path)) = self.user_with_file() {
            let failed =
                |error| CliError::Failed(format!("cannot use the password in {}: {error}", path.display()));
            return Credentials::password_file(user, path).map(Some).map_err(failed);
        }
        let credentials = self.user()?.map(|(name, password)| Credentials::password(name, &password));
        credentials.transpose().map_err(|error| CliError::Usage(error.to_string()))
    }
}

/// Asks at the terminal, without echo. `otherwise` is the advice for a process that has none.
fn prompt(question: &str, otherwise: &str) -> Result<String, CliError> {
    rpassword::prompt_password(question)
        .map_err(|error| CliError::Usage(format!("cannot ask for a password ({error}): {otherwise}")))
}

/// The password to set for `name`: from `file`, from standard input if that is no terminal, or else typed twice.
pub(super) fn new_password(name: &str, file: Option<&Path>) -> Result<Password, CliError> {
    if let Some(path) = file {
        return password_file(path)
            .inspect(|password| warn_of_blanks(name, password))
            .map_err(|error| CliError::Failed(error.to_string()));
    }
    if !io::stdin().is_terminal() {
        return kuberaft_platform::input::small_input(io::stdin())
            .map_err(PasswordError::Read)
            .and_then(|bytes| password(&bytes))
            .inspect(|password| warn_of_blanks(name, password))
            .map_err(|error| CliError::Usage(format!("standard input holds no password: {error}")));
    }
    let advice = "use --new-password-file";
    let typed = prompt(&format!("New password for {name}: "), advice)?;
    if typed != prompt("Repeat the password: ", advice)? {
        return Err(CliError::Failed("the passwords do not match; nothing was changed".into()));
    }
    Ok(Password::new(typed))
}

/// Warns of whitespace that an editor does not show. Trimming it would lock out those who meant it.
pub(super) fn warn_of_blanks(name: &str, password: &Password) {
    if password.expose().trim() != password.expose() {
        note!(
            "warning: the password of \"{}\" starts or ends with whitespace, which is part of it",
            shown_name(name)
        );
    }
}
