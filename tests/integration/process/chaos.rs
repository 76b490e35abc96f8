//! `kuberaft chaos watch`: rounds marked over HTTP while a leader is killed, and a server that forgets.

use kuberaft_client::client::Consistency;
use serde_json::Value;

use crate::harness::{Cluster, Forgetful, Watch, report, until};

#[test]
fn a_watched_round_in_which_the_leader_is_killed_has_a_gap_and_nothing_lost() {
    let mut cluster = Cluster::start(3);
    let endpoints: Vec<_> =
        cluster.nodes.iter().map(|node| format!("{}={}", node.name, node.client.address())).collect();
    let mut watch = Watch::start(&endpoints.join(","), &["--service", &cluster.addresses()[0]]);
    let grows = |cluster: &Cluster, leader: usize| {
        let revision = || cluster.nodes[leader].status().map(|status| status.revision.0);
        let begin = until("the leader tells its revision", revision);
        until("a hundred writes are applied", || revision().filter(|now| *now > begin + 100));
    };
    let leader = cluster.leader();
    grows(&cluster, leader);
    assert_eq!(watch.ask("POST", "/rounds/kill").1["round"], "start");
    grows(&cluster, leader);
    cluster.nodes[leader].kill();
    let next = cluster.leader();
    grows(&cluster, next);
    let (status, round) = watch.ask("POST", "/rounds");
    assert_eq!((status, &round["round"]), (200, &Value::from("kill")), "{round}");
    assert_eq!((&round["linearizable"], &round["lost_writes"]), (&true.into(), &0.into()), "{round}");
    assert!(round["acknowledged_writes"].as_u64().unwrap() > 100, "{round}");
    let gaps =
        ["longest_write_gap_ms", "longest_write_gap_by_service_ms"].map(|name| round[name].as_f64().unwrap());
    report(format!(
        "longest write gap when the leader was killed: {} ms, at one address {} ms",
        gaps[0], gaps[1]
    ));
    assert!(gaps.iter().all(|gap| *gap > 0.0), "{round}");
    assert_eq!(watch.ask("POST", "/rounds").0, 204, "no round runs");
    assert_eq!(watch.ask("GET", "/rounds").1.as_array().map(Vec::len), Some(2));
    assert_eq!(watch.ask("DELETE", "/rounds/kill").0, 405);

    watch.terminate();
    let ended = watch.ended();
    let told = watch.told("out");
    assert!(ended.success(), "{ended}: {told}");
    assert!(told.contains("\nkill ") && told.contains("linearizable, nothing lost"), "{told}");
    for key in ["chaos/t/first", "chaos/t/1/p0/0", "chaos/t/1/p1/0", "chaos/t/1/r0/0"] {
        let found = cluster.nodes[next].get(key, Consistency::Linearizable).unwrap();
        assert!(found.is_none(), "{key} was left behind");
    }
}

#[test]
fn a_server_that_forgets_one_acknowledged_write_is_found_out() {
    let forgetful = Forgetful::start("chaos/t/0/p0/3");
    let mut watch = Watch::start(&format!("liar={}", forgetful.address), &["--patience=10s"]);
    until("the write and a later one were acknowledged", || forgetful.holds("chaos/t/0/p0/4").then_some(()));
    let (_, round) = watch.ask("POST", "/rounds/next");
    assert_eq!((&round["lost_writes"], &round["linearizable"]), (&1.into(), &true.into()), "{round}");
    assert_eq!(round["lost_keys"], serde_json::json!(["chaos/t/0/p0/3"]));
    let (status, last) = watch.ask("POST", "/finish");
    assert_eq!((status, &last["clean"], &last["lost_writes"]), (200, &false.into(), &1.into()), "{last}");
    assert_eq!(watch.ended().code(), Some(1));
    let told = watch.told("err");
    assert!(
        told.contains("error: ")
            && told.contains("1 acknowledged writes are lost, for example chaos/t/0/p0/3")
    );
    assert!(watch.told("out").contains("FAILED"));
}
