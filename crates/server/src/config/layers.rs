//! The two sources below a command's flags: the `KUBERAFT_` variables, and the TOML file.

use std::ffi::OsString;

use kuberaft_platform::input;

use super::Setting;
use super::builder::SettingsBuilder;
use super::error::{SettingError, SettingProblem, TomlError};

/// Settings that only other commands of kuberaft give. A message does not suggest them.
const UNLISTED: [Setting; 3] =
    [Setting::ExitWithParent, Setting::HidePeerAddr, Setting::PeerCertificateLifetime];

/// An empty variable counts as not set. An unknown one is no error: Kubernetes sets `KUBERAFT_SERVICE_HOST` and the like
/// for a Service of that name.
pub(super) fn read_variables(
    builder: &mut SettingsBuilder,
    env: &dyn Fn(&str) -> Option<OsString>,
) -> Result<(), SettingError> {
    for &setting in Setting::ALL {
        if let Some(value) = env(&setting.variable()).filter(|value| !value.is_empty()) {
            builder.offer(setting, &value).map_err(|error| SettingProblem::Variable(error).of(setting))?;
        }
    }
    Ok(())
}

/// Reads the file that a flag or a variable has named, if one has.
pub(super) fn read_file(builder: &mut SettingsBuilder) -> Result<(), SettingError> {
    let Some(path) = builder.file.clone() else { return Ok(()) };
    let bytes = match input::small_file(&path) {
        Ok(bytes) => bytes,
        Err(error) => return Err(SettingProblem::FileRead { path, error }.of(Setting::ConfigFile)),
    };
    let wrong =
        |setting, error| SettingProblem::File { path: path.clone(), error: Box::new(error) }.of(setting);
    let malformed = |error| wrong(Setting::ConfigFile, error);
    let text = input::text(&bytes).map_err(|error| malformed(TomlError::Encoding(error.into())))?;
    let table: toml::Table = text.parse().map_err(|error| malformed(TomlError::Syntax(error)))?;
    for (key, value) in table {
        let Some(setting) = keys().find(|setting| setting.name() == key) else {
            return Err(malformed(unknown_key(key, &value)));
        };
        if let Some(text) = text_of(setting, &value).map_err(|error| wrong(setting, error))? {
            let offered = builder.offer(setting, text.as_ref());
            offered.map_err(|error| wrong(setting, TomlError::Value(setting, error)))?;
        }
    }
    Ok(())
}

/// Returns the settings that the file can have: it cannot name another file.
fn keys() -> impl Iterator<Item = Setting> {
    Setting::ALL.iter().copied().filter(|setting| *setting != Setting::ConfigFile)
}

/// Returns the value as a flag would have it, or `None` for an empty array, which sets nothing.
fn text_of(setting: Setting, value: &toml::Value) -> Result<Option<String>, TomlError> {
    let definition = setting.definition();
    let text = match value {
        toml::Value::Array(entries) if definition.takes_array && entries.is_empty() => return Ok(None),
        toml::Value::Array(entries) if definition.takes_array => {
            let entries: Option<Vec<&str>> = entries.iter().map(toml::Value::as_str).collect();
            entries.ok_or(TomlError::NotAList(setting))?.join(",")
        }
        toml::Value::String(text) => text.clone(),
        toml::Value::Integer(_) | toml::Value::Boolean(_) => value.to_string(),
        // Only a size such as 1e9: a name such as 1.10 would lose its spelling.
        toml::Value::Float(number) if definition.takes_float => number.to_string(),
        toml::Value::Float(_) => return Err(TomlError::Fraction(setting)),
        _ if definition.takes_array => return Err(TomlError::NotAList(setting)),
        _ => return Err(TomlError::NotAScalar(setting)),
    };
    Ok(Some(text))
}

fn unknown_key(key: String, value: &toml::Value) -> TomlError {
    if value.is_table() {
        return TomlError::Table(key);
    }
    let known: Vec<_> = keys().filter(|setting| !UNLISTED.contains(setting)).map(Setting::name).collect();
    let name = key.strip_prefix("KUBERAFT_").unwrap_or(&key);
    match input::nearest(name, known.iter().copied()).map(str::to_owned) {
        Some(nearest) => TomlError::Misspelt { key, nearest },
        None => TomlError::Unknown { key, known },
    }
}
