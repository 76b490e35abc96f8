//! Administers a cluster that follows another one.

use hyper::Method;

use super::admin::{json, json_request};
use super::cluster::{ClusterClient, RequestKind};
use super::connection::{ClientError, parse_json, timeout_parameter};
use super::wire::{FollowAction, FollowReport, FollowRequest};

impl ClusterClient {
    /// Returns the phase, the lag and the last verified revision.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn follow_status(&mut self) -> Result<FollowReport, ClientError> {
        self.read_json("/v1/follow?").await
    }

    /// Records a command. [`ClusterClient::follow_status`] shows how a promotion or an abort ends.
    ///
    /// # Errors
    /// The problem `conflict` if the phase does not allow it; otherwise the last error before the deadline.
    pub async fn follow(&mut self, action: FollowAction) -> Result<(), ClientError> {
        let post = |timeout| {
            json_request(
                Method::POST,
                format!("/v1/follow?timeout={}", timeout_parameter(Some(timeout))),
                json(&FollowRequest { action }),
            )
        };
        parse_json::<FollowRequest>(&self.run(RequestKind::Idempotent, &post).await?).map(drop)
    }
}
