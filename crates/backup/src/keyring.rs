//! Encryption of backups and of the archived log, in the format of [age](https://age-encryption.org).

use std::fs::OpenOptions;
use std::io::{self, BufReader, Cursor, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};
use parking_lot::Mutex;

const MAGIC: &[u8] = b"age-encryption.org/";

/// Why a key file cannot be used. It never shows a line, which may be a key with a typo.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    /// The line with this number, counted from 1, is neither a key nor a comment.
    #[error("line {0} is not a key of the form AGE-SECRET-KEY-…")]
    NotAKey(usize),
    /// It has only comments and empty lines.
    #[error("it has no key; generate one with `kuberaft snapshot keygen`")]
    Empty,
}

/// Why something cannot be decrypted. It travels inside an [`io::Error`], because a reader reports it.
#[derive(Debug, thiserror::Error)]
pub enum UnsealError {
    /// The keyring is empty.
    #[error("it is encrypted; pass its key with --encryption-key-file")]
    NoKey,
    /// It was encrypted with another key.
    #[error("wrong key: none of the keys in --encryption-key-file decrypts it")]
    WrongKey,
    /// Its header is damaged.
    #[error("its encryption header is damaged: {0}")]
    Header(DecryptError),
    /// Its content is damaged.
    #[error("it is damaged: its encrypted content was truncated or altered")]
    Content,
}

/// The keys of a command. Without any, it writes plaintext.
#[derive(Clone, Default)]
pub struct Keyring(Vec<AgeKey>);

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keyring({} keys)", self.0.len())
    }
}

#[derive(Clone)]
struct AgeKey {
    identity: Arc<dyn Identity + Send + Sync>,
    recipient: Arc<dyn Recipient + Send + Sync>,
}

impl AgeKey {
    fn parse(line: &str) -> Option<Self> {
        let hybrid =
            |key: pq::Identity| Self { recipient: Arc::new(key.to_public()), identity: Arc::new(key) };
        let classic =
            |key: x25519::Identity| Self { recipient: Arc::new(key.to_public()), identity: Arc::new(key) };
        line.parse().map(hybrid).ok().or_else(|| line.parse().map(classic).ok())
    }
}

/// Encrypts a stream piece by piece, or passes it on if there is no key.
pub struct Sealer(Option<(StreamWriter<Sealed>, Sealed)>);

/// Ciphertext that was not handed out yet.
#[derive(Clone, Default)]
struct Sealed(Arc<Mutex<Vec<u8>>>);

/// Writes a new key. It never replaces a file, which may be the only way to read a backup.
///
/// # Errors
/// The file exists, or cannot be written.
pub fn generate_key(path: &Path) -> io::Result<()> {
    let text = format!("{}\n", pq::Identity::generate().to_string().expose_secret());
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

impl Keyring {
    /// Parses a key file, as [`generate_key`] and age-keygen write it. Its first key encrypts.
    ///
    /// # Errors
    /// [`KeyFileError`].
    pub fn parse(text: &str) -> Result<Self, KeyFileError> {
        let lines = text.lines().map(str::trim).zip(1..);
        let keys = lines
            .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
            .map(|(line, number)| AgeKey::parse(line).ok_or(KeyFileError::NotAKey(number)));
        let keys: Vec<AgeKey> = keys.collect::<Result<_, _>>()?;
        if keys.is_empty() { Err(KeyFileError::Empty) } else { Ok(Self(keys)) }
    }

    /// Whether it has no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many bytes [`Keyring::is_sealed`] needs.
    pub const HEAD_BYTES: usize = MAGIC.len();

    /// Whether a file that begins with `head` is encrypted.
    #[must_use]
    pub fn is_sealed(head: &[u8]) -> bool {
        head.starts_with(MAGIC)
    }

    /// Begins an encrypted stream.
    #[must_use]
    #[allow(clippy::missing_panics_doc, reason = "it has a recipient, and writes to memory")]
    pub fn sealer(&self) -> Sealer {
        Sealer(self.0.first().map(|key| {
            let (recipient, sealed) = (&*key.recipient, Sealed::default());
            let encryptor =
                Encryptor::with_recipients([recipient as _].into_iter()).expect("there is a recipient");
            (encryptor.wrap_output(sealed.clone()).expect("memory takes every write"), sealed)
        }))
    }

    /// Returns the plaintext of `from`, whether that is encrypted or not.
    ///
    /// # Errors
    /// Those of `from`, or an [`UnsealError`].
    pub fn open(&self, mut from: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
        let mut head = Vec::new();
        from.by_ref().take(MAGIC.len() as u64).read_to_end(&mut head)?;
        let (is_encrypted, from) = (head == MAGIC, Cursor::new(head).chain(from));
        if !is_encrypted {
            return Ok(Box::new(from));
        }
        if self.0.is_empty() {
            return Err(io::Error::other(UnsealError::NoKey));
        }
        let decryptor = Decryptor::new_buffered(BufReader::new(from));
        match decryptor.and_then(|decryptor| decryptor.decrypt(self.0.iter().map(|key| &*key.identity as _)))
        {
            Ok(plaintext) => Ok(Box::new(Plaintext(plaintext))),
            Err(DecryptError::NoMatchingKeys) => Err(io::Error::other(UnsealError::WrongKey)),
            Err(error) => Err(io::Error::other(UnsealError::Header(error))),
        }
    }
}

/// Says what a failed decryption means.
struct Plaintext<R>(R);

impl<R: Read> Read for Plaintext<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                io::Error::other(UnsealError::Content)
            }
            _ => error,
        })
    }
}

