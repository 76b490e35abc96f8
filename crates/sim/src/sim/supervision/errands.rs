//! The supervisor's errands and endings on a simulated node.

use std::time::Duration;

use kuberaft_core::internal::{Ending, Errand, News, Survey};

use crate::kv::internal::{stored_bytes, verify_values};
use crate::replica::turn::Request;
use crate::sim::clients::{self, Reply, Token};
use crate::sim::cluster::Cluster;
use crate::sim::disk::Crash;
use crate::sim::health::CANARY;
use crate::sim::snapshots::RESERVE_BYTES;
use crate::types::{Instant, RequestId};

const PROBE_TIMEOUT: Duration = Duration::from_mins(1);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that is out of reach is waited for so long.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// The client in the token of a probe. Its number is the epoch.
const PROBER: usize = usize::MAX;
/// What deleting a state frees, with its history and garbage.
const STATE_BYTES: u64 = 1 << 20;

impl Cluster {
    pub(super) fn run_errand(&mut self, node: usize, errand: Errand) {
        let mut done_at = Instant(self.now.0 + self.wake_time());
        let news = match errand {
            Errand::Probe => {
                let reply = Token { client: PROBER, number: self.supervision.epoch };
                self.process(node).requests.push_back(Request::Read { timeout: PROBE_TIMEOUT, reply });
                return self.wake(node);
            }
            Errand::Transfer(to) => {
                let (successor, term) =
                    (Self::index_of(to), self.status(node).map(|status| status.term).unwrap_or_default());
                self.tell(|| format!("n{} is sick, and hands over to n{}", node + 1, successor + 1));
                self.supervision.transfers.entry(term).or_insert(successor);
                if self.supervised(successor).is_some_and(|theirs| theirs.state.is_stateless) {
                    self.repairs.count("successor without state", 1);
                }
                let request =
                    Request::Transfer { to: Some(to), timeout: TRANSFER_TIMEOUT, reply: RequestId(0) };
                self.process(node).requests.push_back(request);
                return self.wake(node);
            }
            Errand::Announce(kind) => return self.tell(|| format!("n{} {}", node + 1, kind.deed())),
            Errand::RaiseLevel { .. } => unreachable!("no peer understands a higher level"),
            Errand::Survey => News::Surveyed(Survey {
                noticed: self.release_condition(node).into_iter().collect(),
                copy_bytes: Some(stored_bytes(&self.process(node).store())),
                ..Survey::default()
            }),
            Errand::Verify => {
                let view = self.process(node).store().view();
                self.repairs.count("verification", 1);
                self.repairs.verified_at = Some(self.now);
                done_at = done_at.after(Duration::from_millis(self.random.between(1, 500)));
                News::Verified(verify_values(&view, &|| false))
            }
            Errand::MeasureRoom => {
                let machine = &self.machines[node];
                let free_bytes = i64::try_from(machine.free_bytes)
                    .unwrap_or(i64::MAX)
                    .saturating_sub_unsigned(RESERVE_BYTES);
                News::RoomMeasured {
                    free_bytes,
                    state_bytes: if machine.state.is_discarded() { 0 } else { STATE_BYTES },
                }
            }
            Errand::Reread => News::Reread(self.machines[node].state.opens()),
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
            Errand::CheckPlace { rejoins, .. } => News::PlaceChecked {
                has_problem: self.setup.is_on_kubernetes && self.check_place(node, rejoins),
            },
            Errand::ReadLatch => News::LatchRead,
            Errand::Store { notes, record } => {
                self.supervision.notes.extend(notes.map(|notes| (node, *notes)));
                self.supervision.records.extend(record.map(|record| (node, record)));
                News::Stored(true)
            }
        };
        self.tell_supervisor(node, done_at, news);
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
                self.machines[node].state.discard();
                // Until it has the new state, its starts meet damage.
                self.machines[node].flipped = true;
                self.set_free_bytes(node, self.machines[node].free_bytes.saturating_add(STATE_BYTES));
                self.examine(node);
            }
            Ending::Reopen => {
                self.repairs.count("state read again", 1);
                self.end_process(node, Crash::Killed, "its state can be read again");
                self.start(node);
            }
            Ending::DiskFailed(_) | Ending::Unrepairable(..) => {
                self.repairs.count("exit", 1);
                self.halt(node, &format!("{ending:?}"));
            }
        }
    }

    /// Takes the outcome of a probe or a canary write; a read that succeeded has no `reply`. Returns false if `token` is a client's.
    pub(in crate::sim) fn end_probe(&mut self, node: usize, token: Token, reply: Option<&Reply>) -> bool {
        let (now, applied) = (self.now, self.process(node).applied());
        let is_probe = token == Token { client: PROBER, number: self.supervision.epoch };
        match (&mut self.process(node).supervised, reply) {
            (Some(supervised), None) if is_probe => supervised.read_at = now,
            (Some(supervised), Some(Reply::Ended(clients::Ending::Answered(_)))) if token == CANARY => {
                supervised.written_at = now;
            }
            _ => {}
        }
        if is_probe {
            self.tell_supervisor(node, now, News::Probed(reply.is_none().then_some(applied)));
        }
        token.client == PROBER || token == CANARY
    }
}
