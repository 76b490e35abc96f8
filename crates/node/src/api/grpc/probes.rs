//! The standard health service of gRPC: load balancers and clients ask it whether to send requests here.

use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, stream};
use tokio::time::{MissedTickBehavior, interval};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::EtcdApi;

/// Between two looks for those who want to hear of changes.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

impl EtcdApi {
    fn health(&self) -> HealthCheckResponse {
        let is_ready = self.service.reasons_now().is_empty();
        let status = if is_ready { ServingStatus::Serving } else { ServingStatus::NotServing };
        HealthCheckResponse { status: status.into() }
    }
}

/// All services are as healthy as the node, whose name is empty.
fn check_name(HealthCheckRequest { service }: &HealthCheckRequest) -> Result<(), Status> {
    let is_known = service.is_empty() || service.starts_with("etcdserverpb.");
    if is_known { Ok(()) } else { Err(Status::not_found("unknown service")) }
}

#[tonic::async_trait]
impl Health for EtcdApi {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        check_name(request.get_ref())?;
        Ok(Response::new(self.health()))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        check_name(request.get_ref())?;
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
        Ok(Response::new(Box::pin(changes)))
    }
}
