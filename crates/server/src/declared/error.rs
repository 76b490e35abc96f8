//! Why a declaration or a password cannot be used. A message follows the name of the input, and never quotes a line: a
//! password may have been written there.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use kuberaft_types::internal::shown_name;

/// A mistake in the document that declares users, roles and quotas.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum DocumentError {
    #[error("it {0}")]
    Encoding(Box<dyn Error + Send + Sync>),
    #[error("{}", explain_yaml(.0))]
    Syntax(Box<serde_saphyr::Error>),
    #[error("it has multiple YAML documents; merge them into one")]
    SeveralDocuments,
    #[error("it is empty; to remove everything that was declared, write {{}}")]
    Empty,
    #[error("user \"{}\": {error}", shown_name(.user))]
    Password { user: String, error: PasswordError },
    #[error("service account: \"{}\" is not a valid Kubernetes name", shown_name(.0))]
    AccountName(String),
    #[error("quota \"{}\": `maxBytes` is not a size such as 100MiB", shown_name(.0))]
    QuotaSize(String),
    /// It breaks a rule that the API has for every declaration; with the API's message.
    #[error("{0}")]
    Rule(String),
}

/// Why there is no password where one is expected.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum PasswordError {
    #[error("it {0}")]
    Encoding(Box<dyn Error + Send + Sync>),
    #[error("it is empty")]
    Empty,
    #[error("it has more than one line")]
    SeveralLines,
    #[error("it is longer than {} bytes", kuberaft_types::Password::BYTES_MAX)]
    TooLong,
    /// With the API server's message, which names the Secret.
    #[error("{0}")]
    NoSecret(String),
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("cannot read a password from {}: {error}", path.display())]
    InFile { path: PathBuf, error: Box<Self> },
    #[error("key `{key}` of Secret {secret}: {error}")]
    InSecret { secret: String, key: String, error: Box<Self> },
    #[error("Secret {secret} has no key `{key}`")]
    NoKey { secret: String, key: String },
    #[error("`passwordSecret` works only in the Helm values; use `passwordFile`")]
    SecretOutsideChart,
    #[error("`passwordFile` works only with `kuberaft auth apply`; use `passwordSecret`")]
    FileInChart,
}

/// Describes a mistake in YAML without the parser's options, events and Rust types.
#[must_use]
pub fn explain_yaml(error: &serde_saphyr::Error) -> String {
    error
        .render_with_formatter(&serde_saphyr::UserMessageFormatter)
        .replace("expected sequence start", "expected a list")
        .replace("expected mapping start", "expected fields of the form `key: value`")
        .replace("expected string scalar", "expected text")
        .replace("invalid u64", "expected a whole number such as 50000")
}
