//! Flags, environment and file become one list of flags: what comes later in the list wins.
//!
//! Each layer is also parsed alone, so that a wrong value is reported even where another layer overrides it, and
//! under the name that its author gave it.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use super::{ConfigError, Flags};
use crate::input;

/// Flags that only other commands of kuberaft set.
const HIDDEN: [&str; 3] = ["exit-with-parent", "hide-peer-addr", "peer-certificate-lifetime"];

/// One flag from a layer other than the command line.
struct Setting {
    /// As its author wrote it: the variable's name or the file's key.
    origin: String,
    /// `--flag=value`
    argument: OsString,
}

/// Reads all layers. `args` is what follows `serve` on the command line; `env` looks up an environment variable.
pub(super) fn read(
    args: Vec<OsString>,
    env: impl Fn(&str) -> Option<OsString>,
) -> Result<Flags, ConfigError> {
    // The variables are a layer here, of all flags alike, and clap need not look at some of them by itself.
    let command = Flags::augment_args(Command::new("kuberaft serve").no_binary_name(true))
        .mut_args(|argument| argument.env(None));
    let command = super::home::expand_home_in_paths(command, env("HOME").as_ref());
    let given = command.clone().try_get_matches_from(&args)?;

    let variables = from_environment(&command, env);
    for setting in &variables {
        parse_alone(&command, setting)
            .map_err(|message| ConfigError::Environment { variable: setting.origin.clone(), message })?;
    }
    let mut merged = from_file(&command, config_path(&command, &given, &variables)?)?;
    merged.extend(variables);

    let arguments = merged.into_iter().map(|setting| setting.argument).chain(args);
    let matches = command.args_override_self(true).try_get_matches_from(arguments)?;
    Ok(Flags::from_arg_matches(&matches)?)
}

/// The environment variables of all flags.
pub fn variables() -> Vec<String> {
    Flags::augment_args(Command::new("serve"))
        .get_arguments()
        .filter_map(Arg::get_long)
        .map(variable)
        .collect()
}

/// The environment variable of a flag: `client-addr` has `KUBERAFT_CLIENT_ADDR`. Another variable that begins so is no
/// error: Kubernetes sets `KUBERAFT_SERVICE_HOST` and the like for a Service of that name.
pub fn variable(flag: &str) -> String {
    format!("KUBERAFT_{}", flag.replace('-', "_").to_ascii_uppercase())
}

fn from_environment(command: &Command, env: impl Fn(&str) -> Option<OsString>) -> Vec<Setting> {
    let flags = command.get_arguments().filter_map(|arg| arg.get_long());
    flags
        .filter_map(|flag| {
            let origin = variable(flag);
            let value = env(&origin).filter(|value| !value.is_empty())?;
            let mut argument = OsString::from(format!("--{flag}="));
            argument.push(value);
            Some(Setting { origin, argument })
        })
        .collect()
}

fn config_path(
    command: &Command,
    given: &ArgMatches,
    variables: &[Setting],
) -> Result<Option<PathBuf>, ConfigError> {
    let from_variables = variables.iter().map(|setting| &setting.argument);
    let matches = command.clone().try_get_matches_from(from_variables)?;
    let path = |matches: &ArgMatches| matches.get_one::<PathBuf>("config").cloned();
    Ok(path(given).or_else(|| path(&matches)))
}

fn from_file(command: &Command, path: Option<PathBuf>) -> Result<Vec<Setting>, ConfigError> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) => return Err(ConfigError::FileRead { path, error }),
    };
    let wrong = |message: String| ConfigError::File { path: path.clone(), message };
    let text = input::text(&bytes).map_err(|error| wrong(format!("it {error}")))?;
    let table: toml::Table = text.parse().map_err(|error: toml::de::Error| wrong(error.to_string()))?;
    let mut settings = Vec::with_capacity(table.len());
    for (key, value) in table {
        let Some(setting) = from_entry(command, &key, &value).map_err(wrong)? else { continue };
        parse_alone(command, &setting).map_err(|message| wrong(format!("`{key}`: {message}")))?;
        settings.push(setting);
    }
    Ok(settings)
}

/// `None`: an empty list, which sets nothing.
fn from_entry(command: &Command, key: &str, value: &toml::Value) -> Result<Option<Setting>, String> {
    // `config` would be a file that names another; it is a flag and a variable only.
    let arguments = || command.get_arguments().filter(|argument| argument.get_long() != Some("config"));
    let Some(argument) = arguments().find(|argument| argument.get_long() == Some(key)) else {
        let known: Vec<_> =
            arguments().filter_map(Arg::get_long).filter(|flag| !HIDDEN.contains(flag)).collect();
        return Err(unknown_key(key, value, &known));
    };
    let value_names = argument.get_value_names().unwrap_or_default();
    let is_list = key == "log-level" || value_names.iter().any(|name| name.ends_with(",…"));
    let text = match value {
        toml::Value::Array(entries) if is_list && entries.is_empty() => return Ok(None),
        toml::Value::Array(entries) if is_list => {
            let entries: Option<Vec<&str>> = entries.iter().map(toml::Value::as_str).collect();
            entries.ok_or_else(|| format!("`{key}` must be a string or a list of strings"))?.join(",")
        }
        toml::Value::String(text) => text.clone(),
        toml::Value::Integer(_) | toml::Value::Boolean(_) => value.to_string(),
        // Only a size such as 1e9: a name such as 1.10 would lose its spelling.
        toml::Value::Float(number) if value_names.iter().any(|name| name == "SIZE") => number.to_string(),
        toml::Value::Float(_) => {
            return Err(format!("`{key}` must be in quotes, and a duration needs a unit"));
        }
        _ if is_list => return Err(format!("`{key}` must be a string or a list of strings")),
        _ => return Err(format!("`{key}` must be a string, a number or a boolean")),
    };
    Ok(Some(Setting { origin: key.to_owned(), argument: format!("--{key}={text}").into() }))
}

fn unknown_key(key: &str, value: &toml::Value, known: &[&str]) -> String {
    if value.is_table() {
        return format!("unknown key `{key}`; tables are not supported: put each key at the top level");
    }
    let name = key.strip_prefix("KUBERAFT_").unwrap_or(key);
    match input::nearest(name, known.iter().copied()) {
        Some(nearest) => format!("unknown key `{key}`; did you mean `{nearest}`?"),
        None => format!("unknown key `{key}`; the keys are: {}", known.join(", ")),
    }
}

/// Parses one setting as if it stood alone on the command line; on failure says why, without clap's frame.
fn parse_alone(command: &Command, setting: &Setting) -> Result<(), String> {
    let Err(error) = command.clone().try_get_matches_from([&setting.argument]) else { return Ok(()) };
    let value = match error.get(ContextKind::InvalidValue) {
        Some(ContextValue::String(value)) => value.as_str(),
        _ => "",
    };
    if let Some(source) = std::error::Error::source(&error) {
        return Err(format!("invalid value `{value}`: {source}"));
    }
    let allowed = match error.get(ContextKind::ValidValue) {
        Some(ContextValue::Strings(values)) => format!("; use one of {}", values.join(", ")),
        _ => String::new(),
    };
    Err(format!("invalid value `{value}`{allowed}"))
}
