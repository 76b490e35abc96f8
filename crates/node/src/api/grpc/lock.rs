//! etcd's service `Lock`.

use bytes::Bytes;
use tonic::{Request, Response, Status};

use super::keys::lease_id;
use super::{EtcdApi, permitted};
use crate::etcd::v3lockpb::lock_server::Lock;
use crate::etcd::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use crate::kv::Txn;
use crate::types::Condition;

#[tonic::async_trait]
impl Lock for EtcdApi {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let (permit, LockRequest { name, lease }) = permitted(request);
        let place = self.service.acquire(&permit, &name, lease_id(lease), Bytes::new()).await?;
        Ok(Response::new(LockResponse { header: self.header_now()?, key: place.key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let (permit, UnlockRequest { key }) = permitted(request);
        let delete = Txn::delete(key, Condition::Always);
        let result = self.service.write_as(&permit, delete.into(), self.deadline()).await?;
        Ok(Response::new(UnlockResponse { header: self.header(result.revision)? }))
    }
}
