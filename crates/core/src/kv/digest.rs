//! Digests of rows and of remembered outcomes, of which the store keeps the sum, and of transactions. Independent of
//! platform and release, so that replicas of different builds can be compared.

use bytes::BufMut;
use kuberaft_types::Revision;

use super::codec::{LEASE_BYTES, QUOTA_BYTES, encode_action, encode_lease, encode_outcome, outcome_bytes};
use super::{Action, LeaseRecord, QuotaRecord, Remembered, StateRecord};

/// Names what is computed here. Another one when a state's digest changes, so that versions side by side do not take
/// each other's states for different ones.
pub(super) const DIGEST_SCHEME: u32 = 1;

/// Computes the digest of a state from its records, without keeping them.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordDigest {
    sum: u64,
    compact_revision: Revision,
}

impl RecordDigest {
    /// The [`hash`](super::View::hash) of the state at `revision` whose records were added.
    #[must_use]
    pub fn hash(&self, revision: Revision) -> u64 {
        digest_state(self.sum, revision, self.compact_revision)
    }
}

impl StateRecord {
    /// Adds this record to the digest of its state.
    pub fn add_to(&self, state: &mut RecordDigest) {
        let digest = match self {
            Self::Row(row) => row.digest(),
            Self::Deletions(_) => return self.stored().for_each(|record| record.add_to(state)),
            Self::Compaction(revision) => return state.compact_revision = *revision,
            Self::Quota(quota) => digest_quota(*quota),
            Self::Lease(lease) => digest_lease(lease),
            Self::Outcome(outcome) => digest_outcome(outcome),
            Self::Access(access) => access.digest(),
            Self::Time(_)
            | Self::Owner(_)
            | Self::Eviction(_)
            | Self::AccessDelta(_)
            | Self::MemoryQuota(_) => return,
        };
        state.sum = state.sum.wrapping_add(digest);
    }
}

/// Digest of a state. `sum` is the sum of the digests of its records.
pub(super) fn digest_state(sum: u64, revision: Revision, compact_revision: Revision) -> u64 {
    mix(sum ^ mix(revision.0 ^ mix(compact_revision.0)))
}

/// The 64-bit finalizer of `SplitMix64` (Steele, Lea, Flood 2014): a bijection in which every input bit
/// changes every output bit with a probability of about a half.
pub(super) fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Digest of an action, by which a repeated request is told from another one. Values are not copied: their digests
/// stand for them.
pub(super) fn digest_action(action: &Action) -> u64 {
    let mut bytes = Vec::new();
    encode_action(action, &mut bytes, &|out, value| out.put_u64_le(digest_bytes(0, value)));
    digest_bytes(0, &bytes)
}

/// Digest of a lease without its keys, whose rows name it.
pub(super) fn digest_lease(lease: &LeaseRecord) -> u64 {
    let mut bytes = Vec::with_capacity(LEASE_BYTES);
    encode_lease(lease, &mut bytes);
    digest_bytes(0, &bytes)
}

/// Digest of the quota and its alarm.
pub(super) fn digest_quota(quota: QuotaRecord) -> u64 {
    let mut bytes = Vec::with_capacity(QUOTA_BYTES);
    StateRecord::Quota(quota).encode(&mut bytes);
    digest_bytes(0, &bytes)
}

/// Digest of all that is remembered of one request.
pub(super) fn digest_outcome(outcome: &Remembered) -> u64 {
    let mut bytes = Vec::with_capacity(outcome_bytes(outcome));
    encode_outcome(outcome, &mut bytes);
    digest_bytes(0, &bytes)
}

