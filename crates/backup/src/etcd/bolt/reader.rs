//! Reads a bbolt file.
//!
//! The file may be damaged or made up, so every offset is checked. That is why this is no library: those that there are map the
//! file into memory and trust it.

use std::fs::File;
use std::os::unix::fs::FileExt;

use kuberaft_replica::parts::snapshot::file::FileError;

use super::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, LEAF, MAGIC, VERSION, checksum};

const META_BYTES: usize = 64;
const BUCKET: u32 = 1;
/// Pages below one another. Even with two items in each, that is far more than a file has.
const DEPTH_MAX: usize = 64;

/// An open file.
pub(crate) struct Bolt {
    file: File,
    file_bytes: u64,
    page_bytes: u64,
    /// The first page that is not there.
    end: u64,
    root: Bucket,
}

/// Where the items of a bucket are.
#[derive(Clone, Debug)]
pub(crate) enum Bucket {
    Page(u64),
    /// A small one, in the item that names it.
    Inline(Vec<u8>),
}

/// What is done with an item: its kind, key and value.
type Take<'a> = &'a mut dyn FnMut(u32, &[u8], &[u8]) -> Result<(), String>;
/// What is done with a key and its value.
pub(crate) type TakeValue<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), String>;

struct Meta {
    page_bytes: u64,
    root: u64,
    end: u64,
    transaction: u64,
}

impl Bolt {
    /// Reads the newer of the two metas that is whole.
    pub(crate) fn open(file: File) -> Result<Self, FileError> {
        let first = meta(&file, 0)?;
        // If the first one is damaged, the size of a page is not known: it is one of these.
        let sizes = match &first {
            Some(first) => vec![first.page_bytes],
            None => (9..=16).map(|bits| 1 << bits).collect(),
        };
        let mut metas: Vec<Meta> = first.into_iter().collect();
        for size in sizes {
            metas.extend(meta(&file, size)?.filter(|meta| meta.page_bytes == size));
        }
        let newest = metas.into_iter().max_by_key(|meta| meta.transaction);
        let Meta { page_bytes, root, end, .. } = newest.ok_or_else(|| damaged(0, "not an etcd database"))?;
        let file_bytes = file.metadata().map_err(FileError::Io)?.len();
        Ok(Self { file, file_bytes, page_bytes, end, root: Bucket::Page(root) })
    }

