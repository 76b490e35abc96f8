//! The Rust client.

use std::time::Duration;

use kuberaft_client::Store;
use kuberaft_client::store::{get, put};

use super::{BATCH, OBJECT_BYTES, Operation, Outcome, SMALL_BYTES, Work, expect_count, key, text};

const TTL: Duration = Duration::from_mins(1);

/// Returns false if `Store` has no call for the operation.
pub(super) async fn run(store: &Store, operation: Operation, work: &mut Work) -> Outcome<bool> {
    let objects = work.filled.objects;
    match operation {
        Operation::Put => _ = store.put(&work.own_prefix, text(&mut work.random, SMALL_BYTES)).await?,
        Operation::Get => _ = store.get(work.any_object()).await?.ok_or("a key is missing")?,
        Operation::GetLarge => _ = store.get(key("large/", 0)).await?.ok_or("a key is missing")?,
        Operation::Update => {
            let found = store.get(work.any_object()).await?.ok_or("a key is missing")?;
            store.update(&found, text(&mut work.random, OBJECT_BYTES)).await?;
        }
        Operation::PutBatch | Operation::DeleteBatch => {
            store.txn().then(work.batch().into_iter().map(|(key, value)| put(key, value))).await?;
            if operation == Operation::DeleteBatch {
                store.delete_prefix(&work.own_prefix).await?;
            }
        }
        Operation::GetBatch => _ = store.txn().then((0..BATCH).map(|_| get(work.any_object()))).await?,
        Operation::ListSmall => expect_count(store.list("small/").await?.entries.len(), work.small_keys())?,
        Operation::ListObjects => expect_count(store.list("objects/").await?.entries.len(), objects)?,
        Operation::ListKeys => {
            expect_count(store.range("objects/").keys_only().await?.entries.len(), objects)?;
        }
        Operation::ListEarlier => {
            expect_count(
                store.range("small/").at(work.filled.earlier).await?.entries.len(),
                work.small_keys(),
            )?;
        }
        Operation::GrantAndRevoke => {
            let session = store.session(TTL).await?;
            session.put(format!("{}leased", work.own_prefix), "").await?;
            session.close().await?;
        }
        Operation::Lock => {
            if work.session.is_none() {
                work.session = Some(store.session(TTL).await?);
            }
            let session = work.session.as_ref().ok_or("it was just made")?;
            session.lock(format!("{}lock", work.own_prefix)).await?.unlock().await?;
        }
        Operation::NewWatch => _ = store.watch_prefix(&work.own_prefix).await?,
        Operation::Replay => {
            let mut watch = store.watch_prefix("small/").since(work.filled.earlier).await?;
            let mut received = 0;
            while received < work.small_keys() {
                received += watch.next().await.ok_or("the watch has ended")??.changes.len();
            }
        }
        Operation::Connect => _ = Store::connect([&work.endpoint]).await?.get("filled").await?,
        Operation::Count | Operation::Renew | Operation::TimeToLive | Operation::Members => return Ok(false),
    }
    Ok(true)
}
