//! Both clusters, virtual time, and the checks on each change of either.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kuberaft_backup::follow::{FollowBug, FollowError};
use kuberaft_core::kv::access::{AccessChange, Principal};
use kuberaft_core::kv::follow::{FOLLOW_LEVEL, FollowChange, FollowPhase, SourceLink, seeded};
use kuberaft_core::kv::{Action, Keys, RangeRequest, Store, Submission, SubmitResult, View, Work};
use kuberaft_types::internal::Random;
use kuberaft_types::{ClusterId, Instant, LogIndex, LogTime, Revision};
use parking_lot::{Mutex, MutexGuard};

use crate::invariants::Broken;
use crate::run::RunPlan;
use crate::stream::Stream;
use crate::trace::{Happening, Trace};

pub(super) const SOURCE_ID: ClusterId = ClusterId(1 << 40);

#[derive(Clone)]
pub(super) struct SharedWorld(Arc<Mutex<World>>);

pub(super) struct World {
    pub(super) now: Duration,
    /// The earliest end of a sleep in the task that is being polled.
    pub(super) wake_at: Duration,
    pub(super) spawned: Vec<BoxFuture<'static, ()>>,
    pub(super) random: Random,
    pub(super) bug: Option<FollowBug>,
    /// Calls that fail, of a thousand.
    pub(super) failures: u32,
    /// In these seeds, the source may lose or garble events, and compact too early.
    pub(super) may_damage: bool,
    pub(super) is_damaged: bool,
    pub(super) source: Store,
    source_index: LogIndex,
    pub(super) fences: BTreeSet<u64>,
    pub(super) log: Vec<Bytes>,
    committed: Store,
    /// For each member: until when it lags, and the state that it has meanwhile.
    pub(super) members: Vec<(Duration, View)>,
    /// The highest revision that any client has been told.
    pub(super) acknowledged: Revision,
    pub(super) broken: Option<Broken>,
    pub(super) trace: Trace,
    pub(super) elections: usize,
    pub(super) operations: usize,
    pub(super) faults: u64,
}

impl SharedWorld {
    pub(super) fn new(plan: &RunPlan, bug: Option<FollowBug>, keep: bool) -> Self {
        let mut random = Stream::Follow.of(plan.seed);
        let seed = seeded(Store::default().view(), SOURCE_ID, LogIndex(1)).expect("it has no users");
        let mut committed = Store::default();
        seed.state_records().for_each(|record| committed.load(record));
        let mut trace = Trace::default();
        if keep {
            trace.keep();
        }
        Self(Arc::new(Mutex::new(World {
            now: Duration::ZERO,
            wake_at: Duration::MAX,
            spawned: Vec::new(),
            bug,
            failures: random.pick(&[0, 10, 50, 150]),
            may_damage: random.chance(150),
            random,
            is_damaged: false,
            source: Store::default(),
            source_index: LogIndex(0),
            fences: BTreeSet::new(),
            log: Vec::new(),
            committed,
            members: vec![(Duration::ZERO, seed); plan.nodes],
            acknowledged: Revision(0),
            broken: None,
            trace,
            elections: 0,
            operations: 0,
            faults: 0,
        })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.lock().now
    }

    pub(super) fn millis(&self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.lock().random.between(least, most))
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.lock().spawned.push(Box::pin(task));
    }

    pub(super) async fn sleep(&self, time: Duration) {
        let end = self.now() + time;
        poll_fn(|_| {
            let mut world = self.lock();
            if world.now >= end {
                return Poll::Ready(());
            }
            world.wake_at = world.wake_at.min(end);
            Poll::Pending
        })
        .await;
    }

    /// Has `effect` happen across a network.
    pub(super) async fn call<T: Send>(
        &self,
        effect: impl FnOnce(&mut World) -> Result<T, FollowError> + Send + 'static,
    ) -> Result<T, FollowError> {
        self.sleep(self.millis(1, 10)).await;
        if self.lock().fails() {
            let delay = self.lock().random.pick(&[None, Some(0), Some(300), Some(3_000)]);
            if let Some(most) = delay {
                let shared = self.clone();
                self.spawn(async move {
                    shared.sleep(shared.millis(0, most)).await;
                    let _ = effect(&mut shared.lock());
                });
            }
            return Err(FollowError::Lost("a fault".into()));
        }
        let result = effect(&mut self.lock());
        self.sleep(self.millis(1, 10)).await;
        result
    }
}

impl World {
    pub(super) fn check(&mut self, holds: bool, rule: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            self.broken.get_or_insert_with(|| Broken { rule, what: what() });
        }
    }