    /// A bucket of the file.
    pub(crate) fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, FileError> {
        let mut found = None;
        self.walk(&self.root, &mut |kind, key, value| {
            if kind == BUCKET && key == name {
                let root = u64_at(value, 0).ok_or("a bucket without a root")?;
                let inline = || Bucket::Inline(value.get(16..).unwrap_or_default().to_vec());
                found = Some(if root == 0 { inline() } else { Bucket::Page(root) });
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// One value of a small bucket.
    pub(crate) fn value(&self, bucket: &[u8], wanted: &[u8]) -> Result<Option<Vec<u8>>, FileError> {
        let (Some(bucket), mut found) = (self.bucket(bucket)?, None) else { return Ok(None) };
        self.each(&bucket, &mut |key, value| {
            if key == wanted {
                found = Some(value.to_vec());
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Hands out keys and values of a bucket, by key.
    pub(crate) fn each(&self, bucket: &Bucket, take: TakeValue<'_>) -> Result<(), FileError> {
        self.walk(bucket, &mut |kind, key, value| if kind == 0 { take(key, value) } else { Ok(()) })
    }

    fn walk(&self, bucket: &Bucket, take: Take<'_>) -> Result<(), FileError> {
        let mut visited = 0;
        match bucket {
            Bucket::Page(root) => self.walk_page(*root, 0, &mut visited, take),
            Bucket::Inline(page) => match u16_at(page, 8) {
                Some(LEAF) => walk_leaf(page, take).map_err(|what| damaged(0, what)),
                _ => Err(damaged(0, "an inline bucket that is not a leaf")),
            },
        }
    }

    fn walk_page(&self, id: u64, depth: usize, visited: &mut u64, take: Take<'_>) -> Result<(), FileError> {
        let at = id.saturating_mul(self.page_bytes);
        *visited += 1;
        if depth > DEPTH_MAX || *visited > self.end {
            return Err(damaged(at, "a cycle of pages"));
        }
        let page = self.page(id)?;
        match u16_at(&page, 8) {
            Some(LEAF) => walk_leaf(&page, take).map_err(|what| damaged(at, what)),
            Some(BRANCH) => {
                for item in items(&page) {
                    let child = u64_at(&page, item + 8).ok_or_else(|| damaged(at, OUTSIDE))?;
                    self.walk_page(child, depth + 1, visited, take)?;
                }
                Ok(())
            }
            _ => Err(damaged(at, "a page that is neither branch nor leaf")),
        }
    }

    /// A page with the further ones that it takes.
    fn page(&self, id: u64) -> Result<Vec<u8>, FileError> {
        let at = id.saturating_mul(self.page_bytes);
        let mut head = [0; HEADER_BYTES];
        if id < 2 || id >= self.end {
            return Err(damaged(at, "a page outside the file"));
        }
        read(&self.file, &mut head, at)?;
        let further = u64::from(u32_at(&head, 12).unwrap_or_default());
        let bytes = (further + 1).saturating_mul(self.page_bytes);
        if u64_at(&head, 0) != Some(id) || further >= self.end - id || bytes > self.file_bytes {
            return Err(damaged(at, "a page with an unexpected ID"));
        }
        let mut page = vec![0; usize::try_from(bytes).map_err(|_| damaged(at, "a page that is too large"))?];
        read(&self.file, &mut page, at)?;
        Ok(page)
    }
}

const OUTSIDE: &str = "an item outside its page";

/// Where the items of a page begin.
fn items(page: &[u8]) -> impl Iterator<Item = usize> + use<> {
    let count = usize::from(u16_at(page, 10).unwrap_or_default());
    (0..count).map(|item| HEADER_BYTES + item * ELEMENT_BYTES)
}

fn walk_leaf(page: &[u8], take: Take<'_>) -> Result<(), String> {
    for item in items(page) {
        let [kind, position, key_bytes, value_bytes] = [0, 4, 8, 12].map(|field| u32_at(page, item + field));
        let (Some(kind), Some(position)) = (kind, position) else { return Err(OUTSIDE.into()) };
        let length = |bytes: Option<u32>| bytes.unwrap_or(u32::MAX) as usize;
        let rest = page.get(item + position as usize..).ok_or(OUTSIDE)?;
        let (key, rest) = rest.split_at_checked(length(key_bytes)).ok_or(OUTSIDE)?;
        take(kind, key, rest.get(..length(value_bytes)).ok_or(OUTSIDE)?)?;
    }
    Ok(())
}

/// The meta in the page at an offset; `None` if there is none that is whole.
fn meta(file: &File, at: u64) -> Result<Option<Meta>, FileError> {
    let mut page = [0; HEADER_BYTES + META_BYTES];
    match read(file, &mut page, at) {
        Err(FileError::CutOff(_)) => return Ok(None),
        read => read?,
    }
    let content = &page[HEADER_BYTES..];
    let is_whole = u32_at(content, 0) == Some(MAGIC)
        && u32_at(content, 4) == Some(VERSION)
        && u64_at(content, META_BYTES - 8) == Some(checksum(&content[..META_BYTES - 8]));
    let number = |at| u64_at(content, at).unwrap_or_default();
    let page_bytes = u64::from(u32_at(content, 8).unwrap_or_default());
    let meta = Meta { page_bytes, root: number(16), end: number(40), transaction: number(48) };
    Ok((is_whole && page_bytes >= 512).then_some(meta))
}

fn read(file: &File, buffer: &mut [u8], at: u64) -> Result<(), FileError> {
    file.read_exact_at(buffer, at).map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => FileError::CutOff(at),
        _ => FileError::Io(error),
    })
}

fn damaged(at: u64, what: impl Into<String>) -> FileError {
    FileError::Damaged { at, what: what.into() }
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
