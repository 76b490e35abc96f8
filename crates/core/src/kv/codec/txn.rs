//! The bytes of a transaction, see the table of commands.

use bytes::{BufMut, Bytes};
use kuberaft_types::{LeaseId, Revision};
use smallvec::SmallVec;

use super::{
    DELETE, END, Malformed, NESTED, PUT, RANGE, TOO_DEEP, Undecodable, UnknownKind, length, take, take_bytes,
    take_u32, take_u64,
};
use crate::kv::check::DEPTH_MAX;
use crate::kv::{Compare, CompareTarget, Filter, Keys, Op, Ops, RangeRequest, Relation, Sort, SortBy, Txn};

const RELATIONS: [Relation; 4] = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
const ORDERS: [SortBy; 5] =
    [SortBy::Key, SortBy::Version, SortBy::CreateRevision, SortBy::ModRevision, SortBy::Value];
/// Length of the value of a put that keeps it.
const KEEP: u32 = u32::MAX;

/// Appends a transaction; `put_value` appends a value.
pub(super) fn encode_txn(txn: &Txn, out: &mut Vec<u8>, put_value: &dyn Fn(&mut Vec<u8>, &[u8])) {
    TxnWriter { out, put_value, last_key: &[] }.txn(txn);
}

/// Takes a transaction off the front; shares the bytes.
pub(super) fn decode_txn(rest: &mut Bytes) -> Result<Txn, Undecodable> {
    TxnReader { rest, last_key: Bytes::new() }.txn(DEPTH_MAX)
}

struct TxnWriter<'a, 'b> {
    out: &'b mut Vec<u8>,
    put_value: &'b dyn Fn(&mut Vec<u8>, &[u8]),
    last_key: &'a [u8],
}

impl<'a> TxnWriter<'a, '_> {
    fn txn(&mut self, txn: &'a Txn) {
        for Compare { keys, relation, target } in &txn.compares {
            let (kind, number) = match target {
                CompareTarget::Version(version) => (1, *version),
                CompareTarget::ModRevision(revision) => (2, revision.0),
                CompareTarget::CreateRevision(revision) => (3, revision.0),
                CompareTarget::Lease(lease) => (4, lease.0),
                CompareTarget::Value(_) => (5, 0),
            };
            self.out.put_slice(&[kind, place_in(&RELATIONS, relation)]);
            self.keys(keys);
            match target {
                CompareTarget::Value(value) => self.value(Some(value)),
                _ => self.out.put_u64_le(number),
            }
        }
        self.out.put_u8(END);
        for branch in [&txn.success, &txn.failure] {
            branch.iter().for_each(|op| self.op(op));
            self.out.put_u8(END);
        }
    }

    fn op(&mut self, op: &'a Op) {
        match op {
            Op::Put { key, value, lease } => {
                self.out.put_u8(PUT);
                self.key(key);
                self.value(value.as_deref());
                match lease {
                    Some(LeaseId(0)) => self.out.put_u8(0),
                    None => self.out.put_u8(1),
                    Some(lease) => {
                        self.out.put_u8(2);
                        self.out.put_u64_le(lease.0);
                    }
                }
            }
            Op::Delete(keys) => {
                self.out.put_u8(DELETE);
                self.keys(keys);
            }
            Op::Range(request) => {
                self.out.put_u8(RANGE);
                self.range(request);
            }
            Op::Txn(txn) => {
                self.out.put_u8(NESTED);
                self.txn(txn);
            }
        }
    }

    fn range(&mut self, RangeRequest { keys, at, limit, count_only, filter, sort }: &'a RangeRequest) {
        self.keys(keys);
        self.out.put_u64_le(at.0);
        self.out.put_u64_le(*limit);
        self.out.put_u8((*count_only).into());
        for bound in [filter.mod_min, filter.mod_max, filter.create_min, filter.create_max] {
            self.out.put_u64_le(bound.0);
        }
        match sort {
            None => self.out.put_u8(0),
            Some(Sort { by, descending }) => {
                self.out.put_slice(&[place_in(&ORDERS, by), (*descending).into()]);
            }
        }
    }

    fn keys(&mut self, keys: &'a Keys) {
        self.key(keys.first());
        match keys {
            Keys::One(_) => self.out.put_u8(0),
            Keys::From(_) => self.out.put_u8(1),
            Keys::Range { to, .. } => {
                self.out.put_u8(2);
                self.out.put_u32_le(length(to));
                self.out.put_slice(to);
            }
        }
    }

    fn key(&mut self, key: &'a [u8]) {
        if key == self.last_key {
            return self.out.put_u32_le(0);
        }
        self.out.put_u32_le(length(key));
        self.out.put_slice(key);
        self.last_key = key;
    }

    fn value(&mut self, value: Option<&[u8]>) {
        self.out.put_u32_le(value.map_or(KEEP, length));
        if let Some(value) = value {
            (self.put_value)(self.out, value);
        }
    }
}

