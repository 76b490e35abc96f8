//! The flag and the command for the keys that encrypt backups.

use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use kuberaft_backup::{Keyring, generate_key};

use super::super::CliError;
use super::super::file::{failed, refuse_to_replace};

/// The flag that names the keys.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct KeyFlags {
    /// File with age keys, as written by `snapshot keygen` or age-keygen
    ///
    /// The first key encrypts; any of them can decrypt.
    #[arg(long, value_name = "FILE", env = "KUBERAFT_ENCRYPTION_KEY_FILE", hide_env_values = true)]
    encryption_key_file: Option<PathBuf>,
    /// A pipe can be read only once.
    #[arg(skip)]
    keyring: OnceLock<Keyring>,
}

impl KeyFlags {
    pub(in crate::cli) fn is_given(&self) -> bool {
        self.encryption_key_file.is_some()
    }

    /// Refuses an `output` that is the key file. Nothing could decrypt it afterwards, nor any earlier backup.
    pub(in crate::cli) fn protect_from(&self, output: &Path) -> Result<(), CliError> {
        refuse_to_replace(output, self.encryption_key_file.as_deref(), "--encryption-key-file")
    }

    /// Returns the plaintext of the input at `path`. The key file is read only if that is encrypted.
    pub(in crate::cli) fn unseal(
        &self,
        path: &Path,
        mut from: Box<dyn Read + Send>,
    ) -> Result<Box<dyn Read + Send>, CliError> {
        let mut head = Vec::new();
        from.by_ref()
            .take(Keyring::HEAD_BYTES as u64)
            .read_to_end(&mut head)
            .map_err(|error| failed("read", path, &error))?;
        let keyring = if Keyring::is_sealed(&head) { self.read()? } else { Keyring::default() };
        keyring.open(Box::new(Cursor::new(head).chain(from))).map_err(|error| failed("read", path, &error))
    }

    pub(in crate::cli) fn read(&self) -> Result<Keyring, CliError> {
        let Some(path) = &self.encryption_key_file else { return Ok(Keyring::default()) };
        if let Some(keyring) = self.keyring.get() {
            return Ok(keyring.clone());
        }
        let bytes =
            kuberaft_platform::input::small_file(path).map_err(|error| failed("read", path, &error))?;
        Keyring::parse(&encoding_rs::UTF_8.decode(&bytes).0)
            .map(|keyring| self.keyring.get_or_init(|| keyring).clone())
            .map_err(|what| CliError::Usage(format!("--encryption-key-file {}: {what}", path.display())))
    }
}

/// `snapshot keygen`.
pub(super) fn generate(path: &Path) -> Result<(), CliError> {
    generate_key(path).map_err(|error| failed("create", path, &error))
}
