//! Three boards that exchange their bulletins through restarts, lost volumes and rollbacks.

use kuberaft_raft::Member;
use kuberaft_types::internal::Random;

use super::*;

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const OLD: FeatureLevel = FeatureLevel(7);

struct Played {
    board: BulletinBoard,
    is_up: bool,
    /// It runs a version without bulletins.
    is_old: bool,
    clock_ahead: Duration,
    succession: Option<Succession>,
    bulletin: Option<Bulletin>,
    facts: ClusterFacts,
}

/// Three members, whose IDs are their places.
struct Trio {
    members: Vec<Played>,
    now: Instant,
    term: Term,
    leader: usize,
    /// What the core gives as the cause of each election but a member's first.
    cause: ElectionCause,
    ailing: BTreeSet<NodeId>,
    slow: BTreeSet<NodeId>,
}

fn started(at: usize, notes: Notes, log_term: Term) -> Played {
    Played {
        board: BulletinBoard::new(NodeId(at as u64), TEST_LEVEL, Some(DAY), notes, log_term),
        is_up: true,
        is_old: false,
        clock_ahead: Duration::ZERO,
        succession: None,
        bulletin: None,
        facts: ClusterFacts::default(),
    }
}

impl Trio {
    fn new() -> Self {
        let members = (0..3).map(|at| started(at, Notes::default(), Term(0))).collect();
        let (cause, [ailing, slow]) = (ElectionCause::Crash, Default::default());
        let mut trio = Self { members, now: Instant(0), term: Term(0), leader: 0, cause, ailing, slow };
        trio.elect(0);
        trio
    }

    fn elect(&mut self, winner: usize) {
        self.term = self.term.next();
        self.leader = winner;
        self.pass(Duration::ZERO);
    }

    fn restart(&mut self, at: usize) {
        let notes = serde_json::to_vec(self.members[at].board.notes()).unwrap();
        self.members[at] = started(at, serde_json::from_slice(&notes).unwrap(), self.term);
    }

    fn replace(&mut self, at: usize) {
        self.members[at] = started(at, Notes::default(), Term(0));
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now.after(time);
        (0..15).for_each(|turn| self.round(turn % 3));
    }

    fn round(&mut self, at: usize) {
        let runs = |member: &Played| member.is_up && !member.is_old;
        if !runs(&self.members[at]) {
            return;
        }
        let member = |id: u64| (NodeId(id), Member { name: id.to_string(), ..Member::default() });
        let voters = (0..3).map(member).collect();
        let configuration = Configuration { voters, feature_level: OLD, ..Configuration::default() };
        let all = (0..).map(NodeId).zip(&self.members);
        let levels: BTreeMap<_, _> =
            all.clone().map(|(id, it)| (id, if it.is_old { OLD } else { TEST_LEVEL })).collect();
        let others = all.filter(|(id, it)| id.0 != at as u64 && runs(it));
        let heard = others.filter_map(|(id, it)| Some((id, it.bulletin.clone()?))).collect();
        let own = &mut self.members[at];
        if own.succession.is_none_or(|latest| latest.term < self.term) {
            let previous = own.succession.map(|latest| (latest.leader, HOUR));
            let cause = if previous.is_some() { self.cause } else { ElectionCause::Start };
            let leader = NodeId(self.leader as u64);
            own.succession = Some(Succession { term: self.term, leader, at: self.now, cause, previous });
        }
        let output = own.board.round(&BoardInput {
            now: self.now,
            unix_ms: self.now.after(own.clock_ahead).0 / 1000,
            configuration: &configuration,
            succession: own.succession,
            ailing: &self.ailing,
            slow: &self.slow,
            backup_unix_ms: None,
            heard: &heard,
            level_of: &|id| levels.get(&id).copied(),
        });
        own.bulletin = Bulletin::decode(&output.bulletin.encode());
        own.facts = output.facts;
        if own.facts.are_elections_compared {
            let count: u64 = own.facts.elections.totals().values().sum();
            assert!(count + 1 >= self.term.0, "the count has fallen");
        }
    }

    #[track_caller]
    fn expect(&self, finalization: Finalization) {
        for member in self.members.iter().filter(|member| member.is_up && !member.is_old) {
            assert_eq!(member.facts.finalization, finalization);
        }
    }
}

