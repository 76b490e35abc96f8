//! Three monitors on virtual time, whose members have scripted faults.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, NodeId};

use super::three_voters;
use crate::consensus::raft_settings;
use crate::health::{
    Ailment, HealthMonitor, HeardVitals, LinkTraffic, MonitorInput, Remedies, Stage, StageSample, TcpSample,
    Vitals,
};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent faults")]
struct Faults {
    flush: Duration,
    hangs: Option<(Stage, Instant)>,
    /// Its probes complete no more.
    is_blocked: bool,
    /// It runs for a tenth of each such period.
    throttle: Option<Duration>,
    losses_per_thousand: u32,
    is_old: bool,
    /// It reads no values, and writes no checkpoints.
    is_idle: bool,
    /// What it logs and applies.
    bytes_per_second: u64,
    /// Its messages arrive this much later.
    delay: Duration,
    /// Messages to it arrive this much later.
    inbound_delay: Duration,
    /// Its election timer has expired.
    has_no_leader: bool,
    /// What the kernel says of its connections, after a second.
    tcp: Option<TcpSample>,
    /// That holds only for the connection to this member.
    tcp_peer: Option<u64>,
}

impl Faults {
    fn traffic(self, now: Instant, peer: u64) -> LinkTraffic {
        let seconds = u32::try_from(now.0 / 1_000_000).unwrap();
        let outgoing = self.tcp.filter(|_| self.tcp_peer.is_none_or(|id| id == peer)).map(|tcp| TcpSample {
            sent_segments: tcp.sent_segments * seconds,
            resent_segments: tcp.resent_segments * seconds,
            ..tcp
        });
        LinkTraffic { outgoing, received_bytes: self.bytes_per_second * now.0 / 1_000_000 }
    }
}

struct Played {
    monitor: HealthMonitor,
    faults: Faults,
    probed_at: Instant,
    heard: BTreeMap<NodeId, HeardVitals>,
    /// In order, by sender.
    arriving: [VecDeque<HeardVitals>; 3],
    vitals: Vitals,
    remedies: Remedies,
    was_unfit: bool,
    has_ousted: bool,
}

struct Trio {
    members: Vec<Played>,
    now: Instant,
    leader: usize,
    transfers: usize,
    throttles_leader: bool,
    random: Random,
}

impl Trio {
    fn new(seed: u64) -> Self {
        let member = |id| Played {
            monitor: HealthMonitor::new(Instant(seed), NodeId(id), &raft_settings()),
            faults: Faults::default(),
            probed_at: Instant(0),
            heard: BTreeMap::new(),
            arriving: Default::default(),
            vitals: Vitals::default(),
            remedies: Remedies::default(),
            was_unfit: false,
            has_ousted: false,
        };
        let members = (0..3).map(member).collect();
        let mut trio = Self {
            members,
            now: Instant(0),
            leader: 0,
            transfers: 0,
            throttles_leader: false,
            random: Random::from_seed(seed),
        };
        trio.pass(10);
        trio
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * 100 {
            self.now = self.now.after(ms(10));
            (0..3).for_each(|at| self.step(at));
        }
    }

    fn step(&mut self, at: usize) {
        let now = self.now;
        let own = &mut self.members[at];
        let faults = own.faults;
        let throttle = faults.throttle.or((self.throttles_leader && at == self.leader).then_some(ms(300)));
        if faults.is_old
            || throttle
                .is_some_and(|period| u128::from(now.0) % period.as_micros() >= period.as_micros() / 10)
        {
            return;
        }
        for (from, queue) in (0..).zip(&mut own.arriving) {
            while let Some(heard) = queue.pop_front_if(|heard| heard.received_at <= now) {
                own.heard.insert(NodeId(from), HeardVitals { received_at: now, ..heard });
            }
        }
        if !faults.is_blocked && now.since(own.probed_at) >= ms(1000) {
            own.probed_at = now;
        }
        if now < own.remedies.next_round {
            return;
        }
        let mut stages = [StageSample::default(); Stage::COUNT];
        stages[Stage::Log as usize] = StageSample { done: 1, took: faults.flush, ..StageSample::default() };
        for stage in [Stage::Reads, Stage::Checkpoint].into_iter().filter(|_| !faults.is_idle) {
            stages[stage as usize] = StageSample { done: 1, took: ms(1), ..StageSample::default() };
        }
        if faults.bytes_per_second > 0 {
            stages[Stage::Apply as usize] = StageSample { done: 1, took: ms(20), ..StageSample::default() };
        }
        if let Some((stage, since)) = faults.hangs {
            stages[stage as usize] = StageSample { waiting: now.since(since), ..StageSample::default() };
        }
        (own.vitals, own.remedies) = own.monitor.round(&MonitorInput {
            now,
            configuration: &three_voters(),
            leader: (!faults.has_no_leader).then_some(NodeId(self.leader as u64)),
            term: kuberaft_types::Term(self.transfers as u64),
            in_touch: &[0, 1, 2].map(NodeId),
            stages,
            staleness: Some(now.since(own.probed_at)),
            logged_bytes: faults.bytes_per_second * now.0 / 1_000_000,
            is_stateless: false,
            is_leaving: false,
            beyond_log: &[],
            low_disks: &[].into(),
            first_entry: kuberaft_types::LogIndex(1),
            heard: &own.heard,
            traffic: &(0..3).map(|id| (NodeId(id), faults.traffic(now, id))).collect(),
        });
        own.was_unfit |= own.remedies.unfit.is_some();
        own.has_ousted |= own.remedies.ousted.is_some();
        if let Some(to) = own.remedies.hand_over {
            self.leader = usize::try_from(to.0).unwrap();
            self.transfers += 1;
        }
        let vitals = own.vitals.clone();
        for (_, other) in self.members.iter_mut().enumerate().filter(|(to, _)| *to != at) {
            let is_lost =
                self.random.chance(faults.losses_per_thousand.max(other.faults.losses_per_thousand));
            let received_at =
                now.after(faults.delay + other.faults.inbound_delay + ms(if is_lost { 200 } else { 0 }));
            other.arriving[at].push_back(HeardVitals { received_at, vitals: vitals.clone() });
        }
    }

