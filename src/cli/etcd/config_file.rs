//! etcd's YAML file. Its keys are the names of flags, except for a few nested ones.

use std::path::Path;

use kuberaft_platform::input;
use serde_json::Value;
use serde_saphyr::options::DuplicateKeyPolicy;

use super::given::GivenValue;
use crate::cli::CliError;

/// Go writes these durations as numbers of nanoseconds.
const DURATIONS: [&str; 4] = [
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
    "watch-progress-notify-interval",
    "warning-unary-request-duration",
];

/// The flag that a key within a section stands for.
fn flag_of(section: &str, key: &str) -> String {
    match (section, key) {
        ("client-transport-security", "allowed-hostname" | "allowed-cn") => format!("client-cert-{key}"),
        ("client-transport-security", _) => key.to_owned(),
        ("peer-transport-security", "allowed-hostname" | "allowed-cn") => format!("peer-cert-{key}"),
        ("peer-transport-security", _) => format!("peer-{key}"),
        ("socket-options", _) => format!("socket-{key}"),
        ("discovery-config", _) => format!("discovery-{key}"),
        _ => format!("{section}.{key}"),
    }
}

fn text(flag: &str, value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(entries) => entries.iter().map(|entry| text(flag, entry)).collect::<Vec<_>>().join(","),
        Value::Number(number) => {
            // Helm prints a large integer as a float with an exponent. Rust prints a whole float as an integer.
            let digits = number
                .as_f64()
                .filter(|_| number.is_f64())
                .map_or_else(|| number.to_string(), |float| float.to_string());
            if DURATIONS.contains(&flag.trim_start_matches("experimental-")) { digits + "ns" } else { digits }
        }
        other => other.to_string(),
    }
}

/// etcd does not even parse what follows the first document. A marker at the start of a line is never content (YAML 1.2, 9.1.4).
fn first_document(content: &str) -> &str {
    let (mut end, mut has_begun) = (0, false);
    for line in content.split_inclusive('\n') {
        if has_begun && matches!(line.split([' ', '\t', '\r', '\n']).next(), Some("---" | "...")) {
            break;
        }
        has_begun |= !line.trim().is_empty() && !line.trim_start().starts_with(['#', '%']);
        end += line.len();
    }
    &content[..end]
}

/// Each setting, with the name of its flag, which may be unknown.
pub(super) fn read(path: &Path) -> Result<Vec<(String, GivenValue)>, CliError> {
    let wrong = |why: String| CliError::Usage(format!("configuration file {}: {why}", path.display()));
    let bytes = input::small_file(path).map_err(|error| wrong(error.to_string()))?;
    let content = input::text(&bytes).map_err(|error| wrong(format!("it {error}")))?;
    // No line is quoted, since one may hold a password. `proxy: off` is a word, as in etcd's sample file.
    let options = serde_saphyr::options! { with_snippet: false, strict_booleans: true, duplicate_keys: DuplicateKeyPolicy::LastWins };
    let settings = match serde_saphyr::from_str_with_options(first_document(&content), options)
        .map_err(|error| wrong(kuberaft_server::declared::explain_yaml(&error)))?
    {
        Value::Object(settings) => settings,
        Value::Null => return Err(wrong("it is empty".into())),
        _ => return Err(wrong("expected lines of the form `key: value`".into())),
    };
    let setting = |flag: String, key: String, value: &Value| {
        let value = text(&flag, value).into();
        (flag, GivenValue { origin: format!("`{key}` in {}", path.display()), value })
    };
    let mut found = Vec::new();
    for (key, value) in settings {
        // Go matches the names of fields without regard to case.
        let key = key.to_ascii_lowercase();
        match value {
            Value::Object(section) => {
                found.extend(section.iter().map(|(inner, value)| {
                    setting(flag_of(&key, &inner.to_ascii_lowercase()), format!("{key}.{inner}"), value)
                }));
            }
            value => found.push(setting(key.clone(), key, &value)),
        }
    }
    Ok(found)
}
