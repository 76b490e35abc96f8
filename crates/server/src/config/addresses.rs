//! Who a node is, who the first members are, and which addresses it advertises.

use kuberaft_types::{Address, Name};

use super::builder::SettingsBuilder;
use super::error::{SettingError, SettingProblem};
use super::{InitialCluster, Setting, kubernetes};
use crate::k8s;

pub(super) fn node_name(given: &SettingsBuilder) -> Result<Name, SettingError> {
    match (&given.name, &given.initial_cluster) {
        (Some(name), _) => Ok(name.clone()),
        (None, None) => Ok(given.node.name.clone()),
        (None, Some(cluster)) => {
            Err(SettingProblem::NeedsName { members: cluster.names() }.of(Setting::InitialCluster))
        }
    }
}

pub(super) fn members(
    given: &SettingsBuilder,
    name: &Name,
    pod: Option<&k8s::PodSettings>,
) -> Result<InitialCluster, SettingError> {
    let peer_addr = &given.node.peer_addr;
    match &given.initial_cluster {
        Some(cluster) if cluster.get(name).is_some() || given.node.join.is_some() => Ok(cluster.clone()),
        Some(cluster) => {
            Err(SettingProblem::NotListed { name: name.clone(), members: cluster.names() }.of(Setting::Name))
        }
        None if peer_addr.port == 0 => Err(SettingProblem::PortZero(peer_addr.clone()).of(Setting::PeerAddr)),
        None => Ok(pod.map_or_else(
            || InitialCluster::single(name.clone(), peer_addr.clone()),
            |pod| kubernetes::own_entry(pod, name),
        )),
    }
}

/// Checks that each listener has its own port, and that others can dial what is advertised.
pub(super) fn check(given: &SettingsBuilder) -> Result<(), SettingError> {
    let node = &given.node;
    let mut own = vec![(Setting::ClientAddr, &node.client_addr), (Setting::PeerAddr, &node.peer_addr)];
    own.extend(node.ops_addr.as_ref().map(|address| (Setting::OpsAddr, address)));
    own.extend(node.etcd_addr.as_ref().map(|address| (Setting::EtcdAddr, address)));
    for (at, &(other, address)) in own.iter().enumerate() {
        let clash = own[..at].iter().find(|(_, earlier)| *earlier == address && address.port != 0);
        if let Some(&(first, _)) = clash {
            return Err(SettingProblem::SameAddress { other, address: address.clone() }.of(first));
        }
    }
    let advertised = [
        (Setting::AdvertiseClientAddr, &given.advertise_client_addr, "clients"),
        (Setting::AdvertisePeerAddr, &given.advertise_peer_addr, "peers"),
    ];
    for (setting, address, who) in advertised {
        if let Some(address) = address.clone().filter(|address| address.is_wildcard() || address.port == 0) {
            return Err(SettingProblem::Undialable { address, who }.of(setting));
        }
    }
    Ok(())
}

/// What clients are told, unless it is simply the address that came to be bound.
pub(super) fn advertised_to_clients(
    given: &SettingsBuilder,
    name: &Name,
    cluster: &InitialCluster,
) -> Option<Address> {
    if given.advertise_client_addr.is_some() {
        return given.advertise_client_addr.clone();
    }
    let listening = &given.node.client_addr;
    let host = match given.pod.ip {
        // A pod's name is not known outside of the cluster's DNS.
        Some(ip) => ip.to_string(),
        None if listening.is_wildcard() => {
            given.advertise_peer_addr.as_ref().or_else(|| Some(&cluster.get(name)?.address))?.host.clone()
        }
        None => listening.host.clone(),
    };
    bound(&Address { host, port: listening.port })
}

/// Where peers reach this node. One that is to join others must tell them.
pub(super) fn advertised_to_peers(
    given: &SettingsBuilder,
    name: &Name,
    cluster: &InitialCluster,
) -> Result<Option<Address>, SettingError> {
    let listed = cluster.get(name).map(|peer| &peer.address);
    if given.hides_peer_addr && listed.is_some() {
        return Ok(None);
    }
    let usable = |address: &&Address| !address.is_wildcard();
    let address = given.advertise_peer_addr.as_ref().or(listed).filter(usable).cloned();
    let address = address.or_else(|| bound(&given.node.peer_addr).filter(|address| usable(&address)));
    if address.is_none() && listed.is_none() {
        return Err(SettingProblem::NotAdvertisable(given.node.peer_addr.clone()).of(Setting::PeerAddr));
    }
    Ok(address)
}

/// The address, unless its port is still to be chosen.
fn bound(address: &Address) -> Option<Address> {
    (address.port != 0).then(|| address.clone())
}
