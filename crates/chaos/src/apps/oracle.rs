//! Collects what the applications have checked, and knows when a client has no excuse.

use std::time::Duration;

use kuberaft_types::internal::Backoff;
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

/// For what must happen once the faults are over.
pub(super) const FINAL_PATIENCE: Duration = Duration::from_mins(1);
/// The manual's "about 10 s" for leaving a member.
pub(super) const FAILOVER_MAX: Duration = Duration::from_secs(12);
/// One violation tends to cause more.
const VIOLATIONS_MAX: usize = 5;

/// A group of promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guarantee {
    /// One holder at a time, and a counter that only holders change.
    Locks,
    /// A key lives as long as its session, and no longer.
    Leases,
    /// Each change once and in order, or word of a disconnection.
    Watches,
    /// A call is applied once, with its own reads, and gets past a failed member.
    Retries,
}

/// What was found about one group of promises.
#[derive(Clone, Debug, Serialize)]
pub struct GuaranteeReport {
    /// Its name, in lower case.
    pub name: &'static str,
    /// What `checked` counts.
    #[serde(skip)]
    pub unit: &'static str,
    /// How often it was put to the test.
    pub checked: u64,
    /// The first few, for people.
    pub violations: Vec<String>,
}

/// What the owner of the faults vouches for. On real machines that is nothing, because any of them can be slow.
#[derive(Clone, Copy, Default)]
pub(super) struct Weather {
    /// Since then, at most one member at a time has failed, and nothing else.
    pub(super) mild_since: Option<Instant>,
    /// When the latest fault began.
    pub(super) struck_at: Option<Instant>,
}

pub(super) struct Oracle {
    reports: Mutex<[GuaranteeReport; 4]>,
    pub(super) weather: Mutex<Weather>,
    started: Instant,
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl Default for Oracle {
    fn default() -> Self {
        let names = [
            ("locks", "acquisitions"),
            ("leases", "reads of leased keys"),
            ("watches", "events"),
            ("retries", "transactions"),
        ];
        let reports =
            names.map(|(name, unit)| GuaranteeReport { name, unit, checked: 0, violations: Vec::new() });
        Self { reports: reports.into(), weather: Mutex::default(), started: Instant::now() }
    }
}

impl Oracle {
    pub(super) fn reports(&self) -> Vec<GuaranteeReport> {
        locked(&self.reports).to_vec()
    }

    pub(super) fn count(&self, guarantee: Guarantee) {
        locked(&self.reports)[guarantee as usize].checked += 1;
    }

    pub(super) fn require(&self, guarantee: Guarantee, holds: bool, otherwise: impl FnOnce() -> String) {
        let violations = &mut locked(&self.reports)[guarantee as usize].violations;
        if !holds && violations.len() < VIOLATIONS_MAX {
            violations.push(format!("after {:.1} s: {}", self.started.elapsed().as_secs_f64(), otherwise()));
        }
    }

    /// Requires that something becomes true, now that the cluster is healthy.
    pub(super) async fn eventually<F: Future<Output = bool>>(
        &self,
        guarantee: Guarantee,
        otherwise: &str,
        holds: impl Fn() -> F,
    ) {
        let polling = async {
            while !holds().await {
                sleep(Backoff::REQUEST.first()).await;
            }
        };
        self.require(guarantee, timeout(FINAL_PATIENCE, polling).await.is_ok(), || otherwise.to_owned());
    }

    pub(super) async fn all_checked(&self) {
        while self.reports().iter().any(|report| report.checked == 0) {
            sleep(Backoff::REQUEST.first()).await;
        }
    }

    /// A run must not look clean because nothing worked.
    pub(super) fn require_checks(&self) {
        for report in locked(&self.reports).iter_mut().filter(|report| report.checked == 0) {
            report.violations.push(format!("there were no {} to check", report.unit));
        }
    }

    pub(super) fn was_mild_for(&self, time: Duration) -> bool {
        locked(&self.weather).mild_since.is_some_and(|since| since.elapsed() >= time)
    }

    /// Whether a client has had the time to get away from the latest fault.
    pub(super) fn has_settled(&self) -> bool {
        self.was_mild_for(FAILOVER_MAX)
            && locked(&self.weather).struck_at.is_none_or(|at| at.elapsed() >= FAILOVER_MAX)
    }
}
