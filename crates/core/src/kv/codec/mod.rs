//! The bytes of the state machine: commands, as log entries carry them, and records, as state store, snapshots and
//! backups hold them. Integers are little-endian, and each value has exactly one encoding.
//!
//! # Commands
//! | part | bytes |
//! | --- | --- |
//! | command | 1 version (1), 1 length of the idempotency key (0 for none), that key, action |
//! | action | 1 kind: transaction (1); compaction (2): 8 revision; grant (3) of 8 lease for 8 seconds; revocation (4) of 8 lease; expiry (5) in 8 term: 8 lease and 8 index each, 0; remaining times (6): 8 lease, 8 index and 8 seconds each, 0; renewal (7): 8 lease each, 0; quota (8): 8 bytes; transaction with a new lease (9): 8 seconds to live, transaction; remaining times in a term (10), which need level 12: 8 term, the rest as (6) |
//! | transaction | compares, 0, operations for success, 0, operations for failure, 0 |
//! | compare | 1 target: version (1), mod revision (2), create revision (3), lease (4), value (5); 1 relation: equal (1), not equal (2), less (3), greater (4); keys; 8 number, or value |
//! | put | 1 kind (1), key, value, 1 lease: none (0), that of the key (1), this one (2): 8 lease |
//! | delete | 1 kind (2), keys |
//! | range | 1 kind (3), keys, 8 revision, 8 limit, 1 only the count (1) or rows, too (0), 4 × 8 filter, 1 order: key (1), version (2), create revision (3), mod revision (4), value (5), and 1 ascending (0) or descending (1); or none (0) |
//! | transaction within this one | 1 kind (4), transaction |
//! | keys | key, 1 kind: only this one (0), all from there on (1), those before another one (2): 4 length, key |
//! | key | 4 length, key; only a length of 0 if it is the key that stands before it in the transaction |
//! | value | 4 length, value; a length of 2^32 - 1 for that of the key |
//!
//! Transactions are within each other up to a depth of 8.
//!
//! Version 2 is version 1 with a byte 0 behind the version's, for flags that no program knows yet. It needs feature
//! level 1. No request produces it, but a log may hold it.
//!
//! Version 128 is version 1 for a command of a migrated log, which is applied differently (`migrated.rs`). It needs level 2.
//!
//! Version 3 names a principal, and is in `access.rs`.
//!
//! Version 4 is a leader's time of day, followed by a command of another version (`wall_time`). It needs level 5.
//!
//! Version 5 has compressed values, and is in `compressed.rs`. It needs level 9.
//!
//! Version 6 is a bound, followed by a command of another version (`forgotten.rs`). It needs level 11.
//!
//! # Records
//! | part | bytes |
//! | --- | --- |
//! | row | 1 kind (1), 8 revision, 4 place within it, 8 `create_revision`, 8 version, 8 lease, 4 length of the key, 4 length of the value, key, value |
//! | compressed row | 1 kind (10), a row up to its key, 4 length of the frame, frame. Only in snapshots and backups, from level 9 on |
//! | compaction | 1 kind (3), 8 compact revision |
//! | quota | 1 kind (5, or 9 for memory), 8 index, 8 bytes, 1 exceeded (1) or not (0) |
//! | lease | 1 kind (4), 8 index, 8 lease, 8 seconds to live (0: it has ended), 8 remaining seconds |
//! | outcome | 1 kind (2), 8 index, 8 time, 8 digest of the transaction, 4 length of the key, key, result |
//! | time | 1 kind (6), 8 revision, 8 Unix time in µs, 8 log time |
//! | owner | 1 kind (7), 8 index, 8 lease, 1 charged (1) or not (0), 4 length of the user's name, name |
//! | eviction | 1 kind (8), 8 index of the outcome |
//! | access | see `access.rs` |
//! | change of access | 1 kind (11), 8 index, change. Only in checkpoints, from level 10 on |
//! | result | 8 revision, compares, results of operations, 0 |
//! | compares | 1 kind: all held (0), or one did not (1): 8 `mod_revision` of its key |
//! | result of an operation | 1 kind; put (1): 8 `create_revision`, 8 version; delete (2): 8 deleted keys; range (3): nothing; transaction (4): result |
//!
//! The value of a row that deletes has length 2^32 - 1, and what the row says of the key is 0.