#[test]
fn every_election_counts_once_through_restarts_and_lost_volumes() {
    for seed in 0..5 {
        let mut random = Random::from_seed(seed);
        let mut draw = || usize::try_from(random.next_u64() % 3).unwrap();
        let mut trio = Trio::new();
        for crashes in 1..40 {
            if draw() == 0 {
                trio.replace(draw());
            } else {
                trio.restart(draw());
            }
            let from = trio.leader.to_string();
            trio.elect(draw());
            for member in &trio.members {
                assert!(member.facts.are_elections_compared);
                let elections = &member.facts.elections;
                assert_eq!(elections.totals(), [("crash".into(), crashes), ("start".into(), 1)].into());
                let last = elections.latest().last().unwrap();
                assert_eq!((&last.from, &last.to), (&from, &trio.leader.to_string()));
                assert!(elections.latest().len() <= 16);
                assert_eq!(member.bulletin.as_ref().unwrap().elections, None, "agreement is quiet");
            }
        }
    }
}

#[test]
fn health_is_the_cause_only_of_what_a_sick_leader_does_itself() {
    for (cause, is_only_slow, recorded) in [
        (ElectionCause::HandOver, true, "health"),
        (ElectionCause::Timeout, false, "health"),
        (ElectionCause::Timeout, true, "timeout"),
        (ElectionCause::Crash, false, "crash"),
    ] {
        let mut trio = Trio { cause, ailing: [NodeId(0)].into(), ..Trio::new() };
        trio.slow.extend(is_only_slow.then_some(NodeId(0)));
        trio.elect(1);
        assert_eq!(trio.members[2].facts.elections.latest().last().unwrap().cause, recorded, "{cause:?}");
    }
}

#[test]
fn restarts_elections_and_new_volumes_do_not_reset_the_day() {
    let mut trio = Trio::new();
    trio.expect(Finalization::After(DAY));
    trio.pass(20 * HOUR);
    (0..3).for_each(|at| trio.restart(at));
    trio.elect(1);
    for at in 0..3 {
        trio.replace(at);
        trio.elect((at + 1) % 3);
        trio.pass(HOUR);
    }
    trio.expect(Finalization::After(HOUR));
    trio.pass(HOUR);
    trio.expect(Finalization::Due);
}

#[test]
fn an_upgrade_after_a_rollback_gets_a_whole_day() {
    let mut trio = Trio::new();
    trio.members[2].is_old = true;
    trio.pass(2 * DAY);
    trio.expect(Finalization::Unscheduled);
    trio.restart(2);
    trio.pass(Duration::ZERO);
    trio.expect(Finalization::After(DAY));

    // All go back at once, so that none sees an old member.
    trio.members.iter_mut().for_each(|member| member.is_old = true);
    trio.elect(1);
    trio.pass(2 * DAY);
    (0..3).for_each(|at| trio.restart(at));
    trio.elect(1);
    trio.expect(Finalization::After(DAY));
}

#[test]
fn one_member_cannot_close_the_window_and_any_can_keep_it_open() {
    let mut trio = Trio::new();
    trio.members[0].clock_ahead = 100 * DAY;
    trio.members[1].board.finalize_after = Some(Duration::ZERO);
    trio.pass(HOUR);
    trio.expect(Finalization::After(23 * HOUR));
    trio.members[2].board.finalize_after = None;
    trio.pass(DAY);
    trio.expect(Finalization::Manual);
    trio.members[2].is_up = false;
    trio.pass(HOUR);
    trio.expect(Finalization::Overdue);
}

#[test]
fn only_new_levels_of_existing_clusters_wait() {
    let permitted = |cluster, own, when| permitted_level(FeatureLevel(cluster), FeatureLevel(own), when).0;
    assert_eq!(permitted(0, 8, Finalization::Manual), 8);
    assert_eq!(permitted(3, 8, Finalization::Manual), 7);
    assert_eq!(permitted(3, 5, Finalization::Unscheduled), 5);
    assert_eq!(permitted(7, 8, Finalization::Overdue), 7);
    assert_eq!(permitted(7, 8, Finalization::Due), 8);
}

#[test]
fn notes_of_this_and_of_later_versions_open() {
    let text = r#"{"term":9,"later":1,"window":{"running":{"level":8,"since_unix_ms":5}},"elections":{"earlier":{"crash":2},
        "earlier_through":4,"latest":[{"term":9,"unix_ms":7,"from":"a","to":"b","cause":"later","leaderless_ms":null}]}}"#;
    let notes: Notes = serde_json::from_str(text).unwrap();
    assert_eq!(notes.elections.totals(), [("crash".into(), 2), ("later".into(), 1)].into());
    assert_eq!(notes.window, WindowClock::Running { level: FeatureLevel(8), since_unix_ms: 5 });
}
