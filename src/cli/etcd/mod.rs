//! `kuberaft etcd`, and this program under the name `etcd`: a node for scripts, manifests and test suites that start an etcd. Its
//! flags become those of `serve`.

mod given;
mod table;
mod translate;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use super::serve::{self, Notices};
use super::variables::Environment;
use super::{CliError, print};
use crate::config::{self, Config};
use given::GivenFlags;
use table::{EtcdFlag, FLAGS};
use translate::Translation;

const SETTINGS: &str = "Each flag is also an environment variable, as etcd has it: --data-dir is ETCD_DATA_DIR.
--help also lists the flags of etcd that have no effect here, and those that are refused.
What etcd has no flag for is set by the environment variables of `kuberaft serve`, such as KUBERAFT_PEER_SECRET_FILE.";

/// The command line, still unparsed: its flags come from a table and not from fields.
#[derive(Clone, Debug)]
pub(super) struct EtcdFlags(ArgMatches);

impl Args for EtcdFlags {
    fn augment_args(command: Command) -> Command {
        let version = Arg::new("version").long("version").action(ArgAction::SetTrue);
        let command = command.arg(version.help("Print the version of etcd whose API this is"));
        command.args(FLAGS.iter().map(EtcdFlag::argument)).after_help(SETTINGS).next_line_help(true)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for EtcdFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}

/// The process's arguments. If it was started as `etcd`, or for `kuberaft etcd`, flags may have one dash, as Go takes them.
pub(super) fn arguments(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let is_etcd = |name: &OsString| Path::new(name).file_name() == Some(OsStr::new("etcd"));
    if arguments.first().is_some_and(is_etcd) {
        arguments.insert(1, "etcd".into());
    }
    if arguments.get(1).is_none_or(|command| command != "etcd") {
        return arguments;
    }
    for argument in arguments.iter_mut().skip(2) {
        let text = argument.to_string_lossy();
        if text.len() > 2 && text.starts_with('-') && !text.starts_with("--") {
            *argument = format!("-{text}").into();
        }
    }
    arguments
}

/// Runs the node.
pub(super) fn etcd(flags: &EtcdFlags) -> Result<(), CliError> {
    if flags.0.get_flag("version") {
        let version = env!("CARGO_PKG_VERSION");
        return print::text(&format!("etcd Version: 3.6.0\nServed by: kuberaft {version}\n"));
    }
    let mut notices = Notices::default();
    let arguments = flags.to_serve(&std::env::vars_os().collect::<Vec<_>>(), &mut notices)?;
    serve::run(arguments, notices)
}

impl EtcdFlags {
    /// Returns the flags of `serve` that mean the same as these flags and the `ETCD_` variables.
    fn to_serve(&self, environment: &Environment, notices: &mut Notices) -> Result<Vec<OsString>, CliError> {
        let given = GivenFlags::read(&self.0, environment, notices)?;
        let Translation { flags, wants_peer_tls, warnings, .. } = Translation::new(&given)?;
        notices.warnings.extend(warnings);
        let variable = |wanted: &str| {
            let found = environment.iter().find(|(name, value)| name == wanted && !value.is_empty());
            found.map(|(_, value)| value.clone())
        };
        let mut arguments = Vec::new();
        for (flag, value) in flags {
            let name = config::variable(flag);
            if variable(&name).is_some_and(|other| other != value) {
                let why = "etcd's flag for this setting, or its default, overrides it";
                notices.warnings.push(format!("{name} has no effect: {why}"));
            }
            arguments.push([OsStr::new(&format!("--{flag}")), &value].join(OsStr::new("=")));
        }
        // The variables of `serve` can turn on TLS among members, too.
        if let Some(wanted_by) = wants_peer_tls
            && Config::load(&arguments, variable)?.tls.peer.is_none()
        {
            return Err(CliError::Usage(format!(
                "{wanted_by} needs TLS among members: give --peer-cert-file, --peer-key-file and \
                 --peer-trusted-ca-file, or set KUBERAFT_PEER_SECRET_FILE"
            )));
        }
        Ok(arguments)
    }
}

#[cfg(test)]
mod tests;
