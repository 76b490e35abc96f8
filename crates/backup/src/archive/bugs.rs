//! Bugs that can be planted in the archive, to show that the simulator finds them. Without the feature `planted-bugs`, none of
//! them is in the program.

/// A wrong assumption about the cluster, the store or the clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveBug {
    /// The archiver continues after its last index, whatever entry the member has there.
    SplicesHistories,
    /// A time is looked up in the stamps of a member's memory, and not in the log.
    TrustsStamps,
    /// A time beyond the end of the archive gives the end.
    AcceptsAnyEnd,
    /// A restore gives up at a damaged base backup.
    NeedsNewestBase,
    /// An object counts as stored for ever once its upload has returned.
    TrustsUploads,
    /// Retention runs only after a base backup has succeeded.
    PrunesAfterBase,
    /// Retention goes by the archiver's clock alone.
    PrunesByOwnClock,
    /// An archiver that is stopped reports success without having reached a member.
    StopsSilently,
}

impl ArchiveBug {
    /// Every bug.
    pub const ALL: [Self; 8] = [
        Self::SplicesHistories,
        Self::TrustsStamps,
        Self::AcceptsAnyEnd,
        Self::NeedsNewestBase,
        Self::TrustsUploads,
        Self::PrunesAfterBase,
        Self::PrunesByOwnClock,
        Self::StopsSilently,
    ];

    pub(super) fn is(self, planted: Option<Self>) -> bool {
        cfg!(feature = "planted-bugs") && planted == Some(self)
    }
}
