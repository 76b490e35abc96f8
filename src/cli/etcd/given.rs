//! The flags of etcd that were given, on the command line, as variables or in a file, checked against the table.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::path::Path;

use clap::{Arg, ArgAction, ArgMatches, value_parser};
use kuberaft_platform::input;
use kuberaft_platform::input::typos_between;

use super::config_file;
use super::table::{EtcdFlag, FLAGS, PROTECTIONS, Support};
use crate::cli::CliError;
use crate::cli::serve::Notices;
use crate::cli::variables::{self, Environment, TYPOS_MAX, UnknownVariable};

/// Images of etcd set these, and they are not flags.
const OTHER_VARIABLES: [&str; 2] = ["ETCD_VERSION", "ETCD_UNSUPPORTED_ARCH"];

/// The sections of the configuration file that hold the settings of TLS.
const TLS_SECTIONS: [&str; 2] = ["client-transport-security", "peer-transport-security"];

/// The value of a flag.
pub(super) struct GivenValue {
    /// The flag or the variable, for messages.
    pub(super) origin: String,
    /// Never empty. A boolean is `true` or `false`.
    pub(super) value: OsString,
}

impl GivenValue {
    pub(super) fn text(&self) -> String {
        self.value.to_string_lossy().trim().to_owned()
    }

    pub(super) fn invalid(&self, why: impl Display) -> CliError {
        CliError::Usage(format!("invalid value `{}` for {}: {why}", self.value.display(), self.origin))
    }
}

