//! Where peers are: what the configuration says, then the list that this node was started with, then what the peers
//! say of themselves. In Kubernetes a member's name is its pod's, and the pods' addresses alone count.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_core::membership::{InitialCluster, InitialMember};
use kuberaft_raft::{Configuration, Member};
use kuberaft_runtime::dialled;
use kuberaft_runtime::transport::{PeerDirectory, Resolver};
use kuberaft_types::{Name, NodeId};
use parking_lot::RwLock;

use super::ServerError;
use crate::config::NodeSettings;
use crate::k8s;

/// The addresses that are known. Clones share them.
#[derive(Clone)]
pub(super) struct PeerAddresses(Arc<AddressSources>);

struct AddressSources {
    listed: InitialCluster,
    listed_urls: Vec<(Name, String)>,
    /// By name.
    configured: RwLock<BTreeMap<String, String>>,
    introduced: PeerDirectory,
    pods: Option<k8s::PodAddresses>,
}

impl PeerAddresses {
    pub(super) fn new(
        listed: InitialCluster,
        urls: &[(Name, String)],
        introduced: PeerDirectory,
        pods: Option<k8s::PodAddresses>,
    ) -> Self {
        Self(Arc::new(AddressSources {
            listed,
            listed_urls: urls.to_vec(),
            configured: RwLock::default(),
            introduced,
            pods,
        }))
    }

    /// Takes over what a configuration says.
    pub(super) fn configure(&self, configuration: &Configuration) {
        let members = configuration.members().into_values();
        let address = |member: &Member| match &self.0.pods {
            Some(pods) => Some(pods.by_name(&member.name)),
            None => member.peer_addr.clone(),
        };
        let told = members.filter_map(|member| Some((member.name.clone(), address(member)?)));
        *self.0.configured.write() = told.collect();
    }

    /// To be asked before each dial.
    pub(super) fn resolver(&self) -> Resolver {
        let known = Arc::clone(&self.0);
        Arc::new(move |name| known.candidates(name))
    }

    /// As [`PeerAddresses::resolver`], without what peers say of themselves: for questions about a sender, who must not say
    /// itself where the answer is to be had.
    pub(super) fn known_resolver(&self) -> Resolver {
        let known = Arc::clone(&self.0);
        Arc::new(move |name| known.known(name))
    }

    /// The list that this node was started with.
    pub(super) fn listed(&self) -> &InitialCluster {
        &self.0.listed
    }

    /// The members of this list, and those that the configuration has besides.
    pub(super) fn everyone(&self, listed: &InitialCluster) -> InitialCluster {
        listed.and(&self.0.configured.read())
    }
}

impl AddressSources {
    fn candidates(&self, name: &str) -> Vec<String> {
        let mut candidates = self.known(name);
        if self.pods.is_none() {
            for address in self.introduced.peer_addrs(name) {
                if !candidates.contains(&address) {
                    candidates.push(address);
                }
            }
        }
        candidates
    }

    fn known(&self, name: &str) -> Vec<String> {
        if let Some(pods) = &self.pods {
            return pods.peer(name);
        }
        let configured = self.configured.read().get(name).cloned();
        let listed = self.listed.address(name).map(str::to_owned);
        let mut known: Vec<String> = configured.into_iter().collect();
        for address in listed.into_iter().chain(dialled_at(&self.listed_urls, name)) {
            if !known.contains(&address) {
                known.push(address);
            }
        }
        known
    }
}

/// The list that this node was started with.
pub(super) fn initial_cluster(config: &NodeSettings) -> Result<InitialCluster, ServerError> {
    let members = config.initial_cluster.peers().iter().map(|peer| InitialMember {
        name: peer.name.to_string(),
        address: dialled_at(&config.ports.listed_urls, peer.name.as_str())
            .next()
            .unwrap_or_else(|| peer.address.to_string()),
    });
    Ok(InitialCluster::new(members.collect())?)
}

fn dialled_at(urls: &[(Name, String)], name: &str) -> impl Iterator<Item = String> {
    urls.iter().filter(move |(listed, _)| listed.as_str() == name).map(|(_, url)| dialled(url))
}

/// All members, by the names that their addresses are looked up by.
pub(super) fn member_names(configuration: &Configuration) -> BTreeMap<NodeId, String> {
    configuration.members().into_iter().map(|(id, member)| (id, member.name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_comes_first_and_the_list_second() {
        let member = |name: &str| InitialMember { name: name.into(), address: format!("listed-{name}:1") };
        let listed = InitialCluster::new(vec![member("a"), member("b")]).unwrap();
        let addresses = PeerAddresses::new(listed, &[], PeerDirectory::default(), None);
        let resolver = addresses.resolver();
        assert_eq!(resolver("a"), ["listed-a:1"]);
        assert!(resolver("c").is_empty());
        let mut configuration = Configuration::default();
        for (id, name) in [(1, "a"), (3, "c")] {
            let peer_addr = Some(format!("configured-{name}:1"));
            let member = Member { name: name.into(), peer_addr, ..Member::default() };
            configuration.learners.insert(NodeId(id), member);
        }
        addresses.configure(&configuration);
        assert_eq!(resolver("a"), ["configured-a:1", "listed-a:1"]);
        assert_eq!(resolver("b"), ["listed-b:1"]);
        assert_eq!(resolver("c"), ["configured-c:1"]);
        let names: Vec<_> = addresses
            .everyone(addresses.listed())
            .members()
            .iter()
            .map(|member| member.name.clone())
            .collect();
        assert_eq!(names, ["a", "b", "c"]);
    }
}
