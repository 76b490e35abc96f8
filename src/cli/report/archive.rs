//! The archive: a folder of text files in a compressed tar file.

use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};

use super::super::CliError;
use super::lines::LogReader;
use super::redaction::Redactor;

/// An archive that grows in memory.
pub(super) struct Archive {
    tar: Builder<GzEncoder<Vec<u8>>>,
    /// Of all files.
    folder: String,
    unix_seconds: u64,
    files: usize,
    /// What is not there, and why.
    missing: String,
    redactor: Redactor,
    log_reader: LogReader,
}

impl Archive {
    pub(super) fn new(folder: String, unix_seconds: u64) -> Self {
        let tar = Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        Self {
            tar,
            folder,
            unix_seconds,
            files: 0,
            missing: String::new(),
            redactor: Redactor::new(),
            log_reader: LogReader::new(),
        }
    }

    /// Adds a file, without its keys and clients. Parts of `path` that came from others are plain names after [`plain_name`].
    pub(super) fn add(&mut self, path: &str, bytes: &[u8]) -> Result<(), CliError> {
        let text = self.redactor.redacted(bytes);
        let bytes = text.as_bytes();
        let mut header = Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.unix_seconds);
        let path = format!("{}/{path}", self.folder);
        self.tar.append_data(&mut header, path, bytes).map_err(|error| unwritten(&error))?;
        self.files += 1;
        Ok(())
    }

    /// Adds the lines of a log that are known to be kuberaft's, and counts the others.
    pub(super) fn add_log(&mut self, path: &str, bytes: &[u8]) -> Result<(), CliError> {
        let (text, left_out) = self.log_reader.understood(bytes);
        if left_out > 0 {
            let lines = if left_out == 1 { "1 line".into() } else { format!("{left_out} lines") };
            let hint = if text.is_empty() {
                "; give the log as it was written, with one record on each line"
            } else {
                ""
            };
            self.miss(
                path,
                &format!("{lines} that may hold keys, such as audit lines or converted ones{hint}"),
            );
        }
        self.add(path, text.as_bytes())
    }

    /// Notes why a file is not there, for the reader and for the user.
    pub(super) fn miss(&mut self, path: &str, why: &str) {
        note!("not in the report: {path}: {why}");
        self.missing.extend([path, ": ", why, "\n"]);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files == 0
    }

    /// The bytes of the compressed archive, and how many files it has.
    pub(super) fn finish(mut self) -> Result<(Vec<u8>, usize), CliError> {
        if !self.missing.is_empty() {
            let missing = std::mem::take(&mut self.missing);
            self.add("missing.txt", missing.as_bytes())?;
        }
        let compressed =
            self.tar.into_inner().and_then(GzEncoder::finish).map_err(|error| unwritten(&error))?;
        Ok((compressed, self.files))
    }
}

fn unwritten(error: &io::Error) -> CliError {
    CliError::Failed(format!("cannot create the archive: {error}"))
}

/// The text as one part of a path: neither a node nor a file can choose another folder.
pub(super) fn plain_name(text: &str) -> String {
    let plain = |char: char| if char.is_ascii_alphanumeric() || "-_.".contains(char) { char } else { '_' };
    let name: String = text.trim_start_matches('.').chars().take(100).map(plain).collect();
    if name.is_empty() { "unnamed".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_leave_their_folder() {
        assert_eq!(plain_name("kv-0"), "kv-0");
        assert_eq!(plain_name("[::1]:7001"), "___1__7001");
        assert_eq!(plain_name("../../etc/passwd"), "_.._etc_passwd");
        assert_eq!(plain_name(".."), "unnamed");
    }
}
