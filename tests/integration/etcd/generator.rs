//! Random operations on few keys, so that they meet.

use bytes::Bytes;
use kuberaft_node::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kuberaft_node::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use kuberaft_node::etcd::etcdserverpb::request_op::Request;
use kuberaft_node::etcd::etcdserverpb::watch_create_request::FilterType;
use kuberaft_node::etcd::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest,
};

use super::side::{Answer, Refused};
use crate::harness::Random;

const KEYS: [&[u8]; 12] =
    [b"a", b"a/", b"a/1", b"a/2", b"a/2/x", b"a0", b"b", b"b\0", b"b\xff", b"c", b"\0", b"\xff\xff"];

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Hash(HashKvRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    Leases(LeaseLeasesRequest),
    Watch(WatchCreateRequest),
    /// The watcher of this id.
    Cancel(i64),
}

/// Makes operations, and knows at which revision the store is.
pub(super) struct Generator {
    random: Random,
    revision: i64,
    compacted: i64,
    watchers: i64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random(seed), revision: 1, compacted: 0, watchers: 1 }
    }

    /// Follows the store by what etcd answered.
    pub(super) fn learn(&mut self, operation: &Operation, answer: &Result<Answer, Refused>) {
        let Ok(answer) = answer else { return };
        self.revision = self.revision.max(answer.revision());
        match operation {
            Operation::Compact(request) => self.compacted = request.revision,
            Operation::Watch(_) => self.watchers += 1,
            _ => {}
        }
    }

    /// The sides have new watch streams, whose IDs begin again.
    pub(super) fn forget_watchers(&mut self) {
        self.watchers = 1;
    }

    fn below(&mut self, limit: i64) -> i64 {
        i64::try_from(self.random.below(limit.unsigned_abs())).unwrap()
    }

    fn chance(&mut self, of_hundred: i64) -> bool {
        self.below(100) < of_hundred
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[usize::try_from(self.random.below(items.len() as u64)).unwrap()]
    }

    pub(super) fn next(&mut self) -> Operation {
        match self.below(100) {
            0..25 => Operation::Put(self.put()),
            25..45 => Operation::Range(self.range()),
            45..53 => Operation::Delete(self.delete()),
            53..80 => Operation::Txn(self.txn(3)),
            80..82 => {
                // etcd accepts 0 as the revision of its first compaction.
                let revision = self.revision().max((self.compacted == 0).into());
                Operation::Compact(CompactionRequest { revision, physical: self.chance(50) })
            }
            82..84 => {
                // etcd answers for the compact revision what the hash was before the compaction.
                let revision = Some(self.revision()).filter(|revision| *revision > self.compacted);
                Operation::Hash(HashKvRequest { revision: revision.unwrap_or(0) })
            }
            84..88 => Operation::Grant(LeaseGrantRequest { id: self.below(5), ttl: 10_000 + self.below(9) }),
            88..90 => Operation::Revoke(LeaseRevokeRequest { id: self.below(5) }),
            90..92 => {
                Operation::TimeToLive(LeaseTimeToLiveRequest { id: self.below(5), keys: self.chance(50) })
            }
            92 => Operation::Leases(LeaseLeasesRequest {}),
            93..98 => Operation::Watch(self.watch()),
            // etcd only reports progress while there is a watcher: the first one stays.
            _ => Operation::Cancel(1 + self.below(self.watchers + 1)),
        }
    }

    /// Mostly one that can be read.
    fn revision(&mut self) -> i64 {
        let (compacted, revision) = (self.compacted, self.revision);
        match self.below(20) {
            0 => revision + 1 + self.below(3),
            1 => self.below(compacted + 1),
            _ => compacted + self.below(revision - compacted + 1),
        }
    }

    fn key(&mut self) -> Bytes {
        if self.chance(1) { Bytes::new() } else { Bytes::from_static(self.pick(&KEYS)) }
    }

    /// The end of a range, or none.
    fn range_end(&mut self) -> Bytes {
        match self.below(4) {
            0 => Bytes::from_static(b"\0"),
            1 => self.key(),
            _ => Bytes::new(),
        }
    }

    fn range(&mut self) -> RangeRequest {
        let mut bound = |chance| if self.chance(chance) { self.revision() } else { 0 };
        let [revision, min_mod_revision, max_mod_revision] = [bound(15), bound(8), bound(8)];
        let [min_create_revision, max_create_revision] = [bound(8), bound(8)];
        let is_sorted = self.chance(30);
        let orders = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend];
        let targets =
            [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
        let order = if is_sorted { self.pick(&orders) } else { SortOrder::None };
        let target = if order == SortOrder::None { SortTarget::Key } else { self.pick(&targets) };
        RangeRequest {
            key: self.key(),
            range_end: self.range_end(),
            limit: if self.chance(40) { self.below(5) } else { 0 },
            revision,
            sort_order: order.into(),
            sort_target: target.into(),
            serializable: self.chance(20),
            keys_only: self.chance(20),
            count_only: self.chance(10),
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
        }
    }

    fn value(&mut self) -> Bytes {
        // Three of the five are large enough for the value files: one too small to be compressed, one that is, and one that gains nothing.
        match self.below(5) {
            4 => crate::harness::noise(4, 1_200).into(),
            digit => digit.to_string().repeat([1, 600, 1, 1_200][usize::try_from(digit).unwrap()]).into(),
        }
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.chance(10), self.chance(10));
        let is_wrong = self.chance(2);
        PutRequest {
            key: self.key(),
            value: if ignore_value && !is_wrong { Bytes::new() } else { self.value() },
            lease: if self.chance(25) && (!ignore_lease || is_wrong) { self.below(5) } else { 0 },
            prev_kv: self.chance(50),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { key: self.key(), range_end: self.range_end(), prev_kv: self.chance(50) }
    }

    fn txn(&mut self, depth: u32) -> TxnRequest {
        let mut ops = |most| (0..self.below(most)).map(|_| self.op(depth)).collect();
        let [success, failure] = [ops(4), ops(3)];
        TxnRequest { compare: (0..self.below(3)).map(|_| self.compare()).collect(), success, failure }
    }

    fn op(&mut self, depth: u32) -> RequestOp {
        let request = match self.below(10) {
            0..4 => Request::RequestPut(self.put()),
            4..6 => {
                // The limit may cut between equal keys, whose order is any.
                let range = self.range();
                let limit = if range.sort_target() == SortTarget::Key { range.limit } else { 0 };
                Request::RequestRange(RangeRequest { limit, ..range })
            }
            6..8 => {
                // etcd overlooks that a deletion with an open end and a put of the same transaction have a key in common.
                let delete = self.delete();
                let is_open = delete.range_end == b"\0"[..];
                let range_end = if is_open { Bytes::from_static(b"\xff\xff\xff") } else { delete.range_end };
                Request::RequestDeleteRange(DeleteRangeRequest { range_end, ..delete })
            }
            _ if depth > 0 => Request::RequestTxn(self.txn(depth - 1)),
            _ => return RequestOp { request: None },
        };
        RequestOp { request: Some(request) }
    }

    fn compare(&mut self) -> Compare {
        let results =
            [CompareResult::Equal, CompareResult::Greater, CompareResult::Less, CompareResult::NotEqual];
        let (target, operand) = match self.below(5) {
            0 => (CompareTarget::Version, TargetUnion::Version(self.below(5) - 1)),
            1 => (CompareTarget::Create, TargetUnion::CreateRevision(self.revision())),
            2 => (CompareTarget::Mod, TargetUnion::ModRevision(self.revision())),
            3 => (CompareTarget::Lease, TargetUnion::Lease(self.below(5))),
            _ => (CompareTarget::Value, TargetUnion::Value(self.value())),
        };
        Compare {
            result: self.pick(&results).into(),
            target: target.into(),
            key: self.key(),
            target_union: Some(operand),
            range_end: if self.chance(20) { self.range_end() } else { Bytes::new() },
        }
    }

    fn watch(&mut self) -> WatchCreateRequest {
        let start_revision = match self.below(10) {
            0 => -1,
            // etcd answers no question about progress while a watcher begins in the future.
            1..5 => self.revision().min(self.revision),
            _ => 0,
        };
        let filters = [FilterType::Noput, FilterType::Nodelete];
        let filters = if self.chance(20) { vec![self.pick(&filters).into()] } else { Vec::new() };
        WatchCreateRequest {
            key: self.key(),
            range_end: self.range_end(),
            start_revision,
            progress_notify: false,
            filters,
            prev_kv: self.chance(50),
            watch_id: if self.chance(10) { self.below(self.watchers + 5) } else { 0 },
            fragment: self.chance(20),
        }
    }
}
