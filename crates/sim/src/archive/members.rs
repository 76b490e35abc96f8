//! Plays the recorded members back to an archiver.

use std::io;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use kuberaft_backup::{
    ArchiveSource, ArchiveStore, Backup, FailureCause, LogEnd, MemberPages, MemberRequest,
};
use kuberaft_core::consensus::FEATURE_LEVEL;
use kuberaft_replica::parts::archive::{ArchivePage, StateStamp};
use kuberaft_replica::parts::snapshot::Cut;
use kuberaft_replica::parts::snapshot::file::{About, Save};
use kuberaft_types::{Instant, LogIndex, NodeId};

use super::history::{FRAME_MICROS, MemberFrame};
use super::store::SimStore;
use super::world::{World, wall_at};

const LATENCY_MICROS: u64 = 5_000;
const PAGE_INTERVAL: Duration = Duration::from_millis(250);
/// A barrier waits for so many frames.
const BARRIER_FRAMES: usize = 10;

pub(super) struct SimMembers<'a> {
    pub(super) world: Rc<World>,
    pub(super) store: &'a SimStore,
}

/// A connection to one process of a member.
struct Connection {
    world: Rc<World>,
    member: usize,
    /// The history, and the member's process in it.
    process: (Instant, u64),
}

impl Connection {
    async fn open(world: &Rc<World>, member: usize) -> Self {
        world.latency(LATENCY_MICROS).await;
        let mut connection = Self { world: Rc::clone(world), member, process: Default::default() };
        connection.process = (world.history().begins, connection.frame().incarnation);
        connection
    }

    /// Returns the member's frames up to now, each with its time.
    fn frames(&self) -> impl DoubleEndedIterator<Item = (Instant, MemberFrame)> {
        let history = self.world.history();
        let frames = history.frames_until(self.world.now()).iter().enumerate();
        frames.map(|(at, members)| {
            (Instant(history.begins.0 + at as u64 * FRAME_MICROS), members[self.member % members.len()])
        })
    }

    fn frame(&self) -> MemberFrame {
        self.frames().next_back().expect("a history has a frame").1
    }

    /// Waits until the member has applied all that is committed now.
    async fn barrier(&self) -> Result<MemberFrame, FailureCause> {
        let committed = self.world.history().committed_by(self.world.now()).max(LogIndex(1));
        for _ in 0..BARRIER_FRAMES {
            let frame = self.frame();
            if !frame.serves || (self.world.history().begins, frame.incarnation) != self.process {
                break;
            }
            if frame.applied >= committed {
                return Ok(frame);
            }
            self.world.sleep(Duration::from_micros(FRAME_MICROS)).await;
        }
        Err(Arc::new(io::Error::other(format!("member {} does not serve", self.member))))
    }

    /// Returns the next page, and whether more entries are ready.
    async fn page(&self, from: LogIndex) -> Result<(ArchivePage, bool), FailureCause> {
        let frame = self.barrier().await?;
        let history = self.world.history();
        let first = if from <= frame.applied { from.max(frame.first) } else { from };
        let limit = self.world.random.borrow_mut().pick(&[1, 7, 100, 100]);
        let states =
            (first.0..=frame.applied.0).take(limit).filter_map(|index| history.state(LogIndex(index)));
        let entries: Vec<_> = states.map(|state| state.entry.clone()).collect();
        let next = LogIndex(first.0 + entries.len() as u64);
        let mut stamps = self.stamps(first);
        stamps.retain(|stamp| stamp.index < next);
        let page =
            ArchivePage { cluster_id: history.cluster_id, level: FEATURE_LEVEL, first, entries, stamps };
        self.world.latency(LATENCY_MICROS).await;
        Ok((page, next <= frame.applied))
    }

    /// Returns what this process remembers: the last state of each second in which it has applied something.
    fn stamps(&self, from: LogIndex) -> Vec<StateStamp> {
        let own = self
            .frames()
            .rev()
            .take_while(|(_, frame)| frame.incarnation == self.process.1 && frame.applied >= from);
        let mut own: Vec<_> = own.collect();
        own.reverse();
        own.dedup_by(|(_, later), (_, earlier)| later.applied <= earlier.applied);
        let seconds = own
            .chunk_by(|(one, _), (other, _)| one.0 / 1_000_000 == other.0 / 1_000_000)
            .filter_map(<[_]>::last);
        let stamp = |(at, frame): &(Instant, MemberFrame)| {
            let state = self.world.history().state(frame.applied)?;
            let unix_ms = wall_at(*at, frame.clock_days).unix_ms();
            Some(StateStamp {
                index: frame.applied,
                unix_ms,
                revision: state.cut.view.revision(),
                digest: state.digest,
            })
        };
        seconds.filter_map(stamp).collect()
    }
}

impl ArchiveSource for SimMembers<'_> {
    fn members(&self) -> usize {
        self.world.histories.iter().map(|history| history.frames[0].len()).max().unwrap_or(1)
    }

    fn end(&self, member: usize) -> MemberRequest<'_, LogEnd> {
        async move {
            let connection = Connection::open(&self.world, member).await;
            let clock =
                self.world.setup.logs_times.then(|| wall_at(self.world.now(), connection.frame().clock_days));
            let index = connection.barrier().await?.applied;
            let cluster_id = self.world.history().cluster_id;
            self.world.latency(LATENCY_MICROS).await;
            Ok(LogEnd { cluster_id, index, clock })
        }
        .boxed_local()
    }

    fn pages(&self, member: usize, from: LogIndex) -> MemberRequest<'_, MemberPages> {
        let next = |(connection, from, has_more): (Connection, LogIndex, bool)| async move {
            if !has_more {
                connection.world.sleep(PAGE_INTERVAL).await;
            }
            Some(match connection.page(from).await {
                Ok((page, has_more)) => {
                    let next = LogIndex(page.first.0 + page.entries.len() as u64);
                    (Ok(page), (connection, next, has_more))
                }
                Err(error) => (Err(error), (connection, from, false)),
            })
        };
        async move {
            Ok(stream::unfold((Connection::open(&self.world, member).await, from, true), next).boxed_local())
        }
        .boxed_local()
    }

    fn state_bytes(&self, _: usize) -> LocalBoxFuture<'_, Option<u64>> {
        async { None }.boxed_local()
    }

    fn save_base(&self, member: usize) -> MemberRequest<'_, About> {
        async move {
            let frame = Connection::open(&self.world, member).await.barrier().await?;
            let history = self.world.history();
            let cut = &history.state(frame.applied).expect("a barrier waits for an entry").cut;
            let cut = Cut { snapshot: cut.snapshot.clone(), view: cut.view.clone(), ..*cut };
            let now = self.world.now();
            let save = Save::new(
                cut,
                history.cluster_id,
                NodeId(member as u64 + 1),
                now.0,
                wall_at(now, frame.clock_days).unix_ms(),
            );
            let about = save.about().clone();
            let mut bytes = Vec::new();
            save.write(|piece| {
                bytes.extend_from_slice(&piece);
                ControlFlow::Continue(())
            });
            self.world.latency(500_000).await;
            self.store.put(Backup::name_of(&about), bytes.into()).await.map_err(|failure| failure.cause)?;
            if self.world.history().begins != history.begins {
                // It is of an abandoned history, which takes an audit to notice.
                self.world.store.borrow_mut().harms += 1;
            }
            Ok(about)
        }
        .boxed_local()
    }
}
