//! Where a node's log goes: a standard stream, files, or both.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

use super::CliError;

pub(super) struct LogOutputs {
    stream: Option<Box<dyn Write + Send>>,
    is_terminal: bool,
    files: Vec<File>,
}

impl LogOutputs {
    pub(super) fn open(settings: &kuberaft_server::config::LogSettings) -> Result<Self, CliError> {
        let open = |path: &PathBuf| {
            let opened = OpenOptions::new().create(true).append(true).open(path);
            opened.map_err(|error| {
                CliError::Failed(format!("--log-outputs: cannot open {}: {error}", path.display()))
            })
        };
        let (stream, is_terminal): (Box<dyn Write + Send>, bool) = if settings.to_stdout {
            (Box::new(io::stdout()), io::stdout().is_terminal())
        } else {
            (Box::new(io::stderr()), io::stderr().is_terminal())
        };
        Ok(Self {
            stream: (!settings.to_files_only).then_some(stream),
            is_terminal,
            files: settings.files.iter().map(open).collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn is_terminal(&self) -> bool {
        self.files.is_empty() && self.is_terminal
    }
}

impl Write for LogOutputs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Only the stream can take a part or ask for a retry, so it decides how much the files get.
        let mut result = self.stream.as_mut().map_or(Ok(bytes.len()), |stream| stream.write(bytes));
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
