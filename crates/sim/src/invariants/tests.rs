//! The invariants notice what breaks them.

use kuberaft_raft::Payload;

use super::*;

fn append(times: &[(u64, u64)]) -> AppendEntries {
    let entry = |(index, time): &(u64, u64)| Entry {
        index: LogIndex(*index),
        term: Term(1),
        time: LogTime(*time),
        payload: Payload::Noop,
    };
    AppendEntries {
        io: IoId(1),
        truncate_from: None,
        hard_state: HardState { term: Term(1), voted_for: None },
        commit_index: LogIndex(0),
        entries: times.iter().map(entry).collect(),
    }
}

#[test]
fn an_entry_of_an_earlier_time_than_the_one_before_it_breaks_a_rule() {
    for (batches, rule) in [
        ([&[(1, 5)][..], &[(2, 5), (3, 6)]], None),
        ([&[(1, 5)], &[(2, 4)]], Some("the log's clock")),
        ([&[(1, 5), (2, 7), (3, 6)], &[]], Some("the log's clock")),
    ] {
        let mut invariants = Invariants::new(vec![NodeId(1), NodeId(2)], None);
        let checked =
            batches.into_iter().try_for_each(|times| invariants.appending(0, &append(times), Instant(0)));
        assert_eq!(checked.err().map(|broken| broken.rule), rule, "{batches:?}");
    }
}

#[test]
fn one_entry_has_one_time_on_all_nodes() {
    let mut invariants = Invariants::new(vec![NodeId(1), NodeId(2)], None);
    assert_eq!(invariants.appending(0, &append(&[(1, 5)]), Instant(0)), Ok(()));
    assert_eq!(invariants.appending(1, &append(&[(1, 5)]), Instant(0)), Ok(()));
    assert_eq!(invariants.appending(0, &append(&[(2, 6)]), Instant(0)), Ok(()));
    let broken = invariants.appending(1, &append(&[(2, 7)]), Instant(0)).unwrap_err();
    assert_eq!(broken.rule, "log matching");
}
