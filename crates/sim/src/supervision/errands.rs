//! The supervisor's errands and endings on a simulated node.

use std::time::Duration;

use kuberaft_core::kv::verify_values;
use kuberaft_core::supervisor::{Ending, Errand, Halt, News, Survey};
use kuberaft_raft::Change;
use kuberaft_replica::parts::turn::Request;
use kuberaft_replica::storage::StorageError;
use kuberaft_types::{Instant, NodeId, RequestId};

use crate::clients;
use crate::clients::{Reply, Token};
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::health::{CANARY, DELETER};
use crate::state::Failing;

const PROBE_TIMEOUT: Duration = Duration::from_mins(1);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that is out of reach is waited for so long.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// The client in the token of a probe. Its number is the epoch.
const PROBER: usize = usize::MAX;

impl Cluster {
    pub(super) fn run_errand(&mut self, node: usize, errand: Errand) {
        let mut done_at = Instant(self.now.0 + self.wake_time());
        let news = match errand {
            Errand::Probe => {
                let reply = Token { client: PROBER, number: self.supervision.epoch };
                self.process(node).requests.push_back(Request::Read { timeout: PROBE_TIMEOUT, reply });
                return self.wake(node);
            }
            Errand::Transfer(to) => return self.transfer_for_health(node, to),
            Errand::Announce(kind) => return self.tell(|| format!("n{} {}", node + 1, kind.deed())),
            Errand::RaiseLevel { level, expected } => {
                let (change, expected) =
                    (Change { feature_level: Some(level), ..Change::default() }, Some(expected));
                let request = Request::ChangeMembers {
                    change,
                    expected,
                    timeout: TRANSFER_TIMEOUT,
                    reply: RequestId(0),
                };
                self.process(node).requests.push_back(request);
                self.wake(node);
                News::LevelRaised
            }
            Errand::Survey => News::Surveyed(Survey {
                noticed: self.release_condition(node).into_iter().collect(),
                copy_bytes: Some(self.process(node).store().snapshot_bytes_max()),
                ..Survey::default()
            }),
            Errand::Verify => {
                let view = self.process(node).store().view();
                self.repairs.count("verification", 1);
                self.repairs.verified_at = Some(self.now);
                done_at = done_at.after(Duration::from_millis(self.random.between(1, 500)));
                News::Verified(verify_values(&view, &|| false))
            }
            Errand::MeasureRoom => News::RoomMeasured(Some(self.machines[node].measure_room())),
            Errand::Reread(_) => News::Reread(self.machines[node].state.works()),
            Errand::Ask { name, .. } => {
                let other = (0..self.machines.len())
                    .find(|other| name == self.setup.name_of(*other) && self.reaches(node, *other));
                let answer = other.and_then(|other| {
                    Some(self.testimony(other, self.status(other)?, self.machines[node].id))
                });
                done_at = if answer.is_some() { done_at } else { done_at.after(ASK_TIMEOUT) };
                News::Answered { name, testimony: answer.map(Box::new) }
            }
            // There is one cluster. Outside Kubernetes, nobody is removed behind a supervisor's back.
            Errand::CheckPlace { known, rejoins } => News::PlaceChecked {
                has_problem: self.setup.is_on_kubernetes
                    && self.check_place(node, &known, rejoins) == Some(true),
            },
            Errand::ReadLatch => News::LatchRead,
            Errand::Store { .. } if self.machines[node].state.check(Failing::RecordWrites).is_err() => {
                News::Stored(false)
            }
            Errand::Store { notes, record } => {
                self.supervision.notes.extend(notes.map(|notes| (node, *notes)));
                self.supervision.records.extend(record.map(|record| (node, record)));
                News::Stored(true)
            }
        };
        self.tell_supervisor(node, done_at, news);
    }

