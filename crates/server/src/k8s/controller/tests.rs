//! The leader's controller, a fake cluster at one hand and a misbehaving API server at the other.

use kuberaft_core::membership::{AdminFuture, Administrator, RemovedBy};
use kuberaft_core::supervisor::MemberState;
use kuberaft_node::service::{ServiceSettings, no_members};
use kuberaft_runtime::driver::{Configuration, Member, MemoryReplica, PeerStatus};
use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::k8s::api_server::{ApiServer, Fault};
use crate::k8s::tests::{eventually, kube, latch, pod, role, settings, stateful_set};

const OWN: ClusterId = ClusterId(7);

/// A cluster that does what it is told, and remembers that.
struct Fake {
    service: Arc<Service>,
    replica: Arc<MemoryReplica>,
    changes: Mutex<Vec<Change>>,
    hand_overs: Mutex<Vec<NodeId>>,
}

impl Administrator for Fake {
    fn at_leader(&self, request: AdminRequest, _: bool, _: Duration) -> AdminFuture<'_> {
        let mut status = self.replica.status.write();
        match request {
            AdminRequest::Change { change, expected } => {
                assert_eq!(expected, Some(status.configuration_index));
                let mut configuration = (*status.configuration).clone();
                configuration.voters.retain(|id, _| !change.remove.contains(id));
                status.configuration = Arc::new(configuration);
                status.configuration_index.0 += 1;
                self.changes.lock().push(change);
            }
            AdminRequest::Transfer { to } => {
                self.hand_overs.lock().extend(to);
                status.leader = to;
            }
            AdminRequest::Join { .. } => unreachable!("the controller adds nobody"),
        }
        Box::pin(async { Ok(LogIndex(9)) })
    }

    fn anywhere(&self, _: AdminRequest, _: Duration) -> AdminFuture<'_> {
        unreachable!("only a leader acts")
    }

    fn removed_by(&self, _: NodeId) -> Option<RemovedBy> {
        None
    }
}

impl Fake {
    /// Node 1, on pod kv-0, leads so many voters; those of `away` are out of touch.
    fn leading(voters: u64, away: &[u64]) -> Arc<Self> {
        let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
        let (changes, hand_overs) = Default::default();
        let fake = Arc::new(Self { service, replica, changes, hand_overs });
        fake.service.serve_from(fake.replica.handle.clone(), Arc::clone(&fake) as _, no_members());
        fake.lead(voters, away);
        tokio::spawn(pass_verifications(Arc::clone(&fake.service)));
        fake
    }

    fn lead(&self, voters: u64, away: &[u64]) {
        let member = |id: u64| Member { name: format!("kv-{}", id - 1), ..Member::default() };
        let peer = |id: u64| PeerStatus {
            id: NodeId(id),
            match_index: LogIndex(0),
            next_index: LogIndex(1),
            is_learner: false,
            active: !away.contains(&id),
            caught_up: true,
            silent_for: Duration::ZERO,
            in_flight: (0, 0),
            gets_snapshot: false,
        };
        let mut status = self.replica.status.write();
        status.cluster_id = OWN;
        status.peers = (2..=voters).map(peer).collect();
        let voters = (1..=voters).map(|id| (NodeId(id), member(id))).collect();
        status.configuration = Arc::new(Configuration { voters, ..Configuration::default() });
        status.configuration_index = LogIndex(5);
    }

    fn follow(&self) {
        self.replica.status.write().leader = Some(NodeId(2));
    }

    fn waits_for(&self, what: &str) -> bool {
        self.service.mentioned().is_some_and(|why| why.contains(what))
    }

    fn majority_on_one_node(&self) -> i64 {
        self.service.metrics.kube_majority_on_one_node.get()
    }

    fn removed(&self) -> Vec<Vec<u64>> {
        let ids = |change: &Change| change.remove.iter().map(|id| id.0).collect();
        self.changes.lock().iter().map(ids).collect()
    }
}