/// The values by the names of their flags.
pub(super) struct GivenFlags(BTreeMap<&'static str, GivenValue>);

impl EtcdFlag {
    /// Its definition for clap, which collects the values unparsed: those of variables take the same way afterwards.
    pub(super) fn argument(&self) -> Arg {
        let argument = Arg::new(self.name).long(self.name).value_parser(value_parser!(OsString));
        let argument = match self.support {
            Support::Applied(value_name, help) => argument.value_name(value_name).help(help),
            Support::Noticed(why) | Support::Unmet(why) => {
                argument.help(why).help_heading("Accepted without effect")
            }
            Support::Refused(_, why) | Support::RefusedUnless(_, why) => {
                argument.help(why).help_heading("Rejected, unless the value matches kuberaft's behavior")
            }
        };
        let is_applied = matches!(self.support, Support::Applied(..));
        let argument = if is_applied { argument } else { argument.value_name("VALUE").hide_short_help(true) };
        let argument = argument.action(ArgAction::Append).visible_aliases(self.older_name);
        if self.is_bool {
            argument.value_name("BOOL").num_args(0..=1).require_equals(true).default_missing_value("true")
        } else {
            argument
        }
    }

    fn variables(&self) -> impl Iterator<Item = String> {
        let names = [self.name].into_iter().chain(self.older_name);
        names.map(|name| format!("ETCD_{}", name.replace('-', "_").to_ascii_uppercase()))
    }

    /// As in etcd, the last value on the command line wins, also for lists. Only feature gates add up.
    fn on_command_line(&self, matches: &ArgMatches) -> Option<GivenValue> {
        let values: Vec<&OsStr> = matches.get_many::<OsString>(self.name)?.map(OsString::as_os_str).collect();
        let value =
            if self.name == "feature-gates" { values.join(OsStr::new(",")) } else { values.last()?.into() };
        Some(GivenValue { origin: format!("--{}", self.name), value })
    }
}

impl GivenFlags {
    /// Collects the values. As in etcd, a configuration file takes the place of all flags and variables.
    ///
    /// # Errors
    /// Names every flag that is refused, so that one start shows them all.
    pub(super) fn read(
        matches: &ArgMatches,
        environment: &Environment,
        notices: &mut Notices,
    ) -> Result<Self, CliError> {
        let known: Vec<_> = FLAGS.iter().flat_map(EtcdFlag::variables).collect();
        variables::refuse_root_password(environment)?;
        variables::refuse_misspelt(environment, "ETCD_", &known)?;
        let mut given = Self(BTreeMap::new());
        let mut conflicts = Vec::new();
        for flag in FLAGS {
            let variables = flag.variables().filter_map(|origin| {
                let (_, value) =
                    environment.iter().find(|(name, value)| *name == *origin && !value.is_empty())?;
                Some(GivenValue { origin, value: value.clone() })
            });
            let mut values = flag.on_command_line(matches).into_iter().chain(variables);
            let Some(first) = values.next() else { continue };
            conflicts.extend(values.filter(|other| other.value != first.value).map(|other| {
                format!("{} and {} have different values: remove one of them", first.origin, other.origin)
            }));
            given.insert(flag, first)?;
        }
        if let Some(file) = given.0.remove("config-file") {
            let overridden = Self(std::mem::take(&mut given.0));
            given.read_file(file.value.as_ref(), notices)?;
            given.check_overridden(overridden, &file, notices)?;
        } else if !conflicts.is_empty() {
            // etcd does not start either, and the one that would lose may be the stricter one.
            return Err(CliError::Usage(conflicts.join("\n       ")));
        }
        let known = [known, OTHER_VARIABLES.map(str::to_owned).to_vec()].concat();
        let unknown = variables::unknown(environment, "ETCD_", &known);
        notices.warnings.extend(unknown.iter().map(UnknownVariable::warning));
        given.check(notices).map(|()| given)
    }

    /// Refuses a flag or variable that asks for a protection which the configuration file, now read into `self`, lacks.
    fn check_overridden(
        &self,
        overridden: Self,
        file: &GivenValue,
        notices: &mut Notices,
    ) -> Result<(), CliError> {
        for (name, given) in overridden.0 {
            let is_lost = given.value != "false" && !self.is(name, &given.text());
            let what = format!("{} has no effect: {} overrides it", given.origin, file.origin);
            if is_lost && PROTECTIONS.contains(&name) {
                return Err(CliError::Usage(format!("{what}. Move the setting into the file, or remove it")));
            }
            notices.warnings.push(what);
        }
        Ok(())
    }

    fn insert(&mut self, flag: &EtcdFlag, mut given: GivenValue) -> Result<(), CliError> {
        if flag.is_bool {
            let is_on = parse_bool(&given.text()).ok_or_else(|| given.invalid("expected true or false"))?;
            given.value = is_on.to_string().into();
        }
        if !given.value.is_empty() {
            self.0.insert(flag.name, given);
        }
        Ok(())
    }

    fn read_file(&mut self, path: &Path, notices: &mut Notices) -> Result<(), CliError> {
        for (name, mut given) in
            config_file::read(path)?.into_iter().filter(|(_, given)| !given.value.is_empty())
        {
            let is_named = |flag: &&EtcdFlag| flag.name == name || flag.older_name == Some(&name);
            let Some(flag) = FLAGS.iter().find(is_named).filter(|flag| flag.name != "config-file") else {
                // etcd enforces this one, which has no flag.
                if name == "client-cert-allowed-cn" {
                    return Err(CliError::Usage(format!(
                        "{} is not supported: use `allowed-hostname`",
                        given.origin
                    )));
                }
                if let Some(meant) = intended_protection(&name) {
                    return Err(CliError::Usage(format!(
                        "{} is unknown; did you mean `{meant}`? Correct or remove it",
                        given.origin
                    )));
                }
                let nearest = input::nearest(&name, FLAGS.iter().map(|flag| flag.name));
                let hint = nearest.map_or_default(|nearest| format!("; did you mean `{nearest}`?"));
                notices.warnings.push(format!("{} is unknown and has no effect{hint}", given.origin));
                continue;
            };
            // The booleans of YAML 1.1.
            match given.text().to_ascii_lowercase().as_str() {
                "y" | "yes" | "on" if flag.is_bool => given.value = "true".into(),
                "n" | "no" | "off" if flag.is_bool => given.value = "false".into(),
                _ => {}
            }
            self.insert(flag, given)?;
        }
        Ok(())
    }

    fn check(&self, notices: &mut Notices) -> Result<(), CliError> {
        let mut refusals = Vec::new();
        for flag in FLAGS {
            let Some(given) = self.get(flag.name) else { continue };
            let (is_accepted, why) = match flag.support {
                Support::Applied(..) => continue,
                Support::Unmet(why) if given.text() != "false" => {
                    notices.warnings.push(format!("{} has no effect: {why}", given.origin));
                    continue;
                }
                Support::Noticed(why) | Support::Unmet(why) => (true, why),
                Support::Refused(values, why) => (values.contains(&given.text().as_str()), why),
                Support::RefusedUnless(is_met, why) => (is_met(&given.text(), self), why),
            };
            // Without the value, which may be a token or a password.
            if is_accepted {
                notices.remarks.push(format!("{} has no effect: {why}", given.origin));
            } else {
                refusals.push(format!("{} is not supported as given: {why}", given.origin));
            }
        }
        if refusals.is_empty() { Ok(()) } else { Err(CliError::Usage(refusals.join("\n       "))) }
    }

    pub(super) fn get(&self, name: &str) -> Option<&GivenValue> {
        debug_assert!(FLAGS.iter().any(|flag| flag.name == name), "etcd has no flag --{name}");
        self.0.get(name)
    }

    /// The entries of a flag whose value is a list.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        self.get(name).map_or_else(Vec::new, |given| entries(&given.text()).map(str::to_owned).collect())
    }

    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|given| given.text() == value)
    }
}

/// Returns the protection that an unknown key of the configuration file is meant as. In an unknown section, `name` is
/// `section.key`.
fn intended_protection(name: &str) -> Option<&'static str> {
    let written = name.replace('_', "-");
    let (word, candidates) = match written.split_once('.') {
        Some((section, _)) => (section, &TLS_SECTIONS[..]),
        None => (written.as_str(), PROTECTIONS),
    };
    let close = candidates.iter().map(|known| (typos_between(word, known), *known));
    close.filter(|(typos, _)| *typos <= TYPOS_MAX).min().map(|(_, known)| known)
}

/// Parses a boolean as Go does.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Splits a list at its commas.
pub(super) fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}
