//! The etcd v3 API over gRPC. It translates between etcd's messages and the [`Service`](crate::service::Service), which does the work.
//!
//! What etcd's clients rely on are the codes and texts of errors ([`status`]), the revisions in the headers, and the order
//! of what a stream delivers. `docs/etcd.md` says what is served, and what differs from etcd.

mod auth;
mod bulky;
mod cluster;
mod counters;
mod election;
mod gateway;
mod gzip;
mod keep_alive;
mod keys;
mod kv;
mod late;
mod leases;
mod lock;
mod maintenance;
mod methods;
mod probes;
mod routes;
mod sending;
mod status;
mod terms;
#[cfg(test)]
mod tests;
mod unary;
mod watch;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::Response;
use kuberaft_types::Revision;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use tokio::time::Instant;
use tonic::Status;

pub(super) use self::gateway::Gateway;
pub(super) use self::routes::{GrpcRoutes, MethodRoute};
use self::status::status;
use super::request::body::STREAMED_BYTES_MAX;
use super::request::call::{Call, CallTerms};
use crate::etcd::DESCRIPTORS;
use crate::etcd::etcdserverpb::ResponseHeader;
use crate::service::RequestError;

/// What gRPC puts in front of a message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
/// Smaller answers need no share of the memory for answers.
const SMALL_BYTES: usize = 16 << 10;

/// A response that has begun, or the status that ends the call before that.
type GrpcResult = Result<Response<Body>, Status>;

/// Returns etcd's methods by their paths.
fn descriptors() -> BTreeMap<String, MethodDescriptor> {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("the build has made the descriptors");
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    methods
        .map(|method| (format!("/{}/{}", method.parent_service().full_name(), method.name()), method))
        .collect()
}

/// Returns the path of each method, its description if it is etcd's, and its paths in the gateway.
#[cfg(test)]
pub(super) fn all_methods() -> Vec<(&'static str, Option<MethodDescriptor>, &'static [&'static str])> {
    let described = descriptors();
    let rows = methods::METHODS.iter();
    rows.map(|row| (row.operation.name, described.get(row.operation.name).cloned(), row.json_paths)).collect()
}

impl Call {
    /// When a call that came just now must be answered.
    fn deadline(&self) -> Instant {
        self.service.time(Instant::now(), None).deadline()
    }

    /// What answers begin with. `revision` is the store's.
    fn header(&self, revision: Revision) -> Result<Option<ResponseHeader>, Status> {
        let (cluster_id, node_id, term) = self.service.handle()?.identity();
        Ok(Some(ResponseHeader {
            cluster_id: cluster_id.0,
            member_id: node_id.0,
            revision: keys::signed(revision.0),
            raft_term: term.0,
        }))
    }

    /// As [`Call::header`], with the store's revision now.
    fn header_now(&self) -> Result<Option<ResponseHeader>, Status> {
        let revision = self.service.handle()?.summary().revision;
        self.header(revision)
    }
}

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Self {
        status(&error)
    }
}