/// Stands in for the supervisor.
fn pass_verifications(service: Arc<Service>) -> impl Future<Output = ()> {
    let (sender, mut news) = tokio::sync::mpsc::channel(64);
    service.oversight.connect(sender);
    async move {
        while let Some(news) = news.recv().await {
            if let News::VerificationWanted { member, ticket } = news {
                let state = MemberState { verified: [(member, ticket)].into(), ..MemberState::default() };
                service.oversight.publish(Arc::new(state));
            }
        }
    }
}

/// An API server with a StatefulSet of so many replicas, a pod for each, a latch that this cluster filled, and the
/// chart's role: pods up to `maxMembers`.
async fn server(replicas: u32) -> ApiServer {
    let server = ApiServer::start().await;
    for resource in ["pods", "pods/eviction"] {
        server.restrict(resource, (0..settings().members_max).map(|ordinal| format!("kv-{ordinal}")));
    }
    server.put("configmaps", latch(&OWN.to_string()));
    server.put("statefulsets", stateful_set(replicas));
    let endpoint = json!({"addresses": ["10.0.0.1"], "targetRef": {"kind": "Pod", "name": "kv-0"}});
    let metadata = json!({"name": "kv-peers-1", "labels": {"kubernetes.io/service-name": "kv-peers"}});
    server
        .put("endpointslices", json!({"addressType": "IPv4", "metadata": metadata, "endpoints": [endpoint]}));
    for ordinal in 0..replicas {
        server.put("pods", pod(ordinal, None));
    }
    server
}

fn control(server: &ApiServer, cluster: &Arc<Fake>) {
    let kube = kube(server);
    let (announcer, publishing) = Announcer::new(&kube);
    tokio::spawn(publishing);
    let controller = Controller::new(kube, Arc::clone(&cluster.service), announcer);
    tokio::spawn(controller.run(Arc::default()));
}

fn is_announced(server: &ApiServer, reason: &str) -> bool {
    server.list("events").iter().any(|event| event["reason"] == reason)
}

/// Waits for so many looks that begin from now on.
async fn looks(server: &ApiServer, number: usize) {
    let seen = || server.count("GET statefulsets kv");
    let enough = seen() + number;
    eventually("further looks", || seen() >= enough).await;
}

#[tokio::test]
async fn a_stale_watch_event_removes_nobody() {
    let server = server(3).await;
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    eventually("the label", || role(&server, 0).as_deref() == Some("leader")).await;
    eventually("a watch", || server.count("WATCH statefulsets") > 0).await;
    let before = server.count("GET statefulsets kv");
    server.replay("statefulsets", stateful_set(1));
    eventually("a look", || server.count("GET statefulsets kv") > before).await;
    looks(&server, 1).await;
    assert!(cluster.removed().is_empty());
}

#[tokio::test]
async fn all_pods_that_are_too_many_are_removed_in_one_change() {
    let server = server(5).await;
    let cluster = Fake::leading(5, &[]);
    control(&server, &cluster);
    eventually("the label", || role(&server, 0).as_deref() == Some("leader")).await;
    assert!(cluster.removed().is_empty());
    server.put("statefulsets", stateful_set(1));
    eventually("a change", || !cluster.removed().is_empty()).await;
    looks(&server, 2).await;
    assert_eq!(cluster.removed(), [[2, 3, 4, 5]]);
    eventually("the Event", || is_announced(&server, "MembersRemoved")).await;
}

#[tokio::test]
async fn nobody_is_removed_before_a_majority_of_those_that_stay_is_in_touch() {
    let server = server(5).await;
    let cluster = Fake::leading(5, &[2, 3]);
    control(&server, &cluster);
    server.put("statefulsets", stateful_set(3));
    eventually("the Event", || is_announced(&server, "ScaleDownWaits")).await;
    looks(&server, 2).await;
    assert!(cluster.removed().is_empty());
    assert!(cluster.waits_for("only 1 of the 3 remaining voters"), "the status says why");
    cluster.lead(5, &[3]);
    eventually("a change", || cluster.removed() == [[4, 5]]).await;
    eventually("nothing to say", || cluster.service.mentioned().is_none()).await;
}

