//! The flag and the command for the keys that encrypt backups.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use kuberaft_backup::internal::{Keyring, generate_key};

use super::super::CliError;
use super::super::file::failed;

/// The flag that names the keys.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct KeyFlags {
    /// File with age keys, as written by `snapshot keygen` or age-keygen
    ///
    /// The first key encrypts; any of them can decrypt.
    #[arg(long, value_name = "FILE", env = "KUBERAFT_ENCRYPTION_KEY_FILE", hide_env_values = true)]
    encryption_key_file: Option<PathBuf>,
}

impl KeyFlags {
    pub(super) fn read(&self) -> Result<Keyring, CliError> {
        let Some(path) = &self.encryption_key_file else { return Ok(Keyring::default()) };
        let bytes = fs::read(path).map_err(|error| failed("read", path, &error))?;
        Keyring::parse(&String::from_utf8_lossy(&bytes))
            .map_err(|what| CliError::Usage(format!("--encryption-key-file {}: {what}", path.display())))
    }
}

/// `snapshot keygen`.
pub(super) fn generate(path: &Path) -> Result<(), CliError> {
    generate_key(path).map_err(|error| failed("create", path, &error))
}
