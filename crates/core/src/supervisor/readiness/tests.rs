//! Readiness along a member's life.

use std::sync::Arc;

use kuberaft_raft::{Configuration, Member};
use kuberaft_types::{NodeId, Session};

use super::*;

const CURRENT: Currency = Currency::AsOf(Duration::ZERO);

fn member(id: u64) -> (NodeId, Member) {
    (NodeId(id), Member { session: Session(50), ..Member::default() })
}

fn voters(ids: &[u64]) -> Configuration {
    Configuration { voters: ids.iter().copied().map(member).collect(), ..Configuration::default() }
}

/// Node 1, which follows node 2 and has applied all that it knows to be committed.
fn follower(configuration: Configuration) -> ReplicaFacts {
    let configuration = Arc::new(configuration);
    ReplicaFacts {
        leader: Some(NodeId(2)),
        has_quorum: true,
        is_heard: true,
        configuration,
        ..ReplicaFacts::blank(NodeId(1))
    }
}

fn judge(status: &ReplicaFacts, currency: Currency) -> Vec<Obstacle<'_>> {
    judge_with(status, currency, Remedies::default())
}

fn judge_with(status: &ReplicaFacts, currency: Currency, remedies: Remedies) -> Vec<Obstacle<'_>> {
    let status = Some(status);
    obstacles(&ReadinessFacts {
        waiting: None,
        astray: None,
        status,
        is_loading: false,
        currency,
        lag_entries_max: 5,
        state: Box::leak(Box::new(MemberState { remedies, ..MemberState::default() })),
    })
}

#[test]
fn a_follower_is_ready_only_while_a_leader_has_recently_confirmed_its_state() {
    let status = follower(voters(&[1, 2, 3]));
    let old = Currency::AsOf(2 * STALENESS_MAX);
    assert_eq!(judge(&status, Currency::Incomplete), [Obstacle::Incomplete]);
    assert_eq!(judge(&status, Currency::Unconfirmed), [Obstacle::Behind]);
    assert_eq!(judge(&status, Currency::AsOf(STALENESS_MAX)), []);
    assert_eq!(judge(&status, old), [Obstacle::Behind]);
    let leader = ReplicaFacts { leader: Some(NodeId(1)), ..status.clone() };
    assert_eq!(judge(&leader, old), []);
    assert_eq!(judge(&leader, Currency::Unconfirmed), [Obstacle::Behind]);
    assert_eq!(judge(&ReplicaFacts { leader: None, ..status }, old), [Obstacle::NoLeader]);
}

#[test]
fn a_member_that_was_added_as_a_voter_is_ready_once_its_promotion_is_complete() {
    let learner = |stays_learner| Configuration {
        learners: [(NodeId(1), Member { stays_learner, ..Member::default() })].into(),
        ..voters(&[2, 3])
    };
    let joint = |outgoing: &[u64]| Configuration { outgoing: voters(outgoing).voters, ..voters(&[1, 2, 3]) };
    assert_eq!(judge(&follower(learner(false)), CURRENT), [Obstacle::NotVoting]);
    assert_eq!(judge(&follower(joint(&[2, 3])), CURRENT), [Obstacle::NotVoting]);
    assert_eq!(judge(&follower(joint(&[1, 2])), CURRENT), [], "another member is being promoted");
    assert_eq!(judge(&follower(learner(true)), CURRENT), []);
}

#[test]
fn a_recovered_state_is_complete_from_the_entry_that_added_the_member() {
    let at = |applied, configuration| {
        was_complete(&ReplicaFacts { applied: LogIndex(applied), ..follower(configuration) })
    };
    assert!(!at(40, voters(&[2, 3])));
    assert!(!at(49, voters(&[1, 2, 3])));
    assert!(at(50, voters(&[1, 2, 3])));
    let mut founded = voters(&[1, 2, 3]);
    founded.voters.values_mut().for_each(|founder| founder.session = Session(1));
    assert!(!at(1, founded.clone()));
    assert!(at(2, founded));
}

#[test]
fn a_delay_counts_only_if_the_others_do_not_share_it() {
    let status = ReplicaFacts { commit: LogIndex(9), ..follower(voters(&[1, 2, 3])) };
    let old = Currency::AsOf(2 * STALENESS_MAX);
    assert_eq!(judge(&status, old), [Obstacle::Unapplied(9), Obstacle::Behind]);
    assert_eq!(judge_with(&status, old, Remedies { is_delay_shared: true, ..Remedies::default() }), []);

    let leader = ReplicaFacts { leader: Some(NodeId(1)), ..follower(voters(&[1, 2, 3])) };
    let with = |ailment| judge_with(&leader, old, Remedies { unfit: Some(ailment), ..Remedies::default() });
    assert_eq!(with(Ailment::Stuck), [Obstacle::Behind]);
    assert_eq!(with(Ailment::ReadsStalled), [Obstacle::Stalled(Ailment::ReadsStalled)]);
}
