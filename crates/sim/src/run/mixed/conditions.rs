//! What is done to the members, and what is therefore true of each.

use std::path::Path;
use std::time::Duration;

use kuberaft_core::health::Stage;
use kuberaft_core::kv::{Action, Compare, CompareTarget, Keys, Relation, Txn};
use kuberaft_raft::internal::ReserveLeft;
use kuberaft_raft::{Change, NewMember};
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::{Condition, Instant, LeaseId, NodeId, RequestId};

use super::{COLD_KEYS, MixedPhase, cold};
use crate::cluster::DIRECTORY;
use crate::disk::{Crash, FileHarm};
use crate::founding::IDS;
use crate::health::{Affliction, Illness};
use crate::invariants::CheckResult;
use crate::repair::{REPLACE_AFTER, SimPatient};
use crate::run::sick::demand;
use crate::snapshots::RESERVE_BYTES;
use crate::state::Failing;

/// No machine has this ID.
const RESERVED: NodeId = NodeId(IDS);
/// No client knows this lease, so nobody renews it.
const LEASE: LeaseId = LeaseId(1_000);
const LEASE_SECONDS: u64 = 8;
/// No member can know of damage between a verification and the action that it permits. So values are harmed before or after those.
const VERIFIED_FOR: Duration = Duration::from_secs(3);

