//! Environment variables that look like settings and are none.
//!
//! One that is almost certainly meant as a setting stops the program, because it may be the one that asks for encryption or
//! authentication. Any other gets a warning at most: scripts and Kubernetes have variables of their own with these prefixes.

use std::ffi::OsString;

use clap::Command;
use kuberaft_platform::input::{is_service_link, nearest, typos_between};
use kuberaft_server::config::Setting;

use super::CliError;

const PREFIX: &str = "KUBERAFT_";

/// A name that differs from a known one by at most this many letters is a misspelling of it.
pub(super) const TYPOS_MAX: usize = 2;
/// Up to this length after the prefix, only one letter may differ: two turn `NAME` into `HOME`, and `JOIN` into `BIN`.
const SHORT_NAME_BYTES: usize = 5;

/// Variables with one of these words protect something. Many images also read such a one from the file that `NAME_FILE` names.
const PROTECTIVE_WORDS: [&str; 7] = ["AUTH", "CERT", "CONFIG", "ENCRYPTION", "PASSWORD", "SECRET", "TLS"];
/// Variables with one of these words name a file without which a node or a backup is open, so their `_FILE` must not be left off.
/// `CERT` and `KEY` are not among them: scripts set `ETCD_CERT` for etcdctl, and TLS does not start without those files.
const FILE_WORDS: [&str; 5] = ["CRL", "ENCRYPTION", "PASSWORD", "SECRET", "TRUSTED"];

/// Bitnami's image enables authentication by the first two, and its users may guess the others.
const ROOT_PASSWORDS: [&str; 4] = [
    "ETCD_ROOT_PASSWORD",
    "ETCD_ROOT_PASSWORD_FILE",
    "KUBERAFT_ROOT_PASSWORD",
    "KUBERAFT_ROOT_PASSWORD_FILE",
];

/// What to do instead of giving a node the root password.
const ENABLE_AUTHENTICATION: &str = "Remove the variable. Set KUBERAFT_AUTH_REQUIRED=true, so that no key is served \
    without authentication; then add the user root and run `kuberaft auth enable`, unless the cluster has it (see docs/access.md)";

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
        let hint = self.nearest.as_ref().map_or_else(String::new, |name| format!("; did you mean {name}?"));
        format!("the environment variable {} is unknown and has no effect{hint}", self.name)
    }
}

/// Returns the names of the variables that have a value, except those that Kubernetes sets for a Service.
fn names_in(environment: &Environment) -> impl Iterator<Item = &str> {
    environment.iter().filter_map(|(name, value)| {
        name.to_str().filter(|name| !value.is_empty() && !is_service_link(name, &value.to_string_lossy()))
    })
}

/// Returns the variable among `known` that `name` is a misspelling of. The mistake may be in the prefix.
fn intended<'a>(name: &str, known: &'a [String]) -> Option<&'a str> {
    if known.iter().any(|known| known == name) {
        return None;
    }
    let has_word = |words: &[&str]| name.split('_').any(|word| words.contains(&word));
    let is_other_form = |known: &str| {
        (name.strip_suffix("_FILE") == Some(known) && has_word(&PROTECTIVE_WORDS))
            || (known.strip_suffix("_FILE") == Some(name) && has_word(&FILE_WORDS))
    };
    let candidates =
        known.iter().filter(|known| name.len().abs_diff(known.len()) <= TYPOS_MAX || is_other_form(known));
    let close = candidates.filter_map(|known| {
        let is_short = known.split_once('_').is_some_and(|(_, setting)| setting.len() <= SHORT_NAME_BYTES);
        let typos_max = if is_short { 1 } else { TYPOS_MAX };
        let typos = typos_between(name, known);
        (typos <= typos_max || is_other_form(known)).then_some((typos, known.as_str()))
    });
    close.min().map(|(_, known)| known)
}

/// Returns whether `name` begins with `prefix`, or with a misspelling of it.
fn has_prefix_like(name: &str, prefix: &str) -> bool {
    let lengths = prefix.len().saturating_sub(TYPOS_MAX)..=prefix.len() + TYPOS_MAX;
    lengths.filter_map(|length| name.get(..length)).any(|start| typos_between(start, prefix) <= TYPOS_MAX)
}

/// Refuses every variable that is a misspelling of one that is `known`. All of those begin with `prefix`.
pub(super) fn refuse_misspelt(
    environment: &Environment,
    prefix: &str,
    known: &[String],
) -> Result<(), CliError> {
    // Names in lower case belong to shell scripts, which export `kuberaft_endpoints` or `etcd_name` for themselves.
    let names =
        names_in(environment).filter(|name| name.starts_with(|first: char| first.is_ascii_uppercase()));
    // Comparing the whole environment with every known name would delay each command noticeably.
    let names = names.filter(|name| has_prefix_like(name, prefix));
    let refusals: Vec<String> = names
        .filter_map(|name| {
            let known = intended(name, known)?;
            Some(format!(
                "the environment variable {name} is unknown; did you mean {known}? Rename or unset it"
            ))
        })
        .collect();
    if refusals.is_empty() { Ok(()) } else { Err(CliError::Usage(refusals.join("\n       "))) }
}

/// Refuses a misspelt variable of any command: `dev` and `chaos` pass theirs on to nodes, and a pod has those of clients.
pub(super) fn check(cli: &Command, environment: &Environment) -> Result<(), CliError> {
    refuse_misspelt(environment, PREFIX, &[of_settings(), of_commands(cli)].concat())
}

