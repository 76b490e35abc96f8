//! How far the pods of a StatefulSet are, for those who wait for an installation or an upgrade.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, Client};

use super::access::version_of;
use super::release::Release;
use super::{AppliedAccess, KubeError, LatchMap, answer};
use crate::config::Setting;

/// A StatefulSet that is waited for. Needs the right to `get` it. With the right to get each ConfigMap, its declared access is
/// waited for too.
pub struct StatefulSetRollout {
    stateful_sets: Api<StatefulSet>,
    namespace: String,
    name: String,
}

/// How far its pods are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutProgress {
    /// Not all pods exist, ready and of the newest template, or the declared access is not in force; says what is missing.
    Waiting(String),
    /// All are.
    Done,
    /// It is to have no pods.
    Asleep,
}

impl StatefulSetRollout {
    /// The StatefulSet `[NAMESPACE/]NAME`, by default in the namespace of this pod, or of the user's kubeconfig.
    ///
    /// # Errors
    /// There is no configuration to reach an API server with.
    pub async fn connect(name: &str) -> Result<Self, KubeError> {
        let config = super::proxy::infer_config().await?;
        let (namespace, name) = name.split_once('/').unwrap_or((&config.default_namespace, name));
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        Ok(Self { stateful_sets: Api::namespaced(Client::try_from(config)?, &namespace), namespace, name })
    }

    /// Reads it again.
    ///
    /// # Errors
    /// The API server does not answer, or refuses.
    pub async fn progress(&self) -> Result<RolloutProgress, KubeError> {
        let set = answer(self.stateful_sets.get_opt(&self.name)).await?;
        let Self { namespace, name, .. } = self;
        let Some(set) = set else {
            return Ok(RolloutProgress::Waiting(format!(
                "there is no StatefulSet {name} in namespace {namespace}"
            )));
        };
        let pods = progress(&set);
        if pods != RolloutProgress::Done {
            return Ok(pods);
        }
        match self.pending_access(&Release::new(set)).await {
            Err(error) if error.is_denial() => Ok(pods),
            pending => Ok(pending?.map_or(pods, RolloutProgress::Waiting)),
        }
    }

    /// Returns why the declaration as it is now is not in force.
    async fn pending_access(&self, release: &Release) -> Result<Option<String>, KubeError> {
        // The members of earlier charts leave no notes, and below a partition one of those may still lead.
        let leaves_notes = release.setting(Setting::KubeCredentials).is_some()
            && super::workload::staging(&release.set).partition == 0;
        let (Some(declaration), Some(latch), true) =
            (release.setting(Setting::AuthConfigmap), release.latch(), leaves_notes)
        else {
            return Ok(None);
        };
        let maps: Api<ConfigMap> = Api::namespaced(self.stateful_sets.clone().into_client(), &self.namespace);
        let wanted = version_of(&answer(maps.get(declaration)).await?);
        Ok(match (LatchMap { maps, name: latch.to_owned() }).notes().await?.applied {
            Some(AppliedAccess { version, error, .. }) if version == wanted => {
                error.map(|error| format!("the declared access is not in force: {error}"))
            }
            _ => Some("the leader has not applied the declared access yet".to_owned()),
        })
    }
}

/// With `OnDelete` the controller counts pods as with any other strategy.
fn progress(set: &StatefulSet) -> RolloutProgress {
    let status = set.status.clone().unwrap_or_default();
    if status.observed_generation != set.metadata.generation {
        return RolloutProgress::Waiting(
            "the StatefulSet controller has not observed the latest pod template".to_owned(),
        );
    }
    let wanted = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    let updated = status.updated_replicas.unwrap_or(0);
    // As for `kubectl rollout status`, a rollout is complete once it has reached its partition.
    let is_complete = updated.saturating_add_unsigned(super::workload::staging(set).partition) >= wanted;
    let counts = [
        ("exist", status.replicas),
        ("are up to date", if is_complete { wanted } else { updated }),
        ("are ready", status.ready_replicas.unwrap_or(0)),
    ];
    match counts.into_iter().find(|(_, count)| *count != wanted) {
        Some((what, count)) => RolloutProgress::Waiting(format!("{count} of {wanted} pods {what}")),
        None if wanted == 0 => RolloutProgress::Asleep,
        None => RolloutProgress::Done,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Generation 2, with these counts of pods.
    fn set(wanted: i32, there: i32, updated: Option<i32>, ready: Option<i32>) -> StatefulSet {
        let status = json!({
            "observedGeneration": 2, "replicas": there, "updatedReplicas": updated, "readyReplicas": ready
        });
        serde_json::from_value(json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "kv", "generation": 2 },
            "spec": {
                "replicas": wanted, "serviceName": "kv", "selector": {}, "template": {}
            },
            "status": status
        }))
        .unwrap()
    }

    #[test]
    fn done_is_all_there_updated_and_ready() {
        let waiting = |what: &str| RolloutProgress::Waiting(what.to_owned());
        assert_eq!(progress(&set(3, 3, Some(3), Some(3))), RolloutProgress::Done);
        assert_eq!(progress(&set(3, 2, Some(2), Some(2))), waiting("2 of 3 pods exist"));
        assert_eq!(progress(&set(3, 5, Some(5), Some(5))), waiting("5 of 3 pods exist"));
        assert_eq!(progress(&set(3, 3, None, Some(3))), waiting("0 of 3 pods are up to date"));
        assert_eq!(progress(&set(3, 3, Some(3), None)), waiting("0 of 3 pods are ready"));
        assert_eq!(progress(&set(0, 0, None, None)), RolloutProgress::Asleep);
        assert_eq!(progress(&set(0, 1, Some(1), None)), waiting("1 of 0 pods exist"));
    }

    #[test]
    fn what_the_controller_has_not_seen_is_not_done() {
        let mut set = set(3, 3, Some(3), Some(3));
        set.metadata.generation = Some(3);
        assert!(
            matches!(progress(&set), RolloutProgress::Waiting(what) if what.contains("has not observed"))
        );
        set.status = None;
        assert!(matches!(progress(&set), RolloutProgress::Waiting(_)));
    }
}
