//! Slow clients: they are served while they make progress, and not without end.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::*;

/// Long enough for a request to be sent on a busy machine.
fn idle() -> HttpSettings {
    HttpSettings { idle_timeout: Duration::from_secs(1), ..HttpSettings::default() }
}

/// Waits until the server has closed so many idle connections, each opened after the one before.
async fn idle_times(server: &TestServer, times: usize) {
    for _ in 0..times {
        let mut stream = TcpStream::connect(server.addr).await.unwrap();
        let _ = stream.read_to_end(&mut Vec::new()).await;
    }
}

#[tokio::test]
async fn a_stream_of_events_outlives_the_idle_timeout() {
    let server = TestServer::start_with(idle()).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(b"GET /v1/events HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    idle_times(&server, 3).await;
    let lost = kuberaft_runtime::driver::Observation::PeerLost { peer: NodeId(3) };
    server.replica.publish(&lost);
    let mut text = String::new();
    while !text.contains("event: peer_lost") {
        let mut buffer = [0; 1024];
        let read = stream.read(&mut buffer).await.unwrap();
        assert!(read > 0, "the stream was cut after {text:?}");
        text.push_str(std::str::from_utf8(&buffer[..read]).unwrap());
    }
}

/// Puts as much into the store as no socket takes at once.
async fn fill(server: &TestServer) {
    for number in 0..16 {
        let put = server.call("PUT", &format!("/v1/kv/{number}"), &[], &vec![number; 1 << 20]).await;
        assert_eq!(put.status, 200);
    }
}

async fn ask_for_snapshot(server: &TestServer) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    let mut stream = socket.connect(server.addr).await.unwrap();
    stream.write_all(b"GET /v1/snapshot HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
    stream
}

#[tokio::test]
async fn a_backup_over_a_slow_link_arrives_whole() {
    // With a small buffer the system takes a little as soon as the client has taken a little.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_send_buffer_size(64 << 10).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let server = TestServer::start_on(socket.listen(64).unwrap(), idle(), PortAccess::CLIENTS);
    server.service.start_on(&server.replica);
    fill(&server).await;
    let mut stream = ask_for_snapshot(&server).await;
    let mut idle = Box::pin(idle_times(&server, 3));
    let mut file = Vec::new();
    // A piece now and then, until the server has closed three idle connections.
    loop {
        tokio::select! {
            () = &mut idle => break,
            () = tokio::time::sleep(Duration::from_millis(20)) => {
                let mut piece = [0; 16 << 10];
                let read = stream.read(&mut piece).await.unwrap();
                assert!(read > 0, "cut after {} bytes", file.len());
                file.extend_from_slice(&piece[..read]);
            }
        }
    }
    stream.read_to_end(&mut file).await.unwrap();
    assert!(file.ends_with(b"\r\n0\r\n\r\n"), "the last chunk is there");
    assert!(file.len() > 16 << 20);
}

#[tokio::test]
async fn a_client_may_pause_a_backup_or_an_export_for_longer_than_the_idle_timeout() {
    let server = TestServer::start_with(idle()).await;
    fill(&server).await;
    let backup = ask_for_snapshot(&server).await;
    let mut export = TcpStream::connect(server.addr).await.unwrap();
    let ask = "GET /v1/kv HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAccept: application/x-ndjson\r\n\r\n";
    export.write_all(ask.as_bytes()).await.unwrap();
    idle_times(&server, 3).await;
    for mut stream in [backup, export] {
        assert!(read_reply(&mut stream).await.body.ends_with(b"\r\n0\r\n\r\n"), "the last chunk is there");
    }
}

#[tokio::test]
async fn a_paused_backup_ends_when_another_client_needs_its_slot() {
    let settings =
        ServiceSettings { snapshot_pace_time: Duration::from_millis(20), ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    fill(&server).await;
    let mut paused = [ask_for_snapshot(&server).await, ask_for_snapshot(&server).await];
    for stream in &paused {
        stream.peek(&mut [0]).await.unwrap();
    }
    eventually("a third client has a slot", async || server.get("/v1/snapshot").await.status == 200).await;
    let mut complete = 0;
    for stream in &mut paused {
        complete += usize::from(read_reply(stream).await.body.ends_with(b"\r\n0\r\n\r\n"));
    }
    assert_eq!(complete, 1);
}

#[tokio::test]
async fn a_client_that_takes_nothing_loses_its_connection_in_the_end() {
    let server = TestServer::start().await;
    fill(&server).await;
    // A second port, so that the short timeout cannot end a put.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    stream.write_all(b"GET /v1/snapshot HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    let settings = HttpSettings { idle_timeout: Duration::from_millis(50), ..HttpSettings::default() };
    let (access, service) = (PortAccess::CLIENTS, Arc::clone(&server.service));
    let listener = kuberaft_runtime::PortListener::Tcp(listener);
    let (connections, never) =
        (crate::api::http::ConnectionSettings::default(), Box::pin(std::future::pending()));
    tokio::spawn(crate::api::connection::serve_port(listener, access, service, settings, connections, never));
    stream.peek(&mut [0]).await.unwrap();
    eventually("its slot is free again", async || !server.service.maintenance.state.snapshots.is_in_use())
        .await;
}

#[tokio::test]
async fn a_slow_body_is_waited_for_while_it_makes_progress() {
    let settings = ServiceSettings { request_timeout: Duration::from_secs(1), ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    let started = std::time::Instant::now();
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let head = "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 1048576\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    for _ in 0..16 {
        stream.write_all(&vec![7; 64 << 10]).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(read_reply(&mut stream).await.status, 200);
    assert!(started.elapsed() > Duration::from_secs(1), "it took longer than a request may without a body");
    // Without progress it ends.
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&[7; 1000]).await.unwrap();
    assert_eq!(read_reply(&mut stream).await.code(504), "timeout");
    assert_eq!(server.replica.proposals.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn shutdown_lets_a_backup_end_that_makes_progress() {
    let server = TestServer::start_with(idle()).await;
    fill(&server).await;
    let mut stream = ask_for_snapshot(&server).await;
    let mut file = vec![0; 1 << 20];
    stream.read_exact(&mut file).await.unwrap();
    server.stop.send(()).unwrap();
    stream.read_to_end(&mut file).await.unwrap();
    assert!(file.ends_with(b"\r\n0\r\n\r\n"), "the last chunk is there");
    assert_eq!(server.served.await.unwrap(), 0, "no connection had to be cut");
}
