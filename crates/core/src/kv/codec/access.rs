//! The bytes of access control, which need feature level 3.
//!
//! | part | bytes |
//! | --- | --- |
//! | submission | 1 version (3), principal, list of the keys that are shown, then a command or: 1 kind (64), change |
//! | principal | 1 kind: anonymous (0); member (1); user (2): text, optional 8 revision of the login; from level 12, user with a token (3): text, 8 revision, 8 ID of the login |
//! | change | 1 kind, from 1 in the order of [`AccessChange`], then its fields |
//! | declaration | optional 1 enabled; lists of text, optional hash and list of roles; of text and list of permissions; of text and quota |
//! | state | 1 enabled, 1 declared, 8 revision, 8 revision when disabled; lists of users, roles, quotas, names of declared quotas, signers; a list of 8 alarm if it is not empty; the state of `follow.rs` if there is one; 4 mark and a list of 8 revision if there are empty rows; the list of `logouts.rs` if it is not empty |
//! | user | text, optional hash, list of roles, 8 revision of the password, 1 kind: not declared (0), declared (1), or from level 12 declared with a previous password (2): hash, 8 revision |
//! | role | text, list of permissions, 1 declared |
//! | permission | 1 read (0), write (1) or both (2), keys |
//! | quota | prefix, optional 8 bytes, optional 8 keys |
//! | keys | 1 kind: one key (0), all from a key on (1), or those from one key to before another (2); the keys |
//! | text, hash, key, prefix; list; optional | 4 length, bytes; 4 count, items; 1 absent (0) or present (1), item |
//!
//! The record of the state is spelled like an outcome whose key is [`STATE_TAG`] and then the state, with all other fields zero.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use kuberaft_types::{LogIndex, LogTime};

use super::compressed::{decode_entry, outline, outline_bytes};
use super::follow::{EMPTY_ROWS_MARK, STATE_MARK};
use super::logouts::LOGOUTS_MARK;
use super::{
    CommandError, Malformed, Undecodable, UnknownKind, VERSION, decode_command, length, outcome_bytes, take,
    take_bytes, take_u32, take_u64,
};
use crate::kv::access::{
    Access, AccessChange, AccessError, ByName, Declaration, DeclaredUser, LoginId, LoginStamp, Named,
    Permission, PreviousPassword, Principal, RaisedAlarms, Rights, SignerKey, TenantQuota, User,
};
use crate::kv::digest::digest_outcome;
use crate::kv::{IdempotencyKey, Keys, Remembered, StateRecord, Submission, TxnResult, Work};

pub(super) const SUBMISSION: u8 = 3;
const CHANGE: u8 = 64;
/// The kinds of [`Principal`].
const ANONYMOUS: u8 = 0;
const MEMBER: u8 = 1;
const USER: u8 = 2;
const USER_WITH_TOKEN: u8 = 3;
/// In place of the flag that a [`User`] is declared.
const DECLARED_WITH_PREVIOUS: u8 = 2;
/// Longer than any idempotency key.
const STATE_TAG: &[u8; IdempotencyKey::BYTES_MAX + 1] =
    b"kuberaft access control, version 1: users, roles, tenant quotas.\n";
/// The state is one record, which must fit into a chunk of a snapshot.
const STATE_BYTES_MAX: usize = 2 << 20;

pub(super) type Decoded<T> = Result<T, Undecodable>;

impl Submission {
    /// As carried by log entries. A command without a principal is encoded as by [`Command::encode`](crate::kv::Command::encode).
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(64);
        if self.principal.is_some() || matches!(self.work, Work::Access(_)) {
            out.put_u8(SUBMISSION);
            self.principal.as_ref().unwrap_or(&Principal::Anonymous).write(&mut out);
            self.shown.write(&mut out);
        }
        match &self.work {
            Work::Command(command) => {
                out.put_u8(VERSION);
                command.encode_behind(&out)
            }
            Work::Access(change) => {
                out.put_u8(CHANGE);
                change.write(&mut out);
                out.into()
            }
        }
    }

    /// Decodes the content of any entry for the state machine; shares the bytes of keys and values.
    ///
    /// # Errors
    /// Bytes that nothing encodes to.
    pub fn decode(data: &Bytes) -> Result<Self, CommandError> {
        Ok(decode_entry(data)?.0)
    }
}

