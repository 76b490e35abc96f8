//! The chart's `applications`. Each one stands for a role, a user, perhaps a quota, and a Secret.

use kuberaft_client::client::wire::{AccessKind, PermissionEntry, Text};
use serde::Deserialize;

use super::{AccessDocument, DocumentAccount, DocumentError, DocumentQuota, DocumentRole, DocumentUser};

/// One application, with the chart's defaults filled in.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Application {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) secret_name: String,
    prefix: String,
    /// It authenticates as this account of its namespace, and has no password.
    service_account: Option<String>,
    max_bytes: Option<serde_json::Value>,
    max_keys: Option<u64>,
    /// Nobody has asked for it, so it gives way to a user of its name.
    #[serde(default)]
    pub(crate) is_default: bool,
}

impl Application {
    /// What the names of their roles begin with. The values may declare a role of an application's own name.
    pub(crate) const ROLES: &str = "application:";

    /// Parses a JSON list.
    pub(crate) fn parse_all(json: &str) -> Result<Vec<Self>, DocumentError> {
        serde_json::from_str(json).map_err(|error| DocumentError::Rule(format!("the applications: {error}")))
    }

    pub(crate) fn has_password(&self) -> bool {
        self.service_account.is_none()
    }
}

impl AccessDocument {
    /// Declares what `application` stands for. Its user gets no password here.
    pub(crate) fn add(&mut self, application: &Application) {
        let Application { name, namespace, prefix, service_account, max_bytes, max_keys, .. } =
            application.clone();
        let role = format!("{}{name}", Application::ROLES);
        let permission = PermissionEntry::prefix(AccessKind::ReadWrite, prefix.as_bytes());
        self.roles.push(DocumentRole { name: role.clone(), permissions: vec![permission] });
        if max_bytes.is_some() || max_keys.is_some() {
            self.quotas.push(DocumentQuota {
                name: name.clone(),
                prefix: Text(prefix.into()),
                max_bytes,
                max_keys,
            });
        }
        let Some(account) = service_account else {
            self.users.push(DocumentUser {
                name,
                roles: vec![role],
                password_file: None,
                password_secret: None,
            });
            return;
        };
        match self
            .service_accounts
            .iter_mut()
            .find(|known| known.namespace == namespace && known.name == account)
        {
            Some(known) => known.roles.push(role),
            None => {
                self.service_accounts.push(DocumentAccount { namespace, name: account, roles: vec![role] });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_gets_its_own_role_and_quota_next_to_what_is_declared() {
        let declared =
            "roles: [{name: shop}]\nserviceAccounts: [{namespace: web, name: front, roles: [shop]}]";
        let mut document = AccessDocument::parse(declared.as_bytes()).unwrap();
        let applications = r#"[
            {"name": "shop", "namespace": "shop", "secretName": "a", "prefix": "/shop/", "maxBytes": "1MiB"},
            {"name": "front", "namespace": "web", "secretName": "b", "prefix": "", "serviceAccount": "front"}]"#;
        for application in Application::parse_all(applications).unwrap() {
            document.add(&application);
        }
        let declaration = document.with_files(std::path::Path::new("")).unwrap();
        let users: Vec<_> =
            declaration.users.iter().map(|user| format!("{} {}", user.name, user.roles.join(","))).collect();
        assert_eq!(
            users,
            ["shop application:shop", "system:serviceaccount:web:front shop,application:front"]
        );
        let [quota] = &declaration.quotas[..] else { panic!("one application has a limit") };
        assert_eq!(
            (&*quota.name, &quota.prefix.0[..], quota.max_bytes),
            ("shop", &b"/shop/"[..], Some(1 << 20))
        );
    }
}
