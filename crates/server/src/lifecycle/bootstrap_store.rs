//! Remembers in the data directory how this node came into its cluster.

use std::sync::Arc;

use kuberaft_core::membership::{BootstrapRecord, Formed, Intent, Standing, founding_record};
use kuberaft_replica::storage::{BootstrapIntent, DataDir};
use kuberaft_runtime::transport::{BootstrapStore, StoreError};
use kuberaft_types::NodeId;
use parking_lot::{Mutex, MutexGuard};

/// The data directory until its log is opened. Clones share it.
#[derive(Clone)]
pub(super) struct BootstrapRecords(Arc<Mutex<Option<DataDir>>>);

impl BootstrapRecords {
    pub(super) fn new(data: DataDir) -> Self {
        Self(Arc::new(Mutex::new(Some(data))))
    }

    /// The directory itself, once its node belongs to a cluster. Nothing is remembered from then on.
    pub(super) fn take(&self) -> Option<DataDir> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<DataDir>> {
        self.0.lock()
    }
}

/// Who a directory's node is, and how it stands to clusters.
pub(super) fn standing(data: &DataDir) -> (NodeId, Standing) {
    let identity = data.identity();
    let standing = match (identity.cluster_id, data.intent()) {
        // The configuration is in the log by now.
        (Some(cluster_id), _) => Standing::Member(Formed { cluster_id, configuration: None }),
        (None, Some(BootstrapIntent { cluster_id, configuration })) => {
            Standing::Intent(Intent { cluster_id: *cluster_id, configuration: configuration.clone() })
        }
        (None, None) => match identity.retired {
            Some(before) => Standing::Retired(before.cluster_id),
            None => Standing::Empty,
        },
    };
    (identity.node_id, standing)
}

impl BootstrapStore for BootstrapRecords {
    fn save(&self, record: &BootstrapRecord) -> Result<(), StoreError> {
        let mut data = self.lock();
        let data = data.as_mut().ok_or("the log is open")?;
        match record.clone() {
            BootstrapRecord::Intent(Intent { cluster_id, configuration }) => {
                data.record_intent(BootstrapIntent { cluster_id, configuration })?;
            }
            BootstrapRecord::Membership(Formed { cluster_id, configuration }) => {
                data.join(cluster_id, configuration.as_ref().map(founding_record).as_ref())?;
            }
        }
        Ok(())
    }
}