/// Checks that some version of this program, this one or a later one, may be able to apply `data`.
///
/// # Errors
/// Bytes that no version writes.
pub fn check_decodable(data: &Bytes) -> Result<(), CommandError> {
    match outline(data.clone()) {
        Ok(_) | Err(UnknownKind | Undecodable::UnknownVersion) => Ok(()),
        Err(Malformed(what)) => Err(CommandError(what)),
    }
}

/// Returns whether `data` encodes a change of [`Access`]. The core asks this of every entry, so it only looks at the first bytes.
pub(crate) fn is_access_change(data: &[u8]) -> bool {
    // The memory quota and mirrored revisions change no permission.
    !matches!(change_of(data), None | Some([18 | 20, ..] | [19, 0, ..]))
}

pub(super) fn is_about_following(data: &[u8]) -> bool {
    matches!(change_of(data), Some([19, ..]))
}

pub(super) fn is_abridged(data: &[u8]) -> bool {
    matches!(change_of(data), Some([20, ..]))
}

pub(super) fn revokes_empty_leases(data: &[u8]) -> bool {
    matches!(change_of(data), Some([21, ..]))
}

pub(super) fn sets_memory_quota(data: &[u8]) -> bool {
    matches!(change_of(data), Some([18, ..]))
}

pub(super) fn rotates_passwords(data: &[u8]) -> bool {
    matches!(change_of(data), Some([23, ..]))
}

/// Returns whether the entry names or ends a login.
pub(super) fn has_login_id(data: &[u8]) -> bool {
    matches!(outline_bytes(data), [SUBMISSION, USER_WITH_TOKEN, ..])
        || matches!(change_of(data), Some([22, ..]))
}

fn change_of(data: &[u8]) -> Option<&[u8]> {
    fn after_text(rest: &[u8]) -> Option<&[u8]> {
        let (length, rest) = rest.split_first_chunk()?;
        rest.get(u32::from_le_bytes(*length) as usize..)
    }
    let after_principal = match outline_bytes(data) {
        [SUBMISSION, ANONYMOUS | MEMBER, rest @ ..] => Some(rest),
        [SUBMISSION, USER_WITH_TOKEN, user @ ..] => after_text(user).and_then(|login| login.get(8 + 8..)),
        [SUBMISSION, USER, user @ ..] => match after_text(user) {
            Some([0, rest @ ..]) => Some(rest),
            login => login.and_then(|login| login.get(1 + 8..)),
        },
        _ => None,
    };
    // A change shows no keys.
    after_principal?.strip_prefix(&[0, 0, 0, 0, CHANGE])
}

pub(super) fn decode_submission(mut rest: Bytes) -> Decoded<Submission> {
    if rest.first() != Some(&SUBMISSION) {
        return decode_command(rest).map(Submission::from);
    }
    take::<1>(&mut rest)?;
    let (principal, shown) = (Some(Field::read(&mut rest)?), Field::read(&mut rest)?);
    let work = match rest.first().copied() {
        Some(VERSION) => Work::Command(decode_command(rest)?),
        _ if take(&mut rest)? == [CHANGE] => Work::Access(whole(rest)?),
        _ => return Err(UnknownKind),
    };
    Ok(Submission { principal, shown, work })
}

fn whole<T: Field>(mut rest: Bytes) -> Decoded<T> {
    let value = T::read(&mut rest)?;
    if rest.is_empty() { Ok(value) } else { Err(Malformed("trailing bytes after the change")) }
}

/// The whole state of access control after one entry.
///
/// It keeps the outcome that spells it, so that its size and digest are those of the stored bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessRecord(Arc<Remembered>);

