//! Members that are upgraded and rolled back, and the rollback window of `docs/compatibility.md`.

use kuberaft_core::bulletin::TEST_LEVEL;
use kuberaft_core::consensus::FEATURE_LEVEL;

use super::MixedPhase;
use crate::invariants::CheckResult;
use crate::run::sick::demand;
use crate::supervision::FINALIZE_AFTER;

impl MixedPhase<'_> {
    pub(super) fn change_version(&mut self, node: usize, is_upgrade: bool) {
        let now = self.cluster.now();
        // An operator rolls back only while some of the window is left.
        let is_late = self.upgraded_at.is_some_and(|at| now.since(at) > FINALIZE_AFTER / 2);
        if is_late || self.cluster.setup().feature_level() != FEATURE_LEVEL {
            return;
        }
        self.take_down(node, Some(1));
        let upgraded = &mut self.cluster.supervision.upgraded;
        upgraded.remove(&node);
        upgraded.extend(is_upgrade.then_some(node));
        self.upgraded_at = (upgraded.len() == self.truth.len()).then_some(now);
    }

    pub(super) fn is_finalized(&self) -> bool {
        let mut known = self.nodes().filter_map(|node| self.cluster.status(node)?.configuration);
        known.any(|configuration| configuration.feature_level == TEST_LEVEL)
    }

    pub(super) fn check_window(&self) -> CheckResult {
        let age = self.upgraded_at.map(|at| self.cluster.now().since(at));
        // Clocks differ in pace.
        demand(age > Some(FINALIZE_AFTER * 9 / 10) || !self.is_finalized(), "the way back stays open", || {
            format!("the upgrade is finalized, and all members have had it for {age:?}")
        })
    }
}
