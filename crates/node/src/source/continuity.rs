//! Checks that a new connection leads to the history that the follower has.
//!
//! A restored etcd keeps its ID, and soon passes the follower's revision. A hash would prove it, but may take seconds, and clients
//! wait for the connection. Two histories that have parted hardly ever end in the same changes, so those are compared first.

use futures_util::future::try_join_all;
use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::FollowSource;
use kuberaft_core::kv::follow::FollowFault;
use kuberaft_core::kv::{RevisionError, Row, TxnError, View};
use kuberaft_types::Revision;

use super::SourceConnection;
use super::calls::unsigned;
use super::connection::PATIENT;
use crate::etcd::etcdserverpb as pb;

const COMPARED_REVISIONS: u64 = 8;

impl SourceConnection {
    pub(crate) fn is_continuous(&self) -> bool {
        self.continuity.initialized()
    }

    pub(crate) async fn check_continuity(&self, view: &View) -> Result<(), FollowError> {
        let changed =
            |back| Some(view.changes(Revision(view.revision().0.checked_sub(back)?)).ok()?.next()?.row());
        let rows: Vec<&Row> = (0..COMPARED_REVISIONS).filter_map(changed).collect();
        let compared = try_join_all(rows.into_iter().map(|row| self.compare(view, row)));
        self.continuity.get_or_try_init(|| async { compared.await.map(drop) }).await.copied()
    }

    async fn compare(&self, view: &View, row: &Row) -> Result<(), FollowError> {
        let at = row.mod_revision();
        let request =
            pb::RangeRequest { key: row.shared_key(), revision: at.0.cast_signed(), ..Default::default() };
        let found = match self.call("/etcdserverpb.KV/Range", request, PATIENT).await {
            Ok(pb::RangeResponse { kvs, .. }) => kvs,
            Err(FollowError::Refused(TxnError::Revision(RevisionError::Compacted))) => return Ok(()),
            Err(FollowError::Refused(TxnError::Revision(RevisionError::Future))) => {
                return Err(FollowFault::Rewound(self.revision().await?).into());
            }
            Err(error) => return Err(error),
        };
        let theirs = found.first().map(|found| (unsigned(found.mod_revision), crc32c::crc32c(&found.value)));
        let ours =
            view.get_at(row.key(), at).ok().flatten().map(|row| (row.mod_revision().0, row.value_crc()));
        if ours == theirs { Ok(()) } else { Err(FollowFault::Mismatch(at).into()) }
    }
}
