//! Renewals in memory, on real members. The simulator has their faults.

use serde_json::Value;

use crate::harness::{Cluster, until};

const TTL_SECONDS: u64 = 3_600;

fn remaining_seconds(cluster: &Cluster, at: usize, lease: &str) -> u64 {
    let (status, text) = cluster.nodes[at].fetch(&format!("/v1/leases/{lease}"));
    assert_eq!(status, 200, "{text}");
    serde_json::from_str::<Value>(&text).unwrap()["remaining_seconds"].as_u64().unwrap()
}

#[test]
fn a_renewal_writes_no_entry_and_every_member_and_the_next_leader_know_of_it() {
    let cluster = Cluster::start(3);
    cluster.insist(&["lease", "grant", &TTL_SECONDS.to_string()], &[]);
    let listed: Value = serde_json::from_str(&cluster.nodes[0].fetch("/v1/leases").1).unwrap();
    let lease = listed["leases"][0]["lease"].as_str().unwrap();
    for renewer in 0..3 {
        until("the lease has aged", || {
            (remaining_seconds(&cluster, renewer, lease) < TTL_SECONDS - 2).then_some(())
        });
        let began = std::time::Instant::now();
        cluster.insist(
            &["lease", "keep-alive", lease, "--once", "--endpoints", &cluster.addresses()[renewer]],
            &[],
        );
        let check_all = || {
            for at in 0..3 {
                let left = remaining_seconds(&cluster, at, lease);
                assert!(
                    left + began.elapsed().as_secs() + 1 >= TTL_SECONDS,
                    "{left} s at {at}, renewed at {renewer}"
                );
            }
        };
        check_all();
        cluster.insist(&["transfer-leader"], &[]);
        check_all();
    }
    let log = cluster.nodes[0].fetch("/v1/log").1;
    assert!(log.contains("lease_grant") && !log.contains("lease_renew"), "{log}");
}
