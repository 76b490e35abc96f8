//! Changes of members by etcd's calls. `tests/etcd/clients/run Members` compares them with a real etcd.

use kuberaft_node::etcd::etcdserverpb::cluster_client::ClusterClient;
use kuberaft_node::etcd::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, MemberUpdateRequest};

use crate::harness::{Cluster, runtime};

#[test]
fn a_node_takes_the_id_that_was_reserved_for_its_address() {
    let mut cluster = Cluster::start_with(2, &["--admit=names", super::STEADY]);
    let follower = cluster.nodes[cluster.other(cluster.leader())].client.address();
    let later = cluster.prepare_later(&[0, 1], &["--join=auto", super::STEADY]);
    let peer_ur_ls = vec![format!("http://{}", cluster.nodes[later].peer.address())];
    let id = runtime().block_on(async {
        let mut client = ClusterClient::connect(format!("http://{follower}")).await.unwrap();
        let add = || MemberAddRequest { peer_ur_ls: vec!["http://127.0.0.1:1".into()], is_learner: false };
        let id = client.member_add(add()).await.unwrap().into_inner().member.unwrap().id;
        let again = client.member_add(add()).await.unwrap_err();
        assert_eq!(again.message(), "etcdserver: Peer URLs already exists");
        assert_eq!(
            client.member_remove(MemberRemoveRequest { id }).await.unwrap().get_ref().members.len(),
            2
        );

        let id = client.member_add(add()).await.unwrap().into_inner().member.unwrap().id;
        client.member_update(MemberUpdateRequest { id, peer_ur_ls }).await.unwrap();
        id
    });
    cluster.nodes[later].start();
    cluster.settled(&["1", "2", "3"]);
    let node = &mut cluster.nodes[later];
    node.restart();
    node.ready();
    assert_eq!(node.status().unwrap().node_id.unwrap().0, id);
}
