//! What an administrator should know before a promotion.

use std::time::Duration;

use kuberaft_backup::follow::ports::FollowHost;
use kuberaft_core::kv::{Keys, RangeRequest, Row, View};
use kuberaft_types::internal::shown_key;
use tokio::time::timeout;

use crate::service::follow::Follower;
use crate::source::SourceKind;

/// The status must not wait for a source that is down.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Rows that a scan holds at a time.
const PAGE_ROWS: u64 = 4_096;

const ETCD_3_5: &str = "the source is etcd 3.5, whose fence is weak: behind it, any user can change users and roles there, and the \
    alarm NOSPACE lets deletes through again. No such change is copied. Change no users during the promotion, and stop etcd right after it";

impl Follower {
    pub(super) async fn warning_about_source(&self) -> Option<String> {
        let expected = self.state().following()?.cluster_id;
        let kind = async { self.source.connect(Some(expected)).await?.kind().await };
        (timeout(SOURCE_TIMEOUT, kind).await.ok()?.ok()? == SourceKind::Etcd35).then(|| ETCD_3_5.to_owned())
    }
}

/// The rows above one limit.
#[derive(Default)]
struct Excess {
    count: u64,
    /// The size and the key of the largest.
    largest: (usize, String),
}

impl Excess {
    fn add(&mut self, row: &Row, bytes: usize, bytes_max: usize) {
        self.count += u64::from(bytes > bytes_max);
        if bytes > bytes_max.max(self.largest.0) {
            self.largest = (bytes, shown_key(row.key()));
        }
    }
}

/// Names the limits of this member that keys or values of `view` exceed. It scans all keys, and reads no value.
pub(super) fn warnings_about_limits(
    view: &View,
    key_bytes_max: usize,
    value_bytes_max: usize,
) -> Vec<String> {
    let (mut keys, mut values) = (Excess::default(), Excess::default());
    let mut next = Some(Keys::prefix(b""));
    while let Some(from) = next {
        let page = view
            .range(&RangeRequest { limit: PAGE_ROWS, ..RangeRequest::new(from) })
            .expect("the present can be read");
        for row in &page.rows {
            keys.add(row, row.key().len(), key_bytes_max);
            values.add(row, row.value_len(), value_bytes_max);
        }
        next =
            page.rows.last().filter(|_| page.more).map(|last| Keys::From([last.key(), &[0]].concat().into()));
    }
    let about_keys = (keys.count > 0).then(|| {
        let Excess { count, largest: (bytes, key) } = keys;
        format!(
            "clients of this cluster cannot read, write or delete keys above --key-bytes-max, {key_bytes_max} bytes. The source has \
             {count}; the longest, the key {key}, has {bytes}. Raise that flag on all members"
        )
    });
    let about_values = (values.count > 0).then(|| {
        let Excess { count, largest: (bytes, key) } = values;
        format!(
            "clients of this cluster cannot write values above --value-bytes-max, {value_bytes_max} bytes. The source has {count}; the \
             largest, of the key {key}, has {bytes}. Raise that flag and --request-bytes-max on all members"
        )
    });
    about_keys.into_iter().chain(about_values).collect()
}
