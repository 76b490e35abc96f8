//! Files that commands write and read, where `-` stands for standard output or input.

use std::fs::Metadata;
use std::io::{self, IsTerminal, stdout};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(super) use kuberaft_archiver::open_input as open;
use kuberaft_archiver::{FileTarget, TargetWriter, is_standard_output};

use super::CliError;

/// Where a command writes a file to.
pub(super) enum Destination {
    /// Standard output.
    Output,
    /// A file, a pipe or a device.
    File(FileTarget),
}

impl Destination {
    /// What `path` stands for.
    ///
    /// # Errors
    /// It is a folder or a socket, or standard output and that is a terminal.
    pub(super) fn of(path: &Path) -> Result<Self, CliError> {
        if !is_standard_output(path) {
            return Ok(Self::File(FileTarget::of(path)?));
        }
        if stdout().is_terminal() {
            return Err(CliError::Usage(
                "standard output is a terminal: redirect it to a file or a program".to_owned(),
            ));
        }
        Ok(Self::Output)
    }
}

/// Refuses a name that promises encryption, for output that has none. `remedy` says how to get it.
pub(super) fn refuse_encrypted_name(path: &Path, remedy: &str) -> Result<(), CliError> {
    // On Linux, this link leads to the file that the shell has opened for `> FILE`.
    let path = if is_standard_output(path) { Path::new("/dev/stdout") } else { path };
    let resolved = path.canonicalize();
    let mut names = [path].into_iter().chain(resolved.as_deref().ok());
    match names.find(|name| name.extension().is_some_and(|end| end.eq_ignore_ascii_case("age"))) {
        None => Ok(()),
        Some(name) => Err(CliError::Usage(format!(
            "{} is named like an encrypted file, but would hold plain text: {remedy}, or choose another name",
            name.display()
        ))),
    }
}

/// Refuses an `output` that would replace `input`, which the command has got with `flag`. It may be the only copy.
pub(super) fn refuse_to_replace(output: &Path, input: Option<&Path>, flag: &str) -> Result<(), CliError> {
    let identity =
        |path: &Path| path.metadata().ok().filter(Metadata::is_file).map(|file| (file.dev(), file.ino()));
    match input.and_then(identity) {
        Some(read) if identity(output) == Some(read) => Err(CliError::Usage(format!(
            "the output would replace {}, which is the file of {flag}: choose another name",
            output.display()
        ))),
        _ => Ok(()),
    }
}

/// Writes a small file whole.
pub(super) fn write(path: &Path, bytes: &[u8]) -> Result<(), CliError> {
    let mut file = FileWriter::open(Destination::of(path)?)?;
    file.write(bytes)?;
    file.finish()
}

/// A file that is written piece by piece.
pub(super) enum FileWriter {
    /// Standard output.
    Output,
    /// A file, a pipe or a device.
    File(TargetWriter),
}

impl FileWriter {
    pub(super) fn open(target: Destination) -> Result<Self, CliError> {
        Ok(match target {
            Destination::Output => Self::Output,
            Destination::File(target) => Self::File(TargetWriter::open(target)?),
        })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        match self {
            Self::Output => super::print::bytes(bytes),
            Self::File(file) => Ok(file.write(bytes)?),
        }
    }

    /// Gives a regular file its name.
    pub(super) fn finish(self) -> Result<(), CliError> {
        match self {
            Self::Output => Ok(()),
            Self::File(file) => Ok(file.finish()?),
        }
    }
}

/// What messages call the input that [`open`] opens.
pub(super) fn input_name(path: &Path) -> String {
    if path.as_os_str() == "-" { "standard input".to_owned() } else { path.display().to_string() }
}

pub(super) fn failed(what: &str, path: &Path, error: &io::Error) -> CliError {
    CliError::Failed(format!("cannot {what} {}: {error}", path.display()))
}
