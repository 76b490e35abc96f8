//! Reads a profile from AWS's shared files, `~/.aws/credentials` and `~/.aws/config`. The `object_store` crate does not.
//!
//! Only access keys are supported. The SDK that also runs SSO and assumes roles would be larger than the rest of this crate's
//! dependencies together.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use kuberaft_platform::input;
use object_store::aws::AmazonS3ConfigKey;

use crate::error::StoreError;

/// Any of these variables provides credentials, and then no profile is read.
const CREDENTIAL_VARIABLES: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];
const SETTINGS: [(&str, AmazonS3ConfigKey); 5] = [
    ("aws_access_key_id", AmazonS3ConfigKey::AccessKeyId),
    ("aws_secret_access_key", AmazonS3ConfigKey::SecretAccessKey),
    ("aws_session_token", AmazonS3ConfigKey::Token),
    ("region", AmazonS3ConfigKey::Region),
    ("endpoint_url", AmazonS3ConfigKey::Endpoint),
];
/// With one of these, the profile means another identity or endpoint than its other settings give.
const UNSUPPORTED: [&str; 6] =
    ["role_arn", "sso_session", "sso_start_url", "credential_process", "login_session", "services"];

/// Returns the settings of the profile that `variable` selects.
pub(crate) fn profile_settings(
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<Vec<(AmazonS3ConfigKey, String)>, StoreError> {
    let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
    if CREDENTIAL_VARIABLES.iter().any(|name| variable(name).is_some()) {
        return Ok(Vec::new());
    }
    let chosen = variable("AWS_PROFILE").map(|name| name.to_string_lossy().into_owned());
    let name = chosen.as_deref().unwrap_or("default");
    let mut profile = BTreeMap::new();
    for (path_variable, file) in
        [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
    {
        let in_home = || Some(Path::new(&variable("HOME")?).join(".aws").join(file));
        let Some(path) = variable(path_variable).map(PathBuf::from).or_else(in_home) else { continue };
        match read(&path) {
            Ok(text) => profile.extend(section(&text, name)),
            // A machine's own identity works without a home directory that can be read.
            Err(error)
                if error.kind() == ErrorKind::NotFound
                    || (chosen.is_none() && error.raw_os_error().is_some()) => {}
            Err(error) => return Err(StoreError::file("read", &path, error)),
        }
    }
    let unsupported = UNSUPPORTED.into_iter().find(|setting| profile.contains_key(*setting));
    match (chosen, unsupported) {
        (Some(name), Some(setting)) => Err(StoreError::UnsupportedProfile { name, setting }),
        (Some(name), None) if profile.is_empty() => Err(StoreError::NoProfile(name)),
        (None, _) if unsupported.is_some() || !profile.contains_key(SETTINGS[0].0) => Ok(Vec::new()),
        _ => Ok(SETTINGS
            .into_iter()
            .filter_map(|(setting, key)| Some((key, profile.remove(setting)?)))
            .collect()),
    }
}

/// Whether the variables or the profile provide credentials.
pub(crate) fn has_credentials(variable: impl Fn(&str) -> Option<OsString>) -> bool {
    CREDENTIAL_VARIABLES.iter().any(|name| variable(name).is_some())
        || profile_settings(variable)
            .is_ok_and(|settings| settings.iter().any(|(key, _)| *key == AmazonS3ConfigKey::AccessKeyId))
}

fn read(path: &Path) -> io::Result<String> {
    let bytes = input::small_file(path)?;
    input::text(&bytes).map(String::from).map_err(|error| io::Error::other(format!("it {error}")))
}

/// Returns the settings in `[name]` or `[profile name]`.
///
/// AWS's dialect is too far from INI for `rust-ini`, which joins the next line to an indented comment or a trailing backslash. That
/// would pair one profile's key with another's secret.
fn section(text: &str, name: &str) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    let mut is_inside = false;
    // A setting without a value, such as `s3 =`, has the lines that are indented further as its own settings.
    let mut parent_indent = None;
    for whole in text.split(['\n', '\r']).filter(|line| !line.trim_start().starts_with(['#', ';'])) {
        let indent = whole.len() - whole.trim_start().len();
        if let Some((title, _)) = whole.trim_start().strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = title.trim().trim_start_matches("profile ").trim().trim_matches('"') == name;
            parent_indent = None;
        } else if let Some((key, value)) =
            whole.split_once(['=', ':']).filter(|_| parent_indent.is_none_or(|parent| indent <= parent))
        {
            // None of the values that are used has a space, so what follows one is a comment.
            let value = value.split_whitespace().next();
            parent_indent = value.is_none().then_some(indent);
            settings.extend(
                value.filter(|_| is_inside).map(|value| (key.trim().to_ascii_lowercase(), value.to_owned())),
            );
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(variables: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        let credentials = "\u{feff}[default]\r\naws_access_key_id=A\r\naws_secret_access_key=B=\r\n[ops]\r\n# old\r\nAWS_ACCESS_KEY_ID : C \r\n";
        let config = "[profile ops]\nregion = eu-west-1 ; Ireland\ns3 =\n  region = nested\n[profile sso]\nsso_session = work\n";
        std::fs::write(home.path().join(".aws/credentials"), credentials).unwrap();
        std::fs::write(home.path().join(".aws/config"), config).unwrap();
        let variable = |name: &str| match name {
            "HOME" => Some(home.path().into()),
            _ => variables.iter().find(|(given, _)| *given == name).map(|(_, value)| value.into()),
        };
        let found = profile_settings(variable).map_err(|error| error.to_string())?;
        Ok(found.into_iter().map(|(_, value)| value).collect())
    }

    #[test]
    fn a_profile_takes_effect_unless_variables_have_credentials() {
        assert_eq!(settings(&[]).unwrap(), ["A", "B="]);
        assert_eq!(settings(&[("AWS_PROFILE", "ops")]).unwrap(), ["C", "eu-west-1"]);
        assert!(settings(&[("AWS_PROFILE", "sso"), ("AWS_ACCESS_KEY_ID", "X")]).unwrap().is_empty());
    }

    #[test]
    fn no_line_swallows_the_next_one() {
        for line in ["  # production", "  ; old", "ca_bundle = C:\\certs\\", "stray words"] {
            let text = format!("[default]\n{line}\nregion = own\n{line}\n[prod]\nregion = other\n");
            let regions: Vec<_> =
                section(&text, "default").into_iter().filter(|(key, _)| key == "region").collect();
            assert_eq!(regions, [("region".into(), "own".into())], "{line}");
        }
    }

    #[test]
    fn a_profile_that_cannot_take_effect_is_refused() {
        assert!(settings(&[("AWS_PROFILE", "sso")]).unwrap_err().contains("sso_session"));
        assert!(settings(&[("AWS_PROFILE", "typo")]).unwrap_err().contains("`typo`"));
    }
}