impl AccessRecord {
    /// Returns the record of `access`, as set by the entry at `index`.
    ///
    /// # Errors
    /// The state is too large.
    pub fn new(access: &Access, index: LogIndex) -> Result<Self, AccessError> {
        let record = Self::of_any_size(access, index);
        // Users that fill the record must not keep a promotion or a logout from being recorded. Both have their own limits.
        let mut exempt = Vec::new();
        access.follow.write(&mut exempt);
        access.logouts.write(&mut exempt);
        if record.0.key.len() - exempt.len() > STATE_BYTES_MAX {
            Err(AccessError::TooLarge)
        } else {
            Ok(record)
        }
    }

    pub(crate) fn of_any_size(access: &Access, index: LogIndex) -> Self {
        let mut key = STATE_TAG.to_vec();
        access.write(&mut key);
        let result = TxnResult::default();
        Self(Arc::new(Remembered { index, time: LogTime(0), key: key.into(), request_hash: 0, result }))
    }

    /// Returns the entry that set this state.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.0.index
    }

    pub(crate) fn decode_access(&self) -> Decoded<Access> {
        whole(self.0.key.slice(STATE_TAG.len()..))
    }

    pub(in crate::kv) fn digest(&self) -> u64 {
        digest_outcome(&self.0)
    }

    pub(in crate::kv) fn size_bytes(&self) -> usize {
        outcome_bytes(&self.0)
    }

    /// Returns the outcome that has the same bytes.
    pub(crate) fn spelling(&self) -> &Arc<Remembered> {
        &self.0
    }

    pub(crate) fn is_spelled_by(outcome: &Remembered) -> bool {
        outcome.key.starts_with(STATE_TAG)
    }
}

/// One change of access control, which a checkpoint stores in place of the whole state. Loading it makes the change again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessDelta {
    /// The entry that made it.
    pub index: LogIndex,
    pub(crate) change: AccessChange,
}

impl Field for AccessDelta {
    fn write(&self, out: &mut Vec<u8>) {
        self.index.0.write(out);
        self.change.write(out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        let (index, change) = (LogIndex(take_u64(rest)?), AccessChange::read(rest)?);
        if change.is_delta() { Ok(Self { index, change }) } else { Err(UnknownKind) }
    }
}

impl AccessChange {
    /// Returns whether it is stored by itself. The others depend on the keys, or are as large as the state.
    pub(in crate::kv) fn is_delta(&self) -> bool {
        !matches!(
            self,
            Self::Declare(_) | Self::DeclareRotating(..) | Self::Follow(_) | Self::FollowAbridged(_)
        )
    }
}

impl StateRecord {
    /// Returns the record that the bytes of `outcome` stand for.
    pub(crate) fn spelled_by(outcome: Arc<Remembered>) -> Self {
        if AccessRecord::is_spelled_by(&outcome) {
            Self::Access(AccessRecord(outcome))
        } else {
            Self::Outcome(outcome)
        }
    }
}

impl Access {
    /// All of it as bytes, for a file that is not made of records.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    /// The reverse of [`Access::encode`].
    ///
    /// # Errors
    /// Bytes that nothing encodes to.
    pub fn decode(bytes: Bytes) -> Result<Self, &'static str> {
        whole(bytes).map_err(Undecodable::text)
    }
}

/// A value with exactly one encoding.
pub(in crate::kv) trait Field: Sized {
    fn write(&self, out: &mut Vec<u8>);
    fn read(rest: &mut Bytes) -> Decoded<Self>;
}

/// Encodes a struct as its fields, in this order.
macro_rules! fields {
    ($name:ident { $($field:ident),+ }) => {
        impl Field for $name {
            fn write(&self, out: &mut Vec<u8>) {
                $(self.$field.write(out);)+
            }

            fn read(rest: &mut Bytes) -> Decoded<Self> {
                Ok(Self { $($field: Field::read(rest)?),+ })
            }
        }
    };
}

/// Encodes an enum as the number of its variant, and then that one's fields.
macro_rules! variants {
    ($name:ident { $($number:literal => $variant:ident $(($($item:ident),+))? $({ $($field:ident),+ })?),+ $(,)? }) => {
        impl Field for $name {
            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($item),+))? $({ $($field),+ })? => {
                        out.put_u8($number);
                        $($($item.write(out);)+)?
                        $($($field.write(out);)+)?
                    })+
                }
            }

            fn read(rest: &mut Bytes) -> Decoded<Self> {
                match take(rest)? {
                    $([$number] => {
                        $($(let $item = Field::read(rest)?;)+)?
                        $($(let $field = Field::read(rest)?;)+)?
                        Ok(Self::$variant $(($($item),+))? $({ $($field),+ })?)
                    })+
                    [_] => Err(UnknownKind),
                }
            }
        }
    };
}

