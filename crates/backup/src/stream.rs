//! A backup as a stream of bytes.
//!
//! The readers are boxed, not generic, so that the decoding is compiled in this crate, which a release build optimizes.

use std::io::{self, PipeReader, Read, Write};
use std::ops::ControlFlow;
use std::thread;

use kuberaft_replica::parts::NoStaging;
use kuberaft_replica::parts::archive::Replayed;
use kuberaft_replica::parts::snapshot::file::{About, FileError, Save, SnapshotReader, Totals};

/// Reads the description with which a backup begins.
///
/// # Errors
/// It cannot be read, or does not begin as a backup.
pub fn describe(from: Box<dyn Read + '_>) -> Result<About, FileError> {
    Ok(SnapshotReader::open(from)?.about().clone())
}

/// Reads a backup to its end, and checks that it is complete.
///
/// # Errors
/// It cannot be read, or is damaged.
pub fn verify_chunks(from: Box<dyn Read + '_>) -> Result<(About, Totals), FileError> {
    let mut reader = SnapshotReader::open(from)?;
    while reader.next_chunk()?.is_some() {}
    Ok((reader.about().clone(), reader.totals()))
}

/// Reads a backup as a restore would, without storing it. That also checks the digest of its state.
///
/// # Errors
/// It cannot be read, or is damaged.
pub fn verify_state(from: Box<dyn Read + '_>) -> Result<(About, Totals), FileError> {
    let mut reader = SnapshotReader::open(from)?;
    reader.restore(NoStaging)?;
    Ok((reader.about().clone(), reader.totals()))
}

/// The bytes of a backup that holds a replayed state.
///
/// # Errors
/// The system has no pipe or thread left.
pub fn as_backup(base: &About, replayed: Replayed) -> io::Result<PipeReader> {
    piped(Save::new(replayed.cut, base.cluster_id, base.node_id, base.id, replayed.unix_ms))
}

/// Encodes a backup on a thread of its own, as fast as it is read.
pub(crate) fn piped(save: Save) -> io::Result<PipeReader> {
    let (backup, mut backup_in) = io::pipe()?;
    thread::Builder::new().name("backup".into()).spawn(move || {
        // Whoever reads it notices if it is not whole.
        save.write(|piece| match backup_in.write_all(&piece) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        });
    })?;
    Ok(backup)
}