    fn set_all(&mut self, faults: Faults) {
        self.members.iter_mut().for_each(|member| member.faults = faults);
    }

    fn ailments(&self) -> [Option<Ailment>; 3] {
        [0, 1, 2].map(|at| self.members[at].vitals.ailment)
    }

    fn have_ousted(&self) -> [bool; 3] {
        [0, 1, 2].map(|at| self.members[at].has_ousted)
    }

    fn were_unfit(&self) -> [bool; 3] {
        [0, 1, 2].map(|at| self.members[at].was_unfit)
    }
}

fn slownesses() -> [(Faults, Ailment); 4] {
    let well = Faults::default();
    [
        (Faults { flush: ms(500), ..well }, Ailment::SlowDisk),
        (Faults { throttle: Some(ms(100)), ..well }, Ailment::SlowCpu),
        (Faults { throttle: Some(ms(1000)), ..well }, Ailment::SlowCpu),
        (Faults { losses_per_thousand: 200, ..well }, Ailment::SlowNetwork),
    ]
}

#[test]
fn one_slow_leader_after_another_is_named_and_replaced() {
    for seed in 0..10 {
        let mut trio = Trio::new(seed);
        for (count, (faults, ailment)) in (1..).zip(slownesses()) {
            let sick = trio.leader;
            trio.members[sick].faults = faults;
            trio.pass(15);
            assert_eq!(trio.transfers, count, "seed {seed}: {ailment:?}");
            trio.pass(10);
            assert_eq!(trio.ailments(), [0, 1, 2].map(|at| (at == sick).then_some(ailment)), "seed {seed}");
            trio.set_all(Faults::default());
            trio.pass(13);
            assert_eq!((trio.ailments(), trio.were_unfit()), ([None; 3], [false; 3]));
        }
    }
}

#[test]
fn nobody_is_slow_where_all_are_or_where_vitals_are_missing() {
    for (faults, ailment) in slownesses() {
        let mut trio = Trio::new(0);
        trio.set_all(faults);
        trio.pass(120);
        trio.members[1].faults = Faults::default();
        trio.members[2].faults.is_old = true;
        trio.pass(60);
        assert_eq!(
            (trio.transfers, trio.ailments(), trio.were_unfit()),
            (0, [None; 3], [false; 3]),
            "{ailment:?}"
        );
    }
}

#[test]
fn slowness_that_follows_the_leadership_moves_it_three_times_an_hour() {
    let mut trio = Trio::new(0);
    trio.throttles_leader = true;
    trio.pass(3600);
    assert_eq!((trio.transfers, trio.were_unfit()), (3, [false; 3]));
    assert!(trio.members.iter().all(|member| !member.remedies.allows_zone_transfer));

    trio.members[trio.leader].faults.hangs = Some((Stage::Checkpoint, trio.now));
    trio.pass(6);
    assert_eq!(trio.transfers, 4, "a stall does not wait for the pause");
}

