//! Who may administer a cluster while authentication is disabled: who comes from this machine, and who shows that it is an administrator.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use super::AccessOps;
use crate::service::{AdminAccess, ErrorCode, RequestError};

/// Whether a bearer token is an administrator's.
pub type VerifyToken = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Who sends a request.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// It comes from this machine.
    pub is_local: bool,
    /// It showed a certificate of the authority that its port demands.
    pub is_certified: bool,
    /// The bearer token that came with the request.
    pub token: Option<&'a str>,
}

impl Caller<'_> {
    /// The client at the other end of a connection.
    #[must_use]
    pub fn new(from: SocketAddr, is_certified: bool) -> Self {
        // A local program gets one of these two as its source, whichever loopback address it connects to. A sidecar binds
        // another one to relay remote clients, such as Istio's and Kuma's 127.0.0.6, and may add no header.
        let is_local = matches!(
            from.ip().to_canonical(),
            IpAddr::V4(Ipv4Addr::LOCALHOST) | IpAddr::V6(Ipv6Addr::LOCALHOST)
        );
        Self { is_local, is_certified, token: None }
    }
}

impl AccessOps {
    /// Returns whether the caller has shown a certificate at a port that admits nobody without one.
    pub(super) fn is_certified(&self, caller: Caller<'_>) -> bool {
        caller.is_certified && !self.auth.settings.is_certificate_optional
    }

    /// Lets only administrators pass.
    ///
    /// # Errors
    /// `Forbidden`, or `Unauthenticated` if the caller has a token that is not an administrator's.
    pub(crate) fn require_administrator(&self, caller: Caller<'_>) -> Result<(), RequestError> {
        let is_open = self.local.settings.admin_access == AdminAccess::Network;
        if is_open || caller.is_local || self.is_certified(caller) {
            return Ok(());
        }
        let Some(token) = caller.token else {
            let detail = "administration is restricted to requests from this node's own machine (on Kubernetes: \
                 --kube, kubectl exec, kubectl port-forward) and to administrators with a client \
                 certificate or the peer secret (--peer-secret-file); --admin-access network on the nodes \
                 opens it to all clients";
            return Err(RequestError::new(ErrorCode::Forbidden, detail));
        };
        match self.auth.members_token() {
            Some(verify) if verify(token) => Ok(()),
            _ => {
                let detail = "the bearer token is not an administrator token";
                Err(RequestError::new(ErrorCode::Unauthenticated, detail))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_this_machine_and_a_sidecars_address_is_not() {
        for (from, is_local) in [
            ("127.0.0.1:1", true),
            ("127.0.0.6:1", false),
            ("[::ffff:127.0.0.6]:1", false),
            ("[::6]:1", false),
            ("127.9.9.9:1", false),
            ("[::1]:1", true),
            ("[::ffff:127.0.0.1]:1", true),
            ("10.0.0.1:1", false),
            ("[::ffff:10.0.0.1]:1", false),
            ("[fe80::1]:1", false),
        ] {
            assert_eq!(Caller::new(from.parse().unwrap(), false).is_local, is_local, "{from}");
        }
    }
}