/// Its number, from 1.
fn place_in<T: PartialEq>(all: &[T], one: &T) -> u8 {
    let place = all.iter().position(|other| other == one).expect("all are in the list");
    u8::try_from(place + 1).expect("there are few")
}

fn take_from<T: Copy>(all: &[T], number: u8) -> Result<T, Undecodable> {
    let place = usize::from(number).checked_sub(1);
    place.and_then(|place| all.get(place)).copied().ok_or(UnknownKind)
}

struct TxnReader<'a> {
    rest: &'a mut Bytes,
    last_key: Bytes,
}

impl TxnReader<'_> {
    fn txn(&mut self, depth_max: usize) -> Result<Txn, Undecodable> {
        let depth_left = depth_max.checked_sub(1).ok_or(TOO_DEEP)?;
        let mut compares = SmallVec::new();
        loop {
            match take(self.rest)? {
                [END] => break,
                [kind] => compares.push(self.compare(kind)?),
            }
        }
        Ok(Txn { compares, success: self.ops(depth_left)?, failure: self.ops(depth_left)? })
    }

    fn compare(&mut self, kind: u8) -> Result<Compare, Undecodable> {
        let [relation] = take(self.rest)?;
        let (relation, keys) = (take_from(&RELATIONS, relation)?, self.keys()?);
        let target = match kind {
            1 => CompareTarget::Version(take_u64(self.rest)?),
            2 => CompareTarget::ModRevision(Revision(take_u64(self.rest)?)),
            3 => CompareTarget::CreateRevision(Revision(take_u64(self.rest)?)),
            4 => CompareTarget::Lease(LeaseId(take_u64(self.rest)?)),
            5 => CompareTarget::Value(self.value()?.ok_or(Malformed("a compare with no value"))?),
            _ => return Err(UnknownKind),
        };
        Ok(Compare { keys, relation, target })
    }

    fn ops(&mut self, depth_left: usize) -> Result<Ops, Undecodable> {
        let mut ops = Ops::new();
        loop {
            ops.push(match take(self.rest)? {
                [END] => return Ok(ops),
                [PUT] => {
                    let (key, value) = (self.key()?, self.value()?);
                    let lease = match take(self.rest)? {
                        [0] => Some(LeaseId(0)),
                        [1] => None,
                        [2] => match take_u64(self.rest)? {
                            0 => return Err(Malformed("an invalid lease id")),
                            lease => Some(LeaseId(lease)),
                        },
                        [_] => return Err(UnknownKind),
                    };
                    Op::Put { key, value, lease }
                }
                [DELETE] => Op::Delete(self.keys()?),
                [RANGE] => Op::Range(Box::new(self.range()?)),
                [NESTED] => Op::Txn(Box::new(self.txn(depth_left)?)),
                [_] => return Err(UnknownKind),
            });
        }
    }

    fn range(&mut self) -> Result<RangeRequest, Undecodable> {
        let (keys, at, limit) = (self.keys()?, Revision(take_u64(self.rest)?), take_u64(self.rest)?);
        let count_only = self.flag()?;
        let mut bound = || take_u64(self.rest).map(Revision);
        let filter =
            Filter { mod_min: bound()?, mod_max: bound()?, create_min: bound()?, create_max: bound()? };
        let sort = match take(self.rest)? {
            [0] => None,
            [by] => Some(Sort { by: take_from(&ORDERS, by)?, descending: self.flag()? }),
        };
        Ok(RangeRequest { keys, at, limit, count_only, filter, sort })
    }

    fn flag(&mut self) -> Result<bool, Undecodable> {
        match take(self.rest)? {
            [0] => Ok(false),
            [1] => Ok(true),
            [_] => Err(UnknownKind),
        }
    }

    fn keys(&mut self) -> Result<Keys, Undecodable> {
        let first = self.key()?;
        match take(self.rest)? {
            [0] => Ok(Keys::One(first)),
            [1] => Ok(Keys::From(first)),
            [2] => {
                let length = take_u32(self.rest)?;
                Ok(Keys::Range { from: first, to: take_bytes(self.rest, length)? })
            }
            [_] => Err(UnknownKind),
        }
    }

    fn key(&mut self) -> Result<Bytes, Undecodable> {
        let length = take_u32(self.rest)?;
        if length > 0 {
            let key = take_bytes(self.rest, length)?;
            if key == self.last_key {
                return Err(Malformed("a key that is encoded twice"));
            }
            self.last_key = key;
        } else if self.last_key.is_empty() {
            return Err(Malformed("empty key"));
        }
        Ok(self.last_key.clone())
    }

    fn value(&mut self) -> Result<Option<Bytes>, Undecodable> {
        match take_u32(self.rest)? {
            KEEP => Ok(None),
            length => take_bytes(self.rest, length).map(Some),
        }
    }
}
