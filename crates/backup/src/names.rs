//! What backups are called, and which is the newest.

use std::path::Path;

use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::ClusterId;

use crate::archive::error::PointError;
use crate::calendar::stamp;

pub(crate) const PREFIX: &str = "kuberaft-";
pub(crate) const SUFFIX: &str = ".snapshot";

/// A backup among others, in a folder or an object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// `kuberaft-<cluster>-20260131T120000Z.snapshot`.
    pub name: String,
    /// The cluster that it is of, 16 hex digits.
    pub(crate) cluster: String,
    /// When it was taken, as `20260131T120000Z`: in the order of time, too.
    stamp: String,
    /// Its size as it is stored.
    pub bytes: u64,
}

impl Backup {
    /// The name for a new one.
    #[must_use]
    pub fn name_of(about: &About) -> String {
        format!("{PREFIX}{}-{}{SUFFIX}", about.cluster_id, stamp(about.taken_unix_ms))
    }

    /// Whether it is a backup of this cluster.
    #[must_use]
    pub fn is_of(&self, cluster_id: ClusterId) -> bool {
        self.cluster_id() == cluster_id
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        ClusterId(u64::from_str_radix(&self.cluster, 16).expect("the name was checked"))
    }

    /// Whether it was taken before the second of this time.
    pub(crate) fn is_before(&self, unix_ms: u64) -> bool {
        self.stamp < stamp(unix_ms)
    }

    /// `None` for a file that is called differently.
    #[must_use]
    pub fn new(name: &str, bytes: u64) -> Option<Self> {
        let (cluster, stamp) = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_once('-')?;
        let is_id = cluster.len() == 16 && cluster.bytes().all(|byte| byte.is_ascii_hexdigit());
        let form = stamp.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
        let is_stamp = form.eq(*b"00000000T000000Z");
        let (name, cluster, stamp) = (name.to_owned(), cluster.to_owned(), stamp.to_owned());
        (is_id && is_stamp).then_some(Self { name, cluster, stamp, bytes })
    }
}

/// The newest first.
pub(crate) fn sort(backups: &mut [Backup]) {
    backups.sort_by(|a, b| (&b.stamp, &b.name).cmp(&(&a.stamp, &a.name)));
}

/// The newest of these, which are sorted. Of two clusters' backups none is the newest: they have nothing to do with each
/// other.
///
/// # Errors
/// [`PointError::NoBackup`], [`PointError::SeveralClusters`]. Both name `place`.
pub fn newest<'a>(backups: &'a [Backup], place: &Path) -> Result<&'a Backup, PointError> {
    let place = place.to_owned();
    let Some(newest) = backups.first() else { return Err(PointError::NoBackup { place }) };
    if let Some(other) = backups.iter().find(|backup| backup.cluster != newest.cluster) {
        return Err(PointError::SeveralClusters {
            place,
            newest: newest.name.clone(),
            other: other.name.clone(),
        });
    }
    Ok(newest)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const A: &str = "00000000000000aa";
    pub(crate) const B: &str = "00000000000000bb";

    pub(crate) fn backup(cluster: &str, day: u32) -> Backup {
        Backup::new(&format!("kuberaft-{cluster}-202601{day:02}T120000Z.snapshot"), 1).unwrap()
    }

    pub(crate) fn sorted(mut backups: Vec<Backup>) -> Vec<Backup> {
        sort(&mut backups);
        backups
    }

    #[test]
    fn other_files_are_no_backups() {
        for name in ["notes.txt", "kuberaft-aa-1.snapshot", ".kuberaft.snapshot.partial-1-2", "x.snapshot"] {
            assert_eq!(Backup::new(name, 1), None, "{name}");
        }
    }

    #[test]
    fn the_newest_is_that_of_one_cluster() {
        let place = Path::new("place");
        let one = sorted(vec![backup(A, 2), backup(A, 9), backup(A, 10)]);
        assert_eq!(newest(&one, place).unwrap(), &backup(A, 10));
        let two = sorted(vec![backup(A, 2), backup(B, 1)]);
        let refused = newest(&two, place).unwrap_err().to_string();
        assert!(refused.contains("several clusters") && refused.contains(&backup(B, 1).name), "{refused}");
        assert!(newest(&[], place).unwrap_err().to_string().contains("no backup"));
    }
}
