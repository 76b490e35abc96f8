//! The shape of a transaction: what is wrong with one whatever the state. Checked before it is proposed.

use std::collections::{BTreeMap, BTreeSet};

use super::{Compare, CompareTarget, Keys, Op, Txn};

/// Transactions within each other, the outermost one included.
pub(super) const DEPTH_MAX: usize = 8;

/// What a transaction may consist of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnLimits {
    /// Compares, operations for success, and operations for failure, of each kind so many at most. What a transaction within
    /// another one has counts for the outer one, too.
    pub ops: usize,
    /// Longest key.
    pub key_bytes: usize,
    /// Longest value.
    pub value_bytes: usize,
}

/// What is wrong with a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// A key is empty.
    #[error("the key is empty")]
    EmptyKey,
    /// A key is too long.
    #[error("a key is too long")]
    LongKey,
    /// A value is too long.
    #[error("a value is too long")]
    LongValue,
    /// There are too many compares or operations.
    #[error("the transaction has too many operations")]
    TooManyOps,
    /// There are more than eight transactions within each other.
    #[error("transactions are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// A key may be set twice, or set and deleted.
    #[error("the transaction puts a key that it also puts or deletes in another operation")]
    DuplicateKey,
}

impl Txn {
    /// Checks what does not depend on the state.
    ///
    /// # Errors
    /// What is wrong.
    pub fn check(&self, limits: &TxnLimits) -> Result<(), ShapeError> {
        self.check_parts(limits, limits.ops, DEPTH_MAX)?;
        for branch in [&self.success, &self.failure] {
            if branch.len() > 1 || matches!(branch.first(), Some(Op::Txn(_))) {
                changes(branch)?;
            }
        }
        Ok(())
    }

    fn check_parts(&self, limits: &TxnLimits, ops_max: usize, depth_max: usize) -> Result<(), ShapeError> {
        let Self { compares, success, failure } = self;
        let ops = compares.len().max(success.len()).max(failure.len());
        let ops_left = ops_max.checked_sub(ops).ok_or(ShapeError::TooManyOps)?;
        let depth_left = depth_max.checked_sub(1).ok_or(ShapeError::TooDeep)?;
        for Compare { keys, target, .. } in compares {
            limits.check_keys(keys)?;
            if let CompareTarget::Value(value) = target {
                limits.check_value(value)?;
            }
        }
        for op in success.iter().chain(failure) {
            match op {
                Op::Put { key, value, .. } => {
                    limits.check_key(key)?;
                    limits.check_value(value.as_deref().unwrap_or_default())?;
                }
                Op::Delete(keys) => limits.check_keys(keys)?,
                Op::Range(request) => limits.check_keys(&request.keys)?,
                Op::Txn(txn) => txn.check_parts(limits, ops_left, depth_left)?,
            }
        }
        Ok(())
    }
}

impl TxnLimits {
    fn check_keys(&self, keys: &Keys) -> Result<(), ShapeError> {
        if matches!(keys, Keys::Range { to, .. } if to.len() > self.key_bytes) {
            return Err(ShapeError::LongKey);
        }
        self.check_key(keys.first())
    }

    fn check_key(&self, key: &[u8]) -> Result<(), ShapeError> {
        match key.len() {
            0 => Err(ShapeError::EmptyKey),
            bytes if bytes > self.key_bytes => Err(ShapeError::LongKey),
            _ => Ok(()),
        }
    }

    fn check_value(&self, value: &[u8]) -> Result<(), ShapeError> {
        if value.len() > self.value_bytes { Err(ShapeError::LongValue) } else { Ok(()) }
    }
}

/// Keys that operations set, and those that they delete.
type Touched<'a> = (BTreeSet<&'a [u8]>, KeyUnion<'a>);

/// Where a range ends, ordered so that a key lies before the end if `RangeEnd::At(key, false)` is less than it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd<'a> {
    /// At this key, and whether it is included.
    At(&'a [u8], bool),
    Open,
}

/// A union of ranges, by their first keys. None contains another, so their ends rise, too. A lookup takes logarithmic
/// time: a transaction with others in it can have thousands of puts and deletions.
#[derive(Default)]
struct KeyUnion<'a>(BTreeMap<&'a [u8], RangeEnd<'a>>);

impl<'a> KeyUnion<'a> {
    fn contains(&self, key: &'a [u8]) -> bool {
        self.end_of_last_through(key).is_some_and(|end| RangeEnd::At(key, false) < end)
    }

    fn end_of_last_through(&self, key: &'a [u8]) -> Option<RangeEnd<'a>> {
        self.0.range(..=key).next_back().map(|(_, end)| *end)
    }

    fn add(&mut self, keys: &'a Keys) {
        let end = match keys {
            Keys::One(key) => RangeEnd::At(key, true),
            Keys::Range { to, .. } => RangeEnd::At(to, false),
            Keys::From(_) => RangeEnd::Open,
        };
        self.insert(keys.first(), end);
    }

    fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|(first, end)| self.insert(first, end));
    }

    fn insert(&mut self, first: &'a [u8], end: RangeEnd<'a>) {
        if self.end_of_last_through(first).is_some_and(|known| known >= end) {
            return;
        }
        while let Some((&covered, _)) = self.0.range(first..).next().filter(|(_, known)| **known <= end) {
            self.0.remove(covered);
        }
        self.0.insert(first, end);
    }
}

/// What a branch may change, with the transactions in it. The rules, and the order in which they are applied, are those of
/// etcd (`checkIntervals`): a key that one inner transaction sets and a later one deletes is let through.
fn changes(branch: &[Op]) -> Result<Touched<'_>, ShapeError> {
    let mut puts = BTreeSet::new();
    let mut deletions = KeyUnion::default();
    for op in branch {
        if let Op::Delete(keys) = op {
            deletions.add(keys);
        }
    }
    for op in branch {
        let Op::Txn(txn) = op else { continue };
        let (success, deleted) = changes(&txn.success)?;
        let (failure, deleted_else) = changes(&txn.failure)?;
        // Only one of the two will be carried out, so both may set the same key.
        let mut set = success.iter().chain(&failure);
        if set.any(|key| puts.contains(key) || deletions.contains(key)) {
            return Err(ShapeError::DuplicateKey);
        }
        puts.extend(success.into_iter().chain(failure));
        deletions.merge(deleted);
        deletions.merge(deleted_else);
    }
    for op in branch {
        if let Op::Put { key, .. } = op
            && (deletions.contains(key) || !puts.insert(&key[..]))
        {
            return Err(ShapeError::DuplicateKey);
        }
    }
    Ok((puts, deletions))
}

#[cfg(test)]
mod tests;