    fn transfer_for_health(&mut self, node: usize, to: NodeId) {
        let (successor, term) = (Self::index_of(to), self.status(node).map_or_default(|status| status.term));
        self.tell(|| format!("n{} is sick, and hands over to n{}", node + 1, successor + 1));
        self.supervision.transfers.entry(term).or_insert(successor);
        if self.supervised(successor).is_some_and(|theirs| theirs.state.is_stateless) {
            self.repairs.count("successor without state", 1);
        }
        let request = Request::Transfer { to: Some(to), timeout: TRANSFER_TIMEOUT, reply: RequestId(0) };
        self.process(node).requests.push_back(request);
        self.wake(node);
    }

    /// A replica cannot go on. If it has a supervisor, that decides what follows.
    pub(crate) fn report_halt(&mut self, node: usize, halt: Halt, why: &str) {
        if self.is_running(node) && self.supervised(node).is_some() {
            self.tell(|| format!("n{} halts: {why}", node + 1));
            self.step_supervisor(node, vec![News::Halted(halt)]);
        } else if matches!(halt, Halt::Removed(_)) {
            self.on_removed(node);
        } else {
            self.halt(node, why);
        }
    }

    pub(crate) fn fail_checkpoints(&mut self, node: usize, error: &StorageError) {
        let fault = error.disk_fault().filter(|_| self.setup.failures.damages_files);
        match &mut self.process(node).supervised {
            Some(supervised) if fault.is_some() => supervised.failed_state = fault,
            _ => self.halt(node, &error.to_string()),
        }
    }

    pub(super) fn end_replica(&mut self, node: usize, ending: Ending) {
        match ending {
            Ending::Overtaken(verdict) => {
                self.refuse_disk(node, &format!("{verdict:?}"));
                self.end_process(node, Crash::Killed, "it was overtaken");
            }
            Ending::MakeRoom => {
                self.end_process(node, Crash::Killed, "it deletes its state to make room");
                self.check_copies(node);
                self.repairs.count("state deleted", 1);
                let freed_bytes = self.machines[node].measure_room().state_bytes;
                self.machines[node].state.discard();
                // Until it has the new state, its starts meet damage.
                self.machines[node].flipped = true;
                self.set_free_bytes(node, self.machines[node].free_bytes.saturating_add(freed_bytes));
                self.examine(node);
            }
            Ending::Reopen => {
                self.repairs.count("state read again", 1);
                let before = self.supervision.earlier.remove(&node).unwrap_or_default();
                self.end_process(node, Crash::Killed, "it tries its state anew");
                self.supervision.earlier.entry(node).or_default().reopenings = before.reopenings + 1;
                self.start(node);
            }
            Ending::Removed(_) => self.on_removed(node),
            // The next start meets the damage too.
            Ending::Exit | Ending::Examine => self.halt(node, "its replica has halted"),
            Ending::DiskFailed(_) | Ending::Unrepairable(..) => {
                self.repairs.count("exit", 1);
                self.repairs.exits.extend(matches!(ending, Ending::DiskFailed(_)).then_some(node));
                self.halt(node, &format!("{ending:?}"));
            }
        }
    }

    /// Takes the outcome of a probe or a canary write; a read that succeeded has no `reply`. Returns false if `token` is a client's.
    pub(crate) fn end_probe(&mut self, node: usize, token: Token, reply: Option<&Reply>) -> bool {
        let (now, applied) = (self.now, self.process(node).applied());
        let is_probe = token == Token { client: PROBER, number: self.supervision.epoch };
        match (&mut self.process(node).supervised, reply) {
            (Some(supervised), None) if is_probe => supervised.read_at = now,
            (Some(supervised), Some(Reply::Ended(clients::Ending::Answered(_)))) if token == CANARY => {
                supervised.written_at = now;
            }
            (Some(supervised), Some(Reply::Ended(clients::Ending::Answered(_)))) if token == DELETER => {
                supervised.deleted_at = now;
            }
            _ => {}
        }
        if is_probe {
            self.tell_supervisor(node, now, News::Probed(reply.is_none().then_some(applied)));
        }
        token.client == PROBER || token.client == CANARY.client
    }
}
