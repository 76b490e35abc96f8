//! Whether the loss of one zone would take a majority of the voters with it, although they could be spread.

use std::collections::{BTreeMap, BTreeSet};

use kuberaft_raft::Configuration;

/// How the voters are spread over the zones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneSpread {
    /// No zone is known to hold a majority, or there are so few voters that none may be lost anyway.
    Fine,
    /// This zone holds a majority, and a pod in another one shows that there is a choice.
    Crowded(String),
    /// All pods are in this zone. That is worth advice only if the nodes are in several.
    Single(String),
}

impl ZoneSpread {
    /// Judges by the zone of each pod, by its name.
    #[must_use]
    pub fn of(configuration: &Configuration, zones: &BTreeMap<String, String>) -> Self {
        let voters = &configuration.voters;
        let of_voters = voters.values().filter_map(|voter| zones.get(&voter.name));
        let has_majority =
            |zone: &&String| of_voters.clone().filter(|other| other == zone).count() > voters.len() / 2;
        match of_voters.clone().find(has_majority).filter(|_| voters.len() > 2) {
            None => Self::Fine,
            Some(zone) if zones.values().collect::<BTreeSet<_>>().len() > 1 => Self::Crowded(zone.clone()),
            Some(zone) => Self::Single(zone.clone()),
        }
    }
}
