//! The state as the file that etcd's `Snapshot` call sends: a bbolt database in etcd's schema, and its SHA-256.

use std::ops::ControlFlow;

use bytes::Bytes;
use crc32c::crc32c_append;
use kuberaft_core::kv::access::{Access, Role, User};
use kuberaft_core::kv::{LeaseRecord, OwnerRecord, Row, StateRecord, View, whole_records};
use kuberaft_replica::parts::snapshot::file::Save;
use kuberaft_types::Revision;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use ring::digest::{Context, SHA256};

use super::bolt::{BoltLayout, BoltWriter, Item};
use super::messages::mvccpb::KeyValue;
use super::messages::{authpb, key_value, leasepb, permission_message, signed};
use super::schema::{self, KEY_BUCKET, extras, revision_key};

/// Bytes that are handed out at a time.
const PIECE_BYTES: usize = 256 << 10;

/// All buckets but those of the keys and the leases, which are too large to be encoded at once. Each has its items by key.
type SmallBuckets = Vec<(&'static [u8], Vec<Item>)>;

/// Hands out the file, until its end or until `take` breaks. True if it was the end.
#[allow(clippy::missing_panics_doc, reason = "a description has only string keys")]
pub fn write_etcd_snapshot(save: Save, take: &mut dyn FnMut(Bytes) -> ControlFlow<()>) -> bool {
    let (about, view) = save.into_parts();
    let mut buckets = small_buckets(&view, (about.position.index.0, about.position.term.0));
    let about = serde_json::to_vec(&about).expect("a description has only string keys");
    let mut own = vec![(extras::ABOUT.into(), about), (extras::ACCESS.into(), view.access().encode())];
    let leases: Vec<_> = view.leases().map(|found| found.record().clone()).collect();
    let mut rows = Vec::new();
    for record in view.state_records() {
        match record {
            StateRecord::Row(row) => rows.push(row),
            StateRecord::Owner(OwnerRecord { id, .. }) => {
                let mut value = Vec::new();
                record.encode(&mut value);
                own.push(([extras::OWNER, &id.0.to_be_bytes()].concat(), value));
            }
            _ => {}
        }
    }
    buckets.push((extras::BUCKET, own));
    // etcd takes its revision from the last row, and a restore has raised ours beyond that. `etcdutl` marks a raised revision
    // with an empty row, too.
    let last = rows.last().map_or(Revision::EMPTY_STORE, Row::mod_revision).max(view.compact_revision());
    let mut empty = view.access().empty_rows().to_vec();
    empty.extend(Some(view.revision()).filter(|raised| *raised > last && empty.last() != Some(raised)));
    // Each row is released as it is sent, so a slow client holds less and less of a state that has moved on.
    drop(view);

    // The file begins with the place of its last page, so a first pass lays it out.
    let mut discard = |_: &[u8]| ControlFlow::Continue(());
    let layout = write_buckets(
        BoltWriter::new(&mut discard),
        with_empty_rows(rows.iter().map(blank_row), &empty),
        &leases,
        &buckets,
    );
    let ControlFlow::Continue(layout) = layout else { unreachable!("nothing breaks this pass") };

    let (mut digest, mut piece) = (Context::new(&SHA256), Vec::new());
    let has_failed = std::cell::Cell::new(false);
    let items = whole_records(rows.into_iter().map(StateRecord::Row)).map_while(|record| {
        has_failed.set(record.is_err());
        if let Ok(StateRecord::Row(row)) = record { Some(stored_row(&row)) } else { None }
    });
    let mut send = |bytes: &[u8]| {
        if has_failed.get() {
            return ControlFlow::Break(());
        }
        digest.update(bytes);
        for part in bytes.chunks(PIECE_BYTES) {
            if piece.len() + part.len() > PIECE_BYTES {
                take(std::mem::replace(&mut piece, Vec::with_capacity(PIECE_BYTES)).into())?;
            }
            piece.extend_from_slice(part);
        }
        ControlFlow::Continue(())
    };
    let is_sent = send(&layout.first_pages()).is_continue()
        && write_buckets(BoltWriter::new(&mut send), with_empty_rows(items, &empty), &leases, &buckets)
            .is_continue();
    piece.extend_from_slice(digest.finish().as_ref());
    is_sent && take(piece.into()).is_continue()
}

/// Merges rows without a key into `items`, by revision.
fn with_empty_rows(items: impl Iterator<Item = Item>, empty: &[Revision]) -> impl Iterator<Item = Item> {
    let mut items = items.peekable();
    let mut empty = empty.iter().map(|revision| (revision_key(*revision, 0), Vec::new())).peekable();
    std::iter::from_fn(move || {
        empty.next_if(|empty| items.peek().is_none_or(|item| empty.0 < item.0)).or_else(|| items.next())
    })
}

fn write_buckets(
    mut file: BoltWriter<'_>,
    rows: impl Iterator<Item = Item>,
    leases: &[LeaseRecord],
    buckets: &SmallBuckets,
) -> ControlFlow<(), BoltLayout> {
    file.bucket(KEY_BUCKET, rows)?;
    file.bucket(schema::LEASE_BUCKET, leases.iter().map(lease))?;
    for (name, items) in buckets {
        file.bucket(name, items.iter().cloned())?;
    }
    file.finish()
}

/// A row as etcd stores it.
fn stored_row(row: &Row) -> Item {
    let mut name = revision_key(row.revision().main, row.revision().sub);
    let mut content = key_value(row, false);
    if row.is_deletion() {
        name.push(b't');
        content = KeyValue { key: content.key, ..KeyValue::default() };
    }
    (name, content.encode_to_vec())
}

/// What [`stored_row`] has before and after the value of a stub.
fn around_value(stub: &Row) -> (Vec<u8>, Vec<u8>) {
    const VALUE: u32 = 5;
    let content = key_value(stub, true);
    let after = KeyValue { lease: content.lease, ..KeyValue::default() }.encode_to_vec();
    let mut before = KeyValue { lease: 0, ..content }.encode_to_vec();
    encode_key(VALUE, WireType::LengthDelimited, &mut before);
    encode_varint(stub.value_len() as u64, &mut before);
    (before, after)
}

/// An item of the size of [`stored_row`]'s, for which no value is read.
fn blank_row(row: &Row) -> Item {
    if !row.is_stub() {
        return stored_row(row);
    }
    let (before, after) = around_value(row);
    (
        revision_key(row.revision().main, row.revision().sub),
        vec![0; before.len() + row.value_len() + after.len()],
    )
}

/// Appends a row as etcd stores it to a CRC32C. It reads no value.
#[must_use]
pub(super) fn hash_row(hash: u32, row: &Row) -> u32 {
    const ZEROS: &[u8] = &[0; 8 << 10];
    if !row.is_stub() {
        let (name, content) = stored_row(row);
        return crc32c_append(crc32c_append(hash, &name), &content);
    }
    let ((before, after), length) = (around_value(row), row.value_len());
    let hash =
        crc32c_append(crc32c_append(hash, &revision_key(row.revision().main, row.revision().sub)), &before);
    // A CRC is linear: shift what came before by the value's length, and add the value's own.
    let shifted = (0..length)
        .step_by(ZEROS.len())
        .fold(!hash, |hash, at| crc32c_append(hash, &ZEROS[..ZEROS.len().min(length - at)]));
    crc32c_append(!shifted ^ row.value_crc(), &after)
}

fn small_buckets(view: &View, (index, term): (u64, u64)) -> SmallBuckets {
    let number = |number: u64| number.to_be_bytes().to_vec();
    // It is the schema of etcd 3.5, which later versions read, too.
    let mut meta: Vec<Item> = vec![
        (b"confState".into(), br#"{"voters":[1],"auto_leave":false}"#.into()),
        (schema::CONSISTENT_INDEX.into(), number(index)),
        (schema::TERM.into(), number(term)),
        (b"storageVersion".into(), b"3.5.0".into()),
    ];
    if view.compact_revision() > Revision(0) {
        meta.extend(schema::COMPACTIONS.map(|name| (name.into(), revision_key(view.compact_revision(), 0))));
    }
    let access: &Access = view.access();
    let auth = vec![
        (schema::AUTH_ENABLED.into(), vec![access.is_enabled().into()]),
        (schema::AUTH_REVISION.into(), number(access.revision())),
    ];
    let mut buckets: SmallBuckets = vec![
        (schema::META_BUCKET, meta),
        (schema::AUTH_BUCKET, auth),
        (schema::USERS_BUCKET, access.users().iter().map(user).collect()),
        (schema::ROLES_BUCKET, access.roles().iter().map(role).collect()),
        // `etcdutl snapshot restore` fills in the members.
        (schema::MEMBERS_BUCKET, Vec::new()),
        (b"members_removed", Vec::new()),
        (b"cluster", Vec::new()),
        (schema::ALARM_BUCKET, Vec::new()),
    ];
    for (_, items) in &mut buckets {
        items.sort_unstable();
    }
    buckets
}

fn lease(&LeaseRecord { id, ttl_seconds, remaining_seconds, .. }: &LeaseRecord) -> Item {
    let remaining_ttl = if remaining_seconds < ttl_seconds { signed(remaining_seconds) } else { 0 };
    let lease = leasepb::Lease { id: id.0.cast_signed(), ttl: signed(ttl_seconds), remaining_ttl };
    (id.0.to_be_bytes().into(), lease.encode_to_vec())
}

fn user((name, user): (&String, &User)) -> Item {
    let stored = authpb::User {
        name: name.clone().into(),
        password: user.password_hash().cloned().unwrap_or_default(),
        roles: user.roles().iter().cloned().collect(),
        options: Some(authpb::UserAddOptions { no_password: user.password_hash().is_none() }),
    };
    (name.clone().into(), stored.encode_to_vec())
}

fn role((name, role): (&String, &Role)) -> Item {
    let mut key_permission: Vec<_> = role.permissions().iter().map(permission_message).collect();
    // etcd searches them by bisection.
    key_permission.sort_by(|a, b| a.key.cmp(&b.key));
    (name.clone().into(), authpb::Role { name: name.clone().into(), key_permission }.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{LeaseId, RowRevision};

    use super::*;

    #[test]
    fn a_stub_has_the_hash_and_the_size_of_its_whole_row() {
        for (bytes, lease) in [(512, 0), (16 << 10, 7), (70_001, u64::MAX)] {
            let row = Row::put(
                RowRevision { main: Revision(9), sub: 1 },
                b"key",
                &vec![3; bytes],
                Revision(2),
                4,
                LeaseId(lease),
            );
            let stub = row.clone().stubbed(1);
            assert_eq!(
                (hash_row(5, &stub), blank_row(&stub).1.len()),
                (hash_row(5, &row), stored_row(&row).1.len())
            );
        }
    }
}
