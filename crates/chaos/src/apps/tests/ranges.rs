//! `Store::range` against a sorted list.

use kuberaft_client::store::{RangeRequest, put};

use super::world::World;

async fn numbers(request: RangeRequest) -> Vec<usize> {
    let entries = request.await.unwrap().entries;
    entries.iter().map(|entry| entry.key_text().strip_prefix("jobs/").unwrap().parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_range_has_its_bounds_order_limit_and_revision_across_pages() {
    const JOBS: usize = 2_500;
    let store = World::start(0, None).client(0, false, false).store;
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
