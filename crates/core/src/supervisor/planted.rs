//! The supervisor's planted bugs. Each one overrules a sound decision, to show that the simulator notices. Without the cargo feature
//! `planted-bugs`, none is ever planted.

use std::sync::Arc;

use kuberaft_plant::{Plant, Planted};
use kuberaft_types::LogIndex;

use super::{Action, Ending, Errand, RepairGuard, Sacrifice, SnapshotGate, Step, SupervisorParts};
use crate::bulletin::Finalization;

impl Sacrifice<'_> {
    /// Returns whether the cluster can spare it, or a planted bug believes so.
    pub(crate) fn is_allowed(self, planted: Planted) -> bool {
        let bug = match self {
            Self::Clients { other: Some(_), .. } => Some(Plant::RelyOnUnfit),
            Self::Leadership { successor_ms: None, .. } => Some(Plant::IdleSuccessor),
            Self::Copy { .. } => Some(Plant::DiscardUnverified),
            Self::Identity { .. } => Some(Plant::CopyReplacesAtOnce),
            Self::Log { .. } => Some(Plant::DropLogForLeader),
            Self::Entries { .. } => Some(Plant::DropForLowDisk),
            _ => None,
        };
        self.can_be_spared() || bug.is_some_and(|bug| planted.is(bug))
    }
}

impl SupervisorParts {
    /// Changes the actions of a finished step as the planted bug would have them.
    pub(super) fn overrule(&self, step: &mut Step<'_>) {
        let (planted, replica, storage) = (step.planted, step.replica, step.storage);
        let is = |bug: Plant| planted.is(bug);
        for action in &mut step.actions {
            match action {
                Action::Advise(advice) if is(Plant::DeletesWaitBehindPuts) => advice.is_needed = false,
                Action::Advise(advice) if is(Plant::StatelessKeepsLog) => {
                    advice.drop_log_through = LogIndex(0);
                }
                Action::Ration(ration) if is(Plant::UncountedSnapshots) => {
                    ration.gate = SnapshotGate::Open;
                }
                Action::Publish(state) if is(Plant::StatelessHoldsClients) && state.is_stateless => {
                    Arc::make_mut(state).remedies.turns_clients_away = false;
                }
                _ => {}
            }
        }
        if is(Plant::RelyOnOldState) && !self.peers.with_state().is_empty() && self.repair.is_stateless() {
            step.actions.retain(|action| !matches!(action, Action::Errand(Errand::Reread(_))));
        }
        if is(Plant::ExitOnStateError)
            && let Some(fault) = storage.failed_state.as_ref().or(storage.intake.failure.as_ref())
        {
            step.actions.push(Action::End(Ending::DiskFailed(fault.clone())));
        }
        if is(Plant::ExitWithoutState)
            && let Some(hold) = self.repair.final_hold(step)
        {
            step.actions.push(Action::End(Ending::Unrepairable(hold, RepairGuard::TooFewVoters)));
        }
        if is(Plant::FinalizeEarly)
            && replica.leads()
            && matches!(self.state.facts.finalization, Finalization::After(_))
        {
            step.start(Errand::RaiseLevel { level: self.level, expected: replica.configuration_index });
        }
    }
}
