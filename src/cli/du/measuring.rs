//! Adds up the keys below a prefix, for all levels in one pass.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use kuberaft_client::client::internal::deep_folders;
use kuberaft_client::client::wire::Text;
use kuberaft_client::client::{ClientError, ClusterClient, Listing};
use kuberaft_types::internal::{key_group, text_bytes};

use super::{GROUPS_MAX, GroupUsage, PrefixUsage};

#[derive(Default)]
struct FolderTally {
    prefix: Bytes,
    /// The levels below it that are wanted.
    depth: u8,
    keys: u64,
    bytes: u64,
    folders: BTreeMap<Bytes, FolderTally>,
    groups: BTreeMap<Bytes, GroupUsage>,
}

impl FolderTally {
    /// Counts a key, or a folder of the last level.
    fn add(&mut self, name: Text, keys: u64, bytes: u64) {
        self.keys += keys;
        self.bytes += bytes;
        let Some(depth) = self.depth.checked_sub(1) else { return };
        let Some(at) = name.0[self.prefix.len()..].iter().position(|byte| *byte == b'/') else {
            return self.add_to_group(name, keys, bytes);
        };
        let prefix = name.0.slice(..=self.prefix.len() + at);
        self.folders
            .entry(prefix.clone())
            .or_insert_with(|| Self { prefix, depth, ..Self::default() })
            .add(name, keys, bytes);
    }

    fn add_to_group(&mut self, name: Text, keys: u64, bytes: u64) {
        let start = name.0.slice_ref(key_group(&name.0, self.prefix.len()));
        let name = if keys == 1 && !name.0.ends_with(b"/") { name } else { Text(start.clone()) };
        let group = self.groups.entry(start.clone()).and_modify(|group| group.name = Text(start));
        let group = group.or_insert(GroupUsage { name, keys: 0, bytes: 0, opened: None });
        group.keys += keys;
        group.bytes += bytes;
    }

    /// Counts all keys below `prefix`, down to `depth` further levels.
    async fn list(
        &mut self,
        cluster: &mut ClusterClient,
        prefix: &[u8],
        depth: u8,
    ) -> Result<(), ClientError> {
        let mut cursor: Option<String> = None;
        loop {
            let page = if depth > 1 {
                deep_folders(cluster, prefix, depth, cursor.as_deref()).await?
            } else {
                cluster.folders(prefix, cursor.as_deref()).await?
            };
            page.keys.into_iter().for_each(|key| self.add(key.entry.key, 1, key.bytes));
            for folder in page.folders {
                if let Some(bytes) = folder.bytes {
                    self.add(folder.prefix, folder.count, bytes);
                } else {
                    let PrefixUsage { prefix, keys, bytes, .. } = download(cluster, folder.prefix).await?;
                    self.add(prefix, keys, bytes);
                }
            }
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    fn into_usage(mut self) -> PrefixUsage {
        let (shared, mut prefixes) = (self.prefix.len(), Vec::new());
        for (name, folder) in std::mem::take(&mut self.folders) {
            // In a binary key or in base64, a `/` is a byte like any other.
            let group = key_group(&name, shared);
            let is_binary = text_bytes(&name[shared..]) < name.len() - shared;
            if !group.ends_with(b"/") && (is_binary || folder.keys == 1 && group.ends_with(b":")) {
                self.add_to_group(Text(name), folder.keys, folder.bytes);
            } else {
                prefixes.push(folder.into_usage());
            }
        }
        prefixes.sort_by_key(|inner| Reverse(inner.bytes));
        let Self { prefix, keys, bytes, groups, .. } = self;
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.bytes));
        keep_largest(&mut groups, GROUPS_MAX, keys, |group| group.keys);
        PrefixUsage { prefix: Text(prefix), keys, bytes, prefixes, groups, ..PrefixUsage::default() }
    }
}

/// Keeps the first `count` rows, and those with more than a tenth of `all_keys`: small keys fill the memory quota by their number.
pub(super) fn keep_largest<T>(rows: &mut Vec<T>, count: usize, all_keys: u64, keys_of: impl Fn(&T) -> u64) {
    let smaller = rows.split_off(count.min(rows.len()));
    rows.extend(smaller.into_iter().filter(|row| keys_of(row) > (all_keys / 10).max(1)));
}

pub(super) async fn measure(
    cluster: &mut ClusterClient,
    Text(prefix): Text,
    depth: u8,
) -> Result<PrefixUsage, ClientError> {
    let mut tally = FolderTally { prefix: prefix.clone(), depth, ..FolderTally::default() };
    tally.list(cluster, &prefix, depth).await?;
    Ok(tally.into_usage())
}

/// Measures a prefix with more keys than a server scans for one request.
async fn download(cluster: &mut ClusterClient, prefix: Text) -> Result<PrefixUsage, ClientError> {
    let listing = Listing { prefix: prefix.0.clone(), limit: Some(10_000), ..Listing::default() };
    let (mut usage, mut cursor) = (PrefixUsage { prefix, ..PrefixUsage::default() }, None);
    loop {
        let page = cluster.list(&listing, cursor.as_deref()).await?;
        for entry in page.keys {
            usage.keys += 1;
            usage.bytes += (entry.key.0.len() + entry.value.map_or(0, |value| value.0.len())) as u64;
        }
        cursor = page.cursor;
        if cursor.is_none() {
            return Ok(usage);
        }
    }
}
