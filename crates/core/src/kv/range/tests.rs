//! Ranges as etcd answers them, in its corners.

use bytes::Bytes;
use kuberaft_types::{LogIndex, LogTime};

use super::*;
use crate::kv::{Action, Condition, Store, Txn};

fn apply(store: &mut Store, action: impl Into<Action>) {
    store.execute_command(LogIndex(1), LogTime(0), action.into().into(), &mut Vec::new()).unwrap();
}

fn put(key: &[u8], value: &str) -> Txn {
    Txn::put(Bytes::copy_from_slice(key), Bytes::from(value.to_owned()), Condition::Always)
}

/// `a` to `e` with falling values, of which `b` and `d` were set twice, and a key next to that range.
fn store() -> Store {
    let mut store = Store::default();
    for (key, value) in
        [("a", "5"), ("b", "4"), ("c", "3"), ("d", "2"), ("e", "1"), ("f/", "0"), ("b", "4"), ("d", "2")]
    {
        apply(&mut store, put(key.as_bytes(), value));
    }
    store
}

fn a_to_e() -> RangeRequest {
    RangeRequest::new(Keys::Range { from: Bytes::from_static(b"a"), to: Bytes::from_static(b"f") })
}

/// The keys, whether there are more, and the count.
fn found(store: &Store, request: &RangeRequest) -> (String, bool, u64) {
    let RangeResult { rows, count, more } = store.range(request).unwrap();
    (rows.iter().map(|row| row.key().escape_ascii().to_string()).collect(), more, count)
}

#[test]
fn the_count_ignores_the_limit_and_there_are_more_only_beyond_it() {
    let store = store();
    for (limit, keys, more) in
        [(0, "abcde", false), (4, "abcd", true), (5, "abcde", false), (6, "abcde", false)]
    {
        assert_eq!(found(&store, &RangeRequest { limit, ..a_to_e() }), (keys.into(), more, 5));
    }
    assert_eq!(
        found(&store, &RangeRequest { count_only: true, limit: 2, ..a_to_e() }),
        (String::new(), false, 5)
    );
}

#[test]
fn filters_come_first_then_the_order_then_the_limit() {
    let store = store();
    let by = |by, descending| Some(Sort { by, descending });
    let sorted = |sort, limit| found(&store, &RangeRequest { limit, sort, ..a_to_e() });
    assert_eq!(sorted(by(SortBy::Value, false), 2), ("ed".into(), true, 5));
    assert_eq!(sorted(by(SortBy::ModRevision, true), 1), ("d".into(), true, 5));
    assert_eq!(sorted(by(SortBy::Version, true), 3), ("bda".into(), true, 5));
    assert_eq!(sorted(by(SortBy::Key, true), 0), ("edcba".into(), false, 5));
    // The last one written up to a revision, as Vitess asks for it.
    let filter = Filter { mod_max: Revision(8), ..Filter::default() };
    let request = RangeRequest { filter, sort: by(SortBy::ModRevision, true), limit: 1, ..a_to_e() };
    assert_eq!(found(&store, &request), ("b".into(), true, 5));
    let filter = Filter { create_min: Revision(3), create_max: Revision(4), ..Filter::default() };
    assert_eq!(found(&store, &RangeRequest { filter, limit: 2, ..a_to_e() }), ("bc".into(), false, 5));
}

#[test]
fn one_key_is_no_prefix_and_keys_have_any_bytes() {
    let mut store = Store::default();
    for key in [&b"f/"[..], b"f/x", b"f_", b"\0", b"\xff", b"\xff\xff"] {
        apply(&mut store, put(key, ""));
    }
    let keys = |keys| found(&store, &RangeRequest::new(keys)).0;
    assert_eq!(keys(Keys::One(Bytes::from_static(b"f/"))), "f/");
    assert_eq!(keys(Keys::prefix(b"f/")), "f/f/x");
    assert_eq!(keys(Keys::prefix(b"\xff")), r"\xff\xff\xff");
    assert_eq!(keys(Keys::prefix(b"")), r"\x00f/f/xf_\xff\xff\xff");
    // The next page begins at the last key with a zero byte behind it.
    assert_eq!(keys(Keys::From(Bytes::from_static(b"f/x\0"))), r"f_\xff\xff\xff");
    let empty = Keys::Range { from: Bytes::from_static(b"z"), to: Bytes::from_static(b"a") };
    assert_eq!(found(&store, &RangeRequest::new(empty)), (String::new(), false, 0));
}

