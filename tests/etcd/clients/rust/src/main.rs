//! Makes a call with the crate `etcd-client` for each line of its input, and prints a line with the answer.
//!
//! The arguments are a folder with certificates, which is empty without TLS, and the URLs of the nodes.

use std::time::Duration;
use std::{env, fs, io};

use etcd_client::{
    Certificate, Client, Compare, CompareOp, ConnectOptions, Identity, LockOptions, PutOptions,
    ResponseHeader, TlsOptions, Txn, TxnOp, WatchOptions,
};
use tokio::time::{sleep, timeout};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (folder, urls) = arguments.split_first().ok_or("usage: rust-client CERTIFICATES URL...")?;
    let mut options = ConnectOptions::new();
    if !folder.is_empty() {
        let read = |name| fs::read(format!("{folder}/{name}"));
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read("ca.crt")?));
        options =
            options.with_tls(tls.identity(Identity::from_pem(read("client.crt")?, read("client.key")?)));
    }
    let mut client = Client::connect(urls, Some(options)).await?;
    for line in io::stdin().lines() {
        let line = line?;
        if line == "watch" {
            watch(&mut client).await;
        }
        let answer = timeout(Duration::from_secs(3), call(&mut client, &line)).await;
        match answer.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(answer) => println!("ok {answer}"),
            Err(error) => println!("error {:?}", error.to_string()),
        }
    }
    Ok(())
}

async fn call(client: &mut Client, line: &str) -> Result<String> {
    let revision = |header: Option<&ResponseHeader>| header.map_or(0, ResponseHeader::revision).to_string();
    Ok(match line.split(' ').collect::<Vec<_>>()[..] {
        ["get", key] => {
            client.get(key, None).await?.kvs().first().map_or(Ok(""), |kv| kv.value_str())?.into()
        }
        ["put", key, value, lease] => revision(
            client.put(key, value, Some(PutOptions::new().with_lease(lease.parse()?))).await?.header(),
        ),
        ["swap", key, expected, value] => {
            let txn = Txn::new().when([Compare::value(key, CompareOp::Equal, expected)]);
            let answer = client.txn(txn.and_then([TxnOp::put(key, value, None)])).await?;
            revision(answer.header().filter(|_| answer.succeeded()))
        }
        ["grant", ttl] => client.lease_grant(ttl.parse()?, None).await?.id().to_string(),
        ["renew", lease] => client.lease_keep_alive(lease.parse()?).await?.0.id().to_string(),
        ["revoke", lease] => revision(client.lease_revoke(lease.parse()?).await?.header()),
        ["lock", lease] => {
            revision(client.lock("lock", Some(LockOptions::new().with_lease(lease.parse()?))).await?.header())
        }
        _ => panic!("unknown call: {line}"),
    })
}

/// Prints all changes of all keys. The crate does not resume a watch, so this does.
async fn watch(client: &mut Client) -> ! {
    let mut revision = 1;
    loop {
        let options = WatchOptions::new().with_all_keys().with_start_revision(revision + 1);
        if let Ok(mut stream) = client.watch("", Some(options)).await {
            while let Ok(Some(answer)) = stream.message().await {
                for (kind, kv) in answer.events().iter().filter_map(|it| Some((it.event_type(), it.kv()?))) {
                    revision = kv.mod_revision();
                    println!(
                        "{revision} {} {}={}",
                        kind as i32,
                        kv.key().escape_ascii(),
                        kv.value().escape_ascii()
                    );
                }
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}
