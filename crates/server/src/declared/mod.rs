//! The document that declares users, roles and tenant quotas, in YAML or JSON. The chart's `auth` values have the same form.
//!
//! It never holds a password, only where one is: in a file for `kuberaft auth apply`, or in a Secret on Kubernetes.

mod applications;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub(crate) use applications::Application;
pub use error::{DocumentError, PasswordError, explain_yaml};
use kuberaft_client::client::wire::{
    AccessDeclaration, PermissionEntry, QuotaLimits, RoleDeclaration, Text, UserDeclaration,
};
use kuberaft_node::api::http::desired_access;
use kuberaft_platform::input;
use kuberaft_types::Password;
use serde::{Deserialize, Deserializer};

/// A document that was parsed.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct AccessDocument {
    enabled: Option<bool>,
    #[serde(deserialize_with = "list")]
    roles: Vec<DocumentRole>,
    #[serde(deserialize_with = "list")]
    users: Vec<DocumentUser>,
    #[serde(deserialize_with = "list")]
    service_accounts: Vec<DocumentAccount>,
    #[serde(deserialize_with = "list")]
    quotas: Vec<DocumentQuota>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct DocumentUser {
    name: String,
    #[serde(default, deserialize_with = "list")]
    roles: Vec<String>,
    password_file: Option<PathBuf>,
    password_secret: Option<SecretKey>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentRole {
    name: String,
    #[serde(default, deserialize_with = "list")]
    permissions: Vec<PermissionEntry>,
}

/// Reads a list. In YAML, one whose items are all commented out is null.
fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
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
    #[serde(default, deserialize_with = "list")]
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

/// A valid declaration, with the passwords that could be read.
pub(crate) struct ResolvedAccess {
    pub(crate) declaration: AccessDeclaration,
    /// Why the other passwords could not, by user.
    pub(crate) unread: BTreeMap<String, DocumentError>,
}

impl AccessDocument {
    /// Parses YAML or JSON.
    ///
    /// # Errors
    /// Says where the mistake is, and never quotes a line: a password may have been written there.
    pub fn parse(bytes: &[u8]) -> Result<Self, DocumentError> {
        let text = input::text(bytes).map_err(|error| DocumentError::Encoding(error.into()))?;
        let options = serde_saphyr::options! { with_snippet: false };
        // This skips empty documents, such as the one after a final `---`.
        let mut parsed: Vec<Self> = serde_saphyr::from_multiple_with_options(&text, options)
            .map_err(|error| DocumentError::Syntax(error.into()))?;
        if parsed.len() > 1 {
            return Err(DocumentError::SeveralDocuments);
        }
        parsed.pop().ok_or(DocumentError::Empty)
    }

    /// The declaration, with the passwords from files. Their paths are relative to `folder`.
    ///
    /// # Errors
    /// A password cannot be read, or the declaration is not valid.
    pub fn with_files(&self, folder: &Path) -> Result<AccessDeclaration, DocumentError> {
        self.resolve(|user| match (&user.password_file, &user.password_secret) {
            (_, Some(_)) => Err(PasswordError::SecretOutsideChart),
            (file, None) => file.as_ref().map(|file| password_file(&folder.join(file))).transpose(),
        })
    }

    /// Whether it says that authentication is enabled or disabled.
    pub(crate) fn chooses_authentication(&self) -> bool {
        self.enabled.is_some()
    }

    /// Whether it has no role, user, service account or quota.
    pub(crate) fn lists_nothing(&self) -> bool {
        self.roles.is_empty()
            && self.users.is_empty()
            && self.service_accounts.is_empty()
            && self.quotas.is_empty()
    }

    /// Whether it says that authentication is enabled.
    pub(crate) fn enables_authentication(&self) -> bool {
        self.enabled == Some(true)
    }

    /// The Secrets that hold its passwords.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &SecretKey> {
        self.users.iter().filter_map(|user| user.password_secret.as_ref())
    }

    /// The declaration, with the passwords that `read` finds in Secrets. A user whose Secret cannot be used gets none.
    ///
    /// # Errors
    /// The declaration is not valid.
    pub(crate) fn with_secrets<'a>(
        &self,
        read: impl Fn(&SecretKey) -> Result<&'a [u8], PasswordError>,
    ) -> Result<ResolvedAccess, DocumentError> {
        let in_secret = |secret: &SecretKey| {
            let unusable = |error: PasswordError| PasswordError::InSecret {
                secret: secret.name.clone(),
                key: secret.key.clone(),
                error: error.into(),
            };
            let found = password(read(secret)?).map_err(unusable)?;
            let fits = found.expose().len() <= Password::BYTES_MAX;
            if fits { Ok(found) } else { Err(unusable(PasswordError::TooLong)) }
        };
        let mut unread = BTreeMap::new();
        let declaration = self.resolve(|user| match (&user.password_file, &user.password_secret) {
            (Some(_), _) => Err(PasswordError::FileInChart),
            (None, None) => Ok(None),
            (None, Some(secret)) => in_secret(secret).map(Some).or_else(|error| {
                unread.insert(user.name.clone(), DocumentError::Password { user: user.name.clone(), error });
                Ok(None)
            }),
        })?;
        Ok(ResolvedAccess { declaration, unread })
    }

    fn resolve(
        &self,
        mut password_of: impl FnMut(&DocumentUser) -> Result<Option<Password>, PasswordError>,
    ) -> Result<AccessDeclaration, DocumentError> {
        let mut declaration = AccessDeclaration::default();
        declaration.enabled = self.enabled;
        for DocumentRole { name, permissions } in &self.roles {
            declaration.roles.push(RoleDeclaration { name: name.clone(), permissions: permissions.clone() });
        }
        for user in &self.users {
            let password = password_of(user)
                .map_err(|error| DocumentError::Password { user: user.name.clone(), error })?;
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
                return Err(DocumentError::AccountName(part.clone()));
            }
            let name = format!("system:serviceaccount:{namespace}:{name}");
            declaration.users.push(UserDeclaration { name, password: None, roles: roles.clone() });
        }
        for DocumentQuota { name, prefix, max_bytes, max_keys } in &self.quotas {
            let size = |given: &serde_json::Value| {
                let text = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
                input::size(&text).ok_or_else(|| DocumentError::QuotaSize(name.clone()))
            };
            declaration.quotas.push(QuotaLimits::new(
                name,
                &prefix.0,
                max_bytes.as_ref().map(size).transpose()?,
                *max_keys,
            ));
        }
        desired_access(&declaration).map(|_| declaration).map_err(DocumentError::Rule)
    }
}

/// The password in a file or a Secret: one line, without its end.
///
/// # Errors
/// The bytes are not one line of text.
pub fn password(bytes: &[u8]) -> Result<Password, PasswordError> {
    let text = input::text(bytes).map_err(|error| PasswordError::Encoding(error.into()))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(PasswordError::Empty),
        line if line.contains(['\r', '\n']) => Err(PasswordError::SeveralLines),
        line => Ok(Password::new(line)),
    }
}

/// Reads the [`password`] in a file.
///
/// # Errors
/// The file cannot be read, or is not one line of text.
pub fn password_file(path: &Path) -> Result<Password, PasswordError> {
    let read = input::small_file(path).map_err(PasswordError::Read);
    read.and_then(|bytes| password(&bytes))
        .map_err(|error| PasswordError::InFile { path: path.into(), error: error.into() })
}
