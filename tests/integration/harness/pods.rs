//! Nodes as pods: real processes and an API server for them.

use std::fs;
use std::process::Output;

use kuberaft_client::client::Consistency;
use serde_json::{Value, json};

use super::{Cluster, Port, program, runtime};
use crate::api_server::ApiServer;

const KEYS: usize = 20;

/// Pods `kv-0`, `kv-1`, … of StatefulSet `kv`.
pub(crate) struct Pods {
    pub(crate) server: ApiServer,
    pub(crate) cluster: Cluster,
    kubeconfig: String,
    /// All peers have the same port, at loopback addresses of their own.
    peer: Port,
}

impl Pods {
    /// Pods of namespace `ns` that are not started yet.
    pub(crate) fn prepare(size: usize) -> Self {
        let mut cluster = Cluster::prepare(size, &[]);
        let (server, peer) = (runtime().block_on(ApiServer::start()), Port::reserve());
        let path = cluster.directory.path().join("kubeconfig");
        fs::write(&path, server.kubeconfig()).unwrap();
        let kubeconfig = format!("KUBECONFIG={}", path.display());
        for (ordinal, node) in cluster.nodes.iter_mut().enumerate() {
            node.name = format!("kv-{ordinal}");
            node.wrapper = vec!["/usr/bin/env".into(), kubeconfig.clone()];
            server.put("pods", pod(ordinal));
        }
        let mut pods = Self { server, cluster, kubeconfig, peer };
        pods.live_in("ns");
        pods.server.put("statefulsets", stateful_set(size));
        pods.server.put("configmaps", latch(""));
        pods.server.put("endpointslices", pods.slice());
        pods
    }

    pub(crate) fn start(size: usize) -> Self {
        let mut pods = Self::prepare(size);
        pods.cluster.start_all();
        pods
    }

    /// Where the peers of the pod of this ordinal reach it.
    pub(crate) fn peer_address(&self, ordinal: usize) -> String {
        format!("127.0.0.{}:{}", ordinal + 11, self.peer.number)
    }

    /// Gives all nodes the flags of pods in this namespace.
    pub(crate) fn live_in(&mut self, namespace: &str) {
        for ordinal in 0..self.cluster.nodes.len() {
            let peer_addr = self.peer_address(ordinal);
            let node = &mut self.cluster.nodes[ordinal];
            let own = [
                format!("--client-addr={}", node.client.address()),
                format!("--peer-addr={peer_addr}"),
                format!("--name=kv-{ordinal}"),
                format!("--kube-namespace={namespace}"),
            ];
            let shared = "--discovery=kube --pod-ip=127.0.0.1 --kube-statefulset=kv --kube-service=kv-peers \
                          --kube-latch=kv-cluster --join=always --shutdown-delay=0s";
            node.flags = own.into_iter().chain(shared.split_whitespace().map(str::to_owned)).collect();
        }
    }

    fn slice(&self) -> Value {
        let endpoint = |ordinal: usize| {
            json!({
                "addresses": [format!("127.0.0.{}", ordinal + 11)],
                "targetRef": {"kind": "Pod", "name": format!("kv-{ordinal}")},
            })
        };
        let endpoints: Vec<_> = (0..self.cluster.nodes.len()).map(endpoint).collect();
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"name": "kv-peers-1", "labels": {"kubernetes.io/service-name": "kv-peers"}},
            "endpoints": endpoints,
        })
    }

    /// What the latch says.
    pub(crate) fn latched(&self) -> String {
        let map = self.server.get("configmaps", "kv-cluster").unwrap();
        map["data"]["cluster-id"].as_str().unwrap().to_owned()
    }

    /// The latch names the cluster that this node is a member of.
    pub(crate) fn assert_latched(&self, at: usize) {
        let cluster_id = self.cluster.nodes[at].status().unwrap().cluster_id;
        assert_eq!(self.latched(), cluster_id.unwrap().to_string());
    }

    pub(crate) fn role(&self, ordinal: usize) -> Option<String> {
        let pod = self.server.get("pods", &format!("kv-{ordinal}"))?;
        Some(pod["metadata"]["labels"]["kuberaft.io/role"].as_str()?.to_owned())
    }

    pub(crate) fn is_announced(&self, reason: &str) -> bool {
        self.server.list("events").iter().any(|event| event["reason"] == reason)
    }

    /// Ends a node in order.
    pub(crate) fn stop(&mut self, at: usize) {
        self.cluster.nodes[at].stop();
    }

    /// Starts a node that refuses to run; returns what it said.
    pub(crate) fn refused(&mut self, at: usize) -> String {
        let node = &mut self.cluster.nodes[at];
        node.start();
        assert_eq!(node.ended().code(), Some(5), "{}", node.log());
        node.log()
    }

    /// A command as in a pod that mounts the volume of node `at`.
    pub(crate) fn command(&self, at: usize, command: &[&str], namespace: &str, more: &[&str]) -> Output {
        let data = self.cluster.nodes[at].data();
        let place = ["--kube-namespace", namespace, "--kube-statefulset", "kv", "--kube-latch", "kv-cluster"];
        let wrapper = ["/usr/bin/env".to_owned(), self.kubeconfig.clone()];
        let mut program = program(&wrapper, self.cluster.directory.path());
        program.args(command).arg("--data-dir").arg(data).args(place).args(more);
        program.output().unwrap()
    }

    /// With all flags that say where the other members are.
    pub(crate) fn recover(&self, at: usize, namespace: &str, more: &[&str]) -> (Option<i32>, String) {
        let port = self.peer.number.to_string();
        let peers = ["--kube-service", "kv-peers", "--kube-peer-port", &port];
        self.recover_unasked(at, namespace, &[&peers, more].concat())
    }

    /// Without them.
    pub(crate) fn recover_unasked(&self, at: usize, namespace: &str, more: &[&str]) -> (Option<i32>, String) {
        said(&self.command(at, &["recover"], namespace, more))
    }

    pub(crate) fn write_keys(&self) {
        let leader = self.cluster.leader();
        for key in 0..KEYS {
            self.cluster.nodes[leader].put(&format!("key-{key}"), format!("value-{key}")).unwrap();
        }
    }

    pub(crate) fn assert_keys(&self, at: usize) {
        for key in 0..KEYS {
            let found = self.cluster.nodes[at].get(&format!("key-{key}"), Consistency::Linearizable).unwrap();
            assert_eq!(found.unwrap().value, format!("value-{key}"), "key-{key}");
        }
    }
}

/// The exit code, and what was written to both outputs.
pub(crate) fn said(output: &Output) -> (Option<i32>, String) {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

pub(crate) fn stateful_set(replicas: usize) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": {"name": "kv", "uid": "set", "generation": 1},
        "spec": {
            "replicas": replicas, "serviceName": "kv-peers", "selector": {}, "template": {},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        },
        "status": {"replicas": replicas, "observedGeneration": 1, "updateRevision": "new"},
    })
}

fn pod(ordinal: usize) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": format!("kv-{ordinal}"), "uid": format!("pod-{ordinal}"),
            "labels": {"controller-revision-hash": "new"},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "kv", "uid": "set"}],
        },
        "spec": {"containers": [], "nodeName": format!("node-{ordinal}")},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    })
}

pub(crate) fn latch(id: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "kv-cluster"}, "data": {"cluster-id": id},
    })
}
