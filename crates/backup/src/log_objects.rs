//! The objects of an archived log: `log/<cluster>/<first>-<last>.log`, next to the backups of a folder or an object store.

use crate::types::{ClusterId, LogIndex};

/// The entries `first..=last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogObject {
    /// The first entry.
    pub first: LogIndex,
    /// The last entry.
    pub last: LogIndex,
    /// Its size.
    pub bytes: u64,
}

impl LogObject {
    /// The folder of a cluster's objects, relative to that of its backups.
    #[must_use]
    pub fn folder(cluster_id: ClusterId) -> String {
        format!("log/{cluster_id}")
    }

    /// Whether a backup that ends at `index` includes all its entries.
    #[must_use]
    pub fn is_covered_by(self, index: LogIndex) -> bool {
        self.last <= index
    }

    /// Its name in that folder.
    #[must_use]
    pub fn name(self) -> String {
        format!("{:020}-{:020}.log", self.first.0, self.last.0)
    }

    /// Returns `None` for a file that is called differently.
    #[must_use]
    pub fn parse(name: &str, bytes: u64) -> Option<Self> {
        let (first, last) = name.strip_suffix(".log")?.split_once('-')?;
        let object = Self { first: LogIndex(first.parse().ok()?), last: LogIndex(last.parse().ok()?), bytes };
        (object.name() == name && object.first <= object.last && object.last.0 < u64::MAX).then_some(object)
    }
}

/// The objects that continue the log after `index` without a gap. `objects` are sorted, and may overlap.
#[must_use]
pub fn chain(objects: &[LogObject], mut index: LogIndex) -> Vec<LogObject> {
    let continues = |object: &LogObject| {
        let continues = object.first <= index.next() && object.last > index;
        index = if continues { object.last } else { index };
        continues
    };
    objects.iter().copied().filter(continues).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_skips_what_two_archivers_wrote_twice_and_ends_at_a_gap() {
        let object = |(first, last)| LogObject { first: LogIndex(first), last: LogIndex(last), bytes: 0 };
        let objects = [(1, 4), (5, 9), (5, 12), (10, 11), (13, 20), (22, 30)].map(object);
        assert_eq!(chain(&objects, LogIndex(6)), [(5, 9), (5, 12), (13, 20)].map(object));
        assert_eq!(chain(&objects, LogIndex(21)), [object((22, 30))]);
        assert_eq!(LogObject::parse(&objects[1].name(), 0), Some(objects[1]));
        assert_eq!(LogObject::parse("5-9.log", 0), None);
    }
}
