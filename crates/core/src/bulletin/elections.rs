//! The elections of a cluster. Each winner records its own, and members merge what they know.

use std::collections::BTreeMap;

use kuberaft_types::Term;
use serde::{Deserialize, Serialize};

/// Elections that are kept in full. Each is two series of metrics at every member.
const LATEST_MAX: usize = 16;

/// An election that was won.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Election {
    pub term: Term,
    /// By the winner's clock.
    pub unix_ms: u64,
    /// The name of the leader before; empty if it is not known.
    pub from: String,
    pub to: String,
    /// A label and not an enum, so that the causes of later versions pass through this one.
    pub cause: String,
    pub leaderless_ms: Option<u64>,
}

/// The latest elections, and the number of earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Elections {
    /// By cause, up to and including `earlier_through`.
    earlier: BTreeMap<String, u64>,
    earlier_through: Term,
    latest: Vec<Election>,
}

impl Elections {
    /// Returns the latest elections, oldest first.
    #[must_use]
    pub fn latest(&self) -> &[Election] {
        &self.latest
    }

    /// Returns the number of all elections, by cause.
    #[must_use]
    pub fn totals(&self) -> BTreeMap<String, u64> {
        let mut totals = self.earlier.clone();
        self.latest.iter().for_each(|election| count(&mut totals, election));
        totals
    }

    pub(super) fn record(&mut self, election: Election) {
        self.merge(&Self { latest: vec![election], ..Self::default() });
    }

    /// Adds what `other` knows. A term has one winner, so nothing counts twice.
    pub(super) fn merge(&mut self, other: &Self) {
        for (cause, theirs) in &other.earlier {
            let own = self.earlier.entry(cause.clone()).or_default();
            *own = (*own).max(*theirs);
        }
        self.earlier_through = self.earlier_through.max(other.earlier_through);
        self.latest.extend(other.latest.iter().cloned());
        self.latest.retain(|election| election.term > self.earlier_through);
        self.latest.sort();
        self.latest.dedup_by_key(|election| election.term);
        for election in self.latest.drain(..self.latest.len().saturating_sub(LATEST_MAX)) {
            count(&mut self.earlier, &election);
            self.earlier_through = election.term;
        }
    }

    pub(super) fn digest(&self) -> u32 {
        crc32c::crc32c(&serde_json::to_vec(self).expect("its keys are strings"))
    }
}

fn count(totals: &mut BTreeMap<String, u64>, election: &Election) {
    let total = totals.entry(election.cause.clone()).or_default();
    *total = total.saturating_add(1);
}
