//! What clients ask: drawn from the seed, with what the client knows of the store.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::{
    Action, Command, Compare, CompareTarget, Condition, Filter, IdempotencyKey, Keys, Op, OpResult, Ops,
    RangeRequest, Relation, Sort, SortBy, Txn, TxnLimits, TxnResult,
};
use kuberaft_types::internal::Random;
use kuberaft_types::{LeaseId, Revision};

use crate::clients::ClientCall;

/// As of a node with default settings.
const LIMITS: TxnLimits = TxnLimits { ops: 128, key_bytes: 4 << 10, value_bytes: 3 << 19 };
/// Transactions within each other.
const DEPTH: u32 = 3;
/// With this share of [`ClientWorkload::leases`], there are only a few leases, so that one that is revoked often has keys.
pub(super) const CROWDED_LEASES: u32 = 500;

/// What clients do.
#[derive(Clone, Copy, Debug)]
pub struct ClientWorkload {
    /// Keys in use.
    pub keys: u64,
    /// Mean time between an answer and the next question, in microseconds.
    pub think: u64,
    /// Of a thousand operations, how many are reads.
    pub reads: u32,
    /// Of a thousand reads, how many are content with an old state.
    pub stale: u32,
    /// Of a thousand reads, how many are of more than one key, or of an earlier revision.
    pub ranges: u32,
    /// Of a thousand writes, how many are transactions of several operations.
    pub txns: u32,
    /// Of a thousand writes, how many compact the history.
    pub compactions: u32,
    /// Of a thousand writes, how many grant, renew or revoke a lease; and of a thousand keys, how many are attached to one.
    pub leases: u32,
    /// Of a thousand writes of one key, how many have a condition.
    pub conditional: u32,
    /// Of a thousand writes of one key, how many delete.
    pub deletes: u32,
    /// Of a thousand writes, how many carry an idempotency key and are asked again while nobody knows their outcome.
    pub named: u32,
    /// Of a thousand answered writes, how many are read at once from another node, as anyone who hears of them would.
    pub looked_at: u32,
    /// Longest value in bytes.
    pub value_bytes: u64,
    /// How long a node may take.
    pub timeout: Duration,
}

/// What a client knows of the store.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Revision of the last write to each key.
    keys: BTreeMap<Bytes, Revision>,
    newest: Revision,
}

impl Seen {
    /// Takes note of an answer.
    pub(super) fn note(&mut self, call: &ClientCall, result: &TxnResult) {
        self.note_revision(result.revision);
        for result in &result.results {
            let OpResult::Range(found) = result else { continue };
            for row in &found.rows {
                self.keys.insert(Bytes::copy_from_slice(row.key()), row.mod_revision());
            }
        }
        if let Some(key) = call.written().filter(|_| result.unmet.is_none()) {
            self.keys.insert(key.clone(), result.revision);
        }
    }

    pub(super) fn note_revision(&mut self, revision: Revision) {
        self.newest = self.newest.max(revision);
    }

    /// A revision near the newest one, mostly an earlier one.
    fn revision(&self, random: &mut Random) -> Revision {
        Revision((self.newest.0 + 2).saturating_sub(random.below(16)))
    }
}

/// Draws a question.
pub(super) struct Drawing<'a> {
    pub(super) workload: &'a ClientWorkload,
    pub(super) random: &'a mut Random,
    pub(super) seen: &'a Seen,
    /// No other question has it.
    pub(super) name: String,
}