#[tokio::test]
async fn nobody_is_removed_in_favour_of_a_pod_that_is_being_deleted() {
    let server = server(3).await;
    let mut deleted = pod(0, None);
    deleted["metadata"]["deletionTimestamp"] = json!("2027-01-01T00:00:00Z");
    server.put("pods", deleted);
    server.put("statefulsets", stateful_set(1));
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    eventually("it waits", || cluster.waits_for("deleted pods and claims do not count (kv-0)")).await;
    looks(&server, 2).await;
    assert!(cluster.removed().is_empty());
    server.put("pods", pod(0, None));
    eventually("a change", || cluster.removed() == [[2, 3]]).await;
}

#[tokio::test]
async fn a_claim_that_is_being_deleted_holds_up_a_scale_down_unless_the_role_hides_it() {
    let server = server(3).await;
    let metadata = json!({"name": "data-kv-0", "deletionTimestamp": "2027-01-01T00:00:00Z"});
    server.put(
        "persistentvolumeclaims",
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}),
    );
    let mut set = stateful_set(1);
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}}]);
    server.put("statefulsets", set);
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    eventually("it waits", || cluster.waits_for("claims do not count (kv-0)")).await;
    server.fail("GET", "persistentvolumeclaims", Fault::Status(500), usize::MAX);
    looks(&server, 2).await;
    assert!(cluster.removed().is_empty());
    server.heal();
    server.fail("GET", "persistentvolumeclaims", Fault::Status(403), usize::MAX);
    eventually("a change", || cluster.removed() == [[2, 3]]).await;
}

#[tokio::test]
async fn a_node_that_leads_no_longer_waits_for_nothing() {
    let server = server(5).await;
    let cluster = Fake::leading(5, &[2, 3]);
    let kube = kube(&server);
    let (announcer, publishing) = Announcer::new(&kube);
    tokio::spawn(publishing);
    let wake = Arc::new(Notify::new());
    let controller = Controller::new(kube, Arc::clone(&cluster.service), announcer);
    tokio::spawn(controller.run(Arc::clone(&wake)));
    server.put("statefulsets", stateful_set(3));
    eventually("it waits", || cluster.waits_for("waiting to scale down to 3")).await;
    cluster.follow();
    wake.notify_one();
    eventually("nothing to say", || cluster.service.mentioned().is_none()).await;
}

#[tokio::test]
async fn at_zero_replicas_everybody_stays() {
    let server = server(3).await;
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    server.put("statefulsets", stateful_set(0));
    looks(&server, 2).await;
    assert!(cluster.removed().is_empty());
}

#[tokio::test]
async fn an_api_server_that_was_away_is_found_again() {
    let server = server(5).await;
    let cluster = Fake::leading(5, &[]);
    control(&server, &cluster);
    eventually("the label", || role(&server, 0).as_deref() == Some("leader")).await;
    server.set_away(true);
    server.put("statefulsets", stateful_set(3));
    // Longer than a look, and than the next one.
    tokio::time::sleep(Course::RETRY * 3).await;
    assert!(cluster.removed().is_empty());
    server.set_away(false);
    eventually("a change", || cluster.removed() == [[4, 5]]).await;
}

#[tokio::test]
async fn refusals_and_silence_are_tried_again() {
    for fault in [Fault::Status(403), Fault::Status(500), Fault::RetryAfter(429, 30), Fault::Silence] {
        let server = server(5).await;
        server.fail("GET", "statefulsets", fault, 2);
        server.put("statefulsets", stateful_set(3));
        let cluster = Fake::leading(5, &[]);
        control(&server, &cluster);
        eventually("a change", || cluster.removed() == [[4, 5]]).await;
    }
}

