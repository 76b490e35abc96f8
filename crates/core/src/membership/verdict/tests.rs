//! Who gives way to whom.

use kuberaft_raft::{Configuration, Member};
use kuberaft_types::{LogPosition, NodeId, Session, Term};

use super::*;
use crate::membership::InitialMember;
use crate::membership::testimony::LogSummary;

const X: ClusterId = ClusterId(0x10);
const Y: ClusterId = ClusterId(0x20);
const Z: ClusterId = ClusterId(0x30);

/// Ids that end in the same digit have the same name: a node and its replacements.
fn name(id: u64) -> String {
    format!("n{}", id % 10)
}

fn at(index: u64, term: u64) -> LogPosition {
    LogPosition { index: LogIndex(index), term: Term(term) }
}

/// Node `id`, which has committed 10 entries of term 2.
fn node(cluster_id: ClusterId, id: u64, voters: &[u64], removed: &[u64]) -> Testimony {
    let address = |id: u64| Some(format!("{}:1", name(id)));
    let member = |id: &u64| {
        let member =
            Member { name: name(*id), peer_addr: address(*id), session: Session(1), ..Member::default() };
        (NodeId(*id), member)
    };
    let configuration = Configuration {
        voters: voters.iter().map(member).collect(),
        removed: removed.iter().map(|id| (NodeId(*id), LogIndex(1))).collect(),
        ..Configuration::default()
    };
    let log = LogSummary {
        term: Term(2),
        leader: None,
        last: LogIndex(10),
        commit: LogIndex(10),
        terms: vec![at(0, 0), at(1, 2)],
        configuration,
        configuration_index: LogIndex(1),
    };
    Testimony {
        cluster_id,
        node_id: NodeId(id),
        name: name(id),
        peer_addr: address(id),
        home: None,
        lineage: Lineage::default(),
        log: Some(log),
        promised: Promised::default(),
        reached_at: None,
    }
}

fn recovered(from: &[ClusterId], node: Testimony) -> Testimony {
    Testimony { lineage: Lineage { predecessors: from.to_vec(), originals: Vec::new() }, ..node }
}

fn with_log(mut node: Testimony, change: impl FnOnce(&mut LogSummary)) -> Testimony {
    change(node.log.as_mut().unwrap());
    node
}

/// `old` stops for `new`, and `new` for nothing that `old` says.
#[track_caller]
fn check_superseded(old: &Testimony, new: &Testimony) {
    let verdict = Verdict::Superseded { witness: new.name.clone(), successor: new.cluster_id };
    assert_eq!(on_answer(old, new), Some(verdict));
    assert_eq!(on_answer(new, old), None);
    assert_eq!(on_call(new, old, true), None);
}

#[track_caller]
fn check_both_stay(one: &Testimony, other: &Testimony) {
    assert_eq!((on_answer(one, other), on_answer(other, one)), (None, None));
    assert_eq!((on_call(one, other, true), on_call(other, one, true)), (None, None));
}

#[test]
fn old_members_give_way_to_any_member_of_any_later_successor() {
    let old = node(X, 2, &[1, 2, 3], &[]);
    check_superseded(&old, &recovered(&[X], node(Y, 1, &[1], &[2, 3])));
    check_superseded(&old, &recovered(&[X, Y], node(Z, 1, &[1], &[2, 3])));
    check_superseded(&old, &Testimony { log: None, ..recovered(&[X], node(Y, 1, &[1], &[])) });
    let joined = node(Y, 13, &[1, 13], &[2, 3]);
    check_superseded(&old, &joined);
    // The survivor's own directory from before the recovery.
    check_superseded(&node(X, 1, &[1, 2, 3], &[]), &joined);
    // The old majority has removed the survivor meanwhile.
    check_superseded(&node(X, 2, &[2, 3], &[1]), &recovered(&[X], node(Y, 1, &[1], &[2, 3])));
    assert_eq!(on_call(&old, &joined, true), None, "a call proves nothing");
}

#[test]
fn nobody_gives_way_to_a_stranger_a_sibling_or_a_copy() {
    let old = node(X, 2, &[1, 2, 3], &[]);
    check_both_stay(&old, &node(Y, 11, &[11, 13], &[]));
    let survivor = recovered(&[X], node(Y, 1, &[1], &[2, 3]));
    check_both_stay(&survivor, &recovered(&[X], node(Z, 2, &[2], &[1, 3])));
    check_both_stay(&old, &Testimony { home: Some("staging".into()), ..survivor.clone() });
    let lineage = Lineage { predecessors: Vec::new(), originals: vec![X] };
    check_both_stay(&old, &Testimony { lineage, ..survivor });
    // The old cluster has replaced all its members, the survivor among them.
    check_both_stay(&node(X, 22, &[22, 23], &[1, 2, 3]), &node(Y, 13, &[1, 13], &[2, 3]));
}

