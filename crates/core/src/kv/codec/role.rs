//! The permissions of a role, kept as their bytes. Granting one then copies those, and decodes none of the others.

use std::ops::Range;

use bytes::Bytes;

use super::Malformed;
use super::access::{Decoded, Field, put_count};
use crate::kv::Keys;
use crate::kv::access::{Permission, Role};

/// The kind of [`Keys::Range`], which has two keys.
const RANGE: u8 = 2;
const LENGTH_BYTES: usize = 4;

/// Permissions by their first key. Those with the same one are in the order in which they were granted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct EncodedPermissions {
    count: usize,
    bytes: Bytes,
}

/// One permission among the bytes.
struct Found<'a> {
    place: Range<usize>,
    /// Encoded.
    keys: &'a [u8],
    first_key: &'a [u8],
}

fn encoded(value: &impl Field) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.write(&mut bytes);
    bytes
}

impl EncodedPermissions {
    pub(in crate::kv) fn new(mut permissions: Vec<Permission>) -> Self {
        permissions.sort_by(|a, b| a.keys.first().cmp(b.keys.first()));
        let mut bytes = Vec::new();
        for permission in &permissions {
            permission.write(&mut bytes);
        }
        bytes.shrink_to_fit();
        Self { count: permissions.len(), bytes: bytes.into() }
    }

    pub(in crate::kv) fn len(&self) -> usize {
        self.count
    }

    pub(in crate::kv) fn decode(&self) -> Vec<Permission> {
        let mut rest = self.bytes.clone();
        (0..self.count).map(|_| Permission::read(&mut rest).expect("they were encoded here")).collect()
    }

    fn iter(&self) -> impl Iterator<Item = Found<'_>> {
        let (bytes, mut start) = (&self.bytes[..], 0);
        let key_at = move |at: usize| {
            let (length, rest) = bytes.get(at..)?.split_first_chunk::<LENGTH_BYTES>()?;
            rest.get(..u32::from_le_bytes(*length) as usize)
        };
        std::iter::from_fn(move || {
            // The rights take one byte, and so does the kind of the keys.
            let (kind_at, first_at) = (start + 1, start + 2);
            let first_key = key_at(first_at)?;
            let mut end = first_at + LENGTH_BYTES + first_key.len();
            if bytes[kind_at] == RANGE {
                end += LENGTH_BYTES + key_at(end)?.len();
            }
            let place = std::mem::replace(&mut start, end)..end;
            Some(Found { place, keys: &bytes[kind_at..end], first_key })
        })
    }

    /// Returns where the permissions for exactly these keys are, and where a new one would go. An imported role can have several.
    fn search(&self, keys: &Keys) -> (Vec<Range<usize>>, usize) {
        let (wanted, mut same, mut end) = (encoded(keys), Vec::new(), 0);
        for found in self.iter().take_while(|found| found.first_key <= keys.first()) {
            end = found.place.end;
            same.extend((found.keys == wanted).then_some(found.place));
        }
        (same, end)
    }

    pub(in crate::kv) fn has(&self, keys: &Keys) -> bool {
        !self.search(keys).0.is_empty()
    }

    /// Returns them with `permission`, in place of those for the same keys.
    pub(in crate::kv) fn granting(&self, permission: &Permission) -> Self {
        let ((same, end), new) = (self.search(&permission.keys), encoded(permission));
        if same.is_empty() {
            let (before, after) = self.bytes.split_at(end);
            return Self { count: self.count + 1, bytes: [before, &new, after].concat().into() };
        }
        let mut bytes = self.bytes.to_vec();
        for place in same {
            bytes[place].copy_from_slice(&new);
        }
        Self { count: self.count, bytes: bytes.into() }
    }

    /// Returns them without those for exactly these keys, or `None` if there is none.
    pub(in crate::kv) fn revoking(&self, keys: &Keys) -> Option<Self> {
        let (same, _) = self.search(keys);
        let mut bytes = self.bytes.to_vec();
        for place in same.iter().rev() {
            bytes.drain(place.clone());
        }
        (!same.is_empty()).then(|| Self { count: self.count - same.len(), bytes: bytes.into() })
    }
}

impl Field for Role {
    fn write(&self, out: &mut Vec<u8>) {
        let EncodedPermissions { count, bytes } = self.encoded();
        put_count(*count, out);
        out.extend_from_slice(bytes);
        self.is_declared().write(out);
    }

    fn read(rest: &mut Bytes) -> Decoded<Self> {
        let permissions: Vec<Permission> = Field::read(rest)?;
        if !permissions.is_sorted_by_key(|permission| permission.keys.first()) {
            return Err(Malformed("permissions out of order"));
        }
        Ok(Self::new(permissions, Field::read(rest)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::access::Rights;

    /// A plain list is the model, since stored states and digests have its order.
    #[test]
    fn grants_and_revocations_give_the_bytes_of_a_sorted_list() {
        let names = ["b", "a", "ab", "b"].map(Bytes::from);
        let of_name = |name: &Bytes| [Keys::prefix(name), Keys::One(name.clone()), Keys::From(name.clone())];
        let all_keys: Vec<Keys> = names.iter().flat_map(of_name).collect();
        let (mut list, mut permissions) = (Vec::<Permission>::new(), EncodedPermissions::default());
        for step in 0..200 {
            let keys = &all_keys[step * 7 % all_keys.len()];
            let known = list.iter().position(|given| given.keys == *keys);
            assert_eq!(permissions.has(keys), known.is_some());
            if step % 5 == 4 {
                assert_eq!(permissions.revoking(keys).is_some(), known.is_some());
                permissions = permissions.revoking(keys).unwrap_or(permissions);
                list.retain(|given| given.keys != *keys);
            } else {
                let new = Permission { rights: [Rights::Read, Rights::Write][step % 2], keys: keys.clone() };
                permissions = permissions.granting(&new);
                match known {
                    Some(at) => list[at] = new,
                    None => list.push(new),
                }
                list.sort_by(|a, b| a.keys.first().cmp(b.keys.first()));
            }
            assert_eq!(
                (permissions.decode(), &permissions),
                (list.clone(), &EncodedPermissions::new(list.clone()))
            );
        }
    }
}
