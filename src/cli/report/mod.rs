//! `kuberaft report`: one archive with what helps to find a bug.

mod archive;
mod nodes;
mod redaction;

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::file::{Destination, FileWriter, failed};
use super::output::stamp;
use super::{CliError, forwarding, print};
use archive::Archive;

/// The newest part of each log file.
const LOG_BYTES_MAX: u64 = 8 << 20;

/// The flags of `report`.
#[derive(Clone, Debug, Args)]
pub(super) struct ReportFlags {
    /// Archive to write, or `-` for standard output [default: ./kuberaft-report-TIME.tar.gz]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    /// Include the last 8 MiB of this file, such as a node's log (repeatable)
    #[arg(long = "log", value_name = "FILE")]
    logs: Vec<PathBuf>,

    #[command(flatten)]
    client: ClientFlags,
}

/// Asks nodes and Kubernetes, and writes what they said.
pub(super) fn run(args: &ReportFlags) -> Result<(), CliError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let name = format!("kuberaft-report-{}", stamp(u64::try_from(now.as_millis()).unwrap_or(u64::MAX)));
    let path = args.file.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let destination = Destination::of(&path)?;
    let is_output = matches!(destination, Destination::Output);

    let mut archive = Archive::new(name, now.as_secs());
    for (at, log) in args.logs.iter().enumerate() {
        let file_name = log.file_name().unwrap_or_default().to_string_lossy();
        archive.add(&format!("logs/{}-{file_name}", at + 1), &newest_bytes(log)?)?;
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

fn newest_bytes(path: &Path) -> Result<Vec<u8>, CliError> {
    let read = || {
        let mut file = File::open(path)?;
        // A pipe has no length, and is read from where it is.
        let mut start = 0;
        if let Ok(length) = file.seek(SeekFrom::End(0)) {
            start = file.seek(SeekFrom::Start(length.saturating_sub(LOG_BYTES_MAX)))?;
        }
        let mut bytes = Vec::new();
        file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
        if start > 0 {
            // Without its beginning, a line could not be recognized as one that has a key.
            bytes.drain(..bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1));
        }
        Ok(bytes)
    };
    read().map_err(|error| failed("read", path, &error))
}
