//! What access control reads from the API server: the declaration, its passwords, and what verifies service accounts.

use std::collections::BTreeMap;

use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::Api;
use kube::api::{GetParams, PostParams};
use kube::core::Request;
use serde_json::{Value, json};

use super::{Kube, KubeError, answer};

/// The key of the ConfigMap that holds the declaration.
const DOCUMENT: &str = "access.yaml";

impl Kube {
    /// The declaration in the ConfigMap `name`.
    pub(crate) async fn access_document(&self, name: &str) -> Result<String, String> {
        let maps: Api<ConfigMap> = Api::namespaced(self.client.clone(), &self.settings.namespace);
        let found = answer(maps.get(name))
            .await
            .map_err(|error| format!("ConfigMap {name} cannot be read: {error}"))?;
        let document = found.data.unwrap_or_default().remove(DOCUMENT);
        document.ok_or_else(|| format!("ConfigMap {name} has no key {DOCUMENT}"))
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