pub(super) use fields;
pub(super) use variants;

fields!(Access {
    is_enabled,
    is_switch_declared,
    revision,
    disabled_at,
    users,
    roles,
    quotas,
    declared_quotas,
    signers,
    alarms,
    follow,
    empty_rows,
    logouts
});
fields!(PreviousPassword { hash, set_at });
fields!(Permission { rights, keys });
fields!(TenantQuota { prefix, bytes_max, keys_max });
fields!(Declaration { is_enabled, users, roles, quotas });
fields!(DeclaredUser { password_hash, roles });
variants!(Rights { 0 => Read, 1 => Write, 2 => ReadWrite });
variants!(Keys { 0 => One(key), 1 => From(key), 2 => Range { from, to } });
variants!(AccessChange {
    1 => Enable,
    2 => Disable,
    3 => AddUser(name, hash),
    4 => DeleteUser(name),
    5 => SetPassword(name, hash),
    6 => GrantRole(name, role),
    7 => RevokeRole(name, role),
    8 => AddRole(name),
    9 => DeleteRole(name),
    10 => GrantPermission(name, permission),
    11 => RevokePermission(name, keys),
    12 => SetQuota(name, quota),
    13 => DeleteQuota(name),
    14 => Declare(declaration),
    15 => TrustSigner(key),
    16 => RaiseAlarm(member),
    17 => ClearAlarm(member),
    18 => SetMemoryQuota(bytes),
    19 => Follow(change),
    20 => FollowAbridged(revision),
    21 => RevokeEmptyLeases(seconds),
    22 => LogOut(logout),
    23 => DeclareRotating(declaration, rotating),
});

impl Field for User {
    fn write(&self, out: &mut Vec<u8>) {
        self.password_hash.write(out);
        self.roles.write(out);
        self.password_at.write(out);
        match &self.previous {
            None => self.is_declared.write(out),
            Some(previous) => {
                out.put_u8(DECLARED_WITH_PREVIOUS);
                previous.write(out);
            }
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        let password_hash = Field::read(rest)?;
        let roles = Field::read(rest)?;
        let password_at = Field::read(rest)?;
        let (is_declared, previous) = if rest.first() == Some(&DECLARED_WITH_PREVIOUS) {
            take::<1>(rest)?;
            (true, Some(Field::read(rest)?))
        } else {
            (Field::read(rest)?, None)
        };
        Ok(Self { password_hash, roles, password_at, is_declared, previous })
    }
}

impl Field for Principal {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Anonymous => out.put_u8(ANONYMOUS),
            Self::Member => out.put_u8(MEMBER),
            Self::User { name, login: Some(LoginStamp { revision, id: Some(id) }) } => {
                out.put_u8(USER_WITH_TOKEN);
                name.write(out);
                revision.write(out);
                id.write(out);
            }
            Self::User { name, login } => {
                out.put_u8(USER);
                name.write(out);
                login.map(|login| login.revision).write(out);
            }
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        match take(rest)? {
            [ANONYMOUS] => Ok(Self::Anonymous),
            [MEMBER] => Ok(Self::Member),
            [USER] => {
                let name = Field::read(rest)?;
                Ok(Self::User { name, login: Option::<u64>::read(rest)?.map(LoginStamp::of_password) })
            }
            [USER_WITH_TOKEN] => {
                let name = Field::read(rest)?;
                let login = LoginStamp { revision: take_u64(rest)?, id: Some(LoginId::read(rest)?) };
                Ok(Self::User { name, login: Some(login) })
            }
            [_] => Err(UnknownKind),
        }
    }
}

