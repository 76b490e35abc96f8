//! Supervisors on virtual time, whose replicas and errands a script plays. The simulator's mixed phase has the overlapping faults.

use std::collections::BTreeMap;
use std::path::Path;

use kuberaft_raft::internal::Promised;
use kuberaft_raft::{Configuration, Member, PeerStatus};
use kuberaft_types::{ClusterId, FeatureLevel, LogIndex};

use super::*;
use crate::bulletin::Bulletin;
use crate::consensus::raft_settings;
use crate::health::{FindingCode, MemberNews};
use crate::kv::{ApplyHold, ValueError, ValueFault};
use crate::membership::Lineage;

const TICK: Duration = Duration::from_millis(100);
const WINDOW: Duration = Duration::from_hours(1);

pub(super) fn follower(id: u64, active: bool) -> PeerStatus {
    PeerStatus {
        id: NodeId(id),
        match_index: LogIndex(0),
        next_index: LogIndex(1),
        is_learner: false,
        active,
        caught_up: true,
        silent_for: Duration::ZERO,
        in_flight: (0, 0),
        gets_snapshot: false,
    }
}

struct Played {
    supervisor: Supervisor,
    replica: ReplicaFacts,
    storage: StorageFacts,
    is_up: bool,
    news: Vec<News>,
    state: Arc<MemberState>,
    advice: Advice,
    ending: Option<Ending>,
}

/// Three members, whose IDs are their places. The first one leads.
struct Script {
    members: Vec<Played>,
    bulletins: BTreeMap<NodeId, (Instant, Arc<Bulletin>)>,
    now: Instant,
    unix_ms: u64,
    /// How a verification of the leader's values ends.
    is_intact: bool,
    /// Whether states that could not be read now can.
    is_readable: bool,
    room: RoomMeasure,
    raised_at: Option<Instant>,
    /// What a probe finds.
    committed: LogIndex,
}

fn fault() -> DiskFault {
    DiskFault { operation: "write", path: "values".into(), what: "I/O error".into() }
}

fn start(id: NodeId, configuration: &Arc<Configuration>, unix_ms: u64) -> Played {
    let followers = [1, 2].into_iter().filter(|_| id == NodeId(0)).map(|id| follower(id, true)).collect();
    let replica = ReplicaFacts {
        leader: Some(NodeId(0)),
        configuration: Arc::clone(configuration),
        followers,
        has_quorum: true,
        is_heard: true,
        ..ReplicaFacts::blank(id)
    };
    let testimony = Testimony {
        cluster_id: ClusterId(1),
        node_id: id,
        name: id.0.to_string(),
        peer_addr: None,
        home: None,
        lineage: Lineage::default(),
        log: Some(replica.log_summary()),
        promised: Promised::default(),
        reached_at: None,
    };
    let start = SupervisorStart {
        raft: &raft_settings(),
        finalize_after: Some(WINDOW),
        repairs: true,
        testimony,
        before_log: LogPosition::default(),
        listed: Some(Vec::new()),
        notes: Notes::default(),
        record: RepairRecord::default(),
        earlier: EarlierStarts { fault: Some(fault()), reopenings: 0 },
    };
    let supervisor = Supervisor::new(Instant(0), unix_ms, start);
    Played {
        supervisor,
        replica,
        storage: StorageFacts::default(),
        is_up: true,
        news: Vec::new(),
        state: Arc::default(),
        advice: Advice::default(),
        ending: None,
    }
}

impl Script {
    fn new(feature_level: FeatureLevel) -> Self {
        let voters =
            (0..3).map(|id| (NodeId(id), Member { name: id.to_string(), ..Member::default() })).collect();
        let (configuration, unix_ms) =
            (Arc::new(Configuration { voters, feature_level, ..Configuration::default() }), 1 << 40);
        let members = (0..3).map(|id| start(NodeId(id), &configuration, unix_ms)).collect();
        let mut script = Self {
            members,
            bulletins: BTreeMap::new(),
            now: Instant(0),
            unix_ms,
            is_intact: true,
            is_readable: false,
            room: RoomMeasure { free_bytes: 10, state_bytes: 90, ..RoomMeasure::default() },
            raised_at: None,
            committed: LogIndex(0),
        };
        script.pass(10);
        script
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            (self.now, self.unix_ms) = (self.now.after(TICK), self.unix_ms + 100);
            (0..3).for_each(|at| self.step(at));
        }
    }

    fn step(&mut self, at: usize) {
        let own = &mut self.members[at];
        if !own.is_up || own.ending.is_some() {
            return;
        }
        let link = PeerLink {
            connected_for: Some(WINDOW),
            level: Some(raft_settings().feature_level),
            ..PeerLink::default()
        };
        let (replica, storage) = (own.replica.clone(), own.storage.clone());
        let measured = Measurements {
            unix_ms: self.unix_ms,
            replica,
            succession: None,
            storage,
            bulletins: &self.bulletins,
            link_to: &|_| link.clone(),
        };
        // So a refusal, once it has begun, repeats itself.
        own.storage.intake.refused += own.storage.intake.refused.min(1);
        for action in own.supervisor.step(self.now, &measured, std::mem::take(&mut own.news)) {
            match action {
                Action::Post(bulletin) => {
                    let carried = Bulletin::decode(&bulletin.encode()).unwrap();
                    self.bulletins.insert(own.replica.id, (self.now, Arc::new(carried)));
                }
                Action::Publish(state) => own.state = state,
                Action::Advise(advice) => own.advice = advice,
                Action::End(ending) => own.ending = Some(ending),
                Action::Errand(Errand::RaiseLevel { .. }) => self.raised_at = Some(self.now),
                Action::Errand(Errand::Probe) => own.news.push(News::Probed(Some(self.committed))),
                Action::Errand(Errand::Survey) => {
                    own.news.push(News::Surveyed(Survey { copy_bytes: Some(100), ..Survey::default() }));
                }
                Action::Errand(Errand::Verify) => own.news.push(News::Verified(self.is_intact)),
                Action::Errand(Errand::Reread(_)) => own.news.push(News::Reread(self.is_readable)),
                Action::Errand(Errand::MeasureRoom) => {
                    own.news.push(News::RoomMeasured(Some(self.room.clone())));
                }
                _ => {}
            }
        }
    }

    fn finds(&self, code: FindingCode) -> bool {
        let own = &self.members[0];
        let report = own.state.assess("0", &own.replica, &Survey::default(), self.unix_ms);
        report.findings.iter().any(|finding| finding.code == code.as_str())
    }

    fn have_ended(&self) -> [bool; 3] {
        [0, 1, 2].map(|at| self.members[at].ending.is_some())
    }
}

