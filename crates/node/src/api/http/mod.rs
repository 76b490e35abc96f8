//! Clients over HTTP/1.1 and HTTP/2 (h2c) on one port: key-value requests, status, health, metrics, the page.
//!
//! [`connection`](super::connection) runs it on a listener. It translates between HTTP and the [`Service`](crate::service::Service), which does the
//! work. The other end of the wire is [`client`](kuberaft_client::client).

mod auth;
mod cluster;
mod compact;
mod cursor;
mod declaration;
mod diagnosis;
mod elections;
mod etcd_metrics;
mod events;
mod exposition;
mod folders;
mod follow;
pub(super) mod gate;
mod history;
mod json;
mod kv;
mod leases;
mod listing;
mod log;
mod log_level;
mod members;
mod page;
mod problem;
mod query;
mod reports;
pub(super) mod request_metrics;
pub(super) mod router;
pub(super) mod routes;
mod scenarios;
mod settings;
mod snapshot;
mod status;
mod txn;
mod watch;

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
#[cfg(test)]
pub(super) mod tests;

use axum::body::Body;
use axum::http::Response;
pub use declaration::desired_access;
pub use gate::{AllowedHost, AllowedHostError};
use kuberaft_client::client::wire::Problem;
pub use reports::own_reports;
#[cfg(test)]
pub(super) use routes::all_routes;
pub use scenarios::{PlaygroundQuery, Scenarios};
pub use settings::{ConnectionSettings, HttpSettings};

use super::request::call::Call;

/// How a request ends.
type HttpResult = Result<Response<Body>, Problem>;
