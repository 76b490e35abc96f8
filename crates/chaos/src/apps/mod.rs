//! Small applications that use the production client as the manual says, and check what `docs/guarantees.md` promises them.
//!
//! `kuberaft chaos` runs them against real members, and the tests of this module run them on virtual time.

mod access;
mod leases;
mod locks;
mod oracle;
mod retries;
#[cfg(test)]
mod tests;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::store::{Error, Session, Store};
use kuberaft_types::internal::Random;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(crate) use self::access::real_clients;
use self::access::{AppClient, NewClient};
pub use self::oracle::GuaranteeReport;
use self::oracle::{Guarantee, Oracle};

/// The shortest that the manual recommends.
const TTL: Duration = Duration::from_secs(10);

/// The applications while they run. Dropping this ends them.
pub(crate) struct Apps {
    oracle: Arc<Oracle>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
    prefix: String,
    store: Store,
}

/// What one application has.
struct App {
    number: usize,
    client: AppClient,
    oracle: Arc<Oracle>,
    prefix: String,
    random: Random,
    /// The mean time between two steps.
    pace: Duration,
    stop: watch::Receiver<bool>,
}

impl Apps {
    /// Starts them on the keys below `prefix`, each with a client of its own.
    pub(crate) fn start(new_client: &NewClient<'_>, prefix: &str, seed: u64, pace: Duration) -> Self {
        let (oracle, stop, mut tasks) = (Arc::<Oracle>::default(), watch::Sender::new(false), JoinSet::new());
        let mut number = 0;
        let mut app = || {
            number += 1;
            let (client, random) = (new_client(number), Random::new(seed, number as u64));
            let (oracle, prefix) = (Arc::clone(&oracle), prefix.to_owned());
            App { number, client, oracle, prefix, random, pace, stop: stop.subscribe() }
        };
        let (holders, writes) = (Arc::default(), Arc::default());
        tasks.spawn(watches::write(app(), Arc::clone(&writes)));
        tasks.spawn(watches::cache(app(), Arc::clone(&writes)));
        tasks.spawn(watches::read_impatiently(app(), Arc::clone(&writes)));
        tasks.spawn(leases::abandon(app()));
        for _ in 0..2 {
            tasks.spawn(locks::contend(app(), Arc::clone(&holders)));
            tasks.spawn(locks::contend_as_etcd(app(), Arc::clone(&holders)));
            tasks.spawn(leases::register(app(), new_client(0).store));
            tasks.spawn(watches::watch(app(), Arc::clone(&writes)));
            tasks.spawn(retries::swap(app()));
        }
        Self { oracle, stop, tasks, prefix: prefix.to_owned(), store: new_client(0).store }
    }

    pub(crate) fn reports(&self) -> Vec<GuaranteeReport> {
        self.oracle.reports()
    }

    /// Makes the checks that need a healthy cluster.
    pub(crate) async fn finish(&mut self) {
        // A short run may be over before each application has had a turn.
        let _ = timeout(oracle::FINAL_PATIENCE, self.oracle.all_checked()).await;
        self.stop.send_replace(true);
        std::mem::take(&mut self.tasks).join_all().await;
        self.oracle.require_checks();
    }

    /// Ends the applications that still run, and deletes their keys if the cluster serves.
    pub(crate) async fn clean_up(&mut self) {
        self.tasks.shutdown().await;
        let _ = self.store.delete_prefix(&self.prefix).await;
    }
}

impl App {
    fn key(&self, name: impl std::fmt::Display) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Pauses. Returns false if the run is over.
    async fn step(&mut self) -> bool {
        let pause = self.random.up_to_twice(self.pace);
        self.unless_stopped(sleep(pause)).await.is_some()
    }

    async fn unless_stopped<F: Future>(&self, work: F) -> Option<F::Output> {
        let mut stop = self.stop.clone();
        tokio::select! {
            biased;
            _ = stop.wait_for(|is_over| *is_over) => None,
            done = work => Some(done),
        }
    }

    /// Drops one call in four, after a time that is as likely to be a millisecond as a second.
    async fn maybe_cancelled<F: IntoFuture>(&mut self, call: F) -> Option<F::Output> {
        let patience = Duration::from_millis(1 << self.random.below(12));
        let patience =
            if self.random.chance(250) { self.random.up_to_twice(patience) } else { Duration::MAX };
        timeout(patience, call).await.ok()
    }

    /// Repeats a first contact until it succeeds, or the run is over.
    async fn retry<T, F: IntoFuture<Output = Result<T, Error>>>(
        &mut self,
        call: impl Fn() -> F,
    ) -> Option<T> {
        while self.step().await {
            if let Ok(done) = call().await {
                return Some(done);
            }
        }
        None
    }

    async fn session(&mut self) -> Option<Session> {
        let store = self.client.store.clone();
        self.retry(|| store.session(TTL)).await
    }
}
