//! The configuration of a client of the API server, with the proxy that kubectl would use.

use std::net::IpAddr;

use hyper_util::client::proxy::matcher::Matcher;
use kube::Config;

use super::KubeError;

/// Uses the service account of this pod, or the user's kubeconfig.
pub(super) async fn infer_config() -> Result<Config, KubeError> {
    let mut config = Config::infer().await.map_err(|error| KubeError::Config(error.to_string()))?;
    choose_proxy(&mut config, |name| std::env::var(name).ok());
    Ok(config)
}

/// The library takes `HTTPS_PROXY` for every server, and compares `NO_PROXY` with the proxy's own address. So the choice is made
/// again, unless the kubeconfig names a proxy.
fn choose_proxy(config: &mut Config, variable: impl Fn(&str) -> Option<String>) {
    let either = |name: &str| {
        [name, &name.to_lowercase()].into_iter().filter_map(&variable).find(|value| !value.is_empty())
    };
    let Some(proxy) = either("HTTPS_PROXY") else { return };
    if config.proxy_url.is_some() && config.proxy_url != proxy.parse().ok() {
        return;
    }
    let host = config.cluster_url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let excluded = either("NO_PROXY").unwrap_or_default();
    let matcher = Matcher::builder().https(proxy.as_str()).no(excluded.as_str()).build_lossy();
    let is_used = !is_local && excluded.trim() != "*" && matcher.intercept(&config.cluster_url).is_some();
    let url = if proxy.contains("://") { proxy } else { format!("http://{proxy}") };
    config.proxy_url = url.parse().ok().filter(|_| is_used);
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROXY: &str = "http://proxy.example:3128/";

    fn chosen(server: &str, inferred: Option<&str>, excluded: &str) -> Option<String> {
        let mut config = Config::new(server.parse().unwrap());
        config.proxy_url = inferred.map(|url| url.parse().unwrap());
        let environment = [("https_proxy", PROXY), ("NO_PROXY", excluded)];
        choose_proxy(&mut config, |name| {
            environment.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).into())
        });
        config.proxy_url.map(|url| url.to_string())
    }

    #[test]
    fn the_proxy_is_used_unless_the_server_is_excluded_or_local() {
        for (server, excluded) in [
            ("https://api.corp.example:6443", "other.example, .corp.example"),
            ("https://10.96.0.1", "10.0.0.0/8"),
            ("https://10.96.0.1", "*"),
            ("https://127.0.0.1:6443", ""),
            ("https://[::1]:6443", ""),
        ] {
            assert_eq!(chosen(server, Some(PROXY), excluded), None, "{server}");
        }
        assert_eq!(chosen("https://api.example", None, "proxy.example").as_deref(), Some(PROXY));
        assert_eq!(
            chosen("https://api.example", Some("http://own:1/"), "*").as_deref(),
            Some("http://own:1/")
        );
    }

    #[tokio::test]
    async fn a_client_can_be_made_with_a_proxy() {
        let mut config = Config::new("http://127.0.0.1:1".parse().unwrap());
        config.proxy_url = "http://127.0.0.1:2".parse().ok();
        assert!(kube::Client::try_from(config).is_ok());
    }
}