#[test]
fn a_stalled_leader_hands_over_to_a_sound_member_and_is_unfit_if_clients_would_wait() {
    for (stage, is_blocked, is_unfit) in [
        (Stage::Log, false, true),
        (Stage::Reads, false, true),
        (Stage::Checkpoint, false, false),
        (Stage::Checkpoint, true, true),
        (Stage::Apply, true, true),
    ] {
        let mut trio = Trio::new(0);
        trio.members[0].faults = Faults { hangs: Some((stage, trio.now)), is_blocked, ..Faults::default() };
        trio.members[1].faults.hangs = Some((Stage::Checkpoint, trio.now));
        // A checkpoint that holds nobody up is first compared with later ones of the others.
        trio.pass(if is_unfit { 5 } else { 6 });
        assert_eq!(
            (trio.leader, trio.transfers, trio.were_unfit()),
            (2, 1, [is_unfit, false, false]),
            "{stage:?}"
        );
        assert_eq!(trio.members[0].remedies.turns_clients_away, is_unfit);
        trio.set_all(Faults::default());
        trio.pass(1);
        assert_eq!((trio.ailments(), trio.members[0].remedies.unfit), ([None; 3], None), "{stage:?}");
    }
}

#[test]
fn a_follower_that_a_flood_of_writes_leaves_behind_keeps_its_clients_until_their_requests_would_time_out() {
    let mut trio = Trio::new(0);
    trio.set_all(Faults { bytes_per_second: 40 << 20, ..Faults::default() });
    trio.pass(10);
    trio.members[1].faults.is_blocked = true;
    trio.pass(8);
    assert_eq!((trio.were_unfit(), trio.ailments()), ([false; 3], [None; 3]));
    trio.pass(4);
    assert!(trio.members[1].remedies.turns_clients_away);

    trio.members[2].faults =
        Faults { is_blocked: true, hangs: Some((Stage::Apply, trio.now)), ..trio.members[0].faults };
    trio.pass(5);
    assert!(trio.members[2].remedies.turns_clients_away, "load does not excuse one that gets no further");
}

#[test]
fn a_member_that_has_done_no_such_work_is_no_better_than_a_stalled_leader() {
    for stage in [Stage::Reads, Stage::Checkpoint] {
        let mut trio = Trio::new(0);
        trio.set_all(Faults { is_idle: true, ..Faults::default() });
        trio.pass(20);
        trio.members[0].faults.hangs = Some((stage, trio.now));
        trio.pass(10);
        assert_eq!(trio.transfers, 0, "{stage:?}");
    }
}

#[test]
fn the_fittest_members_keep_their_clients_when_all_are_stalled() {
    let mut trio = Trio::new(0);
    for (member, stage) in trio.members.iter_mut().zip([Stage::Log, Stage::Reads, Stage::Reads]) {
        member.faults.hangs = Some((stage, trio.now));
    }
    trio.pass(20);
    assert_eq!([0, 1, 2].map(|at| trio.members[at].remedies.turns_clients_away), [true, false, false]);
}

#[test]
fn a_costly_entry_that_ends_at_different_times_makes_nobody_unfit() {
    let mut trio = Trio::new(0);
    trio.set_all(Faults { hangs: Some((Stage::Apply, trio.now)), is_blocked: true, ..Faults::default() });
    trio.pass(30);
    for at in [2, 1, 0] {
        assert!(trio.members[at].remedies.is_delay_shared);
        trio.members[at].faults = Faults::default();
        trio.pass(1);
    }
    assert_eq!((trio.transfers, trio.were_unfit()), (0, [false; 3]));
}

#[test]
fn the_last_member_turns_nobody_away() {
    let mut trio = Trio::new(0);
    trio.members[2].faults.is_blocked = true;
    trio.pass(5);
    assert!(trio.members[2].remedies.turns_clients_away);
    trio.members[..2].iter_mut().for_each(|member| member.faults.is_old = true);
    trio.pass(15);
    assert!(!trio.members[2].remedies.turns_clients_away);
}

#[test]
fn one_long_pause_is_no_sickness() {
    let mut trio = Trio::new(0);
    trio.members[0].faults.is_old = true;
    trio.pass(60);
    trio.members[0].faults.is_old = false;
    trio.pass(20);
    assert_eq!((trio.transfers, trio.were_unfit()), (0, [false; 3]));
}

#[test]
fn moves_to_the_zone_get_rarer_whoever_makes_them_and_never_delay_a_sick_leader() {
    let mut trio = Trio::new(0);
    for (at, pause_s) in [(0, 60), (1, 120), (2, 240)] {
        trio.members[at].monitor.note_zone_transfer(trio.now);
        trio.pass(pause_s - 2);
        assert!(trio.members.iter().all(|member| !member.remedies.allows_zone_transfer));
        trio.pass(4);
        assert!(trio.members.iter().all(|member| member.remedies.allows_zone_transfer));
    }
    trio.members[1].monitor.note_zone_transfer(trio.now);
    trio.members[0].faults.flush = ms(500);
    trio.pass(15);
    assert_eq!(trio.transfers, 1);
}

