//! Shapes that are refused, and those that are not.

use bytes::Bytes;

use super::*;
use crate::kv::{Condition, Ops, RangeRequest};

const LIMITS: TxnLimits = TxnLimits { ops: 4, key_bytes: 3, value_bytes: 5 };

fn key(key: &str) -> Bytes {
    Bytes::from(key.to_owned())
}

fn put(key_text: &str) -> Op {
    Op::Put { key: key(key_text), value: None, lease: None }
}

fn delete(from: &str, to: &str) -> Op {
    Op::Delete(Keys::Range { from: key(from), to: key(to) })
}

/// A transaction within another one.
fn inner(success: &[Op], failure: &[Op]) -> Op {
    Op::Txn(Box::new(Txn { success: success.into(), failure: failure.into(), ..Txn::default() }))
}

fn check(success: &[Op]) -> Result<(), ShapeError> {
    let there = Txn { success: success.into(), ..Txn::default() };
    let otherwise = Txn { failure: success.into(), ..Txn::default() };
    let checked = there.check(&LIMITS);
    assert_eq!(otherwise.check(&LIMITS), checked);
    checked
}

#[test]
fn keys_and_values_have_limits_wherever_they_are() {
    let range = |keys| Op::Range(Box::new(RangeRequest::new(keys)));
    for (bad, error) in [("", ShapeError::EmptyKey), ("long", ShapeError::LongKey)] {
        for op in [put(bad), delete(bad, "b"), range(Keys::One(key(bad))), inner(&[put(bad)], &[])] {
            assert_eq!(check(&[op]), Err(error));
        }
        let compared = Txn::delete(key(bad), Condition::Absent);
        assert_eq!(Txn { success: Ops::new(), ..compared }.check(&LIMITS), Err(error));
    }
    assert_eq!(check(&[delete("a", "long")]), Err(ShapeError::LongKey));
    let valued = |value: &'static str| Txn::put(key("a"), value.into(), Condition::Always).check(&LIMITS);
    assert_eq!((valued("12345"), valued("123456")), (Ok(()), Err(ShapeError::LongValue)));
}

#[test]
fn what_is_within_a_transaction_counts_for_it() {
    let keys = ["a", "b", "c", "d", "e"].map(put);
    assert_eq!(check(&keys[..4]), Ok(()));
    assert_eq!(check(&keys), Err(ShapeError::TooManyOps));
    assert_eq!(check(&[inner(&keys[..3], &keys[..3])]), Ok(()));
    assert_eq!(check(&[inner(&keys[..4], &[])]), Err(ShapeError::TooManyOps));
    let limits = TxnLimits { ops: 100, ..LIMITS };
    let nested = |depth| {
        (1..depth)
            .fold(Txn::default(), |txn, _| Txn { success: [Op::Txn(Box::new(txn))].into(), ..Txn::default() })
    };
    assert_eq!(nested(DEPTH_MAX).check(&limits), Ok(()));
    assert_eq!(nested(DEPTH_MAX + 1).check(&limits), Err(ShapeError::TooDeep));
}

#[test]
fn a_key_is_set_once_and_not_deleted_in_the_same_branch() {
    let refused = Err(ShapeError::DuplicateKey);
    assert_eq!(check(&[put("a"), put("a")]), refused);
    assert_eq!(check(&[put("b"), delete("a", "c")]), refused);
    assert_eq!(check(&[delete("a", "c"), put("b")]), refused);
    assert_eq!(check(&[delete("a", "c"), put("c"), delete("b", "c")]), Ok(()));
    // Only one of the two branches is carried out.
    assert_eq!(check(&[inner(&[put("a")], &[put("a")])]), Ok(()));
    assert_eq!(check(&[inner(&[put("a")], &[]), put("a")]), refused);
    assert_eq!(check(&[put("a"), inner(&[], &[put("a")])]), refused);
    assert_eq!(check(&[inner(&[put("a")], &[]), inner(&[put("a")], &[])]), refused);
    assert_eq!(check(&[delete("a", "b"), inner(&[put("a")], &[])]), refused);
    assert_eq!(check(&[inner(&[delete("a", "b")], &[]), put("a")]), refused);
    assert_eq!(check(&[inner(&[inner(&[put("a"), put("a")], &[])], &[])]), refused);
}

#[test]
fn a_union_contains_the_keys_of_any_three_ranges_in_any_order() {
    let keys = ["a", "b", "c", "d"].map(bytes::Bytes::from);
    let mut ranges = Vec::new();
    for from in &keys {
        ranges.extend([Keys::One(from.clone()), Keys::From(from.clone())]);
        ranges.extend(keys.iter().map(|to| Keys::Range { from: from.clone(), to: to.clone() }));
    }
    let n = ranges.len();
    for choice in 0..n.pow(3) {
        let chosen = [choice % n, choice / n % n, choice / n / n].map(|at| &ranges[at]);
        let mut union = KeyUnion::default();
        for range in chosen {
            union.add(range);
        }
        for key in ["0", "a", "aa", "b", "bb", "c", "cc", "d", "e"].map(str::as_bytes) {
            assert_eq!(union.contains(key), chosen.iter().any(|range| range.contains(key)), "{chosen:?}");
        }
    }
}