mod access;
pub(super) mod compressed;
mod follow;
mod logouts;
mod role;
mod txn;

use bytes::{Buf, BufMut, Bytes};
use kuberaft_types::{FeatureLevel, IdempotencyKey, LeaseId, LogIndex, LogTime, Revision, Term};
use smallvec::SmallVec;

use self::Undecodable::{Malformed, UnknownKind, UnknownVersion};
pub(super) use self::access::Field;
pub(crate) use self::access::is_access_change;
pub use self::access::{AccessDelta, AccessRecord, check_decodable};
pub use self::compressed::{
    EntryError, EntryFrames, command_bytes, compress_entry, decode_entry, decode_outline,
};
pub(super) use self::role::EncodedPermissions;
use self::txn::{decode_txn, encode_txn};
use super::access::ACCESS_LEVEL;
use super::check::DEPTH_MAX;
use super::forgotten::{BOUND_LEVEL, bound_of, without_prefixes};
use super::migrated::{MIGRATED, MigratedState};
use super::record::{LeaseOwner, OwnerRecord};
use super::times::TimeMark;
use super::values::compression::{COMPRESSION_LEVEL, EXPANDED_BYTES_MAX};
use super::{
    Action, Command, LeaseRecord, Op, OpResult, QuotaRecord, RangeResult, Remembered, Row, StateRecord,
    Submission, TxnResult, Work,
};
use crate::kv::{ExpandedBytes, StoredBytes};
use crate::wall_time::{ClockReading, TIME_LEVEL, WallTime, time_of};

const VERSION: u8 = 1;
const VERSION_2: u8 = 2;
const TXN: u8 = 1;
const COMPACT: u8 = 2;
const GRANT: u8 = 3;
const REVOKE: u8 = 4;
const EXPIRE: u8 = 5;
const NOTE_REMAINING: u8 = 6;
const RENEW: u8 = 7;
const SET_QUOTA: u8 = 8;
const TXN_WITH_LEASE: u8 = 9;
const NOTE_IN_TERM: u8 = 10;
/// Where a kind is expected: the list ends.
const END: u8 = 0;
/// An operation, and its result.
const PUT: u8 = 1;
const DELETE: u8 = 2;
const RANGE: u8 = 3;
const NESTED: u8 = 4;

const ROW: u8 = 1;
const OUTCOME: u8 = 2;
const COMPACTION: u8 = 3;
const LEASE: u8 = 4;
const QUOTA: u8 = 5;
const TIME_MARK: u8 = 6;
const OWNER: u8 = 7;
const EVICTION: u8 = 8;
const MEMORY_QUOTA: u8 = 9;
const COMPRESSED_ROW: u8 = 10;
const ACCESS_DELTA: u8 = 11;
/// What the record of a time takes.
pub(super) const TIME_MARK_BYTES: usize = 1 + 3 * 8;
/// What the record of a compaction takes.
pub(super) const COMPACTION_BYTES: usize = 1 + 8;
/// What the record of the quota takes.
pub(super) const QUOTA_BYTES: usize = 1 + 2 * 8 + 1;
/// What the record of a lease takes.
pub(super) const LEASE_BYTES: usize = 1 + 4 * 8;
const ALL_HELD: u8 = 0;
const UNMET: u8 = 1;

/// Bytes that are no command.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("not a command: {0}")]
pub struct CommandError(pub &'static str);

/// Why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Undecodable {
    /// A later version of this program may know it.
    UnknownVersion,
    /// The same.
    UnknownKind,
    /// No version writes this.
    Malformed(&'static str),
}

impl Undecodable {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::UnknownVersion => "unknown version",
            Self::UnknownKind => "unknown kind",
            Self::Malformed(what) => what,
        }
    }
}

const CUT_SHORT: Undecodable = Malformed("cut short");
const NO_LEASE: Undecodable = Malformed("no lease");
const NO_QUOTA: Undecodable = Malformed("a quota of zero");
const TOO_DEEP: Undecodable = Malformed("transactions are nested too deeply");

