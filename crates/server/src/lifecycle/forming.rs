//! Whether a node without data may form a cluster, outside Kubernetes.
//!
//! An empty directory looks the same whether the cluster is new or its volume is not mounted. So unless the whole cluster is on
//! loopback, the founder waits for `kuberaft form-cluster`.

use std::net::IpAddr;
use std::path::Path;

use kuberaft_core::membership::{InitialCluster, Permission};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::data_dir::{FormationInbox, earlier_data, quoted};
use kuberaft_runtime::transport::{Surroundings, SurroundingsFuture};
use kuberaft_types::Address;

use crate::config::NodeSettings;

const ONLY_JOINS: &str = "no listed member has a cluster, and this node was told to join an existing one: check the data \
                          directories, or start with --initial-cluster-state=new (serve: --form-cluster=true)";

/// A fixed list of members, whose founder does not form a cluster by itself.
pub(super) struct FormationGuard {
    listed: InitialCluster,
    inbox: FormationInbox,
    /// Names the command. `None` for a node that only joins, whatever it is told.
    pub(super) how_to_form: Option<String>,
}

impl FormationGuard {
    /// Returns the guard of a node that has no cluster yet, or `None` if it needs none. With `knows_cluster`, it has the
    /// contacts of a cluster that it is to join.
    pub(super) fn new(
        config: &NodeSettings,
        listed: &InitialCluster,
        knows_cluster: bool,
    ) -> Result<Option<Self>, StorageError> {
        let is_listed = listed.address(config.name.as_str()).is_some();
        let how_to_form = match config.may_form_cluster {
            _ if knows_cluster || !is_listed => None,
            Some(false) => None,
            Some(true) => return Ok(None),
            None => {
                let earlier = earlier_data(&config.data_dir);
                if earlier.is_none() && is_on_loopback(config) {
                    return Ok(None);
                }
                Some(how_to_form(config, listed.founder(), earlier.as_deref()))
            }
        };
        let inbox = FormationInbox::open(&config.data_dir)?;
        Ok(Some(Self { listed: listed.clone(), inbox, how_to_form }))
    }

    pub(super) fn inbox(&self) -> &FormationInbox {
        &self.inbox
    }

    fn may_intend(&self) -> Result<(), String> {
        let Some(how_to_form) = &self.how_to_form else { return Err(ONLY_JOINS.to_owned()) };
        let is_told = self.inbox.has_order().map_err(|error| error.to_string())?;
        if is_told { Ok(()) } else { Err(how_to_form.clone()) }
    }
}

impl Surroundings for FormationGuard {
    fn expected(&self) -> SurroundingsFuture<'_, InitialCluster> {
        self.listed.expected()
    }

    fn permits(&self, permission: Permission) -> SurroundingsFuture<'_, ()> {
        // A durable intent shows that the order was given, so a founder that was killed halfway goes on by itself.
        if permission != Permission::Intend {
            return self.listed.permits(permission);
        }
        Box::pin(std::future::ready(self.may_intend()))
    }
}

fn how_to_form(config: &NodeSettings, founder: &str, earlier: Option<&Path>) -> String {
    let root = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    let check = match earlier {
        Some(path) => {
            format!("{} holds earlier data, which may have to be restored or put back", path.display())
        }
        None => {
            "if the cluster has existed before, check --data-dir and that its volume is mounted".to_owned()
        }
    };
    let command = if founder == config.name.as_str() {
        format!("`kuberaft form-cluster --data-dir {}` on this machine", quoted(&root))
    } else {
        format!("`kuberaft form-cluster` on the machine of {founder}, with that node's --data-dir")
    };
    format!(
        "this node has no data, and a cluster forms only when it is told to: {check}; to form a new one, run {command}, or \
         start {founder} once with --form-cluster=true"
    )
}

/// Whether no other machine can be part of the cluster. A node that listens on loopback may still be behind a proxy.
fn is_on_loopback(config: &NodeSettings) -> bool {
    let listed = config.initial_cluster.peers().iter().map(|peer| &peer.address);
    listed.chain([&config.peer_addr]).chain(&config.advertise_peer_addr).all(is_loopback)
}

/// Names are not resolved: Debian maps a machine's own name to 127.0.1.1, while other machines reach it under that name.
fn is_loopback(address: &Address) -> bool {
    address.host == "localhost"
        || address.host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::flags::{load_settings, parse_flags};

    #[test]
    fn a_cluster_is_on_loopback_only_if_every_peer_address_is() {
        for (flags, expected) in [
            ("", true),
            ("--client-addr=0.0.0.0:1", true),
            ("--peer-addr=localhost:1", true),
            ("--peer-addr=[::1]:1 --name=a --initial-cluster=a/[::1]:1,b/127.0.0.2:1", true),
            ("--peer-addr=192.0.2.1:1", false),
            ("--peer-addr=own-host-name:1", false),
            ("--peer-addr=:1", false),
            ("--peer-addr=0.0.0.0:1 --name=a --initial-cluster=a/127.0.0.1:1", false),
            ("--advertise-peer-addr=192.0.2.1:1", false),
            ("--name=a --initial-cluster=a/127.0.0.1:7000,b/192.0.2.2:7000", false),
        ] {
            let words = flags.split_whitespace().chain(["--insecure-peers"]).map(Into::into).collect();
            let config = load_settings(&parse_flags(words, None).unwrap(), |_| None).unwrap();
            assert_eq!(is_on_loopback(&config), expected, "{flags}");
        }
    }
}
