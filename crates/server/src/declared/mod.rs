//! The document that declares users, roles and tenant quotas, in YAML or JSON. The chart's `auth` values have the same form.
//!
//! It never holds a password, only where one is: in a file for `kuberaft auth apply`, or in a Secret on Kubernetes.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::api::http::desired_access;
use crate::client::wire::{AccessDeclaration, QuotaLimits, RoleDeclaration, Text, UserDeclaration};
use crate::input;
use crate::types::Password;

/// A document that was parsed.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct AccessDocument {
    enabled: Option<bool>,
    roles: Vec<RoleDeclaration>,
    users: Vec<DocumentUser>,
    service_accounts: Vec<DocumentAccount>,
    quotas: Vec<DocumentQuota>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct DocumentUser {
    name: String,
    #[serde(default)]
    roles: Vec<String>,
    password_file: Option<PathBuf>,
    password_secret: Option<SecretKey>,
}

/// A key of a Secret in the cluster's namespace.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SecretKey {
    pub(crate) name: String,
    #[serde(default = "password_key")]
    pub(crate) key: String,
}

fn password_key() -> String {
    "password".into()
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentAccount {
    namespace: String,
    name: String,
    #[serde(default)]
    roles: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct DocumentQuota {
    name: String,
    prefix: Text,
    /// A number, or a size with a unit.
    max_bytes: Option<serde_json::Value>,
    max_keys: Option<u64>,
}

impl AccessDocument {
    /// An error says where the mistake is, and never quotes a line: a password may have been written there.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = input::text(bytes).map_err(|error| format!("it {error}"))?;
        let options = serde_saphyr::options! { with_snippet: false };
        let parsed: Option<Self> =
            serde_saphyr::from_str_with_options(&text, options).map_err(|error| error.to_string())?;
        parsed.ok_or_else(|| "it is empty; to remove everything that was declared, write {}".into())
    }

    /// The declaration, with the passwords from files. Their paths are relative to `folder`.
    pub fn with_files(&self, folder: &Path) -> Result<AccessDeclaration, String> {
        self.resolve(|user| match (&user.password_file, &user.password_secret) {
            (_, Some(_)) => Err("`passwordSecret` works only in the Helm values; use `passwordFile`".into()),
            (file, None) => file.as_ref().map(|file| password_file(&folder.join(file))).transpose(),
        })
    }

    /// The Secrets that hold its passwords.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &SecretKey> {
        self.users.iter().filter_map(|user| user.password_secret.as_ref())
    }

    /// The declaration, with the passwords that `read` finds in Secrets.
    pub(crate) fn with_secrets<'a>(
        &self,
        read: impl Fn(&SecretKey) -> Option<&'a [u8]>,
    ) -> Result<AccessDeclaration, String> {
        self.resolve(|user| match (&user.password_file, &user.password_secret) {
            (Some(_), _) => {
                Err("`passwordFile` works only with `kuberaft auth apply`; use `passwordSecret`".into())
            }
            (None, None) => Ok(None),
            (None, Some(secret @ SecretKey { name, key })) => {
                let found = read(secret).ok_or_else(|| format!("Secret {name} has no key `{key}`"))?;
                password(found).map(Some).map_err(|error| format!("key `{key}` of Secret {name}: {error}"))
            }
        })
    }

    fn resolve(
        &self,
        password_of: impl Fn(&DocumentUser) -> Result<Option<Password>, String>,
    ) -> Result<AccessDeclaration, String> {
        let mut declaration = AccessDeclaration::default();
        (declaration.enabled, declaration.roles) = (self.enabled, self.roles.clone());
        for user in &self.users {
            let password = password_of(user).map_err(|error| format!("user {:?}: {error}", user.name))?;
            declaration.users.push(UserDeclaration {
                name: user.name.clone(),
                password,
                roles: user.roles.clone(),
            });
        }
        for DocumentAccount { namespace, name, roles } in &self.service_accounts {
            let is_name = |part: &&String| {
                !part.is_empty()
                    && part.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
            };
            if let Some(part) = [namespace, name].into_iter().find(|part| !is_name(part)) {
                return Err(format!("service account: {part:?} is not a valid Kubernetes name"));
            }
            let name = format!("system:serviceaccount:{namespace}:{name}");
            declaration.users.push(UserDeclaration { name, password: None, roles: roles.clone() });
        }
        for DocumentQuota { name, prefix, max_bytes, max_keys } in &self.quotas {
            let size = |given: &serde_json::Value| {
                let text = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
                input::size(&text)
                    .ok_or_else(|| format!("quota {name:?}: `maxBytes` is not a size such as 100MiB"))
            };
            declaration.quotas.push(QuotaLimits::new(
                name,
                &prefix.0,
                max_bytes.as_ref().map(size).transpose()?,
                *max_keys,
            ));
        }
        desired_access(&declaration).map(|_| declaration)
    }
}

/// The password in a file or a Secret: one line, without its end.
pub fn password(bytes: &[u8]) -> Result<Password, String> {
    let text = input::text(bytes).map_err(|error| format!("it {error}"))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err("it is empty".into()),
        line if line.contains(['\r', '\n']) => Err("it has more than one line".into()),
        line => Ok(Password::new(line)),
    }
}

pub fn password_file(path: &Path) -> Result<Password, String> {
    let read = std::fs::read(path).map_err(|error| error.to_string());
    read.and_then(|bytes| password(&bytes))
        .map_err(|error| format!("cannot read a password from {}: {error}", path.display()))
}