#[test]
fn a_founder_that_was_wiped_rejoins_and_no_other_single_node_does() {
    let (member, founder) = (node(X, 2, &[1, 2, 3], &[]), node(Y, 11, &[11], &[]));
    let Some(Verdict::Displaced { cluster_id: X, contacts, .. }) = on_call(&founder, &member, true) else {
        panic!("the founder stays");
    };
    assert_eq!(contacts.into_values().collect::<Vec<_>>(), ["n1:1", "n2:1", "n3:1"]);
    assert_eq!(on_answer(&member, &founder), None);
    assert_eq!(on_call(&founder, &member, false), None);
    check_both_stay(&member, &node(Y, 14, &[14], &[]));
    check_both_stay(&member, &Testimony { peer_addr: Some("elsewhere:1".into()), ..founder.clone() });
    let respelled = Testimony { peer_addr: Some("n1.example:1".into()), ..founder.clone() };
    let call = Testimony { reached_at: Some("n1:1".into()), ..member.clone() };
    assert_eq!(on_call(&respelled, &call, true), Some(displaced_by(&member)));
    check_both_stay(&member, &recovered(&[Z], founder));
}

#[test]
fn a_sole_voter_rejoins_if_its_cluster_has_grown_however_much_it_wrote_since() {
    let member = node(X, 2, &[1, 2, 3], &[]);
    let alone = with_log(node(X, 1, &[1], &[]), |log| {
        (log.term, log.leader) = (Term(9), Some(NodeId(1)));
        (log.last, log.commit) = (LogIndex(99), LogIndex(99));
    });
    assert_eq!(on_call(&alone, &member, true), Some(displaced_by(&member)));
    assert_eq!(on_start(&member, std::slice::from_ref(&alone)), Ok(Caution::default()));
    // An addition that was never committed, and members that were scaled away.
    check_both_stay(&alone, &with_log(member.clone(), |log| log.commit = LogIndex(0)));
    let ahead = with_log(member, |log| (log.last, log.commit) = (LogIndex(50), LogIndex(50)));
    check_both_stay(&node(X, 1, &[1], &[2, 3]), &ahead);
}

#[test]
fn a_voter_without_a_log_rejoins_if_it_has_nobody_to_ask() {
    let blank = with_log(node(X, 1, &[], &[]), |log| *log = LogSummary::default());
    let member = node(X, 2, &[1, 2, 3], &[]);
    assert_eq!(on_call(&blank, &member, true), Some(displaced_by(&member)));
    assert_eq!(on_call(&blank, &member, false), None, "a founder that was away gets its first entry later");
    check_both_stay(&blank, &node(X, 2, &[2, 3], &[]));
}

#[test]
fn a_member_starts_only_with_all_that_it_promised() {
    let own = node(X, 1, &[1, 2, 3], &[]);
    let starts = |term, index| {
        let promised = Promised { term: Term(term), index: LogIndex(index) };
        on_start(&own, &[Testimony { promised, ..node(X, 2, &[1, 2, 3], &[]) }]).is_ok()
    };
    assert!(starts(2, 10) && starts(1, 99), "a later leader may have shortened its log");
    assert!(!starts(2, 11) && !starts(3, 0));
}

#[test]
fn a_member_that_lags_starts_with_caution_and_one_that_the_leader_lags_stops() {
    let own = node(X, 1, &[1, 2, 3], &[]);
    let leader = |last: u64, begins: u64| {
        with_log(node(X, 2, &[1, 2, 3], &[]), |log| {
            (log.term, log.leader) = (Term(3), Some(NodeId(2)));
            (log.last, log.commit) = (LogIndex(last), LogIndex(last));
            log.terms.push(at(begins, 3));
        })
    };
    assert_eq!(on_start(&own, &[leader(20, 11)]), Ok(Caution { term: Term(3), committed: at(20, 3) }));
    let forked = Err(Verdict::Forked { witness: "n2".into(), committed: LogIndex(10) });
    assert_eq!(on_start(&own, &[leader(20, 8)]), forked);
    assert_eq!(on_start(&own, &[leader(9, 8)]), forked);
}

#[test]
fn a_member_stops_for_a_majority_that_went_back_to_an_earlier_term_and_wrote_on() {
    let own = with_log(node(X, 3, &[1, 2, 3], &[]), |log| {
        log.term = Term(4);
        log.terms.push(at(6, 4));
    });
    let other = |id: u64, leader: Option<u64>, commit: u64| {
        with_log(node(X, id, &[1, 2, 3], &[]), |log| {
            (log.leader, log.commit) = (leader.map(NodeId), LogIndex(commit));
        })
    };
    let forked = Err(Verdict::Forked { witness: "n1".into(), committed: LogIndex(10) });
    assert_eq!(on_start(&own, &[other(1, Some(1), 7)]), forked);
    assert_eq!(on_start(&own, &[other(1, None, 7), other(2, None, 10)]), forked);
    assert!(
        on_start(&own, &[other(1, Some(1), 5)]).is_ok(),
        "a deposed leader has entries that it never committed"
    );
    assert!(on_start(&other(1, None, 7), &[own, other(2, None, 10)]).is_ok(), "the majority stays");
}

