//! Writes, reads and watches a key in the cluster of `kuberaft dev`.

use std::error::Error;
use std::time::Duration;

use kuberaft_client::client::{Consistency, WriteOutcome};
use kuberaft_client::types::Condition;
use kuberaft_client::{ClientError, ClusterClient};

#[allow(clippy::print_stdout)]
#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The timeout is for each call, including its retries at other members.
    let endpoints = ["127.0.0.1:7001", "127.0.0.1:7003", "127.0.0.1:7005"];
    let mut cluster = ClusterClient::new(endpoints, Duration::from_secs(5))?;

    cluster.put(b"app/color", "red".into(), Condition::Always).await?;
    let found = cluster.get(b"app/color", Consistency::Linearizable).await?.ok_or("no such key")?;
    println!("read {}", String::from_utf8_lossy(&found.value));

    // Compare-and-swap: write only if nobody has changed the key since the read.
    let unchanged = Condition::ModRevision(found.mod_revision);
    match cluster.put(b"app/color", "blue".into(), unchanged).await {
        Ok(written) => println!("wrote revision {}", written.revision),
        Err(ClientError::Problem(problem)) if problem.code == "precondition_failed" => {
            println!("another client wrote first");
        }
        Err(error) if error.outcome() == WriteOutcome::Unknown => {
            return Err(format!("the write may still take effect: {error}").into());
        }
        Err(error) => return Err(error.into()),
    }

    // A watch that starts at the revision of a read misses no change after that read.
    let mut watch = cluster.another().watch(b"app/", Some(found.revision));
    let event = watch.next().await?;
    println!("revision {} changed {} key(s)", event.revision, event.changes.len());
    Ok(())
}
