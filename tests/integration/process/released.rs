//! This version reads the data directory and the backup of each released version. `tests/fixtures/record` makes them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use kuberaft::client::Consistency;

use crate::harness::{Cluster, succeed};

fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")).unwrap();
    let releases: Vec<_> = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty());
    releases
}

fn start_and_check(cluster: &mut Cluster) {
    cluster.start_all();
    let node = &cluster.nodes[0];
    for (path, value) in
        [("kept", "third"), ("kept?revision=3", "second"), ("leased", "alive"), ("late", "in-the-log")]
    {
        assert_eq!(node.fetch(&format!("/v1/kv/{path}")), (200, value.to_owned()));
    }
    assert_eq!(node.fetch("/v1/kv/kept?revision=2").0, 410, "it is compacted");
    assert!(node.get("deleted", Consistency::Linearizable).unwrap().is_none());
    assert!(node.fetch("/v1/leases").1.contains("86400"));
    node.put("new", "value").unwrap();
}

#[test]
fn a_node_starts_on_the_directory_of_each_release() {
    for release in releases() {
        let mut cluster = Cluster::prepare(1, &[]);
        let archive = GzDecoder::new(File::open(release.join("data.tar.gz")).unwrap());
        tar::Archive::new(archive).unpack(cluster.nodes[0].data()).unwrap();
        start_and_check(&mut cluster);
    }
}

#[test]
fn the_backup_of_each_release_is_restored() {
    for release in releases() {
        let mut cluster = Cluster::prepare(1, &[]);
        let paths = [release.join("backup"), cluster.nodes[0].data()];
        let [backup, data] = paths.each_ref().map(|path| path.to_str().unwrap());
        succeed(
            cluster.directory.path(),
            &["snapshot", "restore", backup, "--name", "1", "--data-dir", data],
        );
        start_and_check(&mut cluster);
    }
}
