//! A peer restarts at another address. Packets to its old address get lost, as they do after the end of a pod.

use tokio::net::{TcpSocket, TcpStream};

use super::*;

const MEMBERS: [(u64, &str); 2] = [(1, "a"), (2, "b")];

/// Starts node "a". None of its attempts ends by a timeout.
async fn start_patient(addresses: &Addresses) -> TestPeer {
    let hour = Duration::from_hours(1);
    let patient = TransportSettings { connect_timeout: hour, keepalive_interval: hour, ..settings() };
    start_under(addresses, "a", 1, member_of(X), patient).await
}

/// A port that never answers, and its address.
async fn silent_port() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

async fn next_attempt(listener: &TcpListener) -> TcpStream {
    let accepted = tokio::time::timeout(Duration::from_mins(1), listener.accept()).await;
    accepted.expect("the node dials this address").unwrap().0
}

#[tokio::test]
async fn a_peer_that_makes_contact_is_not_waited_for_at_its_old_address() {
    let (addresses, (old, old_address)) = (Addresses::default(), silent_port().await);
    let a = start_patient(&addresses).await;
    addresses.0.lock().insert("b".into(), old_address);
    let mut at_a = a.run(X, &MEMBERS);
    let _attempt = next_attempt(&old).await;
    let b = start(&addresses, "b", 2, member_of(X)).await;
    let mut at_b = b.run(X, &MEMBERS);
    at_b.send(1, 7).await;
    assert_eq!(at_a.receive().await, (2, message(7)));
    at_a.send(2, 8).await;
    assert_eq!(at_b.receive().await, (1, message(8)));
}

#[tokio::test]
async fn a_new_address_ends_the_attempt_at_the_old_one() {
    let (addresses, (old, old_address)) = (Addresses::default(), silent_port().await);
    let a = start_patient(&addresses).await;
    addresses.0.lock().insert("b".into(), old_address.clone());
    let _at_a = a.run(X, &MEMBERS);
    let _attempt = next_attempt(&old).await;
    let (new, new_address) = silent_port().await;
    addresses.0.lock().insert("b".into(), format!("{new_address},{old_address}"));
    next_attempt(&new).await;
}

#[tokio::test]
async fn after_a_contact_the_likeliest_address_comes_first_again() {
    let (addresses, (old, old_address)) = (Addresses::default(), silent_port().await);
    let a = start_patient(&addresses).await;
    // The new pod has its address, but refuses connections until its process listens.
    let new = TcpSocket::new_v4().unwrap();
    new.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    addresses.0.lock().insert("b".into(), format!("{},{old_address}", new.local_addr().unwrap()));
    let at_a = a.run(X, &MEMBERS);
    let _attempt = next_attempt(&old).await;
    let new = new.listen(1).unwrap();
    let _contact = at_a.peers.contact(NodeId(2), "b");
    next_attempt(&new).await;
}
