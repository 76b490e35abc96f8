//! The flags of clients' connections: how many streams they carry, and how a client is found that is gone.

use clap::{Args, value_parser};

use super::ConfigError;
use super::units::{Size, Span};
use crate::api::http::ConnectionSettings;

/// The flags of connections.
#[derive(Clone, Debug, Args)]
pub(super) struct ConnectionFlags {
    /// Maximum concurrent streams, such as watches, per HTTP/2 connection
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = ConnectionSettings::default().streams_max,
        value_parser = value_parser!(u32).range(1..),
        help_heading = "Limits"
    )]
    streams_max: u32,

    /// Memory per port for HTTP/2 streams and queued request bodies [default: 1/8 of the memory limit,
    /// between 96MiB and 1GiB]
    #[arg(long, value_name = "SIZE", help_heading = "Limits")]
    stream_memory: Option<Size>,

    /// Idle time before a client is probed with TCP keep-alive and HTTP/2 ping; 0 disables probes
    #[arg(
        long,
        value_name = "DURATION",
        default_value_t = Span(ConnectionSettings::default().keepalive_interval),
        help_heading = "Timing"
    )]
    keepalive_interval: Span,

    /// Time to wait for a response to a probe before closing the connection; 0 disables probes
    #[arg(
        long,
        value_name = "DURATION",
        default_value_t = Span(ConnectionSettings::default().keepalive_timeout),
        help_heading = "Timing"
    )]
    keepalive_timeout: Span,
}

impl ConnectionFlags {
    pub(super) fn settings(&self) -> Result<ConnectionSettings, ConfigError> {
        if self.stream_memory == Some(Size(0)) {
            return Err(ConfigError::Zero("stream-memory"));
        }
        let mut settings = ConnectionSettings::default();
        settings.streams_max = self.streams_max;
        settings.stream_memory_bytes = self.stream_memory.map(|size| size.0);
        settings.keepalive_interval = self.keepalive_interval.0;
        settings.keepalive_timeout = self.keepalive_timeout.0;
        Ok(settings)
    }
}
