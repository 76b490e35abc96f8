//! A new cluster out of what one node holds: after a loss of quorum, or from a backup.
//!
//! The new cluster has another id, so nobody of the old one takes it for theirs, and the one node is its only voter. What
//! it holds counts as committed from then on, whether it was or not. All other members of the old cluster are listed as
//! removed: their ids never come back, and those who join do so as new nodes.

use std::collections::BTreeMap;

use kuberaft_raft::{AppendEntries, Configuration, Entry, HardState, Member, Payload};
use kuberaft_types::{IoId, LogIndex, LogPosition, LogTime, NodeId, Revision, Session, Term};

/// The term of all that the new cluster takes over. Terms start again, as the new cluster shares no message with the old
/// one: so a term that an error raised to its ceiling does not outlive a recovery.
const FIRST_TERM: Term = Term(1);

/// What a new cluster is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefoundingSource {
    /// The node that will be its only voter.
    pub node_id: NodeId,
    /// That node's name.
    pub name: String,
    /// The newest configuration that is known, committed or not.
    pub configuration: Configuration,
    /// The last entry that is there.
    pub last: LogPosition,
    /// The log's clock at the last entry.
    pub time: LogTime,
}

/// How the old cluster becomes the new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refounding {
    /// The new cluster's configuration.
    pub configuration: Configuration,
    /// The entry that holds it.
    pub position: LogPosition,
    /// The old cluster's members that are not part of the new one.
    pub dropped: BTreeMap<NodeId, String>,
    time: LogTime,
}

/// The old cluster removed the node that the new one would be made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node was removed from its cluster by entry {0}: its data is older than that of the other members"
)]
pub struct WasRemoved(pub LogIndex);

/// Makes a plan of it.
///
/// # Errors
/// [`WasRemoved`]
pub fn refound(origin: &RefoundingSource) -> Result<Refounding, WasRemoved> {
    let RefoundingSource { node_id, name, configuration: old, last, time } = origin;
    if let Some(index) = old.removed.get(node_id) {
        return Err(WasRemoved(*index));
    }
    let position = LogPosition { index: last.index.next(), term: FIRST_TERM.next() };
    let session = Session(position.index.0);
    let peer_addr = old.member(*node_id).and_then(|member| member.peer_addr.clone());
    let member = Member { name: name.clone(), session, peer_addr, ..Member::default() };
    let dropped: BTreeMap<NodeId, String> = old
        .members()
        .into_iter()
        .filter(|(id, _)| id != node_id)
        .map(|(id, member)| (id, member.name.clone()))
        .collect();
    let mut removed = old.removed.clone();
    removed.extend(dropped.keys().map(|id| (*id, position.index)));
    let voters = BTreeMap::from([(*node_id, member)]);
    let feature_level = old.feature_level;
    let configuration = Configuration { voters, removed, feature_level, ..Configuration::default() };
    Ok(Refounding { configuration, position, dropped, time: *time })
}

/// The least by which the revision rises when a cluster is made out of another one's data.
const REVISIONS_SKIPPED: u64 = 1_000_000_000;

/// The revision clock ticks every 10 µs, from the start of 2025: it stays below 10^14 until the year 2056.
const TICK_US: u64 = 10;
const EPOCH_US: u64 = 1_735_689_600_000_000;

/// Returns the revision that a new cluster begins with, if its data ends at `last` and was saved at `saved_us`, if that is
/// known. Times are microseconds of Unix time.
///
/// It is the reading of a clock that ticks faster than any cluster writes on average. So no cluster overtakes that clock, and
/// a later restore of any backup begins above all earlier ones. That is also why no margin is added: it would put this cluster
/// ahead of the clock, and of the next restore.
///
/// If the data is ahead of the clock, a clock is or was wrong. The revision then rises by 10^9 and by the ticks since the
/// backup, or by a `random` amount if its age is unknown.
///
/// A cluster with revisions of 10^14 or more got them from a restore by 0.1.0, which took the microseconds since 1970. It stays on that clock.
#[must_use]
pub fn first_revision(last: Revision, saved_us: Option<u64>, now_us: u64, random: u64) -> Revision {
    let clock = |us: u64| if last < LONG_REVISION { us.saturating_sub(EPOCH_US) / TICK_US } else { us };
    let (now, saved) = (clock(now_us), saved_us.filter(|saved_us| *saved_us <= now_us).map(clock));
    let is_before_backup = saved_us.is_some() && saved.is_none();
    if !is_before_backup && saved.unwrap_or(now) > last.0 {
        return Revision(now);
    }
    // A clock that is not set tells nothing about the age.
    let since = saved.filter(|saved| *saved > 0).map_or(random % REVISIONS_SKIPPED, |saved| now - saved);
    Revision(now.max(last.0.saturating_add(REVISIONS_SKIPPED).saturating_add(since)))
}

/// The first revision that Lua rounds when it prints a number, with 14 digits.
pub const LONG_REVISION: Revision = Revision(100_000_000_000_000);

impl Refounding {
    /// The last entry that the new cluster takes over, as its log knows it.
    #[must_use]
    pub fn covered(&self) -> LogPosition {
        match self.position.index.prev() {
            LogIndex(0) => LogPosition::default(),
            index => LogPosition { index, term: FIRST_TERM },
        }
    }