impl Sealer {
    /// Returns the bytes to write for the next piece of plaintext.
    #[allow(clippy::missing_panics_doc, reason = "it writes to memory")]
    pub fn seal(&mut self, plaintext: &[u8]) -> Vec<u8> {
        let Some((writer, sealed)) = &mut self.0 else { return plaintext.to_vec() };
        writer.write_all(plaintext).expect("memory takes every write");
        sealed.take()
    }

    /// Returns the bytes that end the stream.
    #[must_use]
    #[allow(clippy::missing_panics_doc, reason = "it writes to memory")]
    pub fn finish(self) -> Vec<u8> {
        self.0.map_or_default(|(writer, _)| writer.finish().expect("memory takes every write").take())
    }
}

impl Sealed {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock())
    }
}

impl Write for Sealed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(keys: &[&AgeKey], bytes: &[u8]) -> Result<Vec<u8>, String> {
        let (keyring, mut plaintext) = (Keyring(keys.iter().copied().cloned().collect()), Vec::new());
        let read = keyring
            .open(Box::new(Cursor::new(bytes.to_vec())))
            .and_then(|mut from| from.read_to_end(&mut plaintext));
        read.map(|_| plaintext).map_err(|error| error.to_string())
    }

    #[test]
    fn a_wrong_key_a_missing_key_and_damage_are_told_apart() {
        let [key, other] =
            [(); 2].map(|()| AgeKey::parse(pq::Identity::generate().to_string().expose_secret()).unwrap());
        let mut sealer = Keyring(vec![key.clone(), other.clone()]).sealer();
        let mut bytes = [sealer.seal(b"top "), sealer.seal(b"secret"), sealer.finish()].concat();
        assert_eq!(opened(&[&other, &key], &bytes).unwrap(), b"top secret");
        assert!(opened(&[&other], &bytes).unwrap_err().starts_with("wrong key"));
        assert!(opened(&[], &bytes).unwrap_err().contains("it is encrypted"));
        assert!(opened(&[&key], &bytes[..bytes.len() - 1]).unwrap_err().contains("damaged"));
        *bytes.last_mut().unwrap() ^= 1;
        assert!(opened(&[&key], &bytes).unwrap_err().contains("damaged"));
        assert_eq!(opened(&[&key], b"plain").unwrap(), b"plain");
    }

    #[test]
    fn a_key_file_may_have_comments_and_come_from_windows() {
        #[expect(deprecated, reason = "it is what age-keygen makes by default")]
        let key = x25519::Identity::generate().to_string();
        let keyring = Keyring::parse(&format!("# made today\r\n\r\n {} \r\n", key.expose_secret()));
        assert_eq!(keyring.ok().map(|keyring| keyring.0.len()), Some(1));
        assert!(Keyring::parse("# nothing\n").err().unwrap().to_string().contains("no key"));
        let refused = Keyring::parse(&format!("\n{}X", key.expose_secret())).err().unwrap().to_string();
        assert!(
            refused.starts_with("line 2") && !refused.contains(&key.expose_secret()[20..30]),
            "{refused}"
        );
    }
}