/// The pages of a list have the revision of the first one, while the keys change.
#[test]
fn an_earlier_revision_is_counted_whether_much_or_little_has_changed_since() {
    let mut store = store();
    let at = store.revision();
    let expected = found(&store, &a_to_e());
    for change in 0..20 {
        let key = [b'a' + change % 7];
        apply(
            &mut store,
            if change % 3 == 0 {
                Txn::delete(Bytes::copy_from_slice(&key), Condition::Always)
            } else {
                put(&key, "")
            },
        );
        assert_eq!(found(&store, &RangeRequest { at, ..a_to_e() }), expected);
        assert_eq!(found(&store, &RangeRequest { at, limit: 2, ..a_to_e() }), ("ab".into(), true, 5));
    }
    let compaction = Action::Compact(at.next());
    apply(&mut store, compaction);
    assert_eq!(store.range(&RangeRequest { at, ..a_to_e() }), Err(RevisionError::Compacted));
    let future = RangeRequest { at: store.revision().next(), ..a_to_e() };
    assert_eq!(store.range(&future), Err(RevisionError::Future));
}

/// Thousands of keys, so that the index has inner nodes to pass over. They come and go in no order, most of them with a lease.
#[test]
fn the_ends_of_a_queue_and_earlier_counts_are_those_of_a_scan() {
    use kuberaft_types::LeaseId;

    let (mut store, mut random) = (Store::default(), kuberaft_types::internal::Random::new(1, 0));
    apply(&mut store, Action::Grant { lease: LeaseId(1), ttl_seconds: 60 });
    let mut counts = vec![0; 2];
    let queue = Keys::prefix(b"q/");
    let end = |descending, create_max| RangeRequest {
        limit: 1,
        sort: Some(Sort { by: SortBy::CreateRevision, descending }),
        filter: Filter { create_max, ..Filter::default() },
        ..RangeRequest::new(queue.clone())
    };
    for step in 0..6_000 {
        let oldest = store.range(&end(false, Revision(0))).unwrap().rows.pop();
        let mut key = || format!("{}/{:x}", random.pick(&["p", "q", "q", "r"]), random.below(4_000));
        let (one, other) = (key(), key());
        let txn = match (random.below(10), oldest) {
            (0 | 1, Some(oldest)) => Txn::delete(oldest.shared_key(), Condition::Always),
            (2, _) => Txn::delete(one.into(), Condition::Always),
            (3, _) => put(one.as_bytes(), ""),
            (4, _) if one != other => {
                let success =
                    [one, other].into_iter().flat_map(|key| put(key.as_bytes(), "").success).collect();
                Txn { success, ..Txn::default() }
            }
            _ => put(one.as_bytes(), "").with_lease(LeaseId(1)),
        };
        apply(&mut store, txn);
        counts.resize(usize::try_from(store.revision().0).unwrap() + 1, store.count(&queue));
        if step % 20 != 0 {
            continue;
        }
        let at = 1 + random.index(counts.len() - 1);
        let earlier =
            RangeRequest { at: Revision(at as u64), count_only: true, ..RangeRequest::new(queue.clone()) };
        assert_eq!(store.range(&earlier).unwrap().count, counts[at], "at {at}");
        for request in [false, true]
            .into_iter()
            .flat_map(|descending| [0, at as u64].map(|max| end(descending, Revision(max))))
        {
            // With room for two, it scans.
            let RangeResult { mut rows, count, .. } =
                store.range(&RangeRequest { limit: 2, ..request.clone() }).unwrap();
            let more = rows.len() == 2;
            rows.truncate(1);
            assert_eq!(store.range(&request).unwrap(), RangeResult { rows, count, more }, "{request:?}");
        }
    }
}
