//! A stream of the JSON gateway that fails before its first message has the status and the body that it has in etcd.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use super::{etcd_or_skip, start_etcd};
use crate::harness::{Cluster, Folder, PATIENCE, Port, until};

/// Returns the status, and the code in the body: that of a stream, and that of a unary call if there is none.
fn post(port: &Port, path: &str, header: &str, body: &str) -> Option<(String, Option<i64>, Option<i64>)> {
    let mut connection = TcpStream::connect(port.address()).ok()?;
    connection.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("POST /v3/{path} HTTP/1.0\r\n{header}\r\nContent-Length: {}\r\n\r\n", body.len());
    connection.write_all((head + body).as_bytes()).ok()?;
    let mut response = String::new();
    connection.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let body: Value = serde_json::from_str(body).ok()?;
    let of_stream = body["error"]["code"].as_i64();
    Some((
        head.split(' ').nth(1)?.to_owned(),
        of_stream,
        body["code"].as_i64().filter(|_| of_stream.is_none()),
    ))
}

#[test]
fn the_first_error_of_a_json_stream_is_that_of_etcd() {
    const NONE: &str = "Accept: */*";
    const WRONG_TOKEN: &str = "Authorization: wrong.1";
    let Some(server) = etcd_or_skip() else { return };
    let folder = Folder::new();
    let ports: [Port; 2] = std::array::from_fn(|_| Port::reserve());
    let _etcd = start_etcd(&server, &folder, &ports[0], &ports[1]);
    until("etcd serves", || {
        post(&ports[0], "kv/put", NONE, r#"{"key": "YQ=="}"#).filter(|(status, ..)| status == "200")
    });
    let cluster = Cluster::start(1);
    for (path, header, body, status) in [
        ("election/observe", "Grpc-Timeout: 200m", r#"{"name": "ZQ=="}"#, "504"),
        ("election/observe", NONE, "{malformed", "400"),
        ("maintenance/snapshot", NONE, "{malformed", "400"),
        ("lease/keepalive", NONE, r#"{"ID": 5}"#, "200"),
        ("auth/user/add", NONE, r#"{"name": "root", "password": "secret"}"#, "200"),
        ("auth/user/grant", NONE, r#"{"user": "root", "role": "root"}"#, "200"),
        ("auth/enable", NONE, "{}", "200"),
        ("lease/keepalive", NONE, r#"{"ID": 5}"#, "400"),
        ("lease/keepalive", WRONG_TOKEN, r#"{"ID": 5}"#, "401"),
        ("maintenance/snapshot", WRONG_TOKEN, "{}", "401"),
    ] {
        let [ours, theirs] =
            [&cluster.nodes[0].client, &ports[0]].map(|port| post(port, path, header, body).unwrap());
        assert_eq!(ours, theirs, "{path} with {header} and {body}");
        assert_eq!(ours.0, status, "{path} with {header} and {body}");
    }
}