/// It takes no bytes while it is empty.
impl Field for RaisedAlarms {
    fn write(&self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            put_list(self.0.iter(), out);
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        if rest.is_empty()
            || [STATE_MARK, EMPTY_ROWS_MARK, LOGOUTS_MARK].iter().any(|mark| rest.starts_with(mark))
        {
            return Ok(Self::default());
        }
        let members: Vec<u64> = Field::read(rest)?;
        let is_canonical = !members.is_empty() && members.is_sorted_by(|a, b| a < b);
        if is_canonical {
            Ok(Self(members.into_iter().collect()))
        } else {
            Err(Malformed("alarms out of order"))
        }
    }
}

impl Field for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u8((*self).into());
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        match take(rest)? {
            [flag @ (0 | 1)] => Ok(flag == 1),
            [_] => Err(Malformed("a flag that is neither 0 nor 1")),
        }
    }
}

impl Field for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64_le(*self);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        take_u64(rest)
    }
}

impl Field for SignerKey {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_slice(self);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        take(rest)
    }
}

fn put_sized(bytes: &[u8], out: &mut Vec<u8>) {
    out.put_u32_le(length(bytes));
    out.put_slice(bytes);
}

fn take_sized(rest: &mut Bytes) -> Decoded<Bytes> {
    take_u32(rest).and_then(|bytes| take_bytes(rest, bytes))
}

fn take_text<T: for<'a> From<&'a str>>(rest: &mut Bytes) -> Decoded<T> {
    std::str::from_utf8(&take_sized(rest)?).map(T::from).map_err(|_| Malformed("a name that is not UTF-8"))
}

impl Field for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        put_sized(self, out);
    }

    /// Copies them, so that the state does not keep the log's memory.
    fn read(rest: &mut Bytes) -> Decoded<Self> {
        take_sized(rest).map(|bytes| Self::copy_from_slice(&bytes))
    }
}

impl Field for String {
    fn write(&self, out: &mut Vec<u8>) {
        put_sized(self.as_bytes(), out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        take_text(rest)
    }
}

impl Field for Arc<str> {
    fn write(&self, out: &mut Vec<u8>) {
        put_sized(self.as_bytes(), out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        take_text(rest)
    }
}

impl<T: Field> Field for Box<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        T::read(rest).map(Self::new)
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        <bool as Field>::read(rest)?.then(|| T::read(rest)).transpose()
    }
}

pub(super) fn put_count(count: usize, out: &mut Vec<u8>) {
    out.put_u32_le(u32::try_from(count).expect("a request is far below 4 GiB"));
}

fn put_list<'a, T: Field + 'a>(items: impl ExactSizeIterator<Item = &'a T>, out: &mut Vec<u8>) {
    put_count(items.len(), out);
    items.for_each(|item| item.write(out));
}

impl<T: Field> Field for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        put_list(self.iter(), out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        (0..take_u32(rest)?).map(|_| T::read(rest)).collect()
    }
}

const UNSORTED: Undecodable = Malformed("names out of order");

impl Field for BTreeSet<String> {
    fn write(&self, out: &mut Vec<u8>) {
        put_list(self.iter(), out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        let names: Vec<String> = Field::read(rest)?;
        if names.is_sorted_by(|a, b| a < b) { Ok(names.into_iter().collect()) } else { Err(UNSORTED) }
    }
}

impl<T: Field> Field for BTreeMap<String, T> {
    fn write(&self, out: &mut Vec<u8>) {
        put_count(self.len(), out);
        for (name, value) in self {
            name.write(out);
            value.write(out);
        }
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        let entry = |rest: &mut Bytes| Ok((take_text(rest)?, T::read(rest)?));
        let entries = (0..take_u32(rest)?).map(|_| entry(rest)).collect::<Decoded<Vec<(String, T)>>>()?;
        if entries.is_sorted_by(|a, b| a.0 < b.0) { Ok(entries.into_iter().collect()) } else { Err(UNSORTED) }
    }
}

impl<T: Field> Field for Arc<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        T::read(rest).map(Self::new)
    }
}

impl<T: Named> Field for ByName<T> {
    fn write(&self, out: &mut Vec<u8>) {
        put_count(self.len(), out);
        self.encoded().for_each(|item| out.extend_from_slice(item));
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        BTreeMap::read(rest).map(Self::from_iter)
    }
}
