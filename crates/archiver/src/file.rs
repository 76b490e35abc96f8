//! Files of this machine. What is written is for its owner alone and replaces what was there only once it is whole and on
//! the disk; links are followed; pipes and devices are written to as they are.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, IsTerminal, Read, Write, stdin};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::bucket::local_path;
use crate::error::StoreError;

/// Links that are followed one after the other, as the system does.
const LINKS_MAX: usize = 40;
/// What is new is for its owner alone: backups hold everything.
const MODE_NEW: u32 = 0o600;
/// A large file is flushed and evicted in steps of this size. Otherwise it would displace the page cache, and its final flush
/// would stall the log of a node on the same disk.
const CACHED_BYTES_MAX: usize = 16 << 20;

/// Where a file is written to.
pub enum FileTarget {
    /// A regular file, or one that is not there yet; links are resolved.
    Regular(PathBuf),
    /// A pipe or a device.
    Special(PathBuf),
}

impl FileTarget {
    /// What `path` stands for.
    ///
    /// # Errors
    /// It is a folder or a socket, or cannot be accessed.
    pub fn of(path: &Path) -> Result<Self, StoreError> {
        let path = &local_path(path)?;
        let kind = match fs::metadata(path) {
            Ok(metadata) => metadata.file_type(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self::Regular(resolved(path)?));
            }
            Err(error) => return Err(StoreError::file("access", path, error)),
        };
        if kind.is_dir() {
            return Err(StoreError::IsDirectory(path.to_owned()));
        }
        if kind.is_socket() {
            return Err(StoreError::IsSocket(path.to_owned()));
        }
        if kind.is_file() { Ok(Self::Regular(resolved(path)?)) } else { Ok(Self::Special(path.to_owned())) }
    }
}

/// Whether `path` is `-`, or a name that the system has for standard output.
#[must_use]
pub fn is_standard_output(path: &Path) -> bool {
    is_named(path, "stdout", "1")
}

/// `-`, or one of the names that the system has for a standard stream.
fn is_named(path: &Path, name: &str, number: &str) -> bool {
    let names = [format!("/dev/{name}"), format!("/dev/fd/{number}"), format!("/proc/self/fd/{number}")];
    path == Path::new("-") || names.iter().any(|name| path == Path::new(name))
}

/// Follows links, also to a file that is not there yet.
fn resolved(path: &Path) -> Result<PathBuf, StoreError> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        match fs::read_link(&path) {
            // A relative link counts from its own folder.
            Ok(next) => path = path.parent().unwrap_or(Path::new("")).join(next),
            Err(_) if path.file_name().is_some() => return Ok(path),
            Err(_) => break,
        }
    }
    Err(StoreError::InvalidName(path))
}

/// Writes a small file whole.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    let mut file = TargetWriter::open(FileTarget::of(path)?)?;
    file.write(bytes)?;
    file.finish()
}

/// A file that is written piece by piece.
pub enum TargetWriter {
    /// Replaces the regular file of this name when it is complete.
    Replaces(PathBuf, Partial),
    /// A pipe or a device, and its name.
    Special(PathBuf, File),
}

impl TargetWriter {
    /// Creates or opens the file.
    ///
    /// # Errors
    /// [`StoreError::File`].
    pub fn open(target: FileTarget) -> Result<Self, StoreError> {
        Ok(match target {
            FileTarget::Special(path) => {
                let file = open_special(&path)?;
                Self::Special(path, file)
            }
            FileTarget::Regular(path) => {
                let partial = Partial::create(&path)?;
                Self::Replaces(path, partial)
            }
        })
    }

    /// Appends to the file.
    ///
    /// # Errors
    /// [`StoreError::File`].
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        match self {
            Self::Special(path, file) => {
                file.write_all(bytes).map_err(|error| StoreError::file("write", path, error))
            }
            Self::Replaces(_, partial) => partial.write(bytes),
        }
    }

    /// Gives a regular file its name.
    ///
    /// # Errors
    /// [`StoreError::File`].
    pub fn finish(self) -> Result<(), StoreError> {
        match self {
            Self::Replaces(path, partial) => partial.publish(&path),
            Self::Special(..) => Ok(()),
        }
    }
}

/// Opens a pipe or a device to write to it. A pipe waits for its reader.
pub(crate) fn open_special(path: &Path) -> Result<File, StoreError> {
    OpenOptions::new().write(true).open(path).map_err(|error| StoreError::file("open", path, error))
}

/// A file that is being written next to the one that it is to replace. Removed when dropped, unless published.
pub struct Partial {
    pub(crate) path: PathBuf,
    file: File,
    /// Bytes written since the last flush.
    unflushed_bytes: usize,
}

impl Partial {
    pub(crate) fn clear(&mut self) -> Result<(), StoreError> {
        let cleared = self.file.set_len(0).and_then(|()| std::io::Seek::rewind(&mut self.file));
        cleared.map_err(|error| StoreError::file("write", &self.path, error))
    }

    /// Between the name that the file is to have and what tells writers apart.
    pub(crate) const MARK: &str = ".partial-";

