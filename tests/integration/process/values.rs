//! Large values on the disk of a real node.

use std::fs::{self, File};
use std::path::Path;

use flate2::read::GzDecoder;
use kuberaft::client::Consistency;

use crate::harness::{Cluster, Node};

/// Gives a node the directory of format 6 that `tests/fixtures/record-values` made.
pub(super) fn unpack(node: &Node) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1.0/values.tar.gz");
    tar::Archive::new(GzDecoder::new(File::open(fixture).unwrap())).unpack(node.data()).unwrap();
}

#[test]
fn the_recorded_directory_of_format_6_has_its_values_and_a_flipped_bit_in_them_stops_the_start() {
    let mut cluster = Cluster::prepare(1, &[]);
    unpack(&cluster.nodes[0]);
    cluster.start_all();
    let node = &mut cluster.nodes[0];
    for bytes in [10, 511, 512, 4096, 100_000] {
        let key = bytes.to_string();
        let found = node.get(&key, Consistency::Linearizable).unwrap().unwrap();
        assert!(found.value == "0".repeat(bytes - key.len()) + &key, "{key}");
    }
    node.kill_and_empty();

    // That start has converted the directory.
    unpack(node);
    let path = node.data().join("data/state-1/values");
    let mut values = fs::read(&path).unwrap();
    assert_eq!(values.len(), 512 + 4096 + 100_000);
    values[600] ^= 1;
    fs::write(&path, values).unwrap();
    node.start();
    assert_eq!(node.ended().code(), Some(3));
    assert!(node.log().contains("a bad checksum in the value of revision 5"), "{}", node.log());
}