#[tokio::test]
async fn labels_that_may_not_be_written_hold_up_nothing() {
    let server = server(5).await;
    server.fail("PATCH", "pods", Fault::Status(403), usize::MAX);
    server.put("statefulsets", stateful_set(3));
    let cluster = Fake::leading(5, &[]);
    control(&server, &cluster);
    eventually("a change", || cluster.removed() == [[4, 5]]).await;
    server.heal();
    eventually("the label", || role(&server, 0).as_deref() == Some("leader")).await;
}

#[tokio::test]
async fn a_pod_of_an_old_template_is_evicted_once_the_budget_allows() {
    let server = server(3).await;
    for ordinal in 0..3 {
        let mut old = pod(ordinal, None);
        old["metadata"]["labels"]["controller-revision-hash"] = json!("old");
        server.put("pods", old);
    }
    server.fail("POST", "pods/eviction", Fault::RetryAfter(429, 10), 2);
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    eventually("the Event", || is_announced(&server, "RolloutWaits")).await;
    eventually("the Event", || is_announced(&server, "PodEvicted")).await;
    looks(&server, 2).await;
    assert_eq!(server.count("POST pods/eviction kv-1"), 3);
    assert_eq!(server.count("POST pods/eviction"), 3, "one at a time");
    server.put("pods", pod(1, None));
    eventually("the next", || server.count("POST pods/eviction kv-2") == 1).await;
    server.put("pods", pod(2, None));
    eventually("the leader hands over", || !cluster.hand_overs.lock().is_empty()).await;
    assert_eq!(server.count("POST pods/eviction kv-0"), 0);
}

#[tokio::test]
async fn nothing_is_rolled_out_before_the_newest_template_is_observed() {
    let server = server(3).await;
    let mut set = stateful_set(3);
    set["metadata"]["generation"] = json!(2);
    set["status"]["updateRevision"] = json!("newer");
    server.put("statefulsets", set.clone());
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    looks(&server, 2).await;
    assert_eq!(server.count("POST pods/eviction"), 0);
    set["status"]["observedGeneration"] = json!(2);
    server.put("statefulsets", set);
    eventually("an eviction", || server.count("POST pods/eviction") > 0).await;
}

#[tokio::test]
async fn an_empty_latch_is_filled_and_another_ones_is_announced() {
    let server = server(3).await;
    server.put("configmaps", latch(""));
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    let filled = || server.get("configmaps", "kv-cluster").unwrap()["data"]["cluster-id"] == OWN.to_string();
    eventually("the latch", filled).await;
    server.put("configmaps", latch("0000000000000008"));
    eventually("the Event", || is_announced(&server, "OtherCluster")).await;
    server.put("configmaps", latch("what?"));
    eventually("the Event", || is_announced(&server, "LatchUnusable")).await;
    assert!(!filled(), "it is not written over");
}

#[tokio::test]
async fn too_many_replicas_and_a_majority_on_one_node_are_announced() {
    let server = server(3).await;
    for ordinal in 0..2 {
        let mut neighbour = pod(ordinal, None);
        neighbour["spec"]["nodeName"] = json!("one");
        server.put("pods", neighbour);
    }
    let cluster = Fake::leading(3, &[]);
    control(&server, &cluster);
    eventually("the Event", || is_announced(&server, "MajorityOnOneNode")).await;
    assert_eq!(cluster.majority_on_one_node(), 1);
    server.put("statefulsets", stateful_set(12));
    eventually("the Event", || is_announced(&server, "TooManyReplicas")).await;
    looks(&server, 3).await;
    let said = server.list("events").iter().filter(|event| event["reason"] == "TooManyReplicas").count();
    assert_eq!(said, 1, "once, not at each look");
}

