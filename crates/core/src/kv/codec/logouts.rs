//! The bytes of logouts, which need feature level 12. Fields are as in `access.rs`.
//!
//! | part | bytes |
//! | --- | --- |
//! | change | text of the user, 8 ID of the login, 8 present time, 8 time until which it is kept |
//! | state | nothing while there is none; otherwise 4 mark and a list of 8 ID, 8 digest of the user, 8 time, by rising ID |

use bytes::{BufMut, Bytes};

use super::access::{Decoded, Field, fields};
use super::{Malformed, take, take_u64};
use crate::kv::access::{EndedLogin, LoginId, Logout, Logouts};

/// The optional list of alarms before it never has this count.
pub(super) const LOGOUTS_MARK: [u8; 4] = (u32::MAX - 1).to_le_bytes();

fields!(Logout { user, id, now, keep_until });
fields!(EndedLogin { user_digest, keep_until });

impl Field for LoginId {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.0);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        take_u64(rest).map(Self)
    }
}

impl Field for (LoginId, EndedLogin) {
    fn write(&self, out: &mut Vec<u8>) {
        let (id, ended) = self;
        id.write(out);
        ended.write(out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        Ok((Field::read(rest)?, Field::read(rest)?))
    }
}

impl Field for Logouts {
    fn write(&self, out: &mut Vec<u8>) {
        // Until the first logout, the record is the one that earlier levels read.
        if self.0.first().is_some() {
            out.put_slice(&LOGOUTS_MARK);
            self.0.iter().copied().collect::<Vec<_>>().write(out);
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        let mut logouts = Self::default();
        if !rest.starts_with(&LOGOUTS_MARK) {
            return Ok(logouts);
        }
        take::<4>(rest)?;
        let all: Vec<(LoginId, EndedLogin)> = Field::read(rest)?;
        if all.is_empty() || !all.is_sorted_by(|(before, _), (after, _)| before < after) {
            return Err(Malformed("logouts out of order"));
        }
        for ended in all {
            logouts.0.insert(ended);
        }
        Ok(logouts)
    }
}
