//! etcd's service `Auth`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use kuberaft_backup::permission_message;
use kuberaft_core::kv::access::{AccessChange, AccessError, Permission, ROOT, Rights};
use kuberaft_core::kv::{Keys, role_named, user_named};
use kuberaft_types::Password;
use tokio::time::Instant;
use tonic::Status;

use super::status::{NO_PERMISSION, refuse};
use super::{Call, keys};
use crate::etcd::authpb::permission::Type;
use crate::etcd::{authpb, etcdserverpb as pb};
use crate::service::{RequestError, UserOps};

type Reply<M> = Result<M, Status>;

impl Call {
    /// Makes a change, and returns the header of its response.
    async fn change_access(&self, change: AccessChange) -> Result<Option<pb::ResponseHeader>, Status> {
        self.header(self.service.users.change(&self.permit, change, self.deadline()).await?)
    }

    /// The hash of `password` or, if that is empty, the one that the client has made.
    async fn new_hash(&self, password: String, hashed: &str, deadline: Instant) -> Result<Bytes, Status> {
        if password.len() > Password::BYTES_MAX {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        if password.is_empty() && !hashed.is_empty() {
            return Ok(UserOps::given_hash(BASE64_STANDARD.decode(hashed).ok())?);
        }
        Ok(self.service.users.hash_password(&Password::new(password), deadline).await?)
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

impl Call {
    pub(super) async fn auth_enable(&self, _: pb::AuthEnableRequest) -> Reply<pb::AuthEnableResponse> {
        let header = self.change_access(AccessChange::Enable).await?;
        Ok(pb::AuthEnableResponse { header })
    }

    pub(super) async fn auth_disable(&self, _: pb::AuthDisableRequest) -> Reply<pb::AuthDisableResponse> {
        let header = self.change_access(AccessChange::Disable).await?;
        Ok(pb::AuthDisableResponse { header })
    }

    pub(super) async fn auth_status(&self, _: pb::AuthStatusRequest) -> Reply<pb::AuthStatusResponse> {
        let view = self.service.access.latest(self.deadline()).await?;
        let (enabled, auth_revision) = (view.access().is_enabled(), view.access().revision());
        Ok(pb::AuthStatusResponse { header: self.header_now()?, enabled, auth_revision })
    }

    pub(super) async fn authenticate(
        &self,
        request: pb::AuthenticateRequest,
    ) -> Reply<pb::AuthenticateResponse> {
        let pb::AuthenticateRequest { name, password } = request;
        let token =
            self.service.access.login(&self.permit, &name, &Password::new(password), self.deadline()).await?;
        Ok(pb::AuthenticateResponse { header: self.header_now()?, token })
    }

    pub(super) async fn user_add(&self, request: pb::AuthUserAddRequest) -> Reply<pb::AuthUserAddResponse> {
        let pb::AuthUserAddRequest { name, password, options, hashed_password } = request;
        let hash = match options {
            Some(authpb::UserAddOptions { no_password: true }) => None,
            _ => Some(self.new_hash(password, &hashed_password, self.deadline()).await?),
        };
        let header = self.change_access(AccessChange::AddUser(name, hash)).await?;
        Ok(pb::AuthUserAddResponse { header })
    }

    pub(super) async fn user_get(&self, request: pb::AuthUserGetRequest) -> Reply<pb::AuthUserGetResponse> {
        let pb::AuthUserGetRequest { name } = request;
        let visible = self.service.users.visible(&self.permit, self.deadline()).await?;
        if !visible.shows_user(&name) {
            return Err(self.service.access.deny(&self.permit).into());
        }
        let user =
            user_named(visible.view.access(), &name).ok_or(RequestError::from(AccessError::UserNotFound))?;
        let roles = user.roles().iter().cloned().collect();
        Ok(pb::AuthUserGetResponse { header: self.header(visible.view.revision())?, roles })
    }

    pub(super) async fn user_list(&self, _: pb::AuthUserListRequest) -> Reply<pb::AuthUserListResponse> {
        let visible = self.service.users.visible(&self.permit, self.deadline()).await?;
        let users = visible.users().map(|(name, _)| name.clone()).collect();
        Ok(pb::AuthUserListResponse { header: self.header(visible.view.revision())?, users })
    }

    pub(super) async fn user_delete(
        &self,
        request: pb::AuthUserDeleteRequest,
    ) -> Reply<pb::AuthUserDeleteResponse> {
        let pb::AuthUserDeleteRequest { name } = request;
        let header = self.change_access(AccessChange::DeleteUser(name)).await?;
        Ok(pb::AuthUserDeleteResponse { header })
    }

    pub(super) async fn user_change_password(
        &self,
        request: pb::AuthUserChangePasswordRequest,
    ) -> Reply<pb::AuthUserChangePasswordResponse> {
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
        // As in etcd, no password at all locks the user out.
        let is_lock = password.is_empty() && hashed_password.is_empty();
        let hash = if is_lock {
            Bytes::new()
        } else {
            self.new_hash(password, &hashed_password, self.deadline()).await?
        };
        let header = self.change_access(AccessChange::SetPassword(name, hash)).await?;
        Ok(pb::AuthUserChangePasswordResponse { header })
    }

    pub(super) async fn user_grant_role(
        &self,
        request: pb::AuthUserGrantRoleRequest,
    ) -> Reply<pb::AuthUserGrantRoleResponse> {
        let pb::AuthUserGrantRoleRequest { user, role } = request;
        let header = self.change_access(AccessChange::GrantRole(user, role)).await?;
        Ok(pb::AuthUserGrantRoleResponse { header })
    }

    pub(super) async fn user_revoke_role(
        &self,
        request: pb::AuthUserRevokeRoleRequest,
    ) -> Reply<pb::AuthUserRevokeRoleResponse> {
        let pb::AuthUserRevokeRoleRequest { name, role } = request;
        let header = self.change_access(AccessChange::RevokeRole(name, role)).await?;
        Ok(pb::AuthUserRevokeRoleResponse { header })
    }

    pub(super) async fn role_add(&self, request: pb::AuthRoleAddRequest) -> Reply<pb::AuthRoleAddResponse> {
        let pb::AuthRoleAddRequest { name } = request;
        let header = self.change_access(AccessChange::AddRole(name)).await?;
        Ok(pb::AuthRoleAddResponse { header })
    }

    pub(super) async fn role_get(&self, request: pb::AuthRoleGetRequest) -> Reply<pb::AuthRoleGetResponse> {
        let pb::AuthRoleGetRequest { role: name } = request;
        let visible = self.service.users.visible(&self.permit, self.deadline()).await?;
        if !visible.shows_role(&name) {
            return Err(self.service.access.deny(&self.permit).into());
        }
        let role =
            role_named(visible.view.access(), &name).ok_or(RequestError::from(AccessError::RoleNotFound))?;
        let everything = [Permission { rights: Rights::ReadWrite, keys: Keys::From(Bytes::new()) }];
        let permissions = if name == ROOT { &everything } else { role.permissions() };
        let perm = permissions.iter().map(permission_message).collect();
        Ok(pb::AuthRoleGetResponse { header: self.header(visible.view.revision())?, perm })
    }

    pub(super) async fn role_list(&self, _: pb::AuthRoleListRequest) -> Reply<pb::AuthRoleListResponse> {
        let visible = self.service.users.visible(&self.permit, self.deadline()).await?;
        let roles = visible.roles().map(|(name, _)| name.clone()).collect();
        Ok(pb::AuthRoleListResponse { header: self.header(visible.view.revision())?, roles })
    }

    pub(super) async fn role_delete(
        &self,
        request: pb::AuthRoleDeleteRequest,
    ) -> Reply<pb::AuthRoleDeleteResponse> {
        let pb::AuthRoleDeleteRequest { role } = request;
        let header = self.change_access(AccessChange::DeleteRole(role)).await?;
        Ok(pb::AuthRoleDeleteResponse { header })
    }

    pub(super) async fn role_grant_permission(
        &self,
        request: pb::AuthRoleGrantPermissionRequest,
    ) -> Reply<pb::AuthRoleGrantPermissionResponse> {
        let pb::AuthRoleGrantPermissionRequest { name, perm } = request;
        let header = self.change_access(AccessChange::GrantPermission(name, permission(perm)?)).await?;
        Ok(pb::AuthRoleGrantPermissionResponse { header })
    }

    pub(super) async fn role_revoke_permission(
        &self,
        request: pb::AuthRoleRevokePermissionRequest,
    ) -> Reply<pb::AuthRoleRevokePermissionResponse> {
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request;
        let change = AccessChange::RevokePermission(role, keys::keys(&key, &range_end));
        let header = self.change_access(change).await?;
        Ok(pb::AuthRoleRevokePermissionResponse { header })
    }
}
