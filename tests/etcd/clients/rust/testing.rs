//! Replaces the file of this name in the tests of `etcd-client`, which expects a server at localhost:2379 without TLS.
#![allow(dead_code)]

use std::{env, fs};

use etcd_client::{Certificate, Client, ConnectOptions, Error, Identity, TlsOptions};

pub type Result<T> = std::result::Result<T, Error>;

pub fn endpoint() -> String {
    env::var("ENDPOINT").unwrap()
}

/// Without the scheme.
pub fn address() -> String {
    endpoint().split_once("://").unwrap().1.to_owned()
}

pub async fn get_client() -> Result<Client> {
    connect(ConnectOptions::new().with_require_leader(true)).await
}

pub async fn get_auth_client(options: Option<ConnectOptions>) -> Result<Client> {
    connect(options.unwrap_or_default().with_user("root", "rootpwd")).await
}

async fn connect(mut options: ConnectOptions) -> Result<Client> {
    let folder = env::var("CERTIFICATES").unwrap();
    if !folder.is_empty() {
        let read = |name| fs::read(format!("{folder}/{name}"));
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read("ca.crt")?));
        options = options.with_tls(tls.identity(Identity::from_pem(read("client.crt")?, read("client.key")?)));
    }
    Client::connect([endpoint()], Some(options)).await
}