fn current() -> Script {
    Script::new(raft_settings().feature_level)
}

#[test]
fn flushes_are_judged_by_a_recent_window() {
    let mut script = current();
    for (done, each_ms, seconds, is_slow) in [(100_000, 1, 300, false), (1, 40, 70, true), (1, 1, 70, false)]
    {
        let sample =
            StageSample { done, took: Duration::from_millis(each_ms) * done, ..StageSample::default() };
        script.members[0].storage.stages[Stage::Log as usize] = sample;
        script.pass(seconds);
        assert_eq!(script.finds(FindingCode::SlowFlushes), is_slow, "{each_ms} ms");
    }
}

#[test]
fn conditions_are_provisional_until_a_survey_has_followed_the_catching_up() {
    let mut script = current();
    let is_provisional = |script: &Script| match &script.members[0].state.members[&NodeId(1)] {
        MemberNews::Heard(heard) => heard.1.is_provisional,
        news => panic!("{news:?}"),
    };
    assert!(!is_provisional(&script));

    // It restarts, and lacks entries that the others have applied.
    for at in [0, 2] {
        script.members[at].replica.applied = LogIndex(5);
    }
    script.members[1] = start(NodeId(1), &script.members[0].replica.configuration, script.unix_ms);
    script.committed = LogIndex(5);
    script.pass(3);
    assert!(is_provisional(&script));

    script.members[1].replica.applied = LogIndex(5);
    script.pass(3);
    assert!(!is_provisional(&script));
}

#[test]
fn a_clock_that_is_stepped_does_not_close_the_rollback_window() {
    let mut script = Script::new(FeatureLevel(raft_settings().feature_level.0 - 1));
    for days in [-2_i64, 2, 3] {
        script.unix_ms = script.unix_ms.saturating_add_signed(days * 86_400_000);
        script.pass(10);
    }
    script.pass(WINDOW.as_secs() - 60);
    assert_eq!(script.raised_at, None);
    script.pass(60);
    assert!(script.raised_at.is_some());
}

#[test]
fn a_state_is_deleted_for_a_snapshot_only_after_the_leader_has_verified_its_own() {
    let mut script = current();
    (script.is_intact, script.members[2].storage.intake.refused) = (false, 1);
    script.pass(60);
    assert_eq!(script.have_ended(), [false; 3]);
    script.is_intact = true;
    script.pass(15);
    assert!(matches!(script.members[2].ending, Some(Ending::MakeRoom)));
}

/// Member 2 has no state, and its log from entry 11 on takes the room for a snapshot. The others have checkpoints at 70 and 50.
fn blocked_by_its_log() -> Script {
    let mut script = current();
    script.room = RoomMeasure { free_bytes: 10, log_bytes: 90, ..RoomMeasure::default() };
    script.members[0].storage.checkpointed = LogIndex(70);
    script.members[1].storage.checkpointed = LogIndex(50);
    let storage = &mut script.members[2].storage;
    storage.hold = Some(ApplyHold::NoState);
    storage.first_entry = LogIndex(11);
    storage.intake.refused = 1;
    script
}