#[test]
fn a_running_member_holds_each_new_leader_to_its_earlier_commits() {
    let in_term = |id: u64, term: u64, commit: u64| {
        with_log(node(X, id, &[1, 2, 3], &[]), |log| {
            (log.term, log.leader) = (Term(term), Some(NodeId(1)));
            (log.last, log.commit) = (LogIndex(commit), LogIndex(commit));
        })
    };
    let mut check = LeaderCheck::new(in_term(3, 2, 10));
    assert_eq!(check.observe(&in_term(3, 2, 20)), None);
    assert_eq!(
        check.judge(&[in_term(1, 2, 5)]),
        None,
        "an answer may be older than the commits of its own term"
    );
    assert_eq!(check.observe(&in_term(3, 3, 30)), Some("n1".into()));
    assert_eq!(check.judge(&[in_term(1, 3, 20)]), None);
    assert_eq!(check.observe(&in_term(3, 3, 40)), None, "it has answered");
    assert_eq!(check.observe(&in_term(3, 4, 40)), Some("n1".into()));
    let forked = Verdict::Forked { witness: "n1".into(), committed: LogIndex(40) };
    assert_eq!(check.judge(&[in_term(1, 4, 39)]), Some(forked));
}

fn among(own: &Testimony, listed: &[u64], others: &[Testimony]) -> Astray {
    let member = |id: &u64| InitialMember { name: name(*id), address: format!("{}:1", name(*id)) };
    let list = InitialCluster::new(listed.iter().map(member).collect()).unwrap();
    let answer =
        |other: &Testimony| HelloAnswer { cluster_id: Some(other.cluster_id), ..HelloAnswer::default() };
    let answers = others.iter().map(|other| (other.name.clone(), answer(other))).collect();
    on_list(own, &list, &answers, &others.iter().map(|other| (other.name.clone(), other.clone())).collect())
}

#[test]
fn a_majority_of_the_list_ends_only_a_node_that_is_in_the_place_of_one_of_its_members() {
    let old = [2, 3].map(|id| node(X, id, &[1, 2, 3], &[]));
    assert_eq!(among(&node(Y, 11, &[11], &[]), &[1, 2, 3], &old), Astray::This(X));
    assert_eq!(among(&recovered(&[X], node(Y, 1, &[1], &[2, 3])), &[1, 2, 3], &old), Astray::Nobody);
    let restored = recovered(&[Z], node(Y, 11, &[11], &[]));
    assert!(matches!(among(&restored, &[1, 2, 3], &old), Astray::Unclear(_)));
    assert!(matches!(among(&old[0], &[1], &[node(Y, 11, &[11], &[])]), Astray::Others(_)));
    let occupiers = [11, 13].map(|id| node(Y, id, &[11, 13], &[]));
    assert!(matches!(among(&old[0], &[1, 2, 3], &occupiers), Astray::Unclear(_)));
}

#[test]
fn a_testimony_survives_the_wire() {
    let testimony = recovered(&[X], node(Y, 1, &[1, 2], &[3]));
    assert_eq!(Testimony::decode(&testimony.encode()), Some(testimony));
    assert_eq!(Testimony::decode(b""), None);
}

#[test]
fn a_restored_copy_counts_only_in_the_place_of_a_member() {
    let (production, drill) = (node(X, 1, &[1, 2], &[3]), recovered(&[X], node(Y, 12, &[12], &[1, 2, 3])));
    assert!(is_bystander(&production, "n3", &drill));
    assert!(!is_bystander(&production, "n2", &drill));
    assert!(!is_bystander(&node(X, 1, &[1], &[]), "n3", &drill), "it may be a copy from before n3 joined");
}

#[test]
fn only_a_sole_voter_without_a_past_waits_for_its_list() {
    let member = |id| InitialMember { name: name(id), address: format!("{}:1", name(id)) };
    let list = InitialCluster::new([1, 2, 3].map(member).into()).unwrap();
    assert_eq!(awaited_at_start(&node(X, 1, &[1], &[]), &list), ["n2", "n3"]);
    for own in [node(X, 1, &[1, 2], &[]), node(X, 1, &[1], &[2, 3]), recovered(&[X], node(Y, 1, &[1], &[]))] {
        assert!(awaited_at_start(&own, &list).is_empty());
    }
}
