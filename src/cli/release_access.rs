//! The CA and the administrators' secret of a Helm release, which commands find by themselves: in a member's pod on its volume,
//! and with `--kube` through the API server, under the caller's own rights.

use std::env;
use std::net::IpAddr;
use std::path::Path;
use std::time::SystemTime;

use kuberaft_server::config::Setting;
use kuberaft_server::k8s::{Admin, AdministratorAccess};
use kuberaft_server::release_secrets::ReleaseSecrets;

/// The member's pod in which this command runs.
pub(super) struct MemberPod {
    namespace: String,
    pub(super) stateful_set: String,
    data_dir: String,
}

impl MemberPod {
    pub(super) fn of_environment() -> Option<Self> {
        let variable = |setting: Setting| env::var(setting.variable()).ok();
        Some(Self {
            namespace: variable(Setting::KubeNamespace)?,
            stateful_set: variable(Setting::KubeStatefulset)?,
            data_dir: variable(Setting::DataDir)?,
        })
    }

    /// Returns whether `host` is this pod, or one of its release's names. No other host may see the credential.
    pub(super) fn is_own(&self, host: &str) -> bool {
        let Self { namespace, stateful_set, .. } = self;
        if host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
            return true;
        }
        let headless = format!("{stateful_set}-peers");
        let mut labels: Vec<&str> = host.split('.').collect();
        if labels.get(1) == Some(&headless.as_str()) {
            labels.remove(0);
        }
        let (service, scope) = labels.split_first().expect("a split has a first part");
        let is_own_service =
            [stateful_set, &format!("{stateful_set}-leader"), &headless].iter().any(|own| own == service);
        is_own_service
            && match scope {
                [] => true,
                [given] | [given, "svc", ..] => given == namespace,
                _ => false,
            }
    }

    pub(super) fn access(&self) -> AdministratorAccess {
        ReleaseSecrets::kept_beside(Path::new(&self.data_dir)).map_or_default(|secrets| AdministratorAccess {
            // Any other CA is in a file that the pod's variables name.
            ca: env::var_os(Setting::KubeTlsNames.variable())
                .map(|_| secrets.ca_bundle(SystemTime::now()).into()),
            secret: Some(secrets.administrator().into()),
        })
    }
}

/// Reads the release's Secret for administrators. A caller who may not read it can still use flags, so that is only noted.
pub(super) async fn read(admin: &Admin, stateful_set: &str) -> AdministratorAccess {
    admin.administrator_access(stateful_set).await.unwrap_or_else(|error| {
        note!("note: going on without the release's CA and credential: {error}");
        AdministratorAccess::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_releases_own_names_get_its_credential() {
        let pod = MemberPod { namespace: "shop".into(), stateful_set: "kv".into(), data_dir: String::new() };
        let own = "127.0.0.1 ::1 localhost kv kv-leader.shop kv.shop.svc.cluster.local kv-2.kv-peers kv-0.kv-peers.shop.svc";
        for host in own.split(' ') {
            assert!(pod.is_own(host), "{host}");
        }
        for host in "10.0.0.7 kv2 kv.other kv.other.svc kv.shop.example.org kv-0.kv-peers.other.svc etcd.shop"
            .split(' ')
        {
            assert!(!pod.is_own(host), "{host}");
        }
    }
}