impl Command {
    /// As carried by log entries.
    ///
    /// # Panics
    /// A key or a value of 4 GiB or more; the limits at the edge are far below.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_behind(&[VERSION])
    }

    /// The same in version 2 of the encoding, which needs feature level 1.
    ///
    /// # Panics
    /// As [`Command::encode`].
    #[cfg(any(test, feature = "fuzzing"))]
    #[must_use]
    pub fn encode_2(&self) -> Bytes {
        self.encode_behind(&[VERSION_2, 0])
    }

    fn encode_behind(&self, head: &[u8]) -> Bytes {
        let name = self.idempotency_key.as_ref().map_or(&[][..], |key| key.as_bytes());
        let mut out = Vec::with_capacity(head.len() + 1 + name.len() + action_bytes(&self.action));
        out.put_slice(head);
        out.put_u8(u8::try_from(name.len()).expect("idempotency keys have at most 64 bytes"));
        out.put_slice(name);
        encode_action(&self.action, &mut out, &|out, value| out.put_slice(value));
        out.into()
    }

    /// The lowest feature level of a program that understands this encoding of a command.
    #[must_use]
    pub fn feature_level(data: &[u8]) -> FeatureLevel {
        match data.first() {
            _ if access::has_login_id(data) => super::access::LOGOUT_LEVEL,
            _ if access::rotates_passwords(data) => super::access::ROTATION_LEVEL,
            _ if is_note_in_term(data) => super::RENEWAL_LEVEL,
            _ if bound_of(data).is_some() => BOUND_LEVEL,
            _ if compressed::is_compressed(data) => COMPRESSION_LEVEL,
            _ if access::revokes_empty_leases(data) => super::access::state::DELTA_LEVEL,
            _ if access::sets_memory_quota(data) => super::quota::MEMORY_QUOTA_LEVEL,
            _ if access::is_abridged(data) => super::follow::abridged::ABRIDGED_LEVEL,
            _ if access::is_about_following(data) => super::follow::FOLLOW_LEVEL,
            Some(&VERSION_2) => FeatureLevel(1),
            Some(&access::SUBMISSION) => ACCESS_LEVEL,
            Some(&MIGRATED) => MigratedState::FEATURE_LEVEL,
            _ if time_of(data).is_some() => TIME_LEVEL,
            _ => FeatureLevel(0),
        }
    }

    /// The reverse of [`Command::encode`], for every version; shares the bytes.
    ///
    /// # Errors
    /// Bytes that no command encodes to.
    pub fn decode(data: &Bytes) -> Result<Self, CommandError> {
        if compressed::is_compressed(data) {
            return match decode_entry(data)?.0 {
                Submission { principal: None, work: Work::Command(command), .. } => Ok(command),
                _ => Err(CommandError(UnknownVersion.text())),
            };
        }
        decode_command(without_prefixes(data)).map_err(|error| CommandError(error.text()))
    }
}

fn decode_command(mut rest: Bytes) -> Result<Command, Undecodable> {
    match take(&mut rest)? {
        [VERSION | MIGRATED] => {}
        [VERSION_2] => match take(&mut rest)? {
            [0] => {}
            [_] => return Err(UnknownVersion),
        },
        [_] => return Err(UnknownVersion),
    }
    let idempotency_key = match take(&mut rest)? {
        [0] => None,
        [length] => {
            let key = IdempotencyKey::new(take_bytes(&mut rest, length.into())?);
            Some(key.map_err(|_| Malformed("an idempotency key of an invalid length"))?)
        }
    };
    let action = match take(&mut rest)? {
        [TXN] => Action::Txn(decode_txn(&mut rest)?),
        [COMPACT] => Action::Compact(Revision(take_u64(&mut rest)?)),
        [TXN_WITH_LEASE] => {
            Action::TxnWithLease { ttl_seconds: take_ttl(&mut rest)?, txn: decode_txn(&mut rest)? }
        }
        [GRANT] => {
            let lease = take_lease(&mut rest)?.ok_or(NO_LEASE)?;
            Action::Grant { lease, ttl_seconds: take_ttl(&mut rest)? }
        }
        [REVOKE] => Action::Revoke(take_lease(&mut rest)?.ok_or(NO_LEASE)?),
        [EXPIRE] => {
            let (term, mut leases) = (Term(take_u64(&mut rest)?), Vec::new());
            while let Some(lease) = take_lease(&mut rest)? {
                leases.push((lease, LogIndex(take_u64(&mut rest)?)));
            }
            Action::Expire { term, leases }
        }
        [kind @ (NOTE_REMAINING | NOTE_IN_TERM)] => {
            let term = if kind == NOTE_IN_TERM { Some(Term(take_u64(&mut rest)?)) } else { None };
            let mut times = Vec::new();
            while let Some(lease) = take_lease(&mut rest)? {
                times.push((lease, LogIndex(take_u64(&mut rest)?), take_u64(&mut rest)?));
            }
            Action::NoteRemaining { term, times }
        }
        [RENEW] => {
            let mut leases = Vec::new();
            while let Some(lease) = take_lease(&mut rest)? {
                leases.push(lease);
            }
            Action::Renew(leases)
        }
        [SET_QUOTA] => Action::SetQuota(take_quota(&mut rest)?),
        [_] => return Err(UnknownKind),
    };
    if rest.is_empty() {
        Ok(Command { action, idempotency_key })
    } else {
        Err(Malformed("trailing bytes after the command"))
    }
}

