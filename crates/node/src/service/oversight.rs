//! What the supervisor has concluded about this member, and what the rest of the process has noticed. Requests only read it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kuberaft_core::health::{Ailment, Condition, FindingCode};
use kuberaft_core::supervisor::{Currency, MemberState, News};
use kuberaft_platform::tls::Port;
use kuberaft_runtime::driver;
use kuberaft_runtime::supervision::ThreadMonitor;
use kuberaft_types::NodeId;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::{mpsc, watch};

use super::{ErrorCode, RequestError};

/// The part of a service that knows how its member is.
#[derive(Default)]
pub struct Oversight {
    /// Receivers are only woken when `turns_clients_away` changes, because each open stream has one.
    state: watch::Sender<Arc<MemberState>>,
    /// Changes when the process is told to stop.
    stop_notice: watch::Sender<()>,
    /// A copy from `state`, for the path of every request.
    turns_clients_away: AtomicBool,
    /// Whether the state may be read without a leader. It never becomes false again.
    is_complete: AtomicBool,
    pub(super) had_leader: AtomicBool,
    /// Zero for never.
    pub(super) backup_unix_ms: AtomicU64,
    pub(super) machine: OnceLock<Option<u32>>,
    notices: RwLock<ProcessNotices>,
    supervisor: OnceLock<mpsc::Sender<News>>,
}

/// The texts are only shown.
#[derive(Default)]
pub(super) struct ProcessNotices {
    pub(super) node_id: Option<NodeId>,
    pub(super) threads: Vec<ThreadMonitor>,
    pub(super) certificates: Vec<Arc<Port>>,
    pub(super) flags: BTreeSet<FindingCode>,
    pub(super) of_release: Vec<Condition>,
    /// The quota and the memory quota that this member would set as the leader.
    pub(super) own_quotas: Option<[u64; 2]>,
    pub(super) waiting: Option<String>,
    pub(super) advice: Option<String>,
    /// Why this node must not serve, whether it finds a leader or not.
    pub(super) astray: Option<String>,
    /// Why it finds no leader.
    pub(super) lost: Option<String>,
    pub(super) mentioned: Option<String>,
}

impl Oversight {
    pub(super) fn notices(&self) -> RwLockReadGuard<'_, ProcessNotices> {
        self.notices.read()
    }

    pub(super) fn notices_mut(&self) -> RwLockWriteGuard<'_, ProcessNotices> {
        self.notices.write()
    }

    /// Connects the supervisor, and returns the state that it will publish.
    pub fn connect(&self, supervisor: mpsc::Sender<News>) -> watch::Receiver<Arc<MemberState>> {
        let _ = self.supervisor.set(supervisor);
        self.state.subscribe()
    }

    /// Passes news on to the supervisor, if there is one.
    pub fn tell(&self, news: News) {
        if matches!(news, News::Stopping) {
            self.stop_notice.send_replace(());
        }
        let _ = self.supervisor.get().map(|supervisor| supervisor.try_send(news));
    }

    /// Puts the supervisor's conclusions into effect.
    pub fn publish(&self, state: Arc<MemberState>) {
        if state.confirmed.is_some() {
            self.complete();
        }
        let turns_away = state.remedies.turns_clients_away;
        self.state.send_if_modified(|latest| {
            *latest = state;
            self.turns_clients_away.swap(turns_away, Ordering::Relaxed) != turns_away
        });
    }

    /// Returns a receiver that changes when this member begins to stop. A load balancer may cut its streams from then on.
    pub(crate) fn stop_notice(&self) -> watch::Receiver<()> {
        self.stop_notice.subscribe()
    }

    /// Returns the latest conclusions.
    pub fn state(&self) -> Arc<MemberState> {
        Arc::clone(&self.state.borrow())
    }

    /// Raises or clears a condition that only another task can notice. Returns whether that is a change.
    pub fn flag(&self, code: FindingCode, is_so: bool) -> bool {
        let flags = &mut self.notices_mut().flags;
        if is_so { flags.insert(code) } else { flags.remove(&code) }
    }

    /// Replaces what the Kubernetes controller has found to need a person.
    pub fn set_release_conditions(&self, conditions: Vec<Condition>) {
        self.notices_mut().of_release = conditions;
    }

    /// Warns from now on while the data exceeds one of this member's own quotas.
    pub fn watch_quotas(&self, total_bytes: u64, memory_bytes: u64) {
        self.notices_mut().own_quotas = Some([total_bytes, memory_bytes]);
    }

    /// Warns from now on before the certificate of `port` expires.
    pub fn watch_certificate(&self, port: Arc<Port>) {
        let known = &mut self.notices_mut().certificates;
        if !known.iter().any(|other| Arc::ptr_eq(other, &port)) {
            known.push(port);
        }
    }

    /// Records that the node has found a leader since it started.
    pub(super) fn establish(&self) {
        self.had_leader.store(true, Ordering::Relaxed);
    }

    pub(super) fn complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    /// Returns how long ago the latest probe began that has completed.
    pub(crate) fn staleness(&self) -> Option<Duration> {
        self.state.borrow().confirmed.map(|began| driver::now().since(began))
    }

    pub(super) fn currency(&self) -> Currency {
        if self.is_complete() {
            self.staleness().map_or(Currency::Unconfirmed, Currency::AsOf)
        } else {
            Currency::Incomplete
        }
    }

    /// Fails if this member cannot serve and others can.
    pub(crate) fn check_fit(&self) -> Result<(), RequestError> {
        if !self.turns_clients_away.load(Ordering::Relaxed) {
            return Ok(());
        }
        let why = self.state().remedies.unfit.unwrap_or(Ailment::Stuck).as_reason();
        Err(RequestError::new(ErrorCode::Unfit, format!("{why}; use another member")))
    }

    /// As [`Oversight::check_fit`], before any part of a write is done.
    pub(crate) fn check_fit_to_write(&self) -> Result<(), RequestError> {
        self.check_fit().map_err(|error| RequestError { code: ErrorCode::WriteTurnedAway, ..error })
    }

    /// As [`Oversight::unfit`], for a request of which nothing is done yet. So even a write may be repeated elsewhere.
    pub(crate) async fn turned_away(&self) -> RequestError {
        RequestError { code: ErrorCode::WriteTurnedAway, ..self.unfit().await }
    }

    /// Completes with the error of [`Oversight::check_fit`], once there is one.
    pub(crate) async fn unfit(&self) -> RequestError {
        let mut states = self.state.subscribe();
        loop {
            if let Err(error) = self.check_fit() {
                return error;
            }
            // The sender lives as long as this does.
            let _ = states.changed().await;
        }
    }
}