impl Drawing<'_> {
    pub(super) fn question(&mut self) -> ClientCall {
        let workload = self.workload;
        if self.random.chance(workload.reads) {
            let is_stale = self.random.chance(workload.stale);
            let request = if self.random.chance(workload.ranges) {
                self.range()
            } else {
                RangeRequest::new(Keys::One(self.key()))
            };
            return ClientCall::Read { request: Box::new(request), is_stale };
        }
        let action = if self.random.chance(workload.compactions) {
            Action::Compact(self.seen.revision(self.random))
        } else if self.random.chance(workload.leases) {
            self.lease_action()
        } else {
            let txn = self.random.chance(workload.txns).then(|| self.txn(1));
            // As a node checks it.
            txn.filter(|txn| txn.check(&LIMITS).is_ok()).unwrap_or_else(|| self.write()).into()
        };
        let is_named = self.random.chance(workload.named);
        let name = || IdempotencyKey::new(self.name.clone()).expect("two numbers are a short key");
        let idempotency_key = is_named.then(name);
        ClientCall::Write(Command { action, idempotency_key })
    }

    /// One of the leases that all clients share: so many that some end because nobody renews them.
    fn lease(&mut self) -> LeaseId {
        LeaseId(self.random.between(1, if self.workload.leases == CROWDED_LEASES { 3 } else { 24 }))
    }

    fn lease_action(&mut self) -> Action {
        let lease = self.lease();
        match self.random.below(8) {
            0 => Action::Revoke(lease),
            // Of those that live long, leaders note how much time is left.
            1..4 => Action::Grant { lease, ttl_seconds: self.random.pick(&[1, 2, 3, 12]) },
            _ => Action::Renew(vec![lease]),
        }
    }

    /// Of one key.
    fn write(&mut self) -> Txn {
        let key = self.key();
        let condition = if self.random.chance(self.workload.conditional) {
            match (self.random.below(4), self.seen.keys.get(&key)) {
                (0, _) => Condition::Absent,
                (1, _) => Condition::Present,
                (_, Some(revision)) => Condition::ModRevision(*revision),
                (_, None) => Condition::Always,
            }
        } else {
            Condition::Always
        };
        if self.random.chance(self.workload.deletes) {
            Txn::delete(key, condition)
        } else {
            let txn = Txn::put(key, self.value(), condition);
            if self.random.chance(self.workload.leases) { txn.with_lease(self.lease()) } else { txn }
        }
    }

    fn key(&mut self) -> Bytes {
        Bytes::from(format!("k{}", self.random.below(self.workload.keys)))
    }

    fn keys(&mut self) -> Keys {
        match self.random.below(8) {
            0 => Keys::prefix(b"k"),
            1 => Keys::prefix(b"k1"),
            2 => Keys::From(self.key()),
            3 => Keys::Range { from: self.key(), to: self.key() },
            _ => Keys::One(self.key()),
        }
    }

    /// Unlike all others, mostly short.
    fn value(&mut self) -> Bytes {
        let mut value = self.name.clone().into_bytes();
        let value_bytes = self.workload.value_bytes;
        let bytes_max = if self.random.chance(20) { value_bytes } else { value_bytes / 16 };
        let bytes = usize::try_from(self.random.below(bytes_max + 1)).unwrap_or(0);
        value.resize(value.len().max(bytes), b'.');
        value.into()
    }

    fn range(&mut self) -> RangeRequest {
        let keys = if self.random.chance(500) { Keys::prefix(b"k") } else { self.keys() };
        let mut request = RangeRequest::new(keys);
        if self.random.chance(400) {
            request.at = self.seen.revision(self.random);
        }
        request.limit = self.random.below(4);
        request.count_only = self.random.chance(200);
        if self.random.chance(200) {
            let (mod_min, create_max) = (self.seen.revision(self.random), self.seen.revision(self.random));
            request.filter = Filter { mod_min, create_max, ..Filter::default() };
        }
        if self.random.chance(200) {
            let orders = [SortBy::Key, SortBy::Version, SortBy::CreateRevision, SortBy::ModRevision];
            request.sort = Some(Sort { by: self.random.pick(&orders), descending: self.random.chance(500) });
        }
        request
    }

    fn txn(&mut self, depth: u32) -> Txn {
        let compares = (0..self.random.below(3)).map(|_| self.compare()).collect();
        let success = self.ops(1, depth);
        let failure = self.ops(0, depth);
        Txn { compares, success, failure }
    }

    fn ops(&mut self, least: u64, depth: u32) -> Ops {
        (0..self.random.between(least, 3)).map(|_| self.op(depth)).collect()
    }

    fn op(&mut self, depth: u32) -> Op {
        match self.random.below(10) {
            0 => Op::Delete(self.keys()),
            1 | 2 => Op::Range(Box::new(self.range())),
            3 | 4 if depth < DEPTH => Op::Txn(Box::new(self.txn(depth + 1))),
            kind => {
                let value = (kind != 5).then(|| self.value());
                Op::Put { key: self.key(), value, lease: (kind != 6).then_some(LeaseId::NONE) }
            }
        }
    }

    fn compare(&mut self) -> Compare {
        let keys = self.keys();
        let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
        let target = match self.random.below(4) {
            0 => CompareTarget::Version(self.random.below(3)),
            1 => CompareTarget::CreateRevision(self.seen.revision(self.random)),
            2 => CompareTarget::Value(self.value()),
            _ => {
                let seen = self.seen.keys.get(keys.first()).copied();
                CompareTarget::ModRevision(seen.unwrap_or_default())
            }
        };
        Compare { keys, relation: self.random.pick(&relations), target }
    }
}