/// Only a leader proposes such a note, and names neither an idempotency key nor a principal.
fn is_note_in_term(data: &[u8]) -> bool {
    super::framing::without_prefixes(data).starts_with(&[VERSION, 0, NOTE_IN_TERM])
}

/// About as many bytes as an action takes, if it is a put.
fn action_bytes(action: &Action) -> usize {
    let (Action::Txn(txn) | Action::TxnWithLease { txn, .. }) = action else { return 0 };
    let puts = txn.success.iter().map(|op| match op {
        Op::Put { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        _ => 0,
    });
    puts.sum::<usize>() + 64
}

/// Appends an action, without its command's version and idempotency key; `put_value` appends a value.
pub(super) fn encode_action(action: &Action, out: &mut Vec<u8>, put_value: &dyn Fn(&mut Vec<u8>, &[u8])) {
    match action {
        Action::Txn(txn) => {
            out.put_u8(TXN);
            encode_txn(txn, out, put_value);
        }
        Action::TxnWithLease { ttl_seconds, txn } => {
            out.put_u8(TXN_WITH_LEASE);
            out.put_u64_le(*ttl_seconds);
            encode_txn(txn, out, put_value);
        }
        Action::Compact(revision) => {
            out.put_u8(COMPACT);
            out.put_u64_le(revision.0);
        }
        Action::SetQuota(bytes) => {
            out.put_u8(SET_QUOTA);
            out.put_u64_le(*bytes);
        }
        Action::Grant { lease, ttl_seconds } => {
            out.put_u8(GRANT);
            out.put_u64_le(lease.0);
            out.put_u64_le(*ttl_seconds);
        }
        Action::Revoke(lease) => {
            out.put_u8(REVOKE);
            out.put_u64_le(lease.0);
        }
        Action::Expire { term, leases } => {
            out.put_u8(EXPIRE);
            out.put_u64_le(term.0);
            for (lease, index) in leases {
                out.put_u64_le(lease.0);
                out.put_u64_le(index.0);
            }
            out.put_u64_le(0);
        }
        Action::NoteRemaining { term, times } => {
            out.put_u8(if term.is_some() { NOTE_IN_TERM } else { NOTE_REMAINING });
            out.extend(term.iter().flat_map(|term| term.0.to_le_bytes()));
            for (lease, index, seconds) in times {
                out.put_slice([lease.0, index.0, *seconds].map(u64::to_le_bytes).as_flattened());
            }
            out.put_u64_le(0);
        }
        Action::Renew(leases) => {
            out.put_u8(RENEW);
            for lease in leases {
                out.put_u64_le(lease.0);
            }
            out.put_u64_le(0);
        }
    }
}

impl StateRecord {
    /// Bytes that it takes, encoded.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Row(row) => row_bytes(row),
            Self::Deletions(rows) => rows.iter().map(row_bytes).sum(),
            Self::Compaction(_) => COMPACTION_BYTES,
            Self::Quota(_) | Self::MemoryQuota(_) => QUOTA_BYTES,
            Self::Lease(_) => LEASE_BYTES,
            Self::Outcome(outcome) => outcome_bytes(outcome),
            Self::Access(access) => access.size_bytes(),
            Self::AccessDelta(_) => {
                let mut bytes = Vec::new();
                self.encode(&mut bytes);
                bytes.len()
            }
            Self::Time(_) => TIME_MARK_BYTES,
            Self::Owner(record) => owner_bytes(&record.owner),
            Self::Eviction(_) => 1 + 8,
        }
    }

    /// Appends it.
    ///
    /// # Panics
    /// As [`Command::encode`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Row(row) => {
                out.put_u8(ROW);
                row.encode(out);
            }
            Self::Deletions(_) => self.stored().for_each(|record| record.encode(out)),
            Self::Compaction(revision) => {
                out.put_u8(COMPACTION);
                out.put_u64_le(revision.0);
            }
            Self::Quota(QuotaRecord { index, bytes, is_exceeded })
            | Self::MemoryQuota(QuotaRecord { index, bytes, is_exceeded }) => {
                out.put_u8(if matches!(self, Self::Quota(_)) { QUOTA } else { MEMORY_QUOTA });
                out.put_u64_le(index.0);
                out.put_u64_le(*bytes);
                out.put_u8((*is_exceeded).into());
            }
            Self::Lease(lease) => encode_lease(lease, out),
            Self::Outcome(outcome) => encode_outcome(outcome, out),
            Self::Access(access) => encode_outcome(access.spelling(), out),
            Self::Owner(OwnerRecord { index, id, owner }) => {
                out.put_u8(OWNER);
                out.put_u64_le(index.0);
                out.put_u64_le(id.0);
                out.put_u8(owner.is_charged.into());
                out.put_u32_le(length(owner.user.as_bytes()));
                out.put_slice(owner.user.as_bytes());
            }
            Self::AccessDelta(delta) => {
                out.put_u8(ACCESS_DELTA);
                delta.write(out);
            }
            Self::Eviction(index) => {
                out.put_u8(EVICTION);
                out.put_u64_le(index.0);
            }
            Self::Time(TimeMark { revision, clock }) => {
                out.put_u8(TIME_MARK);
                out.put_slice([revision.0, clock.wall.0, clock.log.0].map(u64::to_le_bytes).as_flattened());
            }
        }
    }

    /// As [`StateRecord::encode`], but a row that carries a frame has that in place of its value.
    pub fn encode_stored(&self, out: &mut Vec<u8>) {
        let Self::Row(row) = self else { return self.encode(out) };
        let Some(frame) = row.frame() else { return self.encode(out) };
        out.put_u8(COMPRESSED_ROW);
        row.encode_compressed(frame, out);
    }

    /// Returns what it takes on a disk, with a compressed value counted as its frame.
    #[must_use]
    pub fn stored_bytes(&self) -> StoredBytes {
        StoredBytes((self.size_bytes() - self.saved_bytes()) as u64)
    }

    /// Returns what it takes in memory, with its whole value.
    #[must_use]
    pub fn expanded_bytes(&self) -> ExpandedBytes {
        ExpandedBytes(self.size_bytes() as u64)
    }

    fn saved_bytes(&self) -> usize {
        if let Self::Row(row) = self { row.saved_bytes() } else { 0 }
    }

    /// Takes the first record off `bytes`. It does not share their memory.
    ///
    /// # Errors
    /// What is wrong; `bytes` is then of no more use.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, &'static str> {
        Self::take_off(bytes).map_err(Undecodable::text)
    }

    fn take_off(bytes: &mut Bytes) -> Result<Self, Undecodable> {
        match take(bytes)? {
            [ROW] => {
                let row = Row::decode(bytes).map_err(Malformed)?;
                bytes.advance(row.encoded_bytes());
                Ok(Self::Row(row))
            }
            [COMPRESSED_ROW] => {
                let (row, taken) = Row::decode_compressed(bytes).map_err(Malformed)?;
                bytes.advance(taken);
                Ok(Self::Row(row))
            }
            [COMPACTION] => take_u64(bytes).map(|revision| Self::Compaction(Revision(revision))),
            [QUOTA] => decode_quota(bytes).map(Self::Quota),
            [MEMORY_QUOTA] => decode_quota(bytes).map(Self::MemoryQuota),
            [LEASE] => decode_lease(bytes).map(Self::Lease),
            [OWNER] => decode_owner(bytes).map(Self::Owner),
            [EVICTION] => take_u64(bytes).map(|index| Self::Eviction(LogIndex(index))),
            [TIME_MARK] => {
                let revision = Revision(take_u64(bytes)?);
                let clock = ClockReading { wall: WallTime(take_u64(bytes)?), log: LogTime(take_u64(bytes)?) };
                Ok(Self::Time(TimeMark { revision, clock }))
            }
            [ACCESS_DELTA] => Field::read(bytes).map(Self::AccessDelta),
            [OUTCOME] => decode_outcome_or_access(bytes),
            [_] => Err(UnknownKind),
        }
    }

    /// All records in `bytes`.
    ///
    /// # Errors
    /// As [`StateRecord::decode`].
    pub fn decode_all(mut bytes: Bytes) -> Result<Vec<Self>, &'static str> {
        let (mut records, mut saved_bytes) = (Vec::new(), 0);
        while !bytes.is_empty() {
            let record = Self::decode(&mut bytes)?;
            saved_bytes += record.saved_bytes();
            if saved_bytes > EXPANDED_BYTES_MAX {
                return Err("compressed values that expand to more than a chunk may hold");
            }
            records.push(record);
        }
        Ok(records)
    }
}

