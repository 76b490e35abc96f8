//! The client against a server of the HTTP library.

use std::convert::Infallible;
use std::fs;

use http_body_util::{BodyExt, Full};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{HeaderMap, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kuberaft_client::tls::{ConnectorSettings, IdentitySettings};
use kuberaft_platform::metrics::Metrics;
use kuberaft_platform::tls::{Acceptor, ClientPortSettings, Port, PortSettings};
use kuberaft_types::Address;
use rcgen::generate_simple_self_signed;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::LocalSet;

use super::*;
use crate::grpc::GrpcStream;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A certificate for loopback that vouches for itself, and its key.
fn identity(folder: &TempDir, name: &str) -> IdentitySettings {
    let made = generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let path = |ending: &str| folder.path().join(format!("{name}.{ending}"));
    fs::write(path("crt"), made.cert.pem()).unwrap();
    fs::write(path("key"), made.signing_key.serialize_pem()).unwrap();
    IdentitySettings { cert: path("crt"), key: path("key") }
}

/// A server that echoes each request, two at a time, to a client with this certificate. The path is the gRPC status.
async fn serve(identity: &IdentitySettings, client: &IdentitySettings) -> Address {
    let metrics = Metrics::new();
    let settings = ClientPortSettings { identity: identity.clone(), client_ca: Some(client.cert.clone()) };
    let acceptor =
        Acceptor::new(Arc::new(Port::client(settings, PortSettings::default(), &metrics).unwrap()), &metrics);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    tokio::spawn(async move {
        loop {
            let (tcp, from) = listener.accept().await.unwrap();
            let Some(wire) = acceptor.accept(tcp, from).await else { continue };
            let answer = service_fn(async |request: hyper::Request<hyper::body::Incoming>| {
                let status = HeaderMap::from_iter([(
                    "grpc-status".parse().unwrap(),
                    request.uri().path()[1..].parse().unwrap(),
                )]);
                let message = Full::new(request.collect().await.unwrap().to_bytes());
                let body = message.with_trailers(async move { Some(Ok(status)) });
                Ok::<_, Infallible>(
                    Response::builder().header("content-type", "application/grpc").body(body).unwrap(),
                )
            });
            let mut server = http2::Builder::new(TokioExecutor::new());
            server.max_concurrent_streams(2);
            let connection = server.serve_connection(TokioIo::new(wire), answer);
            tokio::spawn(async move { drop(connection.await) });
        }
    });
    address
}

async fn echo(link: &Http2Link, status: &str, message: &Bytes) -> Result<Bytes, CallError> {
    GrpcStream::unary(link, &link.head("POST", status), message).await
}

async fn check_calls(link: &Http2Link) {
    // More calls than the server takes at a time, and more bytes than any window has.
    let messages = [0, 100, 70_000, 9 << 20].map(|bytes| Bytes::from(vec![7; bytes]));
    let echoes = futures_util::future::try_join_all(messages.iter().map(|message| echo(link, "/0", message)));
    assert!(echoes.await.unwrap() == messages);
    // The second answer refers to the compression table.
    for _ in 0..2 {
        assert_eq!(echo(link, "/4", &messages[1]).await.unwrap_err().code, "deadline_exceeded");
    }
    link.connection.lock().await.change(|session| session.close(0, &"ended"));
    assert_eq!(echo(link, "/0", &messages[1]).await.unwrap(), messages[1], "the link dials again");
}

#[tokio::test]
async fn a_server_under_tls_answers_known_clients_and_others_hear_why_not() {
    let tasks = LocalSet::new();
    let folder = TempDir::new().unwrap();
    let [server, client] = ["server", "client"].map(|name| identity(&folder, name));
    let address = serve(&server, &client).await;
    let connector = |ca: &IdentitySettings, shown: Option<&IdentitySettings>| {
        let (ca, identity) = (Some(ca.cert.clone()), shown.cloned());
        Connector::new(&ConnectorSettings { ca, identity, ..ConnectorSettings::default() }).unwrap()
    };
    let open = async |is_tls, tls: Connector| {
        let endpoints = [Endpoint { address: address.clone(), is_tls }];
        tasks.run_until(Http2Link::connect(&endpoints, (Some(&tls), None), Dialect::Grpc, 2, TIMEOUT)).await
    };
    let links = open(true, connector(&server, Some(&client))).await.unwrap();
    tasks.run_until(check_calls(&links[1])).await;

    let check = |refused: Result<_, String>, part: &str| {
        let message = refused.map(|_| ()).unwrap_err();
        assert!(message.contains(part), "{message}");
    };
    check(open(true, connector(&server, None)).await, "pass --tls-cert and --tls-key");
    check(open(true, connector(&client, Some(&client))).await, "with --tls-ca");
    check(open(false, connector(&server, Some(&client))).await, "if it uses TLS, use https://");
}
