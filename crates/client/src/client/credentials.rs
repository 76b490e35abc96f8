//! What a client authenticates with.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::header::HeaderValue;
use parking_lot::Mutex;

use crate::types::Password;

/// A file is read again after this time. Kubernetes replaces a projected token minutes before it expires.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// What the header of a token from a login begins with.
const LOGIN_TOKEN_START: &[u8] = b"Bearer kuberaft-token-";

/// A password or a token. It is sent with each request, so use TLS on any network that others can read.
#[derive(Clone)]
pub struct Credentials {
    source: CredentialSource,
    successor: Arc<Mutex<Option<Successor>>>,
}

/// A token that a member has issued in place of a login token that is in use. Unlike that, it is still valid at the other members.
struct Successor {
    /// It counts only while the source has this token.
    of: HeaderValue,
    header: HeaderValue,
}

#[derive(Clone)]
enum CredentialSource {
    Fixed(HeaderValue),
    File(Arc<FollowedFile>),
}

/// A file with a token, or with a user's password.
struct FollowedFile {
    path: PathBuf,
    user: Option<String>,
    /// When it was last read, and what it held.
    last: Mutex<(Instant, HeaderValue)>,
}

fn invalid(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, what.into())
}

fn secret_header(value: &str) -> io::Result<HeaderValue> {
    let mut value = HeaderValue::from_str(value).map_err(|_| invalid("a token must be one line of ASCII"))?;
    value.set_sensitive(true);
    Ok(value)
}

fn bearer(token: &str) -> io::Result<HeaderValue> {
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid("a token must be one word of visible ASCII characters"));
    }
    secret_header(&format!("Bearer {token}"))
}

fn basic(name: &str, password: &str) -> io::Result<HeaderValue> {
    if name.contains(':') {
        return Err(invalid("a user name that contains a colon cannot be used with a password"));
    }
    secret_header(&format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}"))))
}

fn read_header(path: &Path, user: Option<&str>) -> io::Result<HeaderValue> {
    let bytes = crate::text::small_file(path)?;
    let text = crate::text::text(&bytes).map_err(|error| invalid(format!("it {error}")))?;
    match (user, text.trim_end_matches(['\r', '\n'])) {
        (None, _) => bearer(text.trim()),
        (Some(_), "") => Err(invalid("it is empty")),
        (Some(_), password) if password.contains(['\r', '\n']) => Err(invalid("it has more than one line")),
        (Some(name), password) => basic(name, password),
    }
}

impl Credentials {
    /// A user and its password.
    ///
    /// # Errors
    /// The name has a colon, which HTTP cannot send. Such a user can [log in](super::ClusterClient::login) for a token.
    pub fn password(name: &str, password: &Password) -> io::Result<Self> {
        basic(name, password.expose()).map(CredentialSource::Fixed).map(Self::of)
    }

    /// A user, and the file with its password. The client follows changes of the file, so the password can be rotated.
    ///
    /// # Errors
    /// The file cannot be read or is not one line of text, or the name has a colon.
    pub fn password_file(name: &str, path: impl Into<PathBuf>) -> io::Result<Self> {
        Self::following(path.into(), Some(name.to_owned()))
    }

    /// A token.
    ///
    /// # Errors
    /// It cannot be one.
    pub fn token(token: &str) -> io::Result<Self> {
        bearer(token).map(CredentialSource::Fixed).map(Self::of)
    }

    /// The token in a file, such as a projected token of a service account. The client follows changes of the file.
    ///
    /// # Errors
    /// The file cannot be read, or holds no token.
    pub fn token_file(path: impl Into<PathBuf>) -> io::Result<Self> {
        Self::following(path.into(), None)
    }

    fn following(path: PathBuf, user: Option<String>) -> io::Result<Self> {
        let last = Mutex::new((Instant::now(), read_header(&path, user.as_deref())?));
        Ok(Self::of(CredentialSource::File(Arc::new(FollowedFile { path, user, last }))))
    }

    /// The value of the header `Authorization` for a request now.
    #[must_use]
    pub fn header(&self) -> HeaderValue {
        let given = self.given();
        let successor = self.successor.lock();
        successor
            .as_ref()
            .filter(|successor| successor.of == given)
            .map_or(given, |successor| successor.header.clone())
    }

    fn of(source: CredentialSource) -> Self {
        Self { source, successor: Arc::default() }
    }

    pub(crate) fn is_token(&self) -> bool {
        match &self.source {
            CredentialSource::Fixed(header) => !header.as_bytes().starts_with(b"Basic "),
            CredentialSource::File(file) => file.user.is_none(),
        }
    }

    /// Returns the header of the given token, if that is from a login.
    pub(crate) fn login_token(&self) -> Option<HeaderValue> {
        Some(self.given()).filter(|header| header.as_bytes().starts_with(LOGIN_TOKEN_START))
    }

    /// Sends `token` from now on, in place of the [login token](Self::login_token) `of`.
    pub(crate) fn succeed(&self, of: HeaderValue, token: &HeaderValue) {
        // A proxy may echo the request's header.
        let header = token.to_str().ok().and_then(|token| bearer(token).ok());
        if let Some(header) = header.filter(|header| header.as_bytes().starts_with(LOGIN_TOKEN_START)) {
            *self.successor.lock() = Some(Successor { of, header });
        }
    }

    fn given(&self) -> HeaderValue {
        let FollowedFile { path, user, last } = match &self.source {
            CredentialSource::Fixed(header) => return header.clone(),
            CredentialSource::File(file) => &**file,
        };
        let mut last = last.lock();
        if last.0.elapsed() >= REREAD_INTERVAL {
            // If the file is being replaced or was a pipe, the last token may still be valid.
            let current = Some(path)
                .filter(|path| path.is_file())
                .and_then(|path| read_header(path, user.as_deref()).ok());
            *last = (Instant::now(), current.unwrap_or_else(|| last.1.clone()));
        }
        last.1.clone()
    }
}

/// Shows neither a password nor a token.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_is_one_line_as_editors_save_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |content: &str| {
            std::fs::write(&file, content).unwrap();
            Credentials::password_file("ann", file.path())
                .map(|found| found.header())
                .map_err(|error| error.to_string())
        };
        let expected = Credentials::password("ann", &Password::new("two words ")).unwrap().header();
        assert_eq!(read("\u{feff}two words \r\n"), Ok(expected));
        assert_eq!(read("\n"), Err("it is empty".into()));
        assert_eq!(read("one\ntwo\n"), Err("it has more than one line".into()));
    }

    #[test]
    fn a_token_file_is_read_as_editors_save_it_and_followed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}first\r\n").unwrap();
        let credentials = Credentials::token_file(file.path()).unwrap();
        assert_eq!(credentials.header(), "Bearer first");
        let CredentialSource::File(shared) = &credentials.source else { panic!("it is a file") };
        for (content, expected) in [("second", "Bearer second"), ("", "Bearer second")] {
            std::fs::write(&file, content).unwrap();
            shared.last.lock().0 -= REREAD_INTERVAL;
            assert_eq!(credentials.header(), expected);
        }
        assert!(Credentials::token_file(file.path()).unwrap_err().to_string().contains("one word"));
    }
}
