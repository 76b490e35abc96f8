//! The bytes of following, which need feature level 7, or 8 for abridged revisions and empty rows. A struct is its fields, and an enum
//! the number of its variant and then its fields, each as in `access.rs`.

use bytes::{BufMut, Bytes};
use kuberaft_types::{ClusterId, LeaseId, Revision};

use super::access::{Decoded, Field, fields, variants};
use super::{Malformed, UnknownKind, take, take_u64};
use crate::kv::access::EmptyRows;
use crate::kv::follow::abridged::AbridgedRevision;
use crate::kv::follow::{
    FollowChange, FollowFault, FollowPhase, FollowState, FollowStep, MirroredChange, MirroredRevision,
    SourceLink,
};

/// The state follows the optional list of alarms, which never has the count 0.
pub(super) const STATE_MARK: [u8; 4] = [0; 4];
/// Nor does that list ever have this count.
pub(super) const EMPTY_ROWS_MARK: [u8; 4] = [0xff; 4];

fields!(SourceLink { cluster_id, phase, epoch, forwards, verified, fault, abort_reason });
fields!(MirroredRevision { revision, changes });
fields!(AbridgedRevision { revision, kept });
variants!(MirroredChange { 0 => Put { key, value, lease, create_revision, version }, 1 => Delete(keys), 2 => DeleteLeased(id) });
variants!(FollowPhase { 0 => Following, 1 => Preparing, 2 => Fencing, 3 => Aborting, 4 => Promoted(last), 5 => Forced(last) });
variants!(FollowFault {
    0 => Compacted(at), 1 => Rewound(at), 2 => Gap(at), 3 => Mismatch(at), 4 => Hash(at), 5 => TooLarge(at), 6 => Restored,
});
variants!(FollowStep {
    0 => Leases(leases), 1 => Users(access), 2 => Verified(at), 3 => Stop(fault), 4 => Prepared, 5 => Drained(last),
    6 => GiveUp(why), 7 => Unfenced,
});
variants!(FollowChange {
    0 => Mirror(revisions), 1 => Compact(at), 2 => Step(epoch, step), 3 => Forward, 4 => Promote, 5 => Force(at), 6 => Abort,
    7 => Shadow, 8 => Fence(id), 9 => Unfence(id), 10 => Resume(source, last),
});

impl Field for FollowState {
    fn write(&self, out: &mut Vec<u8>) {
        if *self != Self::default() {
            out.put_slice(&STATE_MARK);
            self.link.write(out);
            self.fences.write(out);
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        if !rest.starts_with(&STATE_MARK) {
            return Ok(Self::default());
        }
        take::<4>(rest)?;
        let state = Self { link: Field::read(rest)?, fences: Field::read(rest)? };
        if state == Self::default() { Err(Malformed("an empty state of following")) } else { Ok(state) }
    }
}

impl Field for EmptyRows {
    fn write(&self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            out.put_slice(&EMPTY_ROWS_MARK);
            self.0.write(out);
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        if !rest.starts_with(&EMPTY_ROWS_MARK) {
            return Ok(Self::default());
        }
        take::<4>(rest)?;
        let revisions: Vec<Revision> = Field::read(rest)?;
        let is_canonical = !revisions.is_empty() && revisions.is_sorted_by(|a, b| a < b);
        if is_canonical { Ok(Self(revisions)) } else { Err(Malformed("empty rows out of order")) }
    }
}

impl Field for (LeaseId, Option<u64>) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        Ok((super::take_lease(rest)?.ok_or(super::NO_LEASE)?, Field::read(rest)?))
    }
}

macro_rules! numbers {
    ($($name:ident),+) => {$(
        impl Field for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.put_u64_le(self.0);
            }

            fn read(rest: &mut Bytes) -> Decoded<Self> {
                take_u64(rest).map(Self)
            }
        }
    )+};
}
numbers!(ClusterId, LeaseId, Revision);
