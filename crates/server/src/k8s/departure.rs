//! Whether this pod or its release is gone, for a process that may no longer ask the API server.
//!
//! Both end its access, but so does a new service account, when the quorum may still need it, and the denials look alike. Two
//! sources outlast the token: DNS, and a watch that was opened before.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use kuberaft_client::internal::resolver::{LookupError, resolve_host};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{PodSettings, REQUEST_TIMEOUT};

/// An uninstall signals the pods within seconds. One that runs on was orphaned, and the next StatefulSet adopts it.
const SIGNAL_DELAY_MAX: Duration = Duration::from_mins(1);

/// When the watch last reported the StatefulSet's deletion. An immediate reinstall hides the uninstall from DNS.
#[derive(Default)]
pub(super) struct UninstallSign(Mutex<Option<Instant>>);

impl UninstallSign {
    pub(super) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(super) fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < SIGNAL_DELAY_MAX)
    }
}

/// Returns whether this pod's name no longer leads here. The headless Service lists a pod for as long as both exist.
pub(super) async fn has_lost_name(settings: &PodSettings) -> bool {
    let configuration = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let resolve = |host: String| async move {
        match timeout(REQUEST_TIMEOUT, resolve_host(&host, 0)).await.ok()? {
            Ok(found) => Some(found.iter().map(SocketAddr::ip).collect()),
            Err(LookupError::NoSuchName(_)) => Some(Vec::new()),
            Err(LookupError::Failed { .. } | LookupError::Unfinished(_)) => None,
        }
    };
    is_name_elsewhere(settings, &configuration, resolve).await
}

/// Any other error, such as a lack of descriptors, proves nothing.
fn is_foreign(ip: &IpAddr) -> bool {
    UdpSocket::bind((*ip, 0)).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

/// `resolve` returns `None` if the name servers fail, and no address for a name that does not exist.
async fn is_name_elsewhere<F: Future<Output = Option<Vec<IpAddr>>>>(
    settings: &PodSettings,
    resolv_conf: &str,
    resolve: impl Fn(String) -> F,
) -> bool {
    // A relative name would go through the whole search list, and out of the cluster.
    let namespace = format!("{}.svc.", settings.namespace);
    let Some(domain) = resolv_conf.split_whitespace().find_map(|word| word.strip_prefix(&namespace)) else {
        return false;
    };
    let domain = domain.trim_end_matches('.');
    let own = format!("{}.{domain}.", settings.host(&settings.pod));
    let is_elsewhere = |found: Option<Vec<IpAddr>>| found.is_some_and(|ips| ips.iter().all(is_foreign));
    // A name server that has just started may deny every name. So a name that always exists must resolve between two
    // denials.
    is_elsewhere(resolve(own.clone()).await)
        && resolve(format!("kubernetes.default.svc.{domain}.")).await.is_some_and(|ips| !ips.is_empty())
        && is_elsewhere(resolve(own).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_working_dns_proves_that_the_name_is_gone_or_another_pods() {
        const SEARCH: &str = "search ns.svc.k8s.test svc.k8s.test k8s.test\nnameserver 10.96.0.10\n";
        // The second address is reserved for documentation, so no interface has it. Nothing is sent to either.
        const HERE: [u8; 4] = [127, 0, 0, 1];
        const THERE: [u8; 4] = [203, 0, 113, 77];
        const API: (&str, [u8; 4]) = ("kubernetes.default.svc.k8s.test.", THERE);
        const OWN: &str = "kv-0.kv-peers.ns.svc.k8s.test.";
        let cases = [
            (SEARCH, &[API][..], true),
            (SEARCH, &[API, (OWN, THERE)], true),
            (SEARCH, &[API, (OWN, HERE)], false),
            (SEARCH, &[API, (OWN, THERE), (OWN, HERE)], false),
            (SEARCH, &[], false),
            ("", &[API], false),
        ];
        for (resolv_conf, known, is_gone) in cases {
            let resolve = |host: String| {
                let records = known.iter().filter(|(name, _)| *name == host);
                std::future::ready(Some(records.map(|(_, ip)| IpAddr::from(*ip)).collect()))
            };
            let found = is_name_elsewhere(&crate::k8s::tests::settings(), resolv_conf, resolve).await;
            assert_eq!(found, is_gone, "{known:?}");
        }
    }
}
