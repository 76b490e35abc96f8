//! Remembers which endpoints have stopped responding, so that each is named once and not with every request.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

/// Is called with an endpoint, as `host:port`, and the time for which it has not responded.
pub type SilenceReporter = fn(&str, Duration);

/// The endpoints that did not respond when they were last asked. A client shares them with those that are made from it.
#[derive(Debug)]
pub(crate) struct SilentEndpoints {
    addresses: Mutex<BTreeSet<String>>,
    report: SilenceReporter,
}

impl Default for SilentEndpoints {
    fn default() -> Self {
        Self::reported_to(|endpoint, waited| tracing::warn!(endpoint, ?waited, "a node does not respond"))
    }
}

impl SilentEndpoints {
    pub(crate) fn reported_to(report: SilenceReporter) -> Self {
        Self { addresses: Mutex::default(), report }
    }

    /// Reports the endpoint, unless it was silent the last time too.
    pub(crate) fn insert(&self, address: &str, waited: Duration) {
        let is_new = self.addresses().insert(address.to_owned());
        if is_new {
            (self.report)(address, waited);
        }
    }

    pub(crate) fn remove(&self, address: &str) {
        self.addresses().remove(address);
    }

    pub(crate) fn contains(&self, address: &str) -> bool {
        self.addresses().contains(address)
    }

    fn addresses(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.addresses.lock()
    }
}
