//! Machines that stay slow or stalled, the times of their stages, and the writes that measure gaps in service.

mod illness;

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_core::health::{Stage, StageOperations, StageSample};
use kuberaft_core::kv::{Command, Txn};
use kuberaft_plant::Planted;
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::{Condition, Instant};

pub(super) use self::illness::{Affliction, Illness};
use crate::clients::{ClientCall, Token};
use crate::cluster::Cluster;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The token of the writes that no client has asked for.
pub(super) const CANARY: Token = Token { client: usize::MAX - 1, number: 0 };
/// The same for deletes.
pub(super) const DELETER: Token = Token { number: 1, ..CANARY };

#[derive(Default)]
pub(super) struct ClusterHealth {
    afflictions: BTreeMap<usize, Affliction>,
}

/// Work whose end the simulator knows in advance.
struct PlannedWork {
    stage: Stage,
    began: Instant,
    /// When its latest piece was completed.
    reached: Instant,
    piece: Duration,
    end: Instant,
}

/// Feeds planned work into production's accounts as its time comes.
#[derive(Default)]
pub(super) struct StageClocks {
    operations: [StageOperations; Stage::COUNT],
    planned: Vec<PlannedWork>,
}

impl StageClocks {
    pub(super) fn take_samples(&mut self, now: Instant, planted: Planted) -> [StageSample; Stage::COUNT] {
        self.planned.retain_mut(|work| {
            let operations = &mut self.operations[work.stage as usize];
            loop {
                let next = work.reached.after(work.piece).min(work.end);
                if next > now {
                    return true;
                }
                operations.complete(std::mem::replace(&mut work.reached, next), next, 0);
                if next == work.end {
                    operations.end(work.began);
                    return false;
                }
            }
        });
        self.operations.each_mut().map(|operations| operations.take_sample(now, planted))
    }
}

impl Cluster {
    /// Notes an operation that begins now. The supervisor learns of its end only when that has come.
    pub(super) fn time_stage(&mut self, node: usize, stage: Stage, end: Instant) {
        self.time_pieces(node, stage, end.since(self.now), end);
    }

    /// The same for one that completes a `piece` of its work again and again.
    pub(super) fn time_pieces(&mut self, node: usize, stage: Stage, piece: Duration, end: Instant) {
        let began = self.now;
        if let Some(supervised) = &mut self.process(node).supervised {
            supervised.stages.operations[stage as usize].begin(began);
            supervised.stages.planned.push(PlannedWork { stage, began, reached: began, piece, end });
        }
    }

    /// Writes at a running node. Unlike a client, the canary neither waits for its previous write nor moves on.
    pub(super) fn write_canary(&mut self, node: usize) {
        self.write_unasked(
            node,
            Txn::put("k0".into(), format!("canary {}", self.now.0).into(), Condition::Always).into(),
        );
    }

    pub(super) fn delete_canary(&mut self, node: usize) {
        self.write_as(DELETER, node, Txn::delete("k0".into(), Condition::Always).into());
    }

    pub(super) fn write_unasked(&mut self, node: usize, command: Command) {
        self.write_as(CANARY, node, command);
    }

    fn write_as(&mut self, reply: Token, node: usize, command: Command) {
        let call = ClientCall::Write(command);
        self.invariants.asked(&call);
        if let Some(command) = self.entry_for(self.clients.automatic(), &call) {
            self.process(node).requests.push_back(Request::Write { command, timeout: WRITE_TIMEOUT, reply });
            self.wake(node);
        }
    }
}