    /// For the file `target`, a resolved path.
    pub(crate) fn create(target: &Path) -> Result<Self, StoreError> {
        // In a container every process has the number 1.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let mut name = OsString::from(".");
        name.push(target.file_name().unwrap_or_default());
        name.push(format!("{}{}-{now}", Self::MARK, std::process::id()));
        let path = target.with_file_name(name);
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(MODE_NEW).open(&path);
        let file = file.map_err(|error| StoreError::file("create", &path, error))?;
        // Says that it is being written. Where files cannot be locked, what is left behind stays there.
        let _ = file.try_lock();
        Ok(Self { path, file, unflushed_bytes: 0 })
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.file.write_all(bytes).map_err(|error| StoreError::file("write", &self.path, error))?;
        self.unflushed_bytes += bytes.len();
        if self.unflushed_bytes >= CACHED_BYTES_MAX {
            self.unflushed_bytes = 0;
            self.file.sync_data().map_err(|error| StoreError::file("flush", &self.path, error))?;
            kuberaft_replica::storage::files::File::forget_cached(&self.file);
        }
        Ok(())
    }

    /// Reads back what was written.
    pub(crate) fn reread(&self) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(ReadOnce { file: File::open(&self.path)?, read_bytes: 0, evicted_bytes: 0 }))
    }

    /// Gives it its name once it is on the disk, with mode and owner of the file that it replaces.
    pub(crate) fn publish(self, target: &Path) -> Result<(), StoreError> {
        if let Ok(before) = fs::metadata(target) {
            // Only root may give files away; for others it is their own already.
            let _ = fchown(&self.file, Some(before.uid()), Some(before.gid()));
            let mode = Permissions::from_mode(before.mode() & 0o7777);
            self.file
                .set_permissions(mode)
                .map_err(|error| StoreError::file("set the mode of", &self.path, error))?;
        }
        self.file.sync_all().map_err(|error| StoreError::file("flush", &self.path, error))?;
        fs::rename(&self.path, target).map_err(|error| StoreError::file("rename", &self.path, error))?;
        let parent = target.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        let flushed = File::open(parent).and_then(|parent| parent.sync_all());
        flushed.map_err(|error| StoreError::file("flush", parent, error))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        // Once published it has another name.
        let _ = fs::remove_file(&self.path);
    }
}

/// A file that leaves the page cache as it is read.
struct ReadOnce {
    file: File,
    read_bytes: u64,
    evicted_bytes: u64,
}

impl Read for ReadOnce {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.read_bytes += count as u64;
        if self.read_bytes - self.evicted_bytes >= CACHED_BYTES_MAX as u64 {
            self.evicted_bytes = self.read_bytes;
            kuberaft_replica::storage::files::File::forget_cached_before(&self.file, self.read_bytes);
        }
        Ok(count)
    }
}

/// Opens a file, a pipe, or standard input for `-`.
///
/// # Errors
/// It cannot be opened, or it is standard input and that is a terminal.
pub fn open_input(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    if !is_named(path, "stdin", "0") {
        return Ok(Box::new(File::open(local_path(path).map_err(io::Error::other)?)?));
    }
    if stdin().is_terminal() {
        return Err(io::Error::other("standard input is a terminal: redirect it from a file or a program"));
    }
    Ok(Box::new(stdin()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    #[test]
    fn what_is_new_is_for_its_owner_and_what_is_replaced_keeps_its_mode() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        write(&path, b"one").unwrap();
        assert_eq!(mode(&path), 0o600);
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        write(&path, b"two").unwrap();
        assert_eq!((fs::read(&path).unwrap().as_slice(), mode(&path)), (&b"two"[..], 0o640));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_file_that_leaves_the_page_cache_reads_back_whole() {
        let folder = tempfile::tempdir().unwrap();
        let (mut partial, mut read) = (Partial::create(&folder.path().join("file")).unwrap(), Vec::new());
        let pieces = [vec![1; CACHED_BYTES_MAX - 1], vec![2; 5], vec![3; 4097]];
        for piece in &pieces {
            partial.write(piece).unwrap();
        }
        partial.reread().unwrap().read_to_end(&mut read).unwrap();
        assert!(read == pieces.concat());
    }

    #[test]
    fn links_are_followed() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("deep")).unwrap();
        let (link, second) = (folder.path().join("link"), folder.path().join("deep/second"));
        symlink("deep/second", &link).unwrap();
        symlink("file", &second).unwrap();
        for text in ["new", "again"] {
            write(&link, text.as_bytes()).unwrap();
            assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
            assert!(fs::symlink_metadata(&second).unwrap().is_symlink());
            assert_eq!(fs::read_to_string(folder.path().join("deep/file")).unwrap(), text);
        }
        symlink("circle", folder.path().join("circle")).unwrap();
        assert!(write(&folder.path().join("circle"), b"").is_err());
    }

    #[test]
    fn devices_are_written_to_and_folders_refused() {
        write(Path::new("/dev/null"), b"x").unwrap();
        assert!(fs::metadata("/dev/null").unwrap().file_type().is_char_device());
        let error = write(Path::new("/dev/full"), b"x").unwrap_err().to_string();
        assert!(error.contains("cannot write /dev/full"), "{error}");
        assert_eq!(write(Path::new("/tmp"), b"").unwrap_err().exit_code(), 2);
    }
}
