//! etcd's service `Auth`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kuberaft_backup::internal::permission_message;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::status::{NO_PERMISSION, refuse};
use super::{EtcdApi, keys, permitted};
use crate::etcd::authpb::permission::Type;
use crate::etcd::etcdserverpb::auth_server::Auth;
use crate::etcd::{authpb, etcdserverpb as pb};
use crate::kv::Keys;
use crate::kv::access::{AccessChange, AccessError, Permission, ROOT, Rights};
use crate::service::{Permit, RequestError, Service};
use crate::types::Password;

type Reply<M> = Result<Response<M>, Status>;

impl EtcdApi {
    /// Makes a change, and returns the header of its response.
    async fn change_access(
        &self,
        permit: &Permit,
        change: AccessChange,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        self.header(self.service.change_access(permit, change, self.deadline()).await?)
    }

    /// The hash of `password` or, if that is empty, the one that the client has made.
    async fn new_hash(&self, password: String, hashed: &str, deadline: Instant) -> Result<Bytes, Status> {
        if password.len() > Password::BYTES_MAX {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        if password.is_empty() && !hashed.is_empty() {
            return Ok(Service::given_hash(BASE64_STANDARD.decode(hashed).ok())?);
        }
        Ok(self.service.hash_password(&Password::new(password), deadline).await?)
    }
}

fn permission(given: Option<authpb::Permission>) -> Result<Permission, Status> {
    let given = given.ok_or_else(|| refuse(NO_PERMISSION))?;
    let rights = match Type::try_from(given.perm_type) {
        Ok(Type::Read) => Rights::Read,
        Ok(Type::Write) => Rights::Write,
        Ok(Type::Readwrite) => Rights::ReadWrite,
        Err(_) => return Err(Status::invalid_argument("unknown permission type")),
    };
    Ok(Permission { rights, keys: keys::keys(&given.key, &given.range_end) })
}

#[tonic::async_trait]
impl Auth for EtcdApi {
    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Reply<pb::AuthEnableResponse> {
        let header = self.change_access(&permitted(request).0, AccessChange::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Reply<pb::AuthDisableResponse> {
        let header = self.change_access(&permitted(request).0, AccessChange::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn auth_status(&self, _: Request<pb::AuthStatusRequest>) -> Reply<pb::AuthStatusResponse> {
        let view = self.service.latest_access(self.deadline()).await?;
        let (enabled, auth_revision) = (view.access().is_enabled(), view.access().revision());
        Ok(Response::new(pb::AuthStatusResponse { header: self.header_now()?, enabled, auth_revision }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Reply<pb::AuthenticateResponse> {
        let (permit, pb::AuthenticateRequest { name, password }) = permitted(request);
        let token = self.service.login(&permit, &name, &Password::new(password), self.deadline()).await?;
        Ok(Response::new(pb::AuthenticateResponse { header: self.header_now()?, token }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Reply<pb::AuthUserAddResponse> {
        let (permit, pb::AuthUserAddRequest { name, password, options, hashed_password }) =
            permitted(request);
        let hash = match options {
            Some(authpb::UserAddOptions { no_password: true }) => None,
            _ => Some(self.new_hash(password, &hashed_password, self.deadline()).await?),
        };
        let header = self.change_access(&permit, AccessChange::AddUser(name, hash)).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Reply<pb::AuthUserGetResponse> {
        let (permit, pb::AuthUserGetRequest { name }) = permitted(request);
        let visible = self.service.visible_access(&permit, self.deadline()).await?;
        if !visible.shows_user(&name) {
            return Err(self.service.deny(&permit).into());
        }
        let user =
            visible.view.access().users().get(&name).ok_or(RequestError::from(AccessError::UserNotFound))?;
        let roles = user.roles().iter().cloned().collect();
        Ok(Response::new(pb::AuthUserGetResponse { header: self.header(visible.view.revision())?, roles }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Reply<pb::AuthUserListResponse> {
        let visible = self.service.visible_access(&permitted(request).0, self.deadline()).await?;
        let users = visible.users().map(|(name, _)| name.clone()).collect();
        Ok(Response::new(pb::AuthUserListResponse { header: self.header(visible.view.revision())?, users }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Reply<pb::AuthUserDeleteResponse> {
        let (permit, pb::AuthUserDeleteRequest { name }) = permitted(request);
        let header = self.change_access(&permit, AccessChange::DeleteUser(name)).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Reply<pb::AuthUserChangePasswordResponse> {
        let (permit, pb::AuthUserChangePasswordRequest { name, password, hashed_password }) =
            permitted(request);
        // As in etcd, no password at all locks the user out.
        let is_lock = password.is_empty() && hashed_password.is_empty();
        let hash = if is_lock {
            Bytes::new()
        } else {
            self.new_hash(password, &hashed_password, self.deadline()).await?
        };
        let header = self.change_access(&permit, AccessChange::SetPassword(name, hash)).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Reply<pb::AuthUserGrantRoleResponse> {
        let (permit, pb::AuthUserGrantRoleRequest { user, role }) = permitted(request);
        let header = self.change_access(&permit, AccessChange::GrantRole(user, role)).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Reply<pb::AuthUserRevokeRoleResponse> {
        let (permit, pb::AuthUserRevokeRoleRequest { name, role }) = permitted(request);
        let header = self.change_access(&permit, AccessChange::RevokeRole(name, role)).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Reply<pb::AuthRoleAddResponse> {
        let (permit, pb::AuthRoleAddRequest { name }) = permitted(request);
        let header = self.change_access(&permit, AccessChange::AddRole(name)).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Reply<pb::AuthRoleGetResponse> {
        let (permit, pb::AuthRoleGetRequest { role: name }) = permitted(request);
        let visible = self.service.visible_access(&permit, self.deadline()).await?;
        if !visible.shows_role(&name) {
            return Err(self.service.deny(&permit).into());
        }
        let role =
            visible.view.access().roles().get(&name).ok_or(RequestError::from(AccessError::RoleNotFound))?;
        let everything = [Permission { rights: Rights::ReadWrite, keys: Keys::From(Bytes::new()) }];
        let permissions = if name == ROOT { &everything } else { role.permissions() };
        let perm = permissions.iter().map(permission_message).collect();
        Ok(Response::new(pb::AuthRoleGetResponse { header: self.header(visible.view.revision())?, perm }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Reply<pb::AuthRoleListResponse> {
        let visible = self.service.visible_access(&permitted(request).0, self.deadline()).await?;
        let roles = visible.roles().map(|(name, _)| name.clone()).collect();
        Ok(Response::new(pb::AuthRoleListResponse { header: self.header(visible.view.revision())?, roles }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Reply<pb::AuthRoleDeleteResponse> {
        let (permit, pb::AuthRoleDeleteRequest { role }) = permitted(request);
        let header = self.change_access(&permit, AccessChange::DeleteRole(role)).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Reply<pb::AuthRoleGrantPermissionResponse> {
        let (permit, pb::AuthRoleGrantPermissionRequest { name, perm }) = permitted(request);
        let header =
            self.change_access(&permit, AccessChange::GrantPermission(name, permission(perm)?)).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Reply<pb::AuthRoleRevokePermissionResponse> {
        let (permit, pb::AuthRoleRevokePermissionRequest { role, key, range_end }) = permitted(request);
        let change = AccessChange::RevokePermission(role, keys::keys(&key, &range_end));
        let header = self.change_access(&permit, change).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