/// Returns whether nothing can be said against the environment, because `cli` or a node reads each variable that looks like a setting.
pub(super) fn are_known(cli: &Command, environment: &Environment) -> bool {
    let known = std::cell::LazyCell::new(|| [of_settings(), of_commands(cli)].concat());
    names_in(environment)
        .filter(|name| has_prefix_like(name, PREFIX))
        .all(|name| known.iter().any(|known| known == name))
}

/// Refuses to run a node whose operator believes that a variable has closed it.
pub(super) fn refuse_root_password(environment: &Environment) -> Result<(), CliError> {
    // With that, Bitnami's image runs only with authentication.
    let demands_authentication = environment.iter().any(|(name, value)| {
        name == "ALLOW_NONE_AUTHENTICATION"
            && ["no", "false", "0"].iter().any(|off| value.eq_ignore_ascii_case(off))
    });
    if demands_authentication {
        return Err(CliError::Usage(format!(
            "ALLOW_NONE_AUTHENTICATION=no is not supported. {ENABLE_AUTHENTICATION}"
        )));
    }
    let is_password =
        |name: &&str| ROOT_PASSWORDS.iter().any(|known| typos_between(name, known) <= TYPOS_MAX);
    let Some(name) = names_in(environment).find(is_password) else { return Ok(()) };
    Err(CliError::Usage(format!(
        "{name} is not supported: it would leave a new cluster open to every client. {ENABLE_AUTHENTICATION}"
    )))
}

/// Returns the variables that begin with `prefix`, have a value, and are not `known`.
pub(super) fn unknown(environment: &Environment, prefix: &str, known: &[String]) -> Vec<UnknownVariable> {
    let unknown = names_in(environment).filter(|name| !known.iter().any(|known| known == name));
    let unknown = unknown.filter_map(|name| {
        let setting = name.strip_prefix(prefix)?;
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

/// Returns a warning for each variable that resembles one of a client command. Scripts have variables of their own with this prefix,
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

    fn with(name: &str) -> [(OsString, OsString); 1] {
        [(name.into(), "hush".into())]
    }

    #[test]
    fn a_variable_that_is_a_letter_or_two_from_a_known_one_is_refused() {
        let cli = Cli::command();
        for (name, known) in [
            ("KUBERAFT_AUTH_REQUIRE", "KUBERAFT_AUTH_REQUIRED"),
            ("KUBERAFT_ENCRYPTON_KEYFILE", "KUBERAFT_ENCRYPTION_KEY_FILE"),
            ("KUBERFAT_ENCRYPTION_KEY_FILE", "KUBERAFT_ENCRYPTION_KEY_FILE"),
            ("KUBERAFT_encryption_key_file", "KUBERAFT_ENCRYPTION_KEY_FILE"),
            ("KUBERAFT_ENCRYPTION_KEY", "KUBERAFT_ENCRYPTION_KEY_FILE"),
            ("KUBERAFT_PEER_SECRET", "KUBERAFT_PEER_SECRET_FILE"),
            ("KUBERAFT_CLIENT_TLS_CLIENT_CA_FILE", "KUBERAFT_CLIENT_TLS_CLIENT_CA"),
            ("KUBERAFT_USR", "KUBERAFT_USER"),
        ] {
            let refusal = check(&cli, &with(name)).unwrap_err().to_string();
            assert!(refusal.contains(&format!("{name} is unknown; did you mean {known}?")), "{refusal}");
            assert!(!refusal.contains("hush"), "{refusal}");
        }
    }

    #[test]
    fn the_variables_of_kubernetes_and_of_scripts_stop_nothing() {
        let cli = Cli::command();
        let of_services = [
            "SERVICE_HOST",
            "SERVICE_PORT",
            "PEER_SERVICE_PORT_PEER",
            "PEER_PORT_7000_TCP_ADDR",
            "PEER_PORT",
        ];
        let of_scripts = ["RELEASED", "E2E_IMAGE", "BIN", "HOME", "VERSION", "IMAGE", "OUTPUT_FILE", "PORT"];
        for name in of_services.into_iter().chain(of_scripts) {
            check(&cli, &with(&format!("KUBERAFT_{name}"))).unwrap();
        }
        check(&cli, &with("kuberaft_endpoints")).unwrap();
        check(&cli, &[("KUBERAFT_AUTH_REQUIRE".into(), OsString::new())]).unwrap();
    }

    #[test]
    fn a_root_password_that_would_be_ignored_is_refused_with_the_way_to_set_one() {
        for name in ROOT_PASSWORDS.into_iter().chain(["ETCD_ROOT_PASWORD"]) {
            let refusal = refuse_root_password(&with(name)).unwrap_err().to_string();
            assert!(refusal.contains("auth enable") && !refusal.contains("hush"), "{refusal}");
        }
        refuse_root_password(&[("ALLOW_NONE_AUTHENTICATION".into(), "no".into())]).unwrap_err();
        refuse_root_password(&with("ETCDCTL_PASSWORD")).unwrap();
    }

    #[test]
    fn a_file_that_restricts_clients_is_refused_without_its_suffix() {
        let known = ["ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CRL_FILE", "ETCD_CERT_FILE"].map(str::to_owned);
        let is_refused = |name| refuse_misspelt(&with(name), "ETCD_", &known).is_err();
        assert_eq!(["ETCD_TRUSTED_CA", "ETCD_CLIENT_CRL", "ETCD_CERT"].map(is_refused), [true, true, false]);
    }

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