    /// What the new cluster's log begins with, as if a leader of a newer term had appended it.
    #[must_use]
    pub fn record(&self) -> AppendEntries {
        let LogPosition { index, term } = self.position;
        let payload = Payload::Configuration(self.configuration.clone().into());
        AppendEntries {
            io: IoId(0),
            truncate_from: None,
            hard_state: HardState { term, voted_for: None },
            commit_index: index.prev(),
            entries: vec![Entry { term, index, time: self.time, payload }],
        }
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::FeatureLevel;

    use super::*;

    fn member(name: &str, session: u64) -> Member {
        Member { name: name.to_owned(), session: Session(session), ..Member::default() }
    }

    /// Node 1 of a cluster that was changing from voters 1, 2, 3 to 1, 4, with learner 5 and a node that had gone.
    fn origin() -> RefoundingSource {
        let voters = BTreeMap::from([(NodeId(1), member("a", 1)), (NodeId(4), member("d", 9))]);
        let outgoing = ["a", "b", "c"].into_iter().zip(1..).map(|(name, id)| (NodeId(id), member(name, 1)));
        RefoundingSource {
            node_id: NodeId(1),
            name: "a".to_owned(),
            configuration: Configuration {
                voters,
                outgoing: outgoing.collect(),
                learners: BTreeMap::from([(NodeId(5), member("e", 8))]),
                removed: BTreeMap::from([(NodeId(6), LogIndex(3))]),
                feature_level: FeatureLevel(2),
            },
            last: LogPosition { index: LogIndex(20), term: Term(4) },
            time: LogTime(500),
        }
    }

    #[test]
    fn one_voter_is_left_and_nobody_else_ever_comes_back() {
        let plan = refound(&origin()).unwrap();
        assert_eq!(plan.position, LogPosition { index: LogIndex(21), term: Term(2) });
        assert_eq!(plan.covered(), LogPosition { index: LogIndex(20), term: Term(1) });
        let Configuration { voters, outgoing, learners, removed, feature_level } = &plan.configuration;
        assert_eq!(*feature_level, FeatureLevel(2), "the state may need it");
        assert_eq!(*voters, BTreeMap::from([(NodeId(1), member("a", 21))]));
        assert!(outgoing.is_empty() && learners.is_empty());
        let gone: Vec<_> = removed.iter().map(|(id, index)| (id.0, index.0)).collect();
        assert_eq!(gone, [(2, 21), (3, 21), (4, 21), (5, 21), (6, 3)]);
        assert_eq!(plan.dropped.values().collect::<Vec<_>>(), ["b", "c", "d", "e"]);
    }

    #[test]
    fn terms_start_again_however_high_they_were() {
        let last = LogPosition { index: LogIndex(20), term: Term((1 << 62) - 1) };
        assert_eq!(refound(&RefoundingSource { last, ..origin() }), refound(&origin()));
    }

    #[test]
    fn the_record_follows_the_last_entry_in_a_new_term_without_a_vote() {
        let record = refound(&origin()).unwrap().record();
        assert_eq!(record.hard_state, HardState { term: Term(2), voted_for: None });
        let [entry] = &record.entries[..] else { panic!("{:?}", record.entries) };
        assert_eq!((entry.index, entry.term, entry.time), (LogIndex(21), Term(2), LogTime(500)));
    }

    const YEAR_2027_US: u64 = 1_798_761_600_000_000;
    const SECOND_US: u64 = 1_000_000;

    /// Restores, so many seconds into 2027, a backup that was saved so many seconds into it.
    fn restore(last: u64, saved: u64, now: u64) -> u64 {
        let at = |seconds| YEAR_2027_US + seconds * SECOND_US;
        first_revision(Revision(last), Some(at(saved)), at(now), 7).0
    }

    #[test]
    fn each_restore_begins_above_all_that_earlier_ones_issued_and_has_14_digits_at_most() {
        // The cluster writes 90,000 times a second. It is restored from its own backup, and twice from the first one.
        let first = restore(100, 0, 10);
        let second = restore(first + 90_000, 11, 12);
        let third = restore(100, 0, 13);
        let fourth = restore(100, 0, 14);
        assert!(first > REVISIONS_SKIPPED && second > first + 2 * 90_000);
        assert!(third > second + 90_000 && fourth > third + 90_000);
        assert!(restore(fourth, 15, 29 * 365 * 86_400) < LONG_REVISION.0);
    }

    #[test]
    fn a_cluster_with_long_revisions_stays_above_them() {
        let old = |seconds| YEAR_2027_US + seconds * SECOND_US;
        assert!(restore(old(0) + 5, 1, 60) > old(59) + 90_000);
        assert!(first_revision(Revision(old(0)), None, 5, 7).0 > old(0) + REVISIONS_SKIPPED);
    }

    #[test]
    fn a_wrong_clock_never_lowers_the_revision() {
        let last = restore(100, 0, 1_000);
        // The restoring machine is behind the one that saved, or begins in 1970.
        assert!(restore(last, 2_000, 1_001) > last + REVISIONS_SKIPPED);
        assert_eq!(first_revision(Revision(100), None, 5, 7), Revision(100 + REVISIONS_SKIPPED + 7));
        // The clock of the restore before was ahead. Two restores of one backup still rise.
        let (one, other) = (restore(last, 10, 20), restore(last, 10, 21));
        assert!(one > last + REVISIONS_SKIPPED && other > one + 90_000);
        // The node that saved the backup believed in 1970.
        assert!(first_revision(Revision(last), Some(5), YEAR_2027_US, 7).0 < last + 2 * REVISIONS_SKIPPED);
    }

    #[test]
    fn a_removed_node_founds_nothing() {
        let refused = refound(&RefoundingSource { node_id: NodeId(6), ..origin() });
        assert_eq!(refused, Err(WasRemoved(LogIndex(3))));
    }

    #[test]
    fn a_node_that_is_new_replaces_all_members() {
        let plan =
            refound(&RefoundingSource { node_id: NodeId(7), name: "z".to_owned(), ..origin() }).unwrap();
        assert_eq!(plan.dropped.len(), 5);
        assert!(plan.configuration.voters.keys().eq([&NodeId(7)]));
    }
}
