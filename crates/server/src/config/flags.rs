//! The rows of the table as flags, for commands to flatten into their own.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use clap::parser::ValueSource;
use clap::{ArgGroup, ArgMatches, Args, Command, FromArgMatches, Id};

use super::builder::SettingsBuilder;
use super::error::SettingError;
use super::tls::GivenPeerTls;
use super::{NodeSettings, Setting, home};

const LAYERS: &str = "Every flag can also be set as an environment variable (--client-addr is \
    KUBERAFT_CLIENT_ADDR) or as a key in the --config file. Flags override the environment, which overrides \
    the file.\nDurations look like 300ms, 1.5s or 1h30m; sizes like 4096, 512Mi, 1.5MiB or 1GB. The address \
    :7001 listens on all interfaces.";

/// What `-h` shows, on one screen.
const COMMON: [Setting; 8] = [
    Setting::ConfigFile,
    Setting::Name,
    Setting::InitialCluster,
    Setting::DataDir,
    Setting::ClientAddr,
    Setting::PeerAddr,
    Setting::QuotaBytes,
    Setting::PeerSecretFile,
];

/// The flags of `serve` that are on the command line, each value well-formed on its own.
#[derive(Clone, Debug)]
pub struct Flags(BTreeMap<Setting, OsString>);

impl Args for Flags {
    fn group_id() -> Option<Id> {
        Some("Flags".into())
    }

    fn augment_args(command: Command) -> Command {
        let command = command.group(ArgGroup::new("Flags").multiple(true));
        command
            .args(
                Setting::ALL
                    .iter()
                    .map(|setting| setting.argument().hide_short_help(!COMMON.contains(setting))),
            )
            .after_help("These are the common flags. `--help` lists all, and their variables.")
            .after_long_help(LAYERS)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self(BTreeMap::new());
        flags.update_from_arg_matches(matches).map(|()| flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        // A default that clap fills in must not override a variable or the file.
        let is_given =
            |setting: &&Setting| matches.value_source(setting.name()) == Some(ValueSource::CommandLine);
        for &setting in Setting::ALL.iter().filter(is_given) {
            let values: Vec<&OsStr> = matches.get_raw(setting.name()).into_iter().flatten().collect();
            self.0.insert(setting, values.join(OsStr::new(",")));
        }
        Ok(())
    }
}

/// Parses `arguments`, which are what follows `serve` on a command line. `home` is the value of `HOME`.
///
/// # Errors
/// A flag is unknown or its value is malformed, or the help was asked for.
pub fn parse_flags(arguments: Vec<OsString>, home: Option<&OsString>) -> Result<Flags, clap::Error> {
    // The variables are looked up by the builder, in the environment that its caller chooses.
    let command = Flags::augment_args(Command::new("kuberaft serve").no_binary_name(true))
        .about("The flags of `serve`, each value well-formed on its own")
        .mut_args(|argument| argument.env(None));
    Flags::from_arg_matches(&home::expand_home_in_paths(command, home).try_get_matches_from(arguments)?)
}

/// Returns the settings of `serve`, from its flags, the variables that `env` looks up, and the TOML file.
///
/// # Errors
/// The first thing that is wrong.
pub fn load_settings(
    flags: &Flags,
    env: impl Fn(&str) -> Option<OsString>,
) -> Result<NodeSettings, SettingError> {
    let mut builder = SettingsBuilder::new(env("HOME"));
    for (setting, value) in &flags.0 {
        builder.parse(*setting, value)?;
    }
    builder.build(env)
}

/// The flags of mutual TLS among peers, for `recover`. It has no other layer than the environment.
#[derive(Clone, Debug, Default)]
pub struct PeerTlsFlags(GivenPeerTls);

const PEER_TLS: [Setting; 5] = [
    Setting::PeerSecretFile,
    Setting::PeerTlsCert,
    Setting::PeerTlsKey,
    Setting::PeerTlsCa,
    Setting::PeerTlsAllowedName,
];

impl Args for PeerTlsFlags {
    fn group_id() -> Option<Id> {
        Some("PeerTlsFlags".into())
    }

    fn augment_args(command: Command) -> Command {
        let group = ArgGroup::new("PeerTlsFlags").multiple(true).args(PEER_TLS.map(Setting::name));
        command.group(group).args(PEER_TLS.map(Setting::argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for PeerTlsFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches).map(|()| flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        fn update<T: Clone + Send + Sync + 'static>(
            field: &mut Option<T>,
            matches: &ArgMatches,
            setting: Setting,
        ) {
            if let Some(value) = matches.get_one::<T>(setting.name()) {
                *field = Some(value.clone());
            }
        }
        update(&mut self.0.secret_file, matches, Setting::PeerSecretFile);
        update(&mut self.0.cert, matches, Setting::PeerTlsCert);
        update(&mut self.0.key, matches, Setting::PeerTlsKey);
        update(&mut self.0.ca, matches, Setting::PeerTlsCa);
        update(&mut self.0.allowed_name, matches, Setting::PeerTlsAllowedName);
        Ok(())
    }
}

impl From<&PeerTlsFlags> for GivenPeerTls {
    fn from(flags: &PeerTlsFlags) -> Self {
        flags.0.clone()
    }
}
