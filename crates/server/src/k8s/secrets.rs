//! The Secrets that the chart renders without credentials, and that the members fill.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use kuberaft_types::internal::Backoff;
use serde_json::json;

use super::admin::insist;
use super::release::Release;
use super::{Admin, FIELD_MANAGER, Kube, KubeError, answer};
use crate::config::Setting;
use crate::release_secrets::{ReleaseSecrets, SecretsError};

/// The key that holds the [`ReleaseSecrets`].
const DOCUMENT: &str = "credentials.json";
/// The keys of the Secret for administrators.
const ADMINISTRATOR: &str = "secret";
const CA: &str = "ca.crt";
/// So often a Secret is read again because it changed in between.
const CONFLICTS_MAX: u32 = 10;

/// The Secret that holds the [`ReleaseSecrets`].
pub struct SecretsObject {
    api: Api<Secret>,
    name: String,
}

/// What `--kube` needs to administer a release.
#[derive(Clone, Default)]
pub struct AdministratorAccess {
    /// The CAs that verify the client port, as PEM.
    pub ca: Option<Vec<u8>>,
    /// It has the form of a peer secret.
    pub secret: Option<Vec<u8>>,
}

/// Never shows the secret.
impl std::fmt::Debug for AdministratorAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AdministratorAccess { .. }")
    }
}

fn administrator_secret(stateful_set: &str) -> String {
    format!("{stateful_set}-administrator")
}

fn value_in<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    Some(&secret.data.as_ref()?.get(key)?.0[..]).filter(|value| !value.is_empty())
}

/// Sets keys, and removes those without a value, unless the Secret has changed since it was read.
async fn patch(api: &Api<Secret>, read: &Secret, data: &[(&str, Option<&[u8]>)]) -> Result<(), KubeError> {
    let data: BTreeMap<_, _> =
        data.iter().map(|(key, value)| (key, value.map(|value| ByteString(value.to_vec())))).collect();
    let patch = json!({ "metadata": { "resourceVersion": read.resource_version() }, "data": data });
    let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..PatchParams::default() };
    answer(api.patch(&read.name_any(), &parameters, &Patch::Merge(patch))).await.map(drop)
}

impl SecretsObject {
    /// Replaces the secrets with what `change` makes of them, if anything, and returns those that the Secret holds then.
    /// `change` runs again if somebody else has written meanwhile.
    pub async fn update(
        &self,
        change: impl Fn(Option<&ReleaseSecrets>) -> Result<Option<ReleaseSecrets>, SecretsError>,
    ) -> Result<Option<ReleaseSecrets>, String> {
        let name = &self.name;
        let mut backoff = Backoff::CONFLICT;
        for _ in 0..CONFLICTS_MAX {
            let secret = answer(self.api.get(name))
                .await
                .map_err(|error| format!("Secret {name} cannot be read: {error}"))?;
            let found = value_in(&secret, DOCUMENT).map(ReleaseSecrets::parse).transpose();
            let found = found.map_err(|error| {
                format!("Secret {name}: {error}; remove its key {DOCUMENT}, and the members restore it")
            })?;
            let Some(next) = change(found.as_ref()).map_err(|error| error.to_string())? else {
                return Ok(found);
            };
            match patch(&self.api, &secret, &[(DOCUMENT, Some(&next.to_json()))]).await {
                Ok(()) => return Ok(Some(next)),
                Err(error) if error.code() == Some(409) => tokio::time::sleep(backoff.pause()).await,
                Err(error) => return Err(format!("Secret {name} cannot be written: {error}")),
            }
        }
        Err(format!("Secret {name} keeps changing"))
    }
}

impl Kube {
    pub(crate) fn secrets_object(&self, name: &str) -> SecretsObject {
        SecretsObject {
            api: Api::namespaced(self.client.clone(), &self.settings.namespace),
            name: name.to_owned(),
        }
    }

    /// Gives these keys of a Secret their values, and removes those without one. It writes only if one differs.
    pub(crate) async fn fill_secret(
        &self,
        namespace: &str,
        name: &str,
        data: &[(&str, Option<&[u8]>)],
    ) -> Result<(), String> {
        let api: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let filling = async {
            let secret = answer(api.get(name)).await?;
            if data.iter().all(|(key, value)| value_in(&secret, key) == *value) {
                return Ok(());
            }
            match patch(&api, &secret, data).await {
                // Whoever was first has filled it, or the next round does.
                Err(error) if error.code() == Some(409) => Ok(()),
                patched => patched,
            }
        };
        filling.await.map_err(|error| format!("Secret {namespace}/{name} cannot be filled: {error}"))
    }

    pub(crate) async fn fill_administrator_secret(
        &self,
        secrets: &ReleaseSecrets,
        ca: Option<&[u8]>,
    ) -> Result<(), String> {
        let name = administrator_secret(&self.settings.stateful_set);
        let data = [(ADMINISTRATOR, Some(secrets.administrator().as_bytes())), (CA, ca)];
        self.fill_secret(&self.settings.namespace, &name, &data).await
    }
}

impl Admin {
    /// Returns the Secret with the generated secrets of `release`, if it has any.
    #[must_use]
    pub fn secrets_object(&self, release: &Release) -> Option<SecretsObject> {
        Some(SecretsObject { api: self.api(), name: release.setting(Setting::KubeCredentials)?.to_owned() })
    }

    /// Reads the release's Secret for administrators. It is empty until the cluster has formed, and earlier charts have none.
    pub async fn administrator_access(&self, stateful_set: &str) -> Result<AdministratorAccess, KubeError> {
        let api: Api<Secret> = self.api();
        let name = administrator_secret(stateful_set);
        let secret = insist(|| api.get_opt(&name)).await?.unwrap_or_default();
        let value = |key| value_in(&secret, key).map(<[u8]>::to_vec);
        Ok(AdministratorAccess { ca: value(CA), secret: value(ADMINISTRATOR) })
    }
}
