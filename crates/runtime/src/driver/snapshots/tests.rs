//! What the threads around it hear of a snapshot.

use std::ops::ControlFlow;

use crossbeam_channel::bounded;
use kuberaft_raft::Event;
use kuberaft_replica::storage::DataDir;
use kuberaft_replica::storage::data_dir::OpenedData;
use kuberaft_replica::storage::wal::Options;
use kuberaft_types::{ClusterId, LogIndex, LogPosition, Term};

use super::*;
use crate::driver::shutdown;

#[test]
fn the_core_hears_of_a_whole_snapshot_and_metrics_of_all() {
    let root = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes: 64 << 10, ..Options::default() };
    let mut directory = DataDir::open(root.path(), "two", options, &mut |_| ControlFlow::Break(())).unwrap();
    directory.join(ClusterId(7), None).unwrap();
    let (done_in, done) = bounded(1);
    let mut inbox = SnapshotInbox {
        ration: Arc::default(),
        intake: Arc::default(),
        attention: Arc::default(),
        receiving: Mutex::new(Receiving::new(Shelf::default(), 100)),
        state: Arc::new(Mutex::new(OpenedData::of(directory).unwrap().state)),
        status: Arc::new(RwLock::new(ReplicaStatus { term: Term(5), ..ReplicaStatus::sample() })),
        done: done_in,
        failures: shutdown::Threads::default().reporter(),
        free_bytes: Arc::new(|| Ok(99)),
        metrics: Metrics::new(),
    };
    let cut = Cut::sample(20, Term(5), LogPosition { index: LogIndex(500), term: Term(5) });
    let one = NodeId(1);
    assert!(matches!(inbox.offer(one, cut.header(7)), Err(SnapshotRefused::NoRoom(_))));
    inbox.free_bytes = Arc::new(|| Ok(1 << 40));
    assert_eq!(inbox.offer(one, cut.header(7)).unwrap(), Some(0));
    let mut bytes = 0;
    cut.chunks(7, 0, |chunk| {
        bytes += chunk.records.len() as u64;
        assert_eq!(inbox.chunk(one, 7, &chunk).unwrap(), chunk.total.is_some());
        ControlFlow::Continue(())
    });
    assert!(matches!(done.try_recv(), Ok(Completion::Event(Event::SnapshotReceived { .. }))));
    let Metrics { raft_snapshots_refused_total, raft_snapshots_received_total, .. } = &inbox.metrics;
    assert_eq!((raft_snapshots_refused_total.get(), raft_snapshots_received_total.get()), (1, 1));
    assert_eq!(inbox.metrics.raft_snapshot_bytes_total.with_label_values(&["received"]).get(), bytes);
    assert_eq!(inbox.metrics.storage_free_bytes.get(), 1 << 40);
}
