//! Certificates that etcd accepts, made by OpenSSL. Each either works, or ends the start with its cause.

use std::path::Path;
use std::process::Command;

use crate::harness::{Cluster, Folder, run, said, skip};

const NAMES: &str = "-addext subjectAltName=IP:127.0.0.1";

/// Returns `None`, and skips the test, without OpenSSL.
fn openssl(folder: &Path, line: &str) -> Option<()> {
    let Ok(output) = Command::new("openssl").args(line.split_whitespace()).current_dir(folder).output()
    else {
        skip("needs openssl");
        return None;
    };
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Some(())
}

/// Makes `ca.crt` on a curve, and `node.crt` with further `options`.
fn issue(curve: &str, options: &str) -> Option<Folder> {
    let folder = Folder::new();
    let request = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve";
    openssl(folder.path(), &format!("{request}:{curve} -subj /CN=ca -keyout ca.key -out ca.crt"))?;
    let leaf = "-subj /CN=node -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -keyout node.key -out node.crt";
    openssl(folder.path(), &format!("{request}:P-256 {leaf} {options}"))?;
    Some(folder)
}

/// Two nodes that use the certificate at both ports, and demand it of clients.
fn prepare(files: &Path, ca: &Path) -> Cluster {
    let [cert, key] = ["node.crt", "node.key"].map(|file| files.join(file).display().to_string());
    let flags = format!(
        "--peer-tls-cert={cert} --peer-tls-key={key} --peer-tls-ca={0} --client-tls-cert={cert} --client-tls-key={key} \
         --client-tls-client-ca={0}",
        ca.join("ca.crt").display()
    );
    Cluster::prepare(2, &flags.split_whitespace().collect::<Vec<_>>())
}

#[test]
fn sha512_p521_any_usage_and_a_pinned_leaf_work_for_peers_and_clients() {
    for (curve, options, trusted) in [
        ("P-256", "-sha512 -addext extendedKeyUsage=anyExtendedKeyUsage", "ca.crt"),
        ("P-521", "-sha256", "ca.crt"),
        ("P-256", "", "node.crt"),
    ] {
        let Some(files) = issue(curve, &format!("{NAMES} {options}")) else { return };
        std::fs::write(files.path().join("ca.crt"), std::fs::read(files.path().join(trusted)).unwrap())
            .unwrap();
        let mut cluster = prepare(files.path(), files.path());
        cluster.nodes.iter_mut().for_each(crate::harness::Node::start);
        let line = format!(
            "put k v --endpoints={} --tls-ca=ca.crt --tls-cert=node.crt --tls-key=node.key --timeout=60s",
            cluster.addresses()[0]
        );
        let (code, told) = said(&run(files.path(), &line.split_whitespace().collect::<Vec<_>>()));
        assert_eq!(code, Some(0), "{curve} {options}: {told}");
    }
}

#[test]
fn a_certificate_that_the_peers_would_refuse_ends_the_start() {
    let Some(foreign) = issue("P-256", NAMES) else { return };
    for (options, has_own_ca, cause) in [
        (&*format!("{NAMES} -sha1"), true, "algorithm that is not supported"),
        (&format!("{NAMES} -addext certificatePolicies=critical,1.2.3"), true, "critical extension"),
        ("-addext subjectAltName=DNS:elsewhere", true, "not 127.0.0.1"),
        (NAMES, false, "does not lead to a CA"),
    ] {
        let files = issue("P-256", options).unwrap();
        let mut cluster = prepare(files.path(), if has_own_ca { &files } else { &foreign }.path());
        let node = &mut cluster.nodes[0];
        node.start();
        assert_eq!(node.ended().code(), Some(1), "{options}");
        assert!(node.log().contains(cause) && node.log().contains("node.crt"), "{options}: {}", node.log());
    }
}