/// What befalls one member. Unless it says otherwise, it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    Down,
    /// For so many seconds.
    Away(u64),
    Back,
    CutOff,
    Ill(Illness),
    /// A client's read never ends, although apply goes on.
    HungRead,
    /// A list that takes many seconds on a healthy disk.
    LongList,
    /// The cold values that are never overwritten, and whether a scrub finds that at once.
    ColdValues {
        is_known: bool,
    },
    /// The other one, while apply is held up for a moment.
    ReplayedValue,
    /// These two are met by a restart.
    State,
    Log,
    /// In the files that are there, or in all that will ever be.
    ReadErrors {
        in_new_files: bool,
    },
    /// It falls behind, and a snapshot fits only in the place of its state.
    Cramped,
    /// Below the reserve.
    LowDisk(ReserveLeft),
    /// Deletes, or somebody, have made room again.
    Roomy,
    /// It has ample room for the data, for good. But its checkpoints hang while large values are overwritten, and then it restarts.
    SmallDisk,
    /// The same, but the restart finds its state damaged. So it can never apply the log that fills its disk.
    SmallDiskAndState,
    /// For so many seconds. Errors of reads are met by a restart.
    Errors(Failing, u64),
    ErrorsEnd(Failing),
    /// It restarts with the next version, or with the usual one again.
    Upgraded,
    RolledBack,
    /// An earlier copy of its directory runs elsewhere.
    Copied,
    /// By so many seconds.
    SteppedClock(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blow {
    At(usize, Trouble),
    /// On every member alike.
    Everywhere(Illness),
    /// An entry compares the first cold value and overwrites it, and a compaction follows.
    Overwrite,
    Compaction,
    /// For a member that never starts.
    Reservation,
    /// A lease is granted, all are paused for longer than it lasts, and it must still be there.
    Grant,
    PausedHost,
    LeaseCheck,
    /// A member is crashed after each of its next attempts to drop its log, so many times.
    #[cfg(test)]
    InterruptedClearings(u32),
}

impl Blow {
    /// Returns whether it makes no member worse than another.
    pub(super) fn is_even(self) -> bool {
        matches!(self, Self::At(_, Trouble::LongList | Trouble::SteppedClock(_)))
            || !matches!(self, Self::At(..))
    }
}

/// What the oracle knows of a member, whatever that reports.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "any of them can be so at once")]
pub(in crate::run) struct MemberTruth {
    pub(in crate::run) is_down: bool,
    pub(in crate::run) is_cut_off: bool,
    pub(in crate::run) illness: Option<(Illness, Instant)>,
    /// Until it has a new state.
    pub(super) lacks_room: bool,
    pub(super) low: Option<ReserveLeft>,
    /// The daily limits count by its time of day.
    pub(super) has_stepped_clock: bool,
    /// The ID whose log was damaged.
    pub(super) lost_log: Option<NodeId>,
    /// It may need a new state.
    pub(in crate::run) has_damage: bool,
    has_failed_disk: bool,
    copy: Option<SimPatient>,
    /// When it last ran where its leader could hear it.
    present_at: Instant,
}

impl MemberTruth {
    pub(super) fn new(now: Instant) -> Self {
        Self { present_at: now, ..Self::default() }
    }
}

impl MixedPhase<'_> {
    pub(super) fn plan(&mut self, after: Duration, blow: Blow) {
        self.blows.push((self.cluster.now().after(after), blow));
    }

    pub(super) fn strike(&mut self, blow: Blow) -> CheckResult {
        self.cluster.tell(|| format!("condition: {blow:?}"));
        let (leader, now) = (self.cluster.leader(), self.cluster.now());
        match (blow, leader) {
            (Blow::At(node, trouble), _) => self.trouble(node, trouble),
            (Blow::Everywhere(illness), _) => {
                self.nodes().for_each(|node| self.afflict(node, illness, self.until));
            }
            #[cfg(test)]
            (Blow::InterruptedClearings(count), _) => self.crashes_due = count,
            (Blow::Overwrite, Some(leader)) => {
                let (key, value) = cold(0);
                let target = CompareTarget::Value(value.into());
                let compare =
                    Compare { keys: Keys::One(key.clone().into()), relation: Relation::Equal, target };
                let put = Txn::put(key.into(), format!("overwritten {}", now.0).into(), Condition::Always);
                self.cluster
                    .write_unasked(leader, Txn { compares: [compare].into_iter().collect(), ..put }.into());
                self.plan(Duration::from_millis(500), Blow::Compaction);
            }
            (Blow::Compaction, Some(leader)) => {
                let revision = self.cluster.process(leader).store().revision();
                self.cluster.write_unasked(leader, Action::Compact(revision).into());
            }
            (Blow::Reservation, Some(leader)) => {
                let new = NewMember {
                    id: RESERVED,
                    name: "reserved".into(),
                    peer_addr: None,
                    stays_learner: false,
                };
                let change = Change { add: vec![new], ..Change::default() };
                let request = Request::ChangeMembers {
                    change,
                    expected: None,
                    timeout: Duration::from_secs(5),
                    reply: RequestId(0),
                };
                self.cluster.process(leader).requests.push_back(request);
                self.cluster.wake(leader);
            }
            (Blow::Grant, Some(leader)) if !self.cluster.invariants.lease_exists(LEASE) => {
                self.cluster
                    .write_unasked(leader, Action::Grant { lease: LEASE, ttl_seconds: LEASE_SECONDS }.into());
                self.plan(Duration::from_secs(1), Blow::PausedHost);
            }
            (Blow::PausedHost, _) if self.cluster.invariants.lease_exists(LEASE) => {
                let pause = LEASE_SECONDS + 2;
                self.nodes().for_each(|node| self.cluster.pause(node, pause * 1_000_000));
                self.plan(Duration::from_secs(pause + 2), Blow::LeaseCheck);
            }
            (Blow::LeaseCheck, _) => {
                self.cluster.repairs.count("paused lease", 1);
                let what = || "a lease has ended while no client could renew it".to_owned();
                return demand(self.cluster.invariants.lease_exists(LEASE), "no lease ends early", what);
            }
            _ => {}
        }
        Ok(())
    }

    /// A member keeps the first of its illnesses.
    pub(super) fn afflict(&mut self, node: usize, illness: Illness, until: Instant) {
        if self.truth[node].illness.is_none_or(|(_, end)| end <= self.cluster.now()) {
            self.truth[node].illness = Some((illness, until));
            self.cluster.afflict(node, Affliction { illness, only_as_leader: false, until });
        }
    }

    pub(super) fn take_down(&mut self, node: usize, seconds: Option<u64>) {
        self.cluster.crash(node, self.random.pick(&[Crash::Killed, Crash::PowerLost]), "told to");
        self.cluster.keep_down(node);
        if !std::mem::replace(&mut self.truth[node].is_down, true)
            && let Some(seconds) = seconds
        {
            self.plan(Duration::from_secs(seconds), Blow::At(node, Trouble::Back));
        }
    }

    fn trouble(&mut self, node: usize, trouble: Trouble) {
        let (now, is_running) = (self.cluster.now(), self.cluster.is_running(node));
        match trouble {
            Trouble::Down => self.take_down(node, None),
            Trouble::Away(seconds) => self.take_down(node, Some(seconds)),
            Trouble::Back => {
                self.truth[node].is_down = false;
                self.cluster.restart(node);
            }
            Trouble::CutOff => {
                self.truth[node].is_cut_off = true;
                self.cluster.network.split(|other| other == node);
                self.cluster.repairs.ports.table().cut_off.insert(node);
            }
            Trouble::Ill(illness) => self.afflict(node, illness, self.until),
            Trouble::HungRead if is_running => self.cluster.time_stage(node, Stage::Reads, self.until),
            Trouble::LongList if is_running => {
                self.cluster.time_pieces(
                    node,
                    Stage::Reads,
                    Duration::from_millis(5),
                    now.after(Duration::from_secs(8)),
                );
            }
            Trouble::HungRead | Trouble::LongList => {}
            Trouble::Cramped => {
                self.take_down(node, Some(5));
                self.truth[node].lacks_room = true;
                self.cluster.set_free_bytes(node, RESERVE_BYTES + 1);
            }
            Trouble::LowDisk(left) => self.fill_disk(node, Some(left)),
            Trouble::Roomy => self.fill_disk(node, None),
            Trouble::SmallDisk => self.shrink_disk(node, Trouble::Away(1)),
            Trouble::SmallDiskAndState => self.shrink_disk_and_lose_state(node),
            Trouble::Errors(failing, seconds) => self.begin_errors(node, failing, seconds),
            Trouble::ErrorsEnd(ended) => {
                self.cluster.machines[node]
                    .state
                    .volume(|volume| volume.failing.retain(|failing| *failing != ended));
            }
            Trouble::Upgraded | Trouble::RolledBack => {
                self.change_version(node, trouble == Trouble::Upgraded);
            }
            Trouble::Copied => self.truth[node].copy = Some(self.cluster.start_copy(node)),
            Trouble::SteppedClock(seconds) => {
                self.truth[node].has_stepped_clock = true;
                let origin = &mut self.cluster.machines[node].wall_origin;
                origin.0 = origin.0.saturating_add_signed(seconds * 1_000_000);
            }
            Trouble::ColdValues { .. }
                if self.cluster.repairs.verified_at.is_some_and(|at| now.since(at) < VERIFIED_FOR) =>
            {
                self.plan(VERIFIED_FOR, Blow::At(node, trouble));
            }
            _ => self.damage(node, trouble),
        }
    }

    fn damage(&mut self, node: usize, trouble: Trouble) {
        if matches!(trouble, Trouble::State | Trouble::Log) {
            self.take_down(node, Some(1));
        }
        self.cluster.machines[node].flipped = true;
        let (machine, truth, random) =
            (&self.cluster.machines[node], &mut self.truth[node], &mut *self.random);
        truth.has_damage = true;
        let mut flip = |number| machine.state.flip_padded(&cold(number).1, random);
        match trouble {
            Trouble::ColdValues { is_known } => {
                (1..COLD_KEYS).for_each(flip);
                if is_known && self.cluster.is_running(node) {
                    self.cluster.tend(node, true);
                }
            }
            Trouble::ReplayedValue => {
                flip(0);
                self.afflict(
                    node,
                    Illness::StalledReads,
                    self.cluster.now().after(Duration::from_millis(1_500)),
                );
            }
            Trouble::ReadErrors { in_new_files } => {
                truth.has_failed_disk |= in_new_files;
                self.cluster.repairs.ports.table().unreadable.insert(node);
                machine.state.set_unreadable(machine.state.harm_values(|disk, _| disk.files_made()));
                if self.cluster.is_running(node) {
                    self.cluster.tend(node, true);
                }
            }
            Trouble::Log => {
                truth.lost_log = Some(machine.id);
                machine.files.disk().harm(Path::new(DIRECTORY), FileHarm::DeleteNewest, random);
            }
            _ => machine.state.harm_records(),
        }
    }

    /// Does what a member's conditions need in each tick.
    pub(super) fn keep_striking(&mut self, node: usize) -> CheckResult {
        let (now, cluster, truth) = (self.cluster.now(), &mut *self.cluster, &mut self.truth[node]);
        if truth.has_failed_disk {
            cluster.machines[node].state.set_unreadable(usize::MAX);
        }
        truth.lacks_room &= cluster.machines[node].free_bytes <= RESERVE_BYTES + 1;
        let is_heard = |leader| leader == node || cluster.reaches(leader, node);
        if cluster.leader().is_some_and(is_heard)
            && cluster.machines[node].paused_until <= now
            && truth.illness.is_none()
        {
            truth.present_at = now;
        }
        let Some(copy) = truth.copy.as_mut().filter(|_| self.ticks.is_multiple_of(3)) else { return Ok(()) };
        if copy.is_of(cluster.machines[node].id)
            && cluster.invariants.setting_aside(node).is_ok()
            && copy.has_asked()
        {
            cluster.repairs.count("moved disk", 1);
            cluster.let_copy_succeed(node);
            *truth = MemberTruth {
                is_cut_off: truth.is_cut_off,
                illness: truth.illness,
                low: truth.low,
                ..MemberTruth::new(now)
            };
            return Ok(());
        }
        // Clocks differ in pace, and a message may have been on its way.
        let away_for = now.since(truth.present_at);
        demand(
            !cluster.treat_copy(node, copy) || away_for >= REPLACE_AFTER * 3 / 4,
            "a member keeps its place",
            || format!("a copy has n{} replaced, which was there {away_for:?} ago", node + 1),
        )
    }

    /// Ends all conditions. Damage stays.
    pub(super) fn relieve(&mut self) {
        self.cluster.tell(|| "all conditions end".to_owned());
        self.blows.clear();
        self.cluster.network.mend();
        self.cluster.repairs.ports.table().cut_off.clear();
        self.cluster.repairs.ports.table().unreadable.clear();
        for node in self.nodes() {
            let MemberTruth { lost_log, has_damage, has_stepped_clock, present_at, copy, .. } =
                std::mem::take(&mut self.truth[node]);
            // One that has asked may get the place yet.
            let copy = copy.filter(SimPatient::has_asked);
            self.truth[node] = MemberTruth {
                has_stepped_clock,
                lost_log,
                has_damage,
                copy,
                present_at,
                ..MemberTruth::default()
            };
            self.cluster.machines[node].state.set_unreadable(0);
            self.cluster.machines[node].state.volume(|volume| volume.failing.clear());
            self.cluster
                .set_free_bytes(node, self.cluster.machines[node].state.free_bytes().unwrap_or(u64::MAX));
            self.cluster.restart(node);
        }
    }
}
