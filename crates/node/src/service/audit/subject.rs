//! What a line of the audit log says about its request.

use std::collections::BTreeSet;
use std::convert::Infallible;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kuberaft_core::kv::access::{Requirement, Right, requirements};
use kuberaft_core::kv::{Action, Keys, Submission, Txn, Work};
use kuberaft_types::LeaseId;
use ring::digest::{SHA256, digest};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// Ranges that the line of a refused request shows. It counts the others.
const RANGES_MAX: usize = 128;
/// Bytes of a key that a line shows.
const KEY_BYTES_MAX: usize = 512;

/// The fields of a JSON object, each behind a comma. A tree of values would take ten times the memory.
#[derive(Default)]
pub(super) struct Fields(pub(super) String);

impl Fields {
    pub(super) fn add(&mut self, name: &str, value: impl Serialize) {
        let value = serde_json::to_string(&value).expect("fields have only string keys");
        self.0.extend([",\"", name, "\":", &value]);
    }
}

/// What a request is about.
#[derive(Clone, Copy)]
pub(in crate::service) enum Subject<'a> {
    None,
    Read(&'a Keys),
    Txn(&'a Txn),
    Lease(LeaseId),
    Submission(&'a Submission),
    /// The user that logs in.
    Login(&'a str),
    /// A change of access, and what it makes of each user, role and quota that its text does not describe.
    Change(&'a str, &'a [String]),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct AuditedRange<'a> {
    is_write: bool,
    from: &'a [u8],
    end: RangeEnd<'a>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd<'a> {
    OneKey,
    Before(&'a [u8]),
    Open,
}

impl Subject<'_> {
    /// If the request `may_apply`, all of its ranges are listed.
    pub(super) fn describe(self, line: &mut Fields, may_apply: bool) {
        match self {
            Self::None => {}
            Self::Read(keys) => line.add("ranges", [AuditedRange::of(Right::Read, keys)]),
            Self::Txn(txn) => describe_txn(txn, line, may_apply),
            Self::Lease(lease) => line.add("lease", lease),
            Self::Login(name) => line.add("login", name),
            Self::Change(change, effects) => {
                line.add("change", change);
                if !effects.is_empty() {
                    line.add("effects", effects);
                }
            }
            Self::Submission(Submission { work: Work::Access(change), .. }) => {
                line.add("change", change.to_string());
            }
            Self::Submission(Submission { work: Work::Command(command), .. }) => match &command.action {
                Action::Txn(txn) | Action::TxnWithLease { txn, .. } => describe_txn(txn, line, may_apply),
                Action::Grant { lease, .. } | Action::Revoke(lease) => line.add("lease", lease),
                Action::Compact(revision) => line.add("change", format!("compact to revision {revision}")),
                Action::SetQuota(_)
                | Action::Expire { .. }
                | Action::Renew(_)
                | Action::NoteRemaining { .. } => {}
            },
        }
    }
}

fn describe_txn(txn: &Txn, line: &mut Fields, may_apply: bool) {
    let (mut seen, mut ranges) = (BTreeSet::new(), Vec::new());
    let Ok(()) = requirements::<Infallible>(txn, &mut |required| {
        let range = match required {
            Requirement::Lease(_) => return Ok(()),
            Requirement::Keys(right, keys) => AuditedRange::of(right, keys),
            Requirement::Put(from) => AuditedRange { is_write: true, from, end: RangeEnd::OneKey },
        };
        ranges.extend(seen.insert(range).then_some(range));
        Ok(())
    });
    ranges.sort_by_key(|range| !range.is_write);
    // A request that was refused has neither read nor changed anything.
    let omitted = if may_apply { 0 } else { ranges.len().saturating_sub(RANGES_MAX) };
    line.add("ranges", &ranges[..ranges.len() - omitted]);
    if omitted > 0 {
        line.add("ranges_omitted", omitted);
    }
}

impl<'a> AuditedRange<'a> {
    fn of(right: Right, keys: &'a Keys) -> Self {
        let end = match keys {
            Keys::One(_) => RangeEnd::OneKey,
            Keys::Range { to, .. } => RangeEnd::Before(to),
            Keys::From(_) => RangeEnd::Open,
        };
        Self { is_write: right == Right::Write, from: keys.first(), end }
    }
}

impl Serialize for AuditedRange<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("access", if self.is_write { "write" } else { "read" })?;
        serialize_key(&mut map, if self.end == RangeEnd::OneKey { "key" } else { "from" }, self.from)?;
        if let RangeEnd::Before(to) = self.end {
            serialize_key(&mut map, "to", to)?;
        }
        map.end()
    }
}

/// Adds a key as text, or with `\xNN` escapes if it is not UTF-8. The hash tells apart long keys that begin alike.
fn serialize_key<M: SerializeMap>(map: &mut M, name: &str, key: &[u8]) -> Result<(), M::Error> {
    match std::str::from_utf8(key) {
        Ok(text) => map.serialize_entry(name, &text[..text.floor_char_boundary(KEY_BYTES_MAX)])?,
        Err(_) => {
            map.serialize_entry(name, &key[..key.len().min(KEY_BYTES_MAX)].escape_ascii().to_string())?;
        }
    }
    if key.len() > KEY_BYTES_MAX {
        map.serialize_entry(&format!("{name}_sha256"), &BASE64_STANDARD.encode(digest(&SHA256, key)))?;
    }
    Ok(())
}
