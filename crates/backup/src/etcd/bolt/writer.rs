//! Writes a bbolt file from front to back, with one page in memory and the first key of each leaf.
//!
//! The pages of each bucket's B+tree follow each other, leaves first. The page that lists the buckets is the last one.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::BufMut;

use super::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, LEAF, MAGIC, VERSION, checksum};

/// A key and its value.
pub(crate) type Item = (Vec<u8>, Vec<u8>);

const PAGE_BYTES: usize = 4096;
/// Items fill a leaf up to this size. Leaves of several pages waste less on padding, and bbolt splits one when it writes to it.
const LEAF_BYTES: usize = 8 * PAGE_BYTES;
const BRANCH_CHILDREN_MAX: usize = 120;
const META: u16 = 4;
const FREELIST: u16 = 16;
/// Two metas and an empty freelist come first.
const FIRST_DATA_PAGE: u64 = 3;

/// The first key of a page, and its id.
type Child = (Vec<u8>, u64);

/// Writes all pages behind the first three.
pub(crate) struct BoltWriter<'a> {
    out: &'a mut dyn FnMut(&[u8]) -> ControlFlow<()>,
    next_page: u64,
    roots: BTreeMap<&'static [u8], u64>,
}

/// What the first pages say.
pub(crate) struct BoltLayout {
    root: u64,
    pages: u64,
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("an item is far below 4 GiB")
}

/// A page with this content, padded to whole pages.
fn page(id: u64, kind: u16, count: usize, content: &[&[u8]]) -> Vec<u8> {
    let bytes =
        (HEADER_BYTES + content.iter().map(|part| part.len()).sum::<usize>()).next_multiple_of(PAGE_BYTES);
    let mut page = Vec::with_capacity(bytes);
    page.put_u64_le(id);
    page.put_u16_le(kind);
    page.put_u16_le(u16::try_from(count).expect("a leaf has room for about 2,000 items"));
    page.put_u32_le(length(bytes / PAGE_BYTES - 1));
    for part in content {
        page.extend_from_slice(part);
    }
    page.resize(bytes, 0);
    page
}

impl<'a> BoltWriter<'a> {
    pub(crate) fn new(out: &'a mut dyn FnMut(&[u8]) -> ControlFlow<()>) -> Self {
        Self { out, next_page: FIRST_DATA_PAGE, roots: BTreeMap::new() }
    }

    /// Writes a bucket, whose items come by key.
    pub(crate) fn bucket(
        &mut self,
        name: &'static [u8],
        items: impl Iterator<Item = Item>,
    ) -> ControlFlow<()> {
        let (mut level, mut leaf, mut bytes) = (Vec::new(), Vec::new(), HEADER_BYTES);
        for item in items {
            let item_bytes = ELEMENT_BYTES + item.0.len() + item.1.len();
            if bytes + item_bytes > LEAF_BYTES && !leaf.is_empty() {
                level.push(self.leaf(&std::mem::take(&mut leaf), false)?);
                bytes = HEADER_BYTES;
            }
            bytes += item_bytes;
            leaf.push(item);
        }
        level.push(self.leaf(&leaf, false)?);
        while level.len() > 1 {
            // Evenly, because bbolt cannot rebalance a branch with one child.
            let children = std::mem::take(&mut level);
            let branches = children.len().div_ceil(BRANCH_CHILDREN_MAX);
            for number in 0..branches {
                let bound = |number: usize| children.len() * number / branches;
                level.push(self.branch(&children[bound(number)..bound(number + 1)])?);
            }
        }
        self.roots.insert(name, level[0].1);
        ControlFlow::Continue(())
    }

    /// Writes the list of the buckets.
    pub(crate) fn finish(mut self) -> ControlFlow<(), BoltLayout> {
        let item = |(name, root): (&&[u8], &u64)| (name.to_vec(), [root.to_le_bytes(), [0; 8]].concat());
        let buckets: Vec<Item> = self.roots.iter().map(item).collect();
        let (_, root) = self.leaf(&buckets, true)?;
        ControlFlow::Continue(BoltLayout { root, pages: self.next_page })
    }

    fn leaf(&mut self, items: &[Item], has_buckets: bool) -> ControlFlow<(), Child> {
        let (mut elements, mut position) = (Vec::new(), items.len() * ELEMENT_BYTES);
        for (key, value) in items {
            for field in [
                has_buckets.into(),
                length(position - elements.len()),
                length(key.len()),
                length(value.len()),
            ] {
                elements.put_u32_le(field);
            }
            position += key.len() + value.len();
        }
        let data = items.iter().flat_map(|(key, value)| [&key[..], &value[..]]);
        let id =
            self.write(LEAF, items.len(), &[&elements[..]].into_iter().chain(data).collect::<Vec<_>>())?;
        ControlFlow::Continue((items.first().map_or_default(|(key, _)| key.clone()), id))
    }

    fn branch(&mut self, children: &[Child]) -> ControlFlow<(), Child> {
        let (mut elements, mut keys) = (Vec::new(), Vec::new());
        for (key, id) in children {
            elements.put_u32_le(length(children.len() * ELEMENT_BYTES + keys.len() - elements.len()));
            elements.put_u32_le(length(key.len()));
            elements.put_u64_le(*id);
            keys.extend_from_slice(key);
        }
        ControlFlow::Continue((
            children[0].0.clone(),
            self.write(BRANCH, children.len(), &[&elements, &keys])?,
        ))
    }

    fn write(&mut self, kind: u16, count: usize, content: &[&[u8]]) -> ControlFlow<(), u64> {
        let (id, page) = (self.next_page, page(self.next_page, kind, count, content));
        self.next_page += (page.len() / PAGE_BYTES) as u64;
        (self.out)(&page)?;
        ControlFlow::Continue(id)
    }
}

impl BoltLayout {
    /// Both metas, and the freelist.
    pub(crate) fn first_pages(&self) -> Vec<u8> {
        let meta = |id: u64| {
            let mut meta = Vec::new();
            for field in [MAGIC, VERSION, length(PAGE_BYTES), 0] {
                meta.put_u32_le(field);
            }
            for field in [self.root, 0, FIRST_DATA_PAGE - 1, self.pages, id] {
                meta.put_u64_le(field);
            }
            page(id, META, 0, &[&meta, &checksum(&meta).to_le_bytes()])
        };
        [meta(0), meta(1), page(FIRST_DATA_PAGE - 1, FREELIST, 0, &[])].concat()
    }
}
