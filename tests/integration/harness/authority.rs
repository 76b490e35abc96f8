//! Certificates for nodes and clients.

use std::fs;
use std::path::PathBuf;

use kuberaft_client::tls::{Connector, ConnectorSettings, IdentitySettings};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};

use super::{Cluster, Folder};

/// An authority, and a folder for what it signs.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    folder: Folder,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let folder = Folder::new();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // No two of one name.
        params.distinguished_name.push(DnType::CommonName, folder.path().display().to_string());
        fs::write(folder.path().join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
        Self { issuer: Issuer::new(params, key), folder }
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    /// A certificate for this machine, until 1 January of a year, in `<file>.crt` and `<file>.key`.
    pub(crate) fn sign(&self, file: &str, until_year: i32) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["127.0.0.1".to_owned(), "localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, file);
        params.not_after = date_time_ymd(until_year, 1, 1);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let cert = params.signed_by(&key, &self.issuer).unwrap();
        // As a mounted secret changes: each file is there, old or new.
        for (ending, text) in [("crt", cert.pem()), ("key", key.serialize_pem())] {
            let (part, path) = (self.path(&format!("{file}.part")), self.path(&format!("{file}.{ending}")));
            fs::write(&part, text).unwrap();
            fs::rename(part, path).unwrap();
        }
    }

    /// The flags of `serve` for both ports, with client certificates demanded or not.
    pub(crate) fn flags(&self, wants_client_certificates: bool) -> Vec<String> {
        let flag = |name: &str, file: &str| format!("--{name}={}", self.path(file).display());
        let mut flags = vec![
            flag("peer-tls-cert", "node.crt"),
            flag("peer-tls-key", "node.key"),
            flag("peer-tls-ca", "ca.crt"),
            flag("client-tls-cert", "node.crt"),
            flag("client-tls-key", "node.key"),
        ];
        if wants_client_certificates {
            flags.push(flag("client-tls-client-ca", "ca.crt"));
        }
        flags
    }

    pub(crate) fn connector(&self, identity: Option<&str>) -> Connector {
        let identity = identity.map(|file| IdentitySettings {
            cert: self.path(&format!("{file}.crt")),
            key: self.path(&format!("{file}.key")),
        });
        let ca = Some(self.path("ca.crt"));
        Connector::new(&ConnectorSettings { ca, identity, ..ConnectorSettings::default() }).unwrap()
    }

    /// An authority, and a cluster whose nodes have its certificates. `more`: further flags of each.
    pub(crate) fn start(size: usize, wants_client_certificates: bool, more: &[&str]) -> (Self, Cluster) {
        let authority = Self::new();
        authority.sign("node", 2100);
        let flags = authority.flags(wants_client_certificates);
        let flags: Vec<&str> = flags.iter().map(String::as_str).chain(more.iter().copied()).collect();
        let mut cluster = Cluster::prepare(size, &flags);
        for node in &mut cluster.nodes {
            node.tls = Some(authority.connector(wants_client_certificates.then_some("node")));
        }
        cluster.start_all();
        (authority, cluster)
    }
}
