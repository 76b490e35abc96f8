//! What load balancers ask a member, and what they hear when it has no leader.

use axum::http::Request;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use tonic::body::Body;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::harness::{Cluster, Node, exchange, runtime, until};

/// Returns the response to `OPTIONS`, sent as `HAProxy` does by default: HTTP/1.0 without a host.
fn options(node: &Node, path: &str, headers: &str) -> String {
    String::from_utf8(exchange(&node.client, format!("OPTIONS {path} HTTP/1.0\r\n{headers}\r\n").as_bytes()))
        .unwrap()
}

/// Kills all members but the first, and waits until that has noticed.
fn lose_quorum(cluster: &mut Cluster) -> &Node {
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    let survivor = &cluster.nodes[0];
    until("the survivor has no leader", || survivor.status().filter(|status| status.leader.is_none()));
    survivor
}

#[test]
fn options_is_answered_by_readiness_and_grants_browsers_nothing() {
    const PATHS: [&str; 6] = ["/", "*", "/health", "/readyz", "/version", "/v1/kv/a"];
    let mut cluster = Cluster::start(3);
    for path in PATHS {
        until(format!("OPTIONS {path} passes"), || {
            options(&cluster.nodes[0], path, "").starts_with("HTTP/1.0 200 ").then_some(())
        });
    }
    let preflight = "Origin: http://other.example\r\nAccess-Control-Request-Method: PUT\r\n";
    let response = options(&cluster.nodes[0], "/v1/kv/a", preflight).to_lowercase();
    assert!(!response.contains("access-control-"), "{response}");

    let survivor = lose_quorum(&mut cluster);
    for path in PATHS {
        let response = options(survivor, path, "");
        assert!(response.starts_with("HTTP/1.0 503 "), "{path}: {response}");
    }
}

#[test]
fn a_renewal_over_json_without_a_leader_has_status_503() {
    let mut cluster = Cluster::start(3);
    until("the lease is granted", || {
        cluster.nodes[0].call_etcd("lease/grant", &json!({"ID": 7, "TTL": 600}));
        let (_, body) = cluster.nodes[0].call_etcd("lease/keepalive", &json!({"ID": 7}));
        body.contains(r#""TTL":"600""#).then_some(())
    });
    let (status, body) = lose_quorum(&mut cluster).call_etcd("lease/keepalive", &json!({"ID": 7}));
    let body: Value = serde_json::from_str(&body).unwrap();
    assert_eq!((status, &body["error"]["code"]), (503, &json!(14)), "{body}");
}

#[test]
fn a_health_watch_of_an_unknown_service_says_so_and_stays_open() {
    let mut cluster = Cluster::start(1);
    let address = format!("http://{}", cluster.nodes[0].client.address());
    let mut body = runtime().block_on(async {
        let channel = Endpoint::from_shared(address).unwrap().connect().await.unwrap();
        // One message, whose field 1 is the name of the service.
        let message = Body::new(Full::new(Bytes::from_static(b"\0\0\0\0\x07\x0a\x05other")));
        let request =
            Request::post("/grpc.health.v1.Health/Watch").header("content-type", "application/grpc");
        let mut body = channel.oneshot(request.body(message).unwrap()).await.unwrap().into_body();
        let first = body.frame().await.expect("the call has not ended").unwrap();
        assert_eq!(&first.into_data().unwrap()[..], b"\0\0\0\0\x02\x08\x03", "SERVICE_UNKNOWN is 3");
        body
    });
    // Only the node's stop ends it.
    cluster.nodes[0].stop();
    let last = runtime().block_on(body.frame()).unwrap().unwrap();
    assert_eq!(Status::from_header_map(last.trailers_ref().unwrap()).unwrap().code(), Code::Unavailable);
}
