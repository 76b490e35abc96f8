//! Accounts for everything that a client can hold on this member.
//!
//! [`table`] lists the resources. Each has a [`Budget`], from which a [`Holder`] takes a [`Share`], and [`pools`] decides who
//! gets how much. Whatever belongs to a connection and not to one request goes through its [`ConnectionAccount`].

mod account;
mod budget;
mod census;
mod connections;
mod holder;
mod pools;
mod table;
#[cfg(test)]
mod tests;
mod total;

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use account::StrangerAccounts;
pub(crate) use account::{ConnectionAccount, StreamCharge};
use budget::Usage;
pub use budget::{Budget, Share};
pub(crate) use connections::{PortConnections, PortSlot};
pub(crate) use holder::Holder;
use kuberaft_platform::metrics::Metrics;
use parking_lot::Mutex;
pub use table::limits_table;
pub(crate) use table::{Resource, STREAM_MEMORY_BYTES};
use total::Total;

use crate::settings::ServiceSettings;

/// The budgets of one member.
pub(crate) struct Ledger {
    /// In the order of [`Resource::ALL`].
    budgets: Vec<Budget>,
    total: Arc<Total>,
    strangers: StrangerAccounts,
    ports: Mutex<Vec<Weak<PortConnections>>>,
    numbers: AtomicU64,
    stream_memory_bytes: AtomicUsize,
}

impl Ledger {
    pub(crate) fn new(settings: &ServiceSettings, metrics: &Metrics) -> Self {
        let total = Arc::new(Total::default());
        total.resize(settings, STREAM_MEMORY_BYTES);
        let budget = |resource: Resource| {
            let metered = (resource == Resource::RequestBodies).then_some(metrics);
            Budget::within(
                Arc::clone(&total),
                resource,
                resource.bound(settings, STREAM_MEMORY_BYTES),
                metered,
            )
        };
        Self {
            budgets: Resource::ALL.map(budget).into(),
            total,
            strangers: StrangerAccounts::default(),
            ports: Mutex::default(),
            // 0 is for a program that embeds the service.
            numbers: AtomicU64::new(1),
            stream_memory_bytes: AtomicUsize::new(0),
        }
    }

    pub(crate) fn of(&self, resource: Resource) -> &Budget {
        &self.budgets[resource as usize]
    }

    /// What all clients are charged for.
    #[cfg(test)]
    pub(crate) fn total_bytes(&self) -> usize {
        self.total.used()
    }

    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Sizes the budgets that follow `--stream-memory`. The setting comes with each port, and all ports share the largest.
    pub(crate) fn set_stream_memory(&self, settings: &ServiceSettings, bytes: usize) {
        let bytes = self.stream_memory_bytes.fetch_max(bytes, Ordering::Relaxed).max(bytes);
        self.total.resize(settings, bytes);
        for resource in [Resource::Streams, Resource::StreamMessages] {
            self.of(resource).change_bound(|_| resource.bound(settings, bytes));
        }
    }

    /// Renders the usage in Prometheus' text format. It names no holder, because anyone may read metrics.
    pub(crate) fn render_metrics(&self) -> String {
        let usage: Vec<Usage> = self.budgets.iter().map(Budget::usage).collect();
        let mut text = String::new();
        let mut family = |name: &str, kind: &str, help: &str, value: fn(&Usage) -> usize| {
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
            for (resource, usage) in Resource::ALL.iter().zip(&usage) {
                let _ = writeln!(text, "{name}{{resource=\"{}\"}} {}", resource.row().name, value(usage));
            }
        };
        family("kuberaft_limit_used", "gauge", "Amount that clients hold.", |usage| usage.used);
        family("kuberaft_limit_max", "gauge", "Amount that one client can get.", |usage| usage.bound);
        family("kuberaft_limit_capacity", "gauge", "The limit and its reserves.", |usage| usage.capacity);
        family("kuberaft_limit_refusals_total", "counter", "Refusals at the limit.", |usage| usage.refusals);
        for (name, help, bytes) in [
            ("kuberaft_limit_memory_bytes", "Memory that clients hold in total.", self.total.used()),
            ("kuberaft_limit_memory_max_bytes", "Above this total, the limits shrink.", self.total.limit()),
        ] {
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {bytes}");
        }
        text
    }
}
