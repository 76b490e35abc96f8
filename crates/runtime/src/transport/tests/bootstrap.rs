//! Nodes form a cluster although some restart, lose their data or are strangers.

use super::*;
use crate::driver::Departure;

#[tokio::test]
async fn a_restarted_founder_continues_with_the_same_ids_and_reaches_the_rest() {
    let addresses = Addresses::default();
    let configuration = founders(&[(1, "a"), (2, "b"), (3, "c")]);
    let intent = Intent { cluster_id: X, configuration: configuration.clone() };
    // It had told b before it crashed; c has heard nothing.
    let a = Arc::new(Disk { standing: Mutex::new(Standing::Intent(intent)), fails: false });
    let a = start(&addresses, "a", 1, a).await;
    let _b = start(&addresses, "b", 2, member_of(X)).await;
    let c = start(&addresses, "c", 3, Arc::default()).await;
    let c_forms = c.bootstrap();
    let formed = a.bootstrap().await.unwrap().unwrap();
    assert_eq!(formed, Formed { cluster_id: X, configuration: Some(configuration) });
    let traffic = a.run(X, &[(1, "a"), (2, "b"), (3, "c")]);
    let reached = c_forms.await.unwrap().unwrap();
    assert_eq!(reached.cluster_id, X);
    let mut c_hears = c.run(X, &[]);
    traffic.send(3, 1).await;
    assert_eq!(c_hears.receive().await, (1, message(1)));
}

#[tokio::test]
async fn a_founder_that_told_nobody_drops_an_intent_with_a_lost_directory() {
    let addresses = Addresses::default();
    let intent = Intent { cluster_id: X, configuration: founders(&[(1, "a"), (9, "b"), (3, "c")]) };
    let a = Arc::new(Disk { standing: Mutex::new(Standing::Intent(intent)), fails: false });
    let a = start(&addresses, "a", 1, a).await;
    let b = start(&addresses, "b", 2, Arc::default()).await;
    let c = start(&addresses, "c", 3, Arc::default()).await;
    let tasks = [a.bootstrap(), b.bootstrap(), c.bootstrap()];
    for task in tasks {
        let formed = task.await.unwrap().unwrap();
        assert_ne!(formed.cluster_id, X);
        assert_eq!(formed.configuration, Some(founders(&[(1, "a"), (2, "b"), (3, "c")])));
    }
}

#[tokio::test]
async fn an_emptied_member_stays_out_and_says_why() {
    let addresses = Addresses::default();
    let members = [(1, "a"), (2, "b"), (3, "c")];
    let a = start(&addresses, "a", 1, member_of(X)).await;
    let c = start(&addresses, "c", 3, member_of(X)).await;
    let mut a_traffic = a.run(X, &members);
    let c_traffic = c.run(X, &members);
    // b was node 2.
    let b = start(&addresses, "b", 22, Arc::default()).await;
    let forming = b.bootstrap();
    b.wait_for_reason("has no member with this node's id 0000000000000016").await;
    c_traffic.send(1, 1).await;
    assert_eq!(a_traffic.receive().await.0, 3);
    assert!(a_traffic.peers.send(NodeId(2), message(1), Departure::Now).is_err());
    assert!(!forming.is_finished());
    assert_eq!(*b.disk.standing.lock(), Standing::Empty);
    forming.abort();
}

#[tokio::test]
async fn a_node_waits_for_the_others_by_name() {
    let addresses = Addresses::default();
    let a = start(&addresses, "a", 1, Arc::default()).await;
    let forming = a.bootstrap();
    a.wait_for_reason("waiting for b, c to respond").await;
    let _b = start(&addresses, "b", 2, Arc::default()).await;
    a.wait_for_reason("waiting for c to respond").await;
    // A wrong address.
    let b_port = addresses.0.lock()["b"].clone();
    addresses.0.lock().insert("c".into(), b_port);
    a.wait_for_reason("the address of c, is served by b").await;
    forming.abort();
}

#[tokio::test]
async fn a_failed_store_ends_the_bootstrap() {
    let addresses = Addresses::default();
    let disk = Arc::new(Disk { fails: true, ..Disk::default() });
    let a = start(&addresses, "a", 1, disk).await;
    let _b = start(&addresses, "b", 2, Arc::default()).await;
    let _c = start(&addresses, "c", 3, Arc::default()).await;
    let error = a.bootstrap().await.unwrap().unwrap_err();
    assert_eq!(error.to_string(), "cannot persist the cluster identity: disk full");
}

#[tokio::test]
async fn founding_is_refused_to_strangers() {
    let addresses = Addresses::default();
    let b = start(&addresses, "b", 2, Arc::default()).await;
    // It forms this cluster, so that only what is wrong in a request is wrong.
    let intent = Intent { cluster_id: X, configuration: founders(&[(1, "a"), (2, "b")]) };
    let a = Disk { standing: Mutex::new(Standing::Intent(intent)), fails: false };
    let _a = start(&addresses, "a", 1, Arc::new(a)).await;
    let mut client = stranger(&b).await;
    let mut check = async |to, nonce, configuration: Configuration, text: &str| {
        let route = Some(proto::Route::new(X, NodeId(1), NodeId(to)));
        let request = proto::FormRequest { route, nonce, configuration: configuration.encode() };
        let status = client.form(request).await.unwrap_err();
        assert!(status.message().contains(text), "{status}");
    };
    let both = founders(&[(1, "a"), (2, "b")]);
    check(5, 1, both.clone(), "its data directory was wiped").await;
    check(2, 1, both, "the nonce is stale").await;
    check(2, 0, founders(&[(1, "a"), (2, "b")]), "the nonce is stale").await;
    check(2, 1, founders(&[(2, "b")]), "the founder is not a voter").await;
    assert_eq!(*b.disk.standing.lock(), Standing::Empty);
}
