//! What access control reads from the API server: the declaration, its passwords, and what verifies service accounts.

use std::collections::BTreeMap;

use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{GetParams, PostParams};
use kube::core::Request;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::release::Release;
use super::{Kube, KubeError, answer};
use crate::config::Setting;

/// The key of the ConfigMap that holds the declaration.
const DOCUMENT: &str = "access.yaml";
/// The key that lists the applications. It is apart from the declaration, which a leader of version 0.1.4 must still parse.
const APPLICATIONS: &str = "applications.json";

/// The content of the ConfigMap that declares access.
#[derive(Default)]
pub(crate) struct DeclaredAccess {
    /// Changes with the ConfigMap.
    pub(crate) version: String,
    pub(crate) document: String,
    /// `None` if the ConfigMap is not of this chart.
    pub(crate) applications: Option<String>,
}

pub(super) fn version_of(map: &ConfigMap) -> String {
    format!("{}/{}", map.uid().unwrap_or_default(), map.resource_version().unwrap_or_default())
}

impl Kube {
    /// Reads the ConfigMap `name`.
    pub(crate) async fn declared_access(&self, name: &str) -> Result<DeclaredAccess, String> {
        let maps: Api<ConfigMap> = Api::namespaced(self.client.clone(), &self.settings.namespace);
        let found = answer(maps.get(name))
            .await
            .map_err(|error| format!("ConfigMap {name} cannot be read: {error}"))?;
        let version = version_of(&found);
        let mut data = found.data.unwrap_or_default();
        let document =
            data.remove(DOCUMENT).ok_or_else(|| format!("ConfigMap {name} has no key {DOCUMENT}"))?;
        Ok(DeclaredAccess { version, document, applications: data.remove(APPLICATIONS) })
    }

    /// Returns whether the StatefulSet is back at a chart without generated credentials, and leaves its members open.
    pub(crate) async fn is_rolled_back_to_open(&self) -> Result<bool, KubeError> {
        Ok(self.stateful_set().await?.map(Release::new).is_some_and(|release| {
            release.container().is_some()
                && release.setting(Setting::KubeCredentials).is_none()
                && release.setting(Setting::AuthRequired) != Some("true")
        }))
    }

    /// The keys of the Secret `name`.
    pub(crate) async fn secret_data(&self, name: &str) -> Result<BTreeMap<String, Vec<u8>>, String> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.settings.namespace);
        let found = answer(secrets.get(name))
            .await
            .map_err(|error| format!("Secret {name} cannot be read: {error}"))?;
        Ok(found.data.unwrap_or_default().into_iter().map(|(key, value)| (key, value.0)).collect())
    }

    /// The JSON Web Key Set of the service accounts' issuer, with its name in the field `issuer`. The keys come from the API
    /// server itself, whatever `jwks_uri` says.
    pub(crate) async fn issuer_keys(&self) -> Result<Value, KubeError> {
        let get = async |folder: &str, name: &str| {
            let request =
                Request::new(folder).get(name, &GetParams::default()).map_err(kube::Error::BuildRequest)?;
            answer(self.client.request::<Value>(request)).await
        };
        let (discovery, set) =
            (get("/.well-known", "openid-configuration").await?, get("/openid/v1", "jwks").await?);
        Ok(json!({ "issuer": discovery["issuer"], "keys": set["keys"] }))
    }

    /// Whether the API server accepts `token` for `audience` now.
    pub(crate) async fn review_token(&self, token: String, audience: String) -> Result<bool, KubeError> {
        let spec = TokenReviewSpec { token: Some(token), audiences: Some(vec![audience.clone()]) };
        let (reviews, review) =
            (Api::<TokenReview>::all(self.client.clone()), TokenReview { spec, ..TokenReview::default() });
        let status =
            answer(reviews.create(&PostParams::default(), &review)).await?.status.unwrap_or_default();
        Ok(status.authenticated == Some(true) && status.audiences.unwrap_or_default().contains(&audience))
    }
}