/// What a row takes.
pub(super) fn row_bytes(row: &Row) -> usize {
    1 + row.encoded_bytes()
}

/// Appends a lease.
pub(super) fn encode_lease(lease: &LeaseRecord, out: &mut Vec<u8>) {
    let LeaseRecord { index, id, ttl_seconds, remaining_seconds } = lease;
    out.put_u8(LEASE);
    out.put_slice([index.0, id.0, *ttl_seconds, *remaining_seconds].map(u64::to_le_bytes).as_flattened());
}

fn decode_quota(rest: &mut Bytes) -> Result<QuotaRecord, Undecodable> {
    let (index, bytes) = (LogIndex(take_u64(rest)?), take_quota(rest)?);
    let is_exceeded = match take(rest)? {
        [0] => false,
        [1] => true,
        [_] => return Err(UnknownKind),
    };
    Ok(QuotaRecord { index, bytes, is_exceeded })
}

fn take_quota(rest: &mut Bytes) -> Result<u64, Undecodable> {
    Some(take_u64(rest)?).filter(|bytes| *bytes > 0).ok_or(NO_QUOTA)
}

fn decode_lease(bytes: &mut Bytes) -> Result<LeaseRecord, Undecodable> {
    let (index, id) = (LogIndex(take_u64(bytes)?), take_lease(bytes)?.ok_or(NO_LEASE)?);
    Ok(LeaseRecord { index, id, ttl_seconds: take_u64(bytes)?, remaining_seconds: take_u64(bytes)? })
}

