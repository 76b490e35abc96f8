//! `Store::range` against a sorted list.

use std::sync::Arc;

use kuberaft_client::store::internal::{Dial, Dialing};
use kuberaft_client::store::{RangeRequest, Store, put};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, duplex, split};

use super::world::World;
use crate::apps::access::AppClient;

/// Misspells the parameters that members of 0.1.3 do not know, so that these members refuse them in the same way.
struct OlderMembers(Arc<dyn Dial>);

impl Dial for OlderMembers {
    fn dial(&self, endpoint: usize) -> Dialing<'_> {
        Box::pin(async move {
            let (client, near) = duplex(1 << 16);
            let ((mut requests, mut to_client), (mut responses, mut to_member)) =
                (split(near), split(self.0.dial(endpoint).await?));
            tokio::spawn(async move { copy(&mut responses, &mut to_client).await });
            tokio::spawn(async move {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(count @ 1..) = requests.read(&mut buffer).await {
                    let request = ["&start=", "&end=", "&descending="]
                        .iter()
                        .fold(String::from_utf8_lossy(&buffer[..count]).into_owned(), |text, name| {
                            text.replace(name, "&unknown=")
                        });
                    to_member.write_all(request.as_bytes()).await.unwrap();
                }
            });
            Ok(Box::new(client) as _)
        })
    }
}

async fn numbers(request: RangeRequest) -> Vec<usize> {
    let entries = request.await.unwrap().entries;
    entries.iter().map(|entry| entry.key_text().strip_prefix("jobs/").unwrap().parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_range_has_its_bounds_order_limit_and_revision_across_pages() {
    check_ranges(World::start(0, None).client(0, false, false).store).await;
}

#[tokio::test(start_paused = true)]
async fn a_range_is_the_same_at_members_that_know_neither_bounds_nor_an_order() {
    let members = OlderMembers(World::start(0, None).client(0, false, false).dial);
    check_ranges(AppClient::new(Arc::new(members), 1, true, None).store).await;
}

async fn check_ranges(store: Store) {
    const JOBS: usize = 2_500;
    let key = |number: usize| format!("jobs/{number:04}");
    for first in (0..JOBS).step_by(100) {
        store.txn().then((first..first + 100).map(|number| put(key(number), "work"))).await.unwrap();
    }
    let filled = store.txn().then([put("jobs", ""), put("jobs0", "")]).await.unwrap().revision;
    store.delete(key(0)).await.unwrap();
    let jobs = || store.range("jobs/");

    assert_eq!(numbers(jobs().limit(1)).await, [1]);
    assert_eq!(numbers(jobs().limit(1).at(filled)).await, [0]);
    assert_eq!(numbers(jobs().limit(2).descending()).await, [JOBS - 1, JOBS - 2]);
    assert_eq!(numbers(jobs().limit(usize::MAX).start("a").end("z")).await, (1..JOBS).collect::<Vec<_>>());
    let middle = jobs().start(key(100)).end(key(2_400));
    assert_eq!(numbers(middle.clone()).await, (100..2_400).collect::<Vec<_>>());
    assert_eq!(numbers(middle.descending()).await, (100..2_400).rev().collect::<Vec<_>>());
    for empty in [jobs().limit(0), jobs().start(key(5)).end(key(5)), jobs().start("z"), jobs().end("")] {
        assert!(numbers(empty).await.is_empty());
    }
    assert_eq!(jobs().limit(1).await.unwrap().entries[0].value, "work");
    assert_eq!(jobs().limit(1).keys_only().await.unwrap().entries[0].value, "");
}
