//! Where a node's log goes: standard error, files, or both.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

use kuberaft_server::internal::EtcdExtras;

use super::CliError;

pub(super) struct LogOutputs {
    has_stderr: bool,
    files: Vec<File>,
}

impl LogOutputs {
    pub(super) fn open(settings: &EtcdExtras) -> Result<Self, CliError> {
        let open = |path: &PathBuf| {
            let opened = OpenOptions::new().create(true).append(true).open(path);
            opened.map_err(|error| {
                CliError::Failed(format!("--log-outputs: cannot open {}: {error}", path.display()))
            })
        };
        Ok(Self {
            has_stderr: !settings.logs_to_files_only,
            files: settings.log_files.iter().map(open).collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn is_terminal(&self) -> bool {
        self.files.is_empty() && io::stderr().is_terminal()
    }
}

impl Write for LogOutputs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Only standard error can take a part or ask for a retry, so it decides how much the files get.
        let mut result = if self.has_stderr { io::stderr().write(bytes) } else { Ok(bytes.len()) };
        let taken = match &result {
            Ok(taken) => *taken,
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => 0,
            Err(_) => bytes.len(),
        };
        for file in &mut self.files {
            result = file.write_all(&bytes[..taken]).and(result);
        }
        result
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