/// What the record of a lease's owner takes.
pub(super) fn owner_bytes(owner: &LeaseOwner) -> usize {
    1 + 2 * 8 + 1 + 4 + owner.user.len()
}

fn decode_owner(bytes: &mut Bytes) -> Result<OwnerRecord, Undecodable> {
    let (index, id) = (LogIndex(take_u64(bytes)?), take_lease(bytes)?.ok_or(NO_LEASE)?);
    let [charged @ (0 | 1)] = take(bytes)? else { return Err(UnknownKind) };
    let name_bytes = take_u32(bytes)?;
    let name = take_bytes(bytes, name_bytes)?;
    let user = str::from_utf8(&name).map_err(|_| Malformed("a name that is not UTF-8"))?.into();
    Ok(OwnerRecord { index, id, owner: LeaseOwner { user, is_charged: charged == 1 }.into() })
}

/// What an outcome takes.
pub(super) fn outcome_bytes(outcome: &Remembered) -> usize {
    1 + 3 * 8 + 4 + outcome.key.len() + result_bytes(&outcome.result)
}

fn result_bytes(TxnResult { revision: _, unmet, results }: &TxnResult) -> usize {
    let unmet = if unmet.is_some() { 1 + 8 } else { 1 };
    let results = results.iter().map(|result| match result {
        OpResult::Put { .. } => 1 + 8 + 8,
        OpResult::Delete { .. } => 1 + 8,
        OpResult::Range(_) => 1,
        OpResult::Txn(result) => 1 + result_bytes(result),
    });
    8 + unmet + results.sum::<usize>() + 1
}

/// Appends an outcome.
pub(super) fn encode_outcome(outcome: &Remembered, out: &mut Vec<u8>) {
    out.put_u8(OUTCOME);
    out.put_u64_le(outcome.index.0);
    out.put_u64_le(outcome.time.0);
    out.put_u64_le(outcome.request_hash);
    out.put_u32_le(length(&outcome.key));
    out.put_slice(&outcome.key);
    encode_result(&outcome.result, out);
}

