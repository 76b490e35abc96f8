//! The standard health service of gRPC: load balancers and clients ask it whether to send requests here.
#![allow(clippy::unused_async, reason = "the table of methods awaits every handler")]

use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{MissedTickBehavior, interval};
use tonic::Status;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::Call;
use super::sending::Messages;

/// Between two looks for those who want to hear of changes.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

impl Call {
    fn health(&self) -> HealthCheckResponse {
        let is_ready = self.service.health.reasons_now().is_empty();
        let status = if is_ready { ServingStatus::Serving } else { ServingStatus::NotServing };
        HealthCheckResponse { status: status.into() }
    }
}

/// All services are as healthy as the node, whose name is empty.
fn is_known(HealthCheckRequest { service }: &HealthCheckRequest) -> bool {
    service.is_empty() || service.starts_with("etcdserverpb.")
}

impl Call {
    pub(super) async fn check_health(
        &self,
        request: HealthCheckRequest,
    ) -> Result<HealthCheckResponse, Status> {
        if is_known(&request) { Ok(self.health()) } else { Err(Status::not_found("unknown service")) }
    }

    pub(super) async fn watch_health(
        &self,
        request: HealthCheckRequest,
    ) -> Result<Messages<HealthCheckResponse>, Status> {
        if !is_known(&request) {
            // Unlike `Check`, it must not fail, and must stay open (`health.proto`): a server may gain a service later.
            let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() };
            return Ok(Box::pin(stream::iter([Ok(unknown)]).chain(stream::pending())));
        }
        let mut ticks = interval(WATCH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let state = (self.clone(), ticks, None);
        let changes = stream::unfold(state, |(api, mut ticks, last)| async move {
            loop {
                ticks.tick().await;
                let health = api.health();
                if last.as_ref() != Some(&health) {
                    return Some((Ok(health), (api, ticks, Some(health))));
                }
            }
        });
        Ok(Box::pin(changes))
    }
}
