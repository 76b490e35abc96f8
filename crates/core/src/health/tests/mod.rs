//! The judgement of health, without a replica. The simulator runs it on real ones.

mod findings;
mod remedies;

use crate::raft::{Configuration, Member};
use crate::types::NodeId;

fn three_voters() -> Configuration {
    let member = |id: u64| (NodeId(id), Member { name: id.to_string(), ..Member::default() });
    Configuration { voters: (0..3).map(member).collect(), ..Configuration::default() }
}
