//! Clients over HTTP/1.1 and HTTP/2 (h2c) on one port: key-value requests, status, health, metrics, the page.
//!
//! [`serve`] runs it on a listener. It translates between HTTP and the [`Service`](crate::service::Service), which does the
//! work. The other end of the wire is [`client`](crate::client).

mod activity;
mod auth;
mod authority;
mod buffers;
mod cluster;
mod compact;
mod cursor;
mod declaration;
mod diagnosis;
mod elections;
mod etcd_metrics;
mod events;
mod executor;
mod exposition;
mod folders;
mod follow;
mod gate;
mod hangup;
mod history;
mod json;
mod keepalive;
mod kv;
mod leases;
mod listing;
mod log;
mod log_level;
mod members;
mod page;
mod port;
mod problem;
mod query;
mod reports;
mod request_metrics;
mod resets;
mod router;
mod routes;
mod scenarios;
mod serve;
mod settings;
mod small_frames;
mod snapshot;
mod status;
mod stream_memory;
mod txn;
mod watch;

#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
pub(super) mod tests;

pub use declaration::desired_access;
pub use gate::{AllowedHost, AllowedHostError};
pub use reports::own_reports;
#[cfg(test)]
pub(super) use routes::all_routes;
pub use scenarios::Scenarios;
pub use serve::{Access, serve, serve_unix, serve_with};
pub use settings::{ConnectionSettings, HttpSettings};

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use super::port::{PortAccess, PortListener};
    pub use super::scenarios::{PlaygroundQuery, with_playground};
    #[cfg(any(test, feature = "fuzzing"))]
    pub use super::serve::MemoryPort;
    pub use super::serve::serve_port;
}

use axum::body::Body;
use axum::http::Response;

use super::request::call::Call;
use crate::client::wire::Problem;

/// How a request ends.
type HttpResult = Result<Response<Body>, Problem>;
