//! Listings and transactions in JSON.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::Text;
use crate::types::{LeaseId, Revision};

/// A key with what it holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyEntry {
    /// The key.
    pub key: Text,
    /// Its value, unless only keys were asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Text>,
    /// Revision at which the key was created.
    pub create_revision: Revision,
    /// Revision of the last write to it.
    pub mod_revision: Revision,
    /// Number of writes to it since it was created.
    pub version: u64,
    /// The lease that the key is attached to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LeaseId>,
}

impl KeyEntry {
    /// Appends it as JSON. It is not generic, so that it is compiled with this crate's optimization and not the caller's.
    #[doc(hidden)]
    #[inline(never)]
    pub fn write_json(&self, out: &mut Vec<u8>) {
        serde_json::to_writer(out, self).expect("it has only string keys");
    }
}

impl KeyPage {
    /// Returns how many keys to ask for next. Each page costs a round trip to a majority, so pages grow. But a member reads as many
    /// keys as it is asked for, even if large values then end the page, so they only double.
    #[doc(hidden)]
    #[must_use]
    pub fn next_limit(&self) -> u64 {
        (2 * self.keys.len() as u64).clamp(1_000, 10_000)
    }
}

/// The body of `GET /v1/kv`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPage {
    /// The revision of the store that this page and the following ones show.
    pub revision: Revision,
    /// Number of keys with the prefix, on all pages.
    pub count: u64,
    /// The keys, in order of their bytes.
    pub keys: Vec<KeyEntry>,
    /// If there are more keys: `?cursor=` of the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The body of `POST /v1/txn`: operations that take effect together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TxnRequest {
    /// If all of them hold, `then` is carried out, otherwise `else`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compare: Vec<CompareRequest>,
    /// In this order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub then: Vec<OpRequest>,
    /// In this order.
    #[serde(default, rename = "else", skip_serializing_if = "Vec::is_empty")]
    pub otherwise: Vec<OpRequest>,
}

/// A condition on a key, or on each key with a prefix. Either `key` or `prefix` is given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompareRequest {
    /// The key. One that does not exist has the number 0 for all targets, and no value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// The condition is on each key that begins so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<Text>,
    /// What is compared.
    pub target: TargetName,
    /// How it must relate to `operand`.
    #[serde(default)]
    pub relation: RelationName,
    /// A number, or a text for the target `value`.
    pub operand: Operand,
}

/// What of a key is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetName {
    /// Number of writes since the key was created.
    Version,
    /// Revision at which the key was created.
    CreateRevision,
    /// Revision of the last write.
    ModRevision,
    /// The value.
    Value,
}

/// How two values relate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelationName {
    /// They are equal.
    #[default]
    #[serde(rename = "=")]
    Equal,
    /// They differ.
    #[serde(rename = "!=")]
    NotEqual,
    /// What the key has is lower.
    #[serde(rename = "<")]
    Less,
    /// What the key has is higher.
    #[serde(rename = ">")]
    Greater,
}

/// What a key's value or number is compared with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Operand {
    /// For all targets but `value`.
    Number(u64),
    /// For the target `value`.
    Text(Text),
}

/// Written by hand, because a derived one cannot say what is wrong with the operand.
impl<'de> Deserialize<'de> for Operand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(OperandVisitor)
    }
}

struct OperandVisitor;

impl<'de> Visitor<'de> for OperandVisitor {
    type Value = Operand;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number (0 or above, without a decimal point), a string or {\"base64\": \"…\"}")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Operand, E> {
        Ok(Operand::Number(number))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Operand, E> {
        u64::try_from(number)
            .map(Operand::Number)
            .map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Operand, E> {
        Ok(Operand::Text(Text::new(text.as_bytes())))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Operand, A::Error> {
        Text::deserialize(MapAccessDeserializer::new(map)).map(Operand::Text)
    }
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpRequest {
    /// Set a key.
    Put(PutRequest),
    /// Delete a key, or all keys with a prefix.
    Delete(DeleteRequest),
    /// Read a key, or all keys with a prefix.
    Get(GetRequest),
    /// A transaction within this one. Its conditions see the state before the outer one.
    Txn(TxnRequest),
}

/// Sets a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutRequest {
    /// The key.
    pub key: Text,
    /// Its value.
    pub value: Text,
    /// The lease that the key is attached to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LeaseId>,
}

/// Deletes keys. Either `key` or `prefix` is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRequest {
    /// The key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// All keys that begin so; the empty prefix selects all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<Text>,
}

/// Reads keys. Either `key` or `prefix` is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GetRequest {
    /// The key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// All keys that begin so; the empty prefix selects all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<Text>,
    /// Largest number of keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The answer has no values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keys_only: bool,
}

/// The answer of `POST /v1/txn`, and of a transaction within one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnReport {
    /// The revision of the store after the transaction.
    pub revision: Revision,
    /// Whether all conditions held, so that `then` was carried out.
    pub succeeded: bool,
    /// One for each operation that was carried out.
    pub results: Vec<OpReport>,
}

/// What an operation did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpReport {
    /// It set a key.
    Put {
        /// Revision at which the key was created.
        create_revision: Revision,
        /// Number of writes to it since then.
        version: u64,
    },
    /// It deleted keys.
    Delete {
        /// How many.
        deleted: u64,
    },
    /// It read keys.
    Get {
        /// How many match, whatever the limit is.
        count: u64,
        /// The keys, in order of their bytes.
        keys: Vec<KeyEntry>,
    },
    /// It was a transaction.
    Txn(TxnReport),
}

/// The body of `DELETE /v1/kv?prefix=P`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedReport {
    /// The revision of the store after it.
    pub revision: Revision,
    /// Number of deleted keys.
    pub deleted: u64,
}

/// The body of `POST /v1/compact`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompactRequest {
    /// The oldest revision that can be read afterwards.
    pub revision: Revision,
}

/// The answer to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactReport {
    /// The oldest revision that can be read now.
    pub compact_revision: Revision,
}

/// The data of an event of `GET /v1/watch`: all changes of one revision that the watch selects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchEvent {
    /// The revision; also the id of the event.
    pub revision: Revision,
    /// The changes, in the order in which the transaction made them.
    pub changes: Vec<ChangeEntry>,
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ChangeEntry {
    /// The key was set.
    Put(KeyEntry),
    /// The key was deleted.
    Delete {
        /// The key.
        key: Text,
        /// What it held until then, unless the history has dropped it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        previous: Option<KeyEntry>,
    },
}

/// The body of `POST /v1/leases`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseRequest {
    /// How long it lives without a renewal, in seconds: 1 to [`TTL_SECONDS_MAX`](super::TTL_SECONDS_MAX).
    pub ttl_seconds: u64,
}

/// A lease: the answer to what grants or renews it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseEntry {
    /// Its id.
    pub lease: LeaseId,
    /// How long it lives without a renewal, in seconds.
    pub ttl_seconds: u64,
}

/// The body of `GET /v1/leases`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasesReport {
    /// All leases, by id.
    pub leases: Vec<LeaseEntry>,
}
