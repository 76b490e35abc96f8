//! etcd's service `Lock`.

use kuberaft_core::kv::Txn;
use kuberaft_types::Condition;
use tonic::Status;

use super::Call;
use super::keys::lease_id;
use crate::etcd::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

impl Call {
    pub(super) async fn lock(&self, request: LockRequest) -> Result<LockResponse, Status> {
        let LockRequest { name, lease } = request;
        let place = self.service.queues.acquire(&self.permit, &name, lease_id(lease), None).await?;
        Ok(LockResponse { header: self.header_now()?, key: place.key })
    }

    pub(super) async fn unlock(&self, request: UnlockRequest) -> Result<UnlockResponse, Status> {
        let UnlockRequest { key } = request;
        let delete = Txn::delete(key, Condition::Always);
        let result = self.service.keys.write(&self.permit, delete.into(), self.deadline()).await?;
        Ok(UnlockResponse { header: self.header(result.revision)? })
    }
}
