//! The other side of the client port: verifies what a node shows, shows a certificate of its own if it has one.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, AlertDescription, CertificateError};
use tokio_rustls::{TlsConnector, TlsStream, client};

use super::reloaded::{DerivedIdentity, ReloadedConfig};
use super::unsupported::unsupported;
use super::{ConnectorSettings, TlsError, Wire, certificates};

/// What is spoken inside unless told otherwise.
const ALPN: &[&[u8]] = &[b"http/1.1"];
/// What gRPC needs.
const ALPN_HTTP2: &[&[u8]] = &[b"h2"];

/// Connects to client ports. It reads its files again for each connection, so certificates and CAs can be renewed while a program runs.
#[derive(Clone)]
pub struct Connector {
    config: Arc<ReloadedConfig>,
    alpn: &'static [&'static [u8]],
    /// In place of the host that is connected to.
    server_name: Option<ServerName<'static>>,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("server_name", &self.server_name).finish_non_exhaustive()
    }
}

impl Connector {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them cannot be used.
    pub fn new(settings: &ConnectorSettings) -> Result<Self, TlsError> {
        connector_with(settings, None, None)
    }

    /// The same, but what it connects to must be called `name`, unless another name was given from the start.
    ///
    /// # Errors
    /// No name that a certificate can have.
    pub fn expecting(&self, name: &str) -> Result<Self, TlsError> {
        let server_name = match &self.server_name {
            Some(name) => name.clone(),
            None => certificates::server_name(name)?,
        };
        Ok(Self { server_name: Some(server_name), ..self.clone() })
    }

    /// The same for what speaks HTTP/2 inside, and nothing else.
    #[must_use]
    pub fn with_http2(&self) -> Self {
        Self { alpn: ALPN_HTTP2, ..self.clone() }
    }

    /// Does the handshake with a node that is called `host`.
    ///
    /// # Errors
    /// The connection broke, or what the node shows is not what is trusted, or it speaks no TLS at all; the latter two
    /// are [`io::ErrorKind::InvalidData`].
    pub async fn connect(&self, host: &str, tcp: TcpStream) -> io::Result<Wire> {
        Ok(Wire::Tls(Box::new(TlsStream::Client(self.handshake(host, tcp).await?))))
    }

    /// As [`Connector::connect`], over whatever carries bytes to the node.
    ///
    /// # Errors
    /// As [`Connector::connect`].
    pub async fn over<S>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<S>>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin,
    {
        self.handshake(host, stream).await
    }

    async fn handshake<S>(&self, host: &str, stream: S) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => certificates::server_name(host).map_err(io::Error::other)?,
        };
        let mut config = self.config.current().await;
        config.alpn_protocols = self.alpn.iter().map(|protocol| protocol.to_vec()).collect();
        let connector = TlsConnector::from(Arc::new(config));
        let tls = connector.connect(name, stream).await.map_err(explained)?;
        // HTTP/2 is what both sides agreed on by ALPN, or is not spoken (RFC 9113, section 3.2).
        if tls.get_ref().1.alpn_protocol().is_none() && self.alpn == ALPN_HTTP2 {
            let message = "the server does not support HTTP/2 over TLS";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(tls)
    }
}

/// As [`Connector::new`], with a CA and a certificate that are in no PEM file. Those of `settings` take precedence.
///
/// # Errors
/// One of them cannot be used.
pub fn connector_with(
    settings: &ConnectorSettings,
    ca_pem: Option<&[u8]>,
    derived: Option<DerivedIdentity>,
) -> Result<Connector, TlsError> {
    let config = Arc::new(ReloadedConfig::new(settings, ca_pem, derived)?);
    let server_name = settings.server_name.as_deref().map(certificates::server_name).transpose()?;
    Ok(Connector { config, alpn: ALPN, server_name })
}

/// Returns a connector with a planted bug: it keeps what its files held at first.
#[cfg(feature = "fuzzing")]
#[must_use]
pub fn reading_once(connector: &Connector) -> Connector {
    Connector { config: Arc::new(connector.config.without_files()), ..connector.clone() }
}

/// Returns the settings of the next connection, for tests.
#[cfg(feature = "fuzzing")]
pub async fn client_config(connector: &Connector) -> rustls::ClientConfig {
    connector.config.current().await
}

/// A handshake's failure, with what to do about it where that is known.
fn explained(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    if let Some(why) = cause.and_then(unsupported) {
        return io::Error::new(io::ErrorKind::InvalidData, why);
    }
    let message = match cause {
        Some(rustls::Error::InvalidMessage(_)) => format!("it does not use TLS; use http:// ({error})"),
        // The latter is said of another authority of the same name.
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => {
            format!("{error}: pass the certificate of its CA with --tls-ca")
        }
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => format!("{error}; use --tls-server-name to expect a different name"),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            let message =
                "it closed the connection during the TLS handshake; if it does not use TLS, use http://";
            return io::Error::new(error.kind(), message);
        }
        _ => return refusal(&error).unwrap_or(error),
    };
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Whether both ends were reached and do not accept each other, by what [`Connector::connect`] and [`refusal`] give:
/// trying again does not help.
#[must_use]
pub fn is_misunderstanding(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied)
}

/// What the node said when it ended the handshake, if that is why a connection broke; it is
/// [`io::ErrorKind::PermissionDenied`].
#[must_use]
pub fn refusal(error: &(dyn Error + 'static)) -> Option<io::Error> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        // What a connection's end says is inside of an I/O error, which does not count as its source.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let inner: Option<&(dyn Error + 'static)> = inner.map(|inner| inner as _);
        if let Some(rustls::Error::AlertReceived(alert)) = inner.and_then(|inner| inner.downcast_ref()) {
            let why = match alert {
                AlertDescription::CertificateRequired => {
                    "the node requires a client certificate: pass --tls-cert and --tls-key".to_owned()
                }
                alert => format!("the node aborted the handshake: {alert:?}"),
            };
            return Some(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        cause = inner.or_else(|| error.source());
    }
    None
}