    pub(super) fn note(&mut self, what: impl FnOnce() -> String) {
        self.trace.note(Instant(0).after(self.now), [97, self.source.hash(), self.committed.hash()], || {
            Happening::Fault { what: what() }
        });
    }

    pub(super) fn fails(&mut self) -> bool {
        let fails = self.random.chance(self.failures);
        self.faults += u64::from(fails);
        fails
    }

    pub(super) fn link(&self) -> SourceLink {
        self.committed.access().follow().link.clone().expect("it was seeded")
    }

    pub(super) fn is_promoted(&self) -> bool {
        self.committed.access().follow().following().is_none()
    }

    pub(super) fn view_of(&self, member: usize) -> &View {
        let (lags_until, view) = &self.members[member];
        if self.now < *lags_until { view } else { &self.committed }
    }

    /// Returns the revision after a write to the source, whether or not its state has allowed it.
    pub(super) fn write_source(&mut self, work: Work) -> Result<Revision, FollowError> {
        if !self.fences.is_empty() {
            return Err(FollowError::Fenced);
        }
        self.check(!self.is_promoted(), "one primary", || {
            "the source takes a write after the promotion".into()
        });
        self.note(|| format!("source: {work:?}"));
        self.source_index = self.source_index.next();
        let _ = self.source.execute(
            FOLLOW_LEVEL,
            self.source_index,
            LogTime(0),
            of_member(work),
            &mut Vec::new(),
        );
        Ok(self.source.revision())
    }

    pub(super) fn command(&mut self, change: FollowChange) -> Result<(), FollowError> {
        self.commit(Work::Access(AccessChange::Follow(change.into())))
            .map(drop)
            .map_err(|_| FollowError::Superseded)
    }

    pub(super) fn commit(&mut self, work: Work) -> SubmitResult {
        self.note(|| format!("follower: {work:?}"));
        let entry = of_member(work).encode();
        let submission = Submission::decode(&entry).expect("it was just encoded");
        self.log.push(entry);
        let was_promoted = self.is_promoted();
        let result = self.committed.execute(
            FOLLOW_LEVEL,
            LogIndex(1 + self.log.len() as u64),
            LogTime(0),
            submission,
            &mut Vec::new(),
        );
        if self.is_promoted() && !was_promoted {
            self.check_promotion();
        }
        result
    }

    fn check_promotion(&mut self) {
        let both = [self.source.view(), self.committed.view()];
        let [theirs, ours] =
            both.each_ref().map(|view| (view.revision(), view.range(&RangeRequest::new(Keys::prefix(b"")))));
        self.check(ours == theirs, "a promotion loses no write", || {
            format!("{ours:?} instead of {theirs:?}")
        });
        let [theirs, ours] = both.each_ref().map(|view| {
            view.leases()
                .map(|lease| (lease.record().id, lease.record().remaining_seconds, lease.key_count()))
                .collect::<Vec<_>>()
        });
        self.check(ours == theirs, "a promotion keeps all leases", || {
            format!("{ours:?} instead of {theirs:?}")
        });
        self.check(
            both[0].access().roles() == both[1].access().roles(),
            "a promotion keeps all roles",
            String::new,
        );
    }

    /// Does something to either cluster, or nothing.
    pub(super) fn strike(&mut self) {
        let is_fencing = self.link().phase == FollowPhase::Fencing;
        match self.random.below(40) {
            0..=3 => drop(self.command(FollowChange::Forward)),
            4 | 5 => drop(self.command(FollowChange::Promote)),
            6 => drop(self.command(FollowChange::Shadow)),
            7 | 8 => {
                let is_early = self.may_damage && self.source.revision() > self.committed.revision().next();
                self.is_damaged |= is_early;
                let revision = if is_early { self.source.revision() } else { self.committed.revision() };
                let _ = self.write_source(Work::Command(Action::Compact(revision).into()));
            }
            9 => drop(self.write_source(Work::Access(AccessChange::AddRole(self.source_index.to_string())))),
            10..=14 => {
                let member = self.random.index(self.members.len());
                self.members[member] = (
                    self.now + Duration::from_millis(self.random.below(1_500)),
                    self.view_of(member).clone(),
                );
                self.faults += 1;
            }
            15..=26 if is_fencing => drop(self.command(FollowChange::Abort)),
            _ => {}
        }
    }
}

fn of_member(work: Work) -> Submission {
    Submission { principal: Some(Principal::Member), shown: Vec::new(), work }
}