/// Folds a length and then the bytes, sixteen at a time, into `state`: the multiplication of `wyhash` (Wang Yi), of which
/// both halves count.
pub(super) fn digest_bytes(state: u64, bytes: &[u8]) -> u64 {
    let fold = |state: u64, pair: &[u8; 16]| {
        let [left, right] = [0, 8].map(|at| pair[at..].first_chunk().copied().map_or(0, u64::from_le_bytes));
        let product =
            u128::from(left ^ 0x9e37_79b9_7f4a_7c15) * u128::from(right ^ state ^ 0xe703_7ed1_a0b4_28db);
        #[allow(clippy::cast_possible_truncation)] // the lower half
        let lower = product as u64;
        lower ^ (product >> 64) as u64
    };
    let (pairs, tail) = bytes.as_chunks::<16>();
    let mut last = [0; 16];
    last[..tail.len()].copy_from_slice(tail);
    let state = pairs.iter().fold(mix(state ^ bytes.len() as u64), fold);
    mix(fold(state, &last))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kuberaft_types::{LeaseId, LogIndex, LogTime, RowRevision};

    use super::*;
    use crate::kv::{Command, Condition, IdempotencyKey, OpResult, Row, Store, Txn, TxnResult};

    // Outcomes on disk hold digests of requests, and members of different versions compare digests of their states. If
    // two builds computed different ones, repeated requests would be refused and healthy members would stop. The
    // literals were computed by another program.

    fn put(key: &'static [u8], value: &'static [u8], condition: Condition) -> Txn {
        Txn::put(Bytes::from_static(key), Bytes::from_static(value), condition)
    }

    fn delete(key: &'static [u8], condition: Condition) -> Txn {
        Txn::delete(Bytes::from_static(key), condition)
    }

    #[test]
    fn the_digest_of_each_request_is_the_same_in_every_build() {
        let seventh = Condition::ModRevision(Revision(7));
        let eighth = Condition::ModRevision(Revision(8));
        let long = put(b"a longer key", b"and a value of more than eight bytes", Condition::Always);
        let requests = [
            (put(b"key", b"value", Condition::Always), 0xa50e_2dde_6994_7967),
            (put(b"key", b"value", Condition::Absent), 0x9bfb_e34d_dc9c_8b90),
            (put(b"key", b"value", Condition::Present), 0x5e73_2a10_51c9_ff84),
            (put(b"key", b"value", seventh), 0x8ea2_47ba_582b_934b),
            (put(b"key", b"value", eighth), 0xf254_cb4d_59b4_2c63),
            (long, 0x0571_fb03_b370_464d),
            (delete(b"key", Condition::Always), 0x771c_22ff_7c2f_67bd),
            (delete(b"key", Condition::Absent), 0x1ffb_4239_4b45_a155),
            (delete(b"key", Condition::Present), 0x2813_2edc_a1dc_8aea),
            (delete(b"key", seventh), 0x2419_8adb_9882_2b15),
        ];
        for (txn, expected) in requests {
            assert_eq!(digest_action(&txn.clone().into()), expected, "{txn:?}");
        }
    }

    #[test]
    fn the_digest_of_a_row_covers_all_of_it() {
        let row = |key: &[u8], value: &[u8], main, sub, numbers: [u64; 3]| {
            let [created, version, lease] = numbers;
            let at = RowRevision { main: Revision(main), sub };
            Row::put(at, key, value, Revision(created), version, LeaseId(lease))
        };
        let rows = [
            (row(b"key", b"value", 5, 0, [3, 2, 0]), 0xb12d_7354_1870_e0b6),
            (row(b"kez", b"value", 5, 0, [3, 2, 0]), 0x0c8d_5d65_0acf_5f8b),
            (row(b"keyv", b"alue", 5, 0, [3, 2, 0]), 0x3d38_73cc_edd5_6bc0),
            (row(b"key", b"value", 6, 0, [3, 2, 0]), 0xb7db_f99b_d6c1_ecfd),
            (row(b"key", b"value", 5, 1, [3, 2, 0]), 0x2956_52c2_ee13_f024),
            (row(b"key", b"value", 5, 0, [4, 2, 0]), 0xe572_0d6d_59aa_8ecc),
            (row(b"key", b"value", 5, 0, [3, 3, 0]), 0x570b_6614_30f2_3608),
            (row(b"key", b"value", 5, 0, [3, 2, 1]), 0x726f_f999_fee2_0929),
            (Row::deletion(RowRevision { main: Revision(5), sub: 0 }, b"key"), 0x4d5c_ef0e_a20e_3a37),
        ];
        for (row, expected) in rows {
            assert_eq!(row.digest(), expected, "{row:?}");
        }
    }

    #[test]
    fn the_digest_of_an_outcome_covers_all_that_is_remembered() {
        let revision = Revision(5);
        let remembered = |result| Remembered {
            index: LogIndex(9),
            time: LogTime(1000),
            key: Bytes::from_static(b"once"),
            request_hash: 77,
            result,
        };
        let did =
            |result| remembered(TxnResult { revision, unmet: None, results: [result].into_iter().collect() });
        let unmet = |found| remembered(TxnResult { revision, unmet: Some(found), ..TxnResult::default() });
        let deleted = || did(OpResult::Delete { deleted: 1, previous: Vec::new() });
        let later = TxnResult { revision: Revision(6), ..deleted().result };
        let outcomes = [
            (
                did(OpResult::Put { create_revision: Revision(3), version: 2, previous: None }),
                0xf81f_e532_82ab_de64,
            ),
            (deleted(), 0x3885_1d63_46b5_efe3),
            (did(OpResult::Delete { deleted: 0, previous: Vec::new() }), 0x97e3_3057_ec4d_37bf),
            (unmet(Revision(0)), 0x659a_b330_a4bb_6074),
            (unmet(revision), 0xfa73_1cac_af3e_ed4b),
            (remembered(later), 0x9e09_db4c_1cba_0b90),
            (Remembered { index: LogIndex(10), ..deleted() }, 0xc243_ae30_e8be_aace),
            (Remembered { time: LogTime(1001), ..deleted() }, 0xabf4_66dd_1eaa_36d7),
            (Remembered { key: Bytes::from_static(b"twice"), ..deleted() }, 0xdecf_6b5d_605b_49d6),
            (Remembered { request_hash: 78, ..deleted() }, 0x067c_5052_725a_9a59),
        ];
        for (outcome, expected) in outcomes {
            assert_eq!(digest_outcome(&outcome), expected, "{outcome:?}");
        }
    }

    #[test]
    fn the_digest_of_a_state_is_the_same_in_every_build_of_one_scheme() {
        assert_eq!(DIGEST_SCHEME, 1, "the digests below are of another scheme");
        let mut store = Store::default();
        assert_eq!(store.hash(), 0x44e5_b981_00c6_7fb0);
        let named = |name: &'static [u8], txn: Txn| Command {
            action: txn.into(),
            idempotency_key: Some(IdempotencyKey::new(name).unwrap()),
        };
        let commands = [
            put(b"a", b"1", Condition::Always).into(),
            put(b"b", b"2", Condition::Always).into(),
            put(b"b", b"3", Condition::Absent).into(),
            named(b"n", delete(b"a", Condition::Present)),
            put(b"b", b"3", Condition::ModRevision(Revision(3))).into(),
        ];
        for (index, command) in (1..).zip(commands) {
            store.execute_command(LogIndex(index), LogTime(index + 5), command, &mut Vec::new()).unwrap();
        }
        // The key `b`, the outcome of the deletion, and the revision.
        assert_eq!((store.revision(), store.hash()), (Revision(5), 0x5dee_1aa8_4998_126b));
    }
}
