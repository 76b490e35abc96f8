//! Turns a pod of the API into the facts on which scaling and rollouts are decided.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod as KubePod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kuberaft_core::membership::Pod;
use kuberaft_core::supervisor::{GracePeriod, MemberProcess, PodFacts, Restarts};

use super::release::CONTAINER;

/// Where the controller writes the revision of the template that a pod was made from.
const REVISION: &str = "controller-revision-hash";

/// A pod, as far as membership depends on it.
pub(super) fn view(pod: &KubePod) -> Pod {
    let status = pod.status.as_ref();
    let conditions = status.and_then(|status| status.conditions.as_ref());
    let is_ready = conditions
        .is_some_and(|conditions| conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True"));
    let is_terminating = pod.metadata.deletion_timestamp.is_some();
    Pod {
        name: pod.name_any(),
        uid: pod.uid().unwrap_or_default(),
        revision: pod.labels().get(REVISION).cloned().unwrap_or_default(),
        is_ready: is_ready && !is_terminating,
        is_terminating,
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default(),
    }
}

/// The same, with what tells why it does not serve. Its claims are not read.
pub(super) fn facts(pod: &KubePod) -> PodFacts {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    let condition = |name: &str| conditions.iter().find(|condition| condition.type_ == name);
    let containers = status.container_statuses.unwrap_or_default();
    let container = containers.iter().find(|container| container.name == CONTAINER);
    let now = Time(Timestamp::now());
    // A sidecar that crashes takes the pod out of its Services too.
    let crashed = containers.iter().filter_map(|container| Some((container, restarts(container, &now)?)));
    let crashed = crashed.min_by_key(|(_, restarts)| restarts.running_for);
    let exit = crashed.and_then(|(container, _)| {
        let exit = last_exit(container)?;
        Some(format!(
            "container {} last exited with code {} ({})",
            container.name,
            exit.exit_code,
            exit.reason.as_ref()?
        ))
    });
    let process = match &container {
        Some(container) if container.ready => MemberProcess::Serving,
        Some(container) if container.started == Some(true) => MemberProcess::Started,
        _ => MemberProcess::Down,
    };
    // A readiness gate also keeps a pod with ready containers unready, but then the kubelet gives that as the reason.
    let is_node_lost = condition("ContainersReady").is_some_and(|containers| containers.status == "True")
        && condition("Ready").is_some_and(|ready| {
            ready.status != "True" && ready.reason.as_deref() != Some("ReadinessGatesNotReady")
        });
    let waiting = container.and_then(|container| container.state.clone()?.waiting?.reason);
    let unscheduled = condition("PodScheduled").and_then(|scheduled| scheduled.message.clone());
    PodFacts {
        pod: view(pod),
        process,
        is_node_lost,
        loses_volume: false,
        grace: grace_period(&pod.metadata),
        cause: unscheduled.or(exit).or(waiting).unwrap_or_default(),
        created_s: pod.creation_timestamp().map_or(0, |created| created.0.as_second()),
        ready_for: between(
            condition("Ready").and_then(|ready| ready.last_transition_time.as_ref()),
            Some(&now),
        ),
        restarts: crashed.map(|(_, restarts)| restarts),
        peering: peering(pod),
        lacks_role: false,
    }
}

/// Returns zero if either is unknown, or the clocks disagree.
fn between(from: Option<&Time>, to: Option<&Time>) -> Duration {
    from.zip(to).and_then(|(from, to)| to.0.duration_since(from.0).try_into().ok()).unwrap_or_default()
}

fn last_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.state.iter().chain(&container.last_state).find_map(|state| state.terminated.as_ref())
}

fn restarts(container: &ContainerStatus, now: &Time) -> Option<Restarts> {
    let exit = last_exit(container)?;
    let running = container.state.as_ref().and_then(|state| state.running.as_ref());
    Some(Restarts {
        // The count rises only with the next start.
        exits: container.restart_count.unsigned_abs() + u32::from(running.is_none()),
        last_run: between(exit.started_at.as_ref(), exit.finished_at.as_ref()),
        running_for: between(running.and_then(|running| running.started_at.as_ref()), Some(now)),
    })
}

fn peering(pod: &KubePod) -> BTreeMap<&'static str, String> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let variables = containers
        .filter(|container| container.name == CONTAINER)
        .flat_map(|container| container.env.iter().flatten());
    let settings = variables.filter_map(|variable| match variable.name.as_str() {
        "KUBERAFT_PEER_ADDR" => Some(("ports.peer", variable.value.as_ref()?.rsplit(':').next()?)),
        mode @ ("KUBERAFT_KUBE_PEER_SECRET" | "KUBERAFT_PEER_TLS_CERT" | "KUBERAFT_INSECURE_PEERS") => {
            Some(("tls.peer.mode", mode))
        }
        _ => None,
    });
    settings.map(|(name, value)| (name, value.to_owned())).collect()
}

/// The deletion timestamp is the end of the grace period.
fn grace_period(metadata: &ObjectMeta) -> Option<GracePeriod> {
    let seconds = |seconds: i64| Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    let left = metadata.deletion_timestamp.as_ref()?.0.as_second() - Timestamp::now().as_second();
    Some(GracePeriod {
        length: seconds(metadata.deletion_grace_period_seconds.unwrap_or(0)),
        left: seconds(left),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_member_on_a_node_that_the_control_plane_has_lost_counts_as_serving() {
        let read = |reason: Option<&str>| {
            let container = json!({
                "name": "kuberaft", "ready": true, "started": true, "restartCount": 0, "image": "", "imageID": ""
            });
            let conditions = json!([{"type": "Ready", "status": "False", "reason": reason}, {"type": "ContainersReady", "status": "True"}]);
            let status = json!({"conditions": conditions, "containerStatuses": [container]});
            let facts = facts(&serde_json::from_value(json!({"metadata": {}, "status": status})).unwrap());
            (facts.process, facts.is_node_lost)
        };
        assert_eq!(read(None), (MemberProcess::Serving, true));
        assert_eq!(read(Some("ReadinessGatesNotReady")), (MemberProcess::Serving, false));
    }
}