#[test]
fn the_vitals_of_a_later_version_are_understood() {
    let vitals: Vitals =
        serde_json::from_str(r#"{"ailment": "new", "stages": [null, null, null, null, null], "more": 1}"#)
            .unwrap();
    assert_eq!(vitals.ailment, Some(Ailment::Stuck));
}

#[test]
fn followers_oust_a_leader_whose_messages_come_seconds_late_and_take_it_back_if_nobody_else_is_elected() {
    for seed in 0..10 {
        let mut trio = Trio::new(seed);
        trio.set_all(Faults { is_blocked: true, ..Faults::default() });
        trio.members[0].faults.delay = ms(3000);
        trio.pass(4);
        assert_eq!(trio.have_ousted(), [false, true, true], "seed {seed}");
        trio.pass(4);
        assert!(trio.members.iter().all(|member| member.remedies.ousted.is_none()), "seed {seed}");
    }
}

#[test]
fn an_ousted_leader_that_is_elected_again_is_ousted_once_more_and_then_followed() {
    let mut trio = Trio::new(0);
    trio.set_all(Faults { is_blocked: true, ..Faults::default() });
    trio.members[0].faults.delay = ms(3000);
    let is_ousted = |trio: &Trio| trio.members[1].remedies.ousted.is_some();
    trio.pass(4);
    assert!(is_ousted(&trio));
    // The term is the number of transfers.
    trio.transfers += 1;
    trio.pass(3);
    assert!(is_ousted(&trio));
    trio.transfers += 1;
    trio.pass(3);
    assert!(!is_ousted(&trio));
}

#[test]
fn a_late_leader_is_not_ousted_if_it_serves_or_if_no_other_would_do_better() {
    let blocked = Faults { is_blocked: true, ..Faults::default() };
    let late = Faults { delay: ms(3000), ..blocked };
    let receiving = Faults { bytes_per_second: 300 << 10, ..blocked };
    for (case, followers) in [
        ("reads are served", [Faults::default(); 2]),
        ("one follower is served", [blocked, Faults::default()]),
        ("entries arrive", [receiving; 2]),
        ("all links are bad", [late; 2]),
    ] {
        let mut trio = Trio::new(0);
        trio.members[0].faults = late;
        [trio.members[1].faults, trio.members[2].faults] = followers;
        trio.pass(7);
        assert_eq!(trio.have_ousted(), [false; 3], "{case}");
    }
}

#[test]
fn followers_oust_a_late_leader_that_still_serves_the_probe_if_its_links_alone_lose_many_packets() {
    let lossy = TcpSample { sent_segments: 20, resent_segments: 8, ..TcpSample::default() };
    for (case, tcp, tcp_peer, delay, is_ousted) in [
        ("its links lose packets", lossy, Some(0), ms(700), true),
        ("they lose few", TcpSample { sent_segments: 200, ..lossy }, Some(0), ms(700), false),
        ("the losses cause little delay", lossy, Some(0), ms(200), false),
        ("all links lose packets", lossy, None, ms(700), false),
    ] {
        let mut trio = Trio::new(0);
        trio.set_all(Faults { tcp: Some(tcp), tcp_peer, ..Faults::default() });
        trio.pass(2);
        trio.members[0].faults.delay = delay;
        trio.pass(3);
        assert_eq!(trio.have_ousted(), [false, is_ousted, is_ousted], "{case}");
    }
}

#[test]
fn a_leader_that_fills_its_links_is_slow_only_if_the_path_is_bad() {
    let full =
        TcpSample { round_trip: ms(40), unsent_bytes: 1 << 20, sent_segments: 300, resent_segments: 3 };
    for (tcp, transfers) in [
        (full, 0),
        (TcpSample { resent_segments: 50, ..full }, 1),
        (TcpSample { round_trip: ms(800), ..full }, 1),
        (TcpSample { unsent_bytes: 0, ..full }, 1),
    ] {
        let mut trio = Trio::new(0);
        trio.members[0].faults = Faults { delay: ms(800), tcp: Some(tcp), ..Faults::default() };
        trio.pass(30);
        assert_eq!(trio.transfers, transfers, "{tcp:?}");
    }
}

#[test]
fn a_leader_is_ousted_if_it_is_only_deaf_or_if_one_follower_has_timed_out_already() {
    let blocked = Faults { is_blocked: true, ..Faults::default() };
    let mut trio = Trio::new(0);
    trio.set_all(blocked);
    trio.members[0].faults.inbound_delay = ms(60_000);
    trio.pass(4);
    assert_eq!(trio.have_ousted(), [false, true, true]);

    let mut trio = Trio::new(0);
    trio.set_all(blocked);
    trio.members[0].faults.delay = ms(3000);
    trio.members[1].faults.has_no_leader = true;
    trio.pass(4);
    assert_eq!(trio.have_ousted(), [false, false, true]);
}