#[test]
fn a_log_is_dropped_for_a_snapshot_only_as_far_as_a_sound_majority_has_stored_it() {
    type Obstacle = fn(&mut Script, bool);
    let obstacles: [(&str, Obstacle); 7] = [
        ("down", |script, is_so| script.members[1].is_up = !is_so),
        ("stateless", |script, is_so| script.members[1].storage.hold = is_so.then_some(ApplyHold::NoState)),
        ("damaged", |script, is_so| script.members[1].storage.damage.in_state = is_so),
        ("cramped", |script, is_so| script.members[1].storage.intake.refused = is_so.into()),
        ("behind", |script, is_so| script.members[1].storage.checkpointed.0 = if is_so { 10 } else { 50 }),
        ("unverified", |script, is_so| script.is_intact = !is_so),
        ("of no use", |script, is_so| script.room.log_bytes = if is_so { 89 } else { 90 }),
    ];
    for (name, set) in obstacles {
        let mut script = blocked_by_its_log();
        set(&mut script, true);
        for _ in 0..60 {
            script.pass(1);
            assert_eq!(script.members[2].advice.drop_log_through, LogIndex(0), "{name}");
        }
        assert!(script.finds(FindingCode::RepairBlocked), "{name}");
        set(&mut script, false);
        let is_dropped = (0..30).any(|_| {
            script.pass(1);
            script.members[2].advice.drop_log_through == LogIndex(50)
        });
        assert!(is_dropped && script.have_ended() == [false; 3], "{name}");
    }
}

#[test]
fn a_state_is_deleted_before_the_log_that_continues_it() {
    let mut script = blocked_by_its_log();
    script.room.state_bytes = 5;
    script.pass(15);
    assert!(matches!(script.members[2].ending, Some(Ending::MakeRoom)));
    assert_eq!(script.members[2].advice.drop_log_through, LogIndex(0));
}

#[test]
fn a_failed_disk_ends_its_member_only_if_the_others_stay_and_form_a_quorum() {
    let failure = Some(ValueError::new(Path::new("values"), ValueFault::Disk, "I/O error"));
    let mut script = current();
    script.members[1..].iter_mut().for_each(|member| member.storage.failed_disk.clone_from(&failure));
    script.pass(60);
    assert_eq!(script.have_ended(), [false; 3], "neither may rely on the other");
    (script.members[1].storage.failed_disk, script.members[1].is_up) = (None, false);
    script.pass(60);
    assert_eq!(script.have_ended(), [false; 3], "no answer is not an answer");
    script.members[1].is_up = true;
    script.pass(10);
    assert_eq!(script.have_ended(), [false; 3], "its reads may work again too");
    script.pass(5);
    assert_eq!(script.have_ended(), [false, false, true]);
}

#[test]
fn the_only_member_with_a_state_stays_despite_a_failed_disk_and_the_others_do_not_wait_for_it() {
    let mut script = current();
    script.members[..2].iter_mut().for_each(|member| member.storage.hold = Some(ApplyHold::NoState));
    script.members[2].storage.failed_disk =
        Some(ValueError::new(Path::new("values"), ValueFault::Disk, "I/O error"));
    script.pass(60);
    assert_eq!((script.have_ended(), script.finds(FindingCode::RepairBlocked)), ([false; 3], true));
    script.is_readable = true;
    script.pass(5);
    assert_eq!(script.have_ended(), [true, true, false]);
}

#[test]
fn members_without_a_state_stay_for_their_votes_and_say_why_nobody_can_help() {
    let mut script = current();
    script.members.iter_mut().for_each(|member| member.storage.hold = Some(ApplyHold::NoState));
    script.pass(60);
    assert_eq!(script.have_ended(), [false; 3]);
    assert!(
        script.members.iter().all(|member| member.state.is_stateless)
            && script.finds(FindingCode::RepairBlocked)
    );
    script.is_readable = true;
    script.pass(5);
    assert!(script.members.iter().all(|member| matches!(member.ending, Some(Ending::Reopen))));
}

#[test]
fn a_failed_checkpoint_ends_a_member_that_can_be_spared_and_restarts_a_needed_one_once_its_files_work() {
    let mut script = current();
    script.members[2].storage.failed_state = Some(fault());
    script.pass(10);
    assert!(matches!(script.members[2].ending, Some(Ending::DiskFailed(_))));
    script.members[1].storage.failed_state = Some(fault());
    script.pass(60);
    assert_eq!((script.have_ended(), script.finds(FindingCode::RepairBlocked)), ([false, false, true], true));
    script.is_readable = true;
    script.pass(5);
    assert!(matches!(script.members[1].ending, Some(Ending::Reopen)));
}

#[test]
fn a_member_without_room_for_a_snapshot_says_so_and_names_the_copies_that_take_it() {
    let mut script = current();
    (script.room.free_bytes, script.room.set_aside) = (9, vec![("data.damaged-state".into(), 3 << 20)]);
    (script.members[2].replica.is_space_low, script.members[2].storage.intake.refused) = (true, 1);
    script.pass(20);
    assert_eq!((script.have_ended(), script.finds(FindingCode::RepairBlocked)), ([false; 3], true));
    let leader = &script.members[0];
    let report = leader.state.assess("0", &leader.replica, &Survey::default(), script.unix_ms);
    let low = report.findings.iter().find(|finding| finding.code == "disk_low").unwrap();
    assert!(format!("{low:?}").contains("takes 3 MiB: data.damaged-state"), "{low:?}");
}
