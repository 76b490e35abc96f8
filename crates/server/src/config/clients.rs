//! The flags of the client port: who may ask for what, and how much memory that may take.

use std::time::Duration;

use clap::Args;

use super::ConfigError;
use super::units::{Size, Span};
use crate::api::http::AllowedHost;
use crate::service::AdminAccess;

/// The flags of the client port.
#[derive(Clone, Debug, Args)]
pub(super) struct ClientPortFlags {
    /// Additional host names that clients may use: a name, *.name for all subdomains, or * for any
    ///
    /// Always allowed: IP addresses, single-label names, names in advertised addresses and certificates, and
    /// names under localhost, local, internal and svc.
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', help_heading = "Access")]
    allowed_hosts: Vec<AllowedHost>,

    /// Who may change membership, transfer leadership and take snapshots
    ///
    /// loopback allows requests from this machine, and administrators with a client certificate or token.
    /// network allows all clients.
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "WHO",
        hide_possible_values = true,
        help_heading = "Access"
    )]
    admin_access: AdminAccess,

    /// Memory for in-flight request bodies [default: 1/64 of the memory limit, between 8MiB and 20MiB]
    ///
    /// When it is used up, requests wait, and fail with 429 at their deadline.
    #[arg(long, value_name = "SIZE", help_heading = "Limits")]
    request_memory: Option<Size>,

    /// Memory for large values in in-flight responses [default: 1/32 of the memory limit, between 16MiB and
    /// 256MiB]
    ///
    /// When it is used up, requests wait, and fail with 429 at their deadline.
    #[arg(long, value_name = "SIZE", help_heading = "Limits")]
    answer_memory: Option<Size>,

    /// Interval between progress notifications to idle etcd v3 watchers that request them; minimum 100ms
    #[arg(long, value_name = "DURATION", default_value = "10m", help_heading = "Timing")]
    watch_progress_interval: Span,

    /// Log client requests that take at least this long, at most one line per second
    #[arg(long, value_name = "DURATION", default_value = "1s", help_heading = "Process")]
    slow_request: Span,

    /// etcd version to report to clients, which use it to detect supported features
    #[arg(long, value_name = "VERSION", default_value = "3.6.0", value_parser = version, help_heading = "Access")]
    etcd_version: String,
}

/// Some clients take the version apart into its numbers.
fn version(text: &str) -> Result<String, String> {
    let is_number =
        |part: &str| part.parse::<u32>().is_ok() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_version = text.split('.').count() == 3 && text.split('.').all(is_number);
    if is_version { Ok(text.to_owned()) } else { Err("expected three numbers such as 3.6.0".into()) }
}

/// What clients may do, and how much.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSettings {
    /// Hosts that requests may name, besides those that are always allowed.
    pub allowed_hosts: Vec<AllowedHost>,
    /// Where requests of administrators are taken from.
    pub admin_access: AdminAccess,
    /// Memory for bodies of requests in bytes; `None`: by the memory that there is.
    pub request_memory_bytes: Option<usize>,
    /// Memory for large answers in bytes; `None`: by the memory that there is.
    pub answer_memory_bytes: Option<usize>,
    /// After so much time without changes, a watcher of the etcd v3 API hears how far it is.
    pub watch_progress_interval: Duration,
    /// A request that takes as long is logged.
    pub slow_request: Duration,
    /// The version of etcd that clients are told.
    pub etcd_version: String,
}

impl ClientPortFlags {
    pub(super) fn settings(&self) -> Result<ClientSettings, ConfigError> {
        for (flag, size) in [("request-memory", self.request_memory), ("answer-memory", self.answer_memory)] {
            if size.is_some_and(|size| size.0 == 0) {
                return Err(ConfigError::Zero(flag));
            }
        }
        if self.watch_progress_interval.0 < Duration::from_millis(100) {
            return Err(ConfigError::ProgressInterval(self.watch_progress_interval));
        }
        Ok(ClientSettings {
            allowed_hosts: self.allowed_hosts.clone(),
            admin_access: self.admin_access,
            request_memory_bytes: self.request_memory.map(|size| size.0),
            answer_memory_bytes: self.answer_memory.map(|size| size.0),
            watch_progress_interval: self.watch_progress_interval.0,
            slow_request: self.slow_request.0,
            etcd_version: self.etcd_version.clone(),
        })
    }
}