#[tokio::test]
async fn a_rollout_continues_with_pods_too_many_to_become_members() {
    let server = server(7).await;
    for ordinal in 0..7 {
        let mut old = pod(ordinal, None);
        old["metadata"]["labels"]["controller-revision-hash"] = json!("old");
        if ordinal >= 5 {
            old["status"]["conditions"][0]["status"] = json!("False");
        }
        server.put("pods", old);
    }
    let cluster = Fake::leading(5, &[]);
    control(&server, &cluster);
    for ordinal in 1..5 {
        let eviction = format!("POST pods/eviction kv-{ordinal}");
        eventually("an eviction", || server.count(&eviction) == 1).await;
        server.put("pods", pod(ordinal, None));
    }
    eventually("the leader hands over", || !cluster.hand_overs.lock().is_empty()).await;
    assert_eq!(server.count("GET pods kv-5") + server.count("POST pods/eviction kv-5"), 0, "not in the role");
    assert_eq!(cluster.majority_on_one_node(), 0);
    eventually("the Event", || is_announced(&server, "TooManyReplicas")).await;
}

#[tokio::test]
async fn a_node_that_does_not_lead_does_nothing() {
    let server = server(3).await;
    server.put("statefulsets", stateful_set(1));
    let cluster = Fake::leading(3, &[]);
    cluster.follow();
    control(&server, &cluster);
    eventually("its own label", || role(&server, 0).as_deref() == Some("follower")).await;
    eventually("a watch", || server.count("WATCH statefulsets") > 0).await;
    server.put("statefulsets", stateful_set(2));
    eventually("the watch reports", || server.count("WATCH statefulsets") > 0).await;
    assert_eq!(server.count("GET statefulsets kv"), 0);
}

#[tokio::test]
async fn a_budget_that_unready_pods_have_used_up_does_not_stop_the_rollout() {
    let members_max = settings().members_max;
    // Two of five crash, or there is one pod more than may join.
    for (replicas, down) in [(5, vec![2, 3]), (members_max + 1, Vec::new())] {
        let server = server(replicas).await;
        for ordinal in 0..replicas {
            let mut old = pod(ordinal, None);
            old["metadata"]["labels"]["controller-revision-hash"] = json!("old");
            if down.contains(&u64::from(ordinal + 1)) {
                old["status"] = json!({});
            }
            server.put("pods", old);
        }
        server.fail("POST", "pods/eviction", Fault::RetryAfter(429, 10), 1000);
        control(&server, &Fake::leading(replicas.min(members_max).into(), &down));
        eventually("the Event", || is_announced(&server, "PodEvicted")).await;
        looks(&server, 2).await;
        assert_eq!((server.count("DELETE pods kv-1"), server.count("DELETE pods")), (1, 1));
    }
}

#[tokio::test]
async fn a_headless_service_that_is_deleted_is_reported() {
    let (server, cluster) = (server(3).await, Fake::leading(3, &[]));
    control(&server, &cluster);
    eventually("a look", || server.count("GET pods kv-2") > 0).await;
    assert!(!is_announced(&server, "ServiceMissing"));
    server.remove("endpointslices", "kv-peers-1");
    // Any change of the StatefulSet brings the next look forward.
    server.put("statefulsets", stateful_set(3));
    eventually("the Event", || is_announced(&server, "ServiceMissing")).await;
}

#[tokio::test]
async fn a_pod_that_is_denied_after_it_has_seen_its_stateful_set_go_may_exit() {
    use kuberaft_core::supervisor::PodFate;
    let (server, cluster) = (server(3).await, Fake::leading(3, &[]));
    cluster.follow();
    let kube = kube(&server);
    let controller = Controller::new(kube.clone(), Arc::clone(&cluster.service), Announcer::new(&kube).0);
    tokio::spawn(controller.run(Arc::default()));
    eventually("a watch", || server.count("WATCH statefulsets") > 0).await;
    // The reinstalled release has a new service account, which this token is not of.
    server.fail("GET", "pods", Fault::Status(401), usize::MAX);
    assert_eq!(kube.fate().await, PodFate::Unanswered);
    server.remove("statefulsets", "kv");
    server.put("statefulsets", stateful_set(3));
    eventually("the deletion", || kube.uninstall.is_recent()).await;
    assert_eq!(kube.fate().await, PodFate::Stays);
}
