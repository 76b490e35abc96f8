//! `kuberaft report`: one archive with what helps to find a bug.

mod archive;
mod lines;
mod nodes;
mod redaction;

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use archive::Archive;
use clap::Args;
use flate2::read::MultiGzDecoder;
use kuberaft_archiver::is_standard_output;

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::file::{Destination, FileWriter, failed};
use super::output::stamp;
use super::{CliError, forwarding, print};

/// The newest part of each log file.
const LOG_BYTES_MAX: u64 = 8 << 20;
const NAME_PREFIX: &str = "kuberaft-report-";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// How files begin that hold a log in a form other than text.
const PACKED_FORMATS: [(&[u8], &str); 9] = [
    (&GZIP_MAGIC, "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"\x5d\0\0", "LZMA"),
    (b"\x1f\x9d", "LZW"),
    (b"BZh", "bzip2"),
    (b"\x04\x22\x4d\x18", "LZ4"),
    (b"PK\x03\x04", "ZIP"),
    (b"LPKSHHRH", "journald's"),
];
const MAGIC_BYTES_MAX: usize = 8;

/// The flags of `report`.
#[derive(Clone, Debug, Args)]
pub(super) struct ReportFlags {
    /// Archive to write, or `-` for standard output [default: ./kuberaft-report-TIME.tar.gz]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    /// Include the last 8 MiB of a node's log; lines of other programs are left out (repeatable)
    #[arg(long = "log", value_name = "FILE")]
    logs: Vec<PathBuf>,

    #[command(flatten)]
    client: ClientFlags,
}

/// Asks nodes and Kubernetes, and writes what they said.
pub(super) fn run(args: &ReportFlags) -> Result<(), CliError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let name = format!("{NAME_PREFIX}{}", stamp(u64::try_from(now.as_millis()).unwrap_or(u64::MAX)));
    let path = args.file.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    if is_other_file(&path) {
        // It is probably a log: the shell makes `--log a.log b.log` of `--log *.log`.
        return Err(CliError::Usage(format!(
            "{} exists and is not a report; to include it, give it a --log of its own. To replace it, delete it first",
            path.display()
        )));
    }
    let destination = Destination::of(&path)?;
    let is_output = matches!(destination, Destination::Output);

    let mut archive = Archive::new(name, now.as_secs());
    for (at, log) in args.logs.iter().enumerate() {
        let file_name = log.file_name().unwrap_or_default().to_string_lossy();
        archive.add_log(
            &format!("logs/{}-{}", at + 1, file_name.trim_end_matches(".gz")),
            &newest_bytes(log)?,
        )?;
    }
    block_on(unless_interrupted(collect(args, &mut archive)))?;
    if archive.is_empty() {
        let asked = args.client.endpoints.names();
        return Err(CliError::Failed(format!("nothing to report: no node responds at {asked}")));
    }
    let (bytes, files) = archive.finish()?;
    let mut file = FileWriter::open(destination)?;
    file.write(&bytes)?;
    file.finish()?;
    let told = format!(
        "{}: {files} files, {} KiB\nIt contains no keys, values, secrets or clients' addresses, but does contain \
         logs and the members' names and addresses: review it before you share it.\n",
        path.display(),
        bytes.len().div_ceil(1024)
    );
    if is_output {
        note_part!("{told}");
        return Ok(());
    }
    print::text(&told)
}

async fn collect(args: &ReportFlags, archive: &mut Archive) -> Result<(), CliError> {
    if let Some(name) = args.client.endpoints.kube() {
        for finding in forwarding::findings(name).await? {
            let path = format!("kubernetes/{}", finding.file);
            match finding.text {
                Ok(text) if Path::new(&path).extension().is_some_and(|end| end == "log") => {
                    archive.add_log(&path, text.as_bytes())?;
                }
                Ok(text) => archive.add(&path, text.as_bytes())?,
                Err(error) => archive.miss(&path, &error.to_string()),
            }
        }
    }
    // A StatefulSet whose pods cannot be reached still has logs.
    match args.client.endpoints.all() {
        Ok(_) => nodes::ask_all(&args.client, archive).await,
        Err(error) if !archive.is_empty() => {
            archive.miss("nodes", &error.to_string());
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Whether `path` is a file with other content than a report, which begins with the name of its folder.
fn is_other_file(path: &Path) -> bool {
    let is_report = || {
        let mut start = [0; NAME_PREFIX.len()];
        File::open(path).and_then(|file| MultiGzDecoder::new(file).read_exact(&mut start)).is_ok()
            && start == NAME_PREFIX.as_bytes()
    };
    let has_archive_name = [".tar.gz", ".tgz"].iter().any(|end| path.to_string_lossy().ends_with(end));
    let is_file =
        !is_standard_output(path) && path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    is_file && !has_archive_name && !is_report()
}

fn newest_bytes(path: &Path) -> Result<Vec<u8>, CliError> {
    let read = || {
        let mut file = File::open(path)?;
        let mut magic = [0; MAGIC_BYTES_MAX];
        let mut bytes = Vec::new();
        let mut start = 0;
        if file.read_at(&mut magic, 0).is_ok() && magic.starts_with(&GZIP_MAGIC) {
            // A rotated log. Its keys can be removed only from the text.
            start = io::copy(&mut MultiGzDecoder::new(&file), &mut io::sink())?.saturating_sub(LOG_BYTES_MAX);
            file.rewind()?;
            let mut text = MultiGzDecoder::new(file);
            io::copy(&mut text.by_ref().take(start), &mut io::sink())?;
            text.read_to_end(&mut bytes)?;
        } else {
            check_is_text(&magic)?;
            // A pipe has no length, and is read from where it is.
            if let Ok(length) = file.seek(SeekFrom::End(0)) {
                start = file.seek(SeekFrom::Start(length.saturating_sub(LOG_BYTES_MAX)))?;
            }
            file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
        }
        if start > 0 {
            // Without its beginning, a line could not be recognized as one that has a key.
            bytes.drain(..bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1));
        } else {
            // The beginning of a pipe is seen only now.
            check_is_text(&bytes)?;
        }
        Ok(bytes)
    };
    read().map_err(|error| failed("read", path, &error))
}

/// Fails for the beginning of a packed file. Redaction would miss its keys, and destroy the rest.
fn check_is_text(beginning: &[u8]) -> io::Result<()> {
    PACKED_FORMATS.iter().find(|(magic, _)| beginning.starts_with(magic)).map_or(Ok(()), |(_, format)| {
        Err(io::Error::other(format!(
            "it is in {format} format; convert it to plain text first, so that its keys can be removed"
        )))
    })
}
