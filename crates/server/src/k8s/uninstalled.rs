//! Whether the release is gone, for a pod that may no longer ask the API server.
//!
//! An uninstall takes the members' role away, but so does a new service account, and the denials look alike. Only the uninstall
//! also deletes the headless Service, and DNS tells that to anybody.

use tokio::net::lookup_host;
use tokio::time::timeout;

use super::{PodSettings, REQUEST_TIMEOUT};

pub(super) async fn is_uninstalled(settings: &PodSettings) -> bool {
    let configuration = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let resolves = |host: String| async move {
        Some(timeout(REQUEST_TIMEOUT, lookup_host((host, 0))).await.ok()?.is_ok())
    };
    is_service_gone(settings, &configuration, resolves).await
}

async fn is_service_gone<F: Future<Output = Option<bool>>>(
    settings: &PodSettings,
    resolv_conf: &str,
    resolves: impl Fn(String) -> F,
) -> bool {
    // A relative name would go through the whole search list, and out of the cluster.
    let own = format!("{}.svc.", settings.namespace);
    let Some(domain) = resolv_conf.split_whitespace().find_map(|word| word.strip_prefix(&own)) else {
        return false;
    };
    let domain = domain.trim_end_matches('.');
    let peers = format!("{}.{own}{domain}.", settings.service);
    // The resolver gives one kind of error for a missing name and for an outage. So a name that always exists must resolve
    // between two failures.
    resolves(peers.clone()).await == Some(false)
        && resolves(format!("kubernetes.default.svc.{domain}.")).await == Some(true)
        && resolves(peers).await == Some(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_working_dns_without_the_service_proves_an_uninstall() {
        const SEARCH: &str = "search ns.svc.k8s.test svc.k8s.test k8s.test\nnameserver 10.96.0.10\n";
        const API: &str = "kubernetes.default.svc.k8s.test.";
        let cases = [
            (SEARCH, &[API][..], true),
            (SEARCH, &[API, "kv-peers.ns.svc.k8s.test."], false),
            (SEARCH, &[], false),
            ("", &[API], false),
        ];
        for (resolv_conf, known, is_gone) in cases {
            let resolves = |host: String| std::future::ready(Some(known.contains(&host.as_str())));
            assert_eq!(
                is_service_gone(&crate::k8s::tests::settings(), resolv_conf, resolves).await,
                is_gone,
                "{known:?}"
            );
        }
    }
}
