//! Warnings about environment variables that look like settings and are none.

use std::ffi::OsString;

use clap::Command;
use kuberaft_server::internal::Setting;

use crate::input::{is_service_link, nearest};

const PREFIX: &str = "KUBERAFT_";

/// The variables of this process, as names and values.
pub(super) type Environment = [(OsString, OsString)];

/// A variable that no command reads.
pub(super) struct UnknownVariable {
    name: String,
    nearest: Option<String>,
}

impl UnknownVariable {
    /// Never shows the value, which may be a password.
    pub(super) fn warning(&self) -> String {
        // Bitnami's image enables authentication by this variable, so its users believe that they are protected.
        if self.name == "ETCD_ROOT_PASSWORD" {
            return "ETCD_ROOT_PASSWORD has no effect outside Bitnami's image: the cluster is open to every client \
                    unless authentication has been enabled; see docs/access.md"
                .to_owned();
        }
        let hint = self.nearest.as_ref().map_or_else(String::new, |name| format!("; did you mean {name}?"));
        format!("the environment variable {} is unknown and has no effect{hint}", self.name)
    }
}

/// Returns the variables that begin with `prefix`, have a value, and are not `known`.
pub(super) fn unknown(environment: &Environment, prefix: &str, known: &[String]) -> Vec<UnknownVariable> {
    let unknown = environment.iter().filter_map(|(name, value)| {
        let name = name.to_str().filter(|name| !known.iter().any(|known| known == name))?;
        let setting = name.strip_prefix(prefix)?;
        if value.is_empty() || is_service_link(name, &value.to_string_lossy()) {
            return None;
        }
        // The common prefix would make all names look alike.
        let nearest = nearest(setting, known.iter().filter_map(|known| known.strip_prefix(prefix)));
        Some(UnknownVariable {
            name: name.to_owned(),
            nearest: nearest.map(|name| format!("{prefix}{name}")),
        })
    });
    unknown.collect()
}

/// Returns a warning for each unknown `KUBERAFT_` variable. The variables of client commands are known, too: a pod has them
/// for `kubectl exec`.
pub(super) fn warnings_for_node(cli: &Command, environment: &Environment) -> Vec<String> {
    let known = [of_settings(), of_commands(cli)].concat();
    unknown(environment, PREFIX, &known).iter().map(UnknownVariable::warning).collect()
}

/// Returns a warning for each misspelt variable of a client command. Scripts have variables of their own with this prefix,
/// so a name that resembles none is passed over.
pub(super) fn warnings_for_command(cli: &Command, environment: &Environment) -> Vec<String> {
    let own = of_commands(cli);
    let mut unknown = unknown(environment, PREFIX, &own);
    if !unknown.is_empty() {
        unknown = self::unknown(environment, PREFIX, &[of_settings(), own.clone()].concat());
    }
    unknown.retain(|variable| variable.nearest.as_ref().is_some_and(|name| own.contains(name)));
    unknown.iter().map(UnknownVariable::warning).collect()
}

fn of_settings() -> Vec<String> {
    Setting::ALL.iter().map(|setting| setting.variable()).collect()
}

fn of_commands(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(|argument| argument.get_env()?.to_str().map(str::to_owned));
    own.chain(command.get_subcommands().flat_map(of_commands)).collect()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::super::Cli;
    use super::*;

    #[test]
    fn a_misspelt_variable_is_named_with_the_nearest_one() {
        let environment = [
            ("KUBERAFT_QUOTA_BYTE", "1"),
            ("KUBERAFT_ENDPOINT", "a:1"),
            ("KUBERAFT_XYZZY", "password"),
            ("KUBERAFT_EMPTY", ""),
            ("KUBERAFT_QUOTA_BYTES", "1"),
            ("KUBERAFT_TLS_CA", "ca.crt"),
            ("KUBERAFT_PORT", "tcp://10.0.0.1:7001"),
            ("KUBERAFT", "a program"),
        ]
        .map(|(name, value)| (name.into(), value.into()));
        let expected = [
            "KUBERAFT_QUOTA_BYTE is unknown and has no effect; did you mean KUBERAFT_QUOTA_BYTES?",
            "KUBERAFT_ENDPOINT is unknown and has no effect; did you mean KUBERAFT_ENDPOINTS?",
            "KUBERAFT_XYZZY is unknown and has no effect",
        ]
        .map(|warning| format!("the environment variable {warning}"));
        assert_eq!(warnings_for_node(&Cli::command(), &environment), expected);
        assert_eq!(warnings_for_command(&Cli::command(), &environment), expected[1..2]);
    }
}