fn encode_result(TxnResult { revision, unmet, results }: &TxnResult, out: &mut Vec<u8>) {
    out.put_u64_le(revision.0);
    match unmet {
        None => out.put_u8(ALL_HELD),
        Some(revision) => {
            out.put_u8(UNMET);
            out.put_u64_le(revision.0);
        }
    }
    for result in results {
        match result {
            OpResult::Put { create_revision, version, .. } => {
                out.put_u8(PUT);
                out.put_u64_le(create_revision.0);
                out.put_u64_le(*version);
            }
            OpResult::Delete { deleted, .. } => {
                out.put_u8(DELETE);
                out.put_u64_le(*deleted);
            }
            OpResult::Range(_) => out.put_u8(RANGE),
            OpResult::Txn(result) => {
                out.put_u8(NESTED);
                encode_result(result, out);
            }
        }
    }
    out.put_u8(END);
}

fn decode_outcome_or_access(bytes: &mut Bytes) -> Result<StateRecord, Undecodable> {
    let (index, time) = (LogIndex(take_u64(bytes)?), LogTime(take_u64(bytes)?));
    let (request_hash, key_bytes) = (take_u64(bytes)?, take_u32(bytes)?);
    let key = Bytes::copy_from_slice(&take_bytes(bytes, key_bytes)?);
    let outcome = Remembered { index, time, key, request_hash, result: decode_result(bytes, DEPTH_MAX)? };
    let record = StateRecord::spelled_by(outcome.into());
    if let StateRecord::Access(access) = &record {
        access.decode_access()?;
    }
    Ok(record)
}

fn decode_result(bytes: &mut Bytes, depth_max: usize) -> Result<TxnResult, Undecodable> {
    let depth_left = depth_max.checked_sub(1).ok_or(TOO_DEEP)?;
    let revision = Revision(take_u64(bytes)?);
    let unmet = match take(bytes)? {
        [ALL_HELD] => None,
        [UNMET] => Some(Revision(take_u64(bytes)?)),
        [_] => return Err(UnknownKind),
    };
    let mut results = SmallVec::new();
    loop {
        results.push(match take(bytes)? {
            [END] => {
                results.shrink_to_fit();
                return Ok(TxnResult { revision, unmet, results });
            }
            [PUT] => {
                let (create_revision, version) = (Revision(take_u64(bytes)?), take_u64(bytes)?);
                OpResult::Put { create_revision, version, previous: None }
            }
            [DELETE] => OpResult::Delete { deleted: take_u64(bytes)?, previous: Vec::new() },
            [RANGE] => OpResult::Range(RangeResult::default()),
            [NESTED] => OpResult::Txn(Box::new(decode_result(bytes, depth_left)?)),
            [_] => return Err(UnknownKind),
        });
    }
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("keys and values are limited to far less than 4 GiB")
}

/// Takes `N` bytes off the front.
fn take<const N: usize>(bytes: &mut Bytes) -> Result<[u8; N], Undecodable> {
    let array = bytes.first_chunk::<N>().copied().ok_or(CUT_SHORT)?;
    bytes.advance(N);
    Ok(array)
}

/// `None`: the list ends.
fn take_lease(bytes: &mut Bytes) -> Result<Option<LeaseId>, Undecodable> {
    Ok(Some(LeaseId(take_u64(bytes)?)).filter(|lease| *lease != LeaseId(0)))
}

/// How long a lease lives.
fn take_ttl(bytes: &mut Bytes) -> Result<u64, Undecodable> {
    match take_u64(bytes)? {
        0 => Err(Malformed("a lease that expires before it starts")),
        seconds => Ok(seconds),
    }
}

fn take_u64(bytes: &mut Bytes) -> Result<u64, Undecodable> {
    take(bytes).map(u64::from_le_bytes)
}

fn take_u32(bytes: &mut Bytes) -> Result<u32, Undecodable> {
    take(bytes).map(u32::from_le_bytes)
}

fn take_bytes(bytes: &mut Bytes, count: u32) -> Result<Bytes, Undecodable> {
    let count = usize::try_from(count).map_err(|_| CUT_SHORT)?;
    if count > bytes.len() { Err(CUT_SHORT) } else { Ok(bytes.split_to(count)) }
}

#[cfg(test)]
mod tests;
