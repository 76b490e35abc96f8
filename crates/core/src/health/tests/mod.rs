//! The judgement of health, without a replica. The simulator runs it on real ones.

mod findings;
mod remedies;

use kuberaft_raft::{Configuration, Member};
use kuberaft_types::NodeId;

fn three_voters() -> Configuration {
    let member = |id: u64| (NodeId(id), Member { name: id.to_string(), ..Member::default() });
    Configuration { voters: (0..3).map(member).collect(), ..Configuration::default() }
}
