//! The zones of the pods, and whether the nodes offer others.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use tokio::time::Instant;

use super::{Kube, KubeError, answer};

/// The annotation by which the chart says that the members may list nodes. Without it they do not try, because each denied request
/// is an entry in the audit log.
pub(super) const READS_NODES: &str = "kuberaft.io/read-nodes";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The API server may have to scan all nodes.
const NODES_INTERVAL: Duration = Duration::from_mins(5);

impl Kube {
    /// Returns the zone of each pod, by its name. Their endpoints tell, so no right to read nodes is needed.
    pub(super) async fn zones(&self) -> Result<BTreeMap<String, String>, KubeError> {
        let selector = format!("kubernetes.io/service-name={}", self.settings.service);
        let slices = answer(self.endpoint_slices().list(&ListParams::default().labels(&selector))).await?;
        let endpoints = slices.into_iter().flat_map(|slice| slice.endpoints);
        Ok(endpoints.filter_map(|endpoint| Some((endpoint.target_ref?.name?, endpoint.zone?))).collect())
    }
}

/// Remembers whether any node is outside a zone.
#[derive(Default)]
pub(super) struct OtherZones {
    asked: Option<(String, Instant)>,
    exist: bool,
}

impl OtherZones {
    pub(super) async fn exist(&mut self, kube: &Kube, zone: &str) -> bool {
        if self.asked.as_ref().is_none_or(|(known, at)| known != zone || at.elapsed() >= NODES_INTERVAL) {
            self.asked = Some((zone.to_owned(), Instant::now()));
            let elsewhere =
                ListParams::default().labels(&format!("{ZONE_LABEL},{ZONE_LABEL}!={zone}")).limit(1);
            match answer(Api::<Node>::all(kube.client.clone()).list_metadata(&elsewhere)).await {
                Ok(nodes) => self.exist = !nodes.items.is_empty(),
                Err(error) => tracing::debug!(%error, "the nodes cannot be listed"),
            }
        }
        self.exist
    }
}
