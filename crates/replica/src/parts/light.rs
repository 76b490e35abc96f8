//! Which batches apply can take on a thread that must not wait.

use kuberaft_core::kv::{Action, Command, Keys, Op, Txn, View, Work, command_bytes, decode_outline};
use kuberaft_raft::{ApplyInput, Committed, Payload};
use kuberaft_types::LogTime;

/// More entries than this come from a busy cluster, where a thread of its own lets apply run beside the core.
const ENTRIES_MAX: usize = 2;
/// Of one entry, expanded. Most objects of Kubernetes are smaller.
const ENTRY_BYTES_MAX: usize = 16 << 10;
/// Compares and operations of a transaction, leases of a renewal, or keys of a revoked lease.
const PARTS_MAX: usize = 8;
/// What a light batch adds to the state, with the metadata of its rows.
pub(super) const GROWTH_BYTES_MAX: u64 = (2 * ENTRIES_MAX * ENTRY_BYTES_MAX) as u64;

/// Returns the time of a batch's last entry, if the batch takes only microseconds and needs no disk on a state that is at rest.
pub(super) fn light_batch_time(inputs: &[ApplyInput], state: &View) -> Option<LogTime> {
    let ([ApplyInput::Entries(entries)] | [ApplyInput::Entries(entries), ApplyInput::Reads { .. }]) = inputs
    else {
        return None;
    };
    let is_light = entries.len() <= ENTRIES_MAX && entries.iter().all(|entry| is_light_entry(entry, state));
    entries.last().filter(|_| is_light).map(|last| last.entry.time)
}

fn is_light_entry(committed: &Committed, state: &View) -> bool {
    let Payload::Command(data) = &committed.entry.payload else { return false };
    command_bytes(data) <= ENTRY_BYTES_MAX
        && decode_outline(data).is_ok_and(|submission| match &submission.work {
            Work::Command(Command {
                action: Action::Txn(txn) | Action::TxnWithLease { txn, .. }, ..
            }) => is_light_txn(txn, state),
            Work::Command(Command { action: Action::Renew(leases), .. }) => leases.len() <= PARTS_MAX,
            Work::Command(Command { action: Action::Grant { .. }, .. }) => true,
            Work::Command(Command { action: Action::Revoke(lease), .. }) => {
                state.lease(*lease).is_none_or(|lease| lease.key_count() <= PARTS_MAX)
            }
            _ => false,
        })
}

fn is_light_txn(txn: &Txn, state: &View) -> bool {
    txn.compares.len() + txn.success.len() + txn.failure.len() <= PARTS_MAX
        && !txn.reads_values(&|_| true)
        && txn.success.iter().chain(&txn.failure).all(|op| match op {
            Op::Put { .. } | Op::Range(_) => true,
            Op::Delete(keys) => matches!(keys, Keys::One(_)),
            Op::Txn(_) => false,
        })
        && state.is_light_txn(txn)
}

#[cfg(test)]
mod tests {
    use kuberaft_core::kv::{Condition, RangeRequest, Store};
    use kuberaft_types::LogIndex;

    use super::*;

    #[test]
    fn a_transaction_that_may_scan_much_or_read_a_value_is_not_light() {
        let mut store = Store::default();
        let on_failure = |op| Txn { failure: [op].into_iter().collect(), ..Txn::default() };
        let range = on_failure(Op::Range(Box::new(RangeRequest::new(Keys::prefix(b"k")))));
        assert!(is_light_txn(&Txn::put("k".into(), "v".into(), Condition::Absent), &store));
        for op in [Op::Delete(Keys::prefix(b"k")), Op::Put { key: "k".into(), value: None, lease: None }] {
            assert!(!is_light_txn(&on_failure(op), &store));
        }
        for keys in 1..=1_000 {
            let put = Txn::put(format!("k{keys}").into(), "v".into(), Condition::Always);
            store.execute_command(LogIndex(keys), LogTime(0), put.into(), &mut Vec::new()).unwrap();
            assert!(keys != 256 || is_light_txn(&range, &store), "the queue of a busy lock");
        }
        assert!(!is_light_txn(&range, &store));
    }
}
