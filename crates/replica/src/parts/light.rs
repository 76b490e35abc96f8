//! Which batches apply can take on a thread that must not wait.

use kuberaft_core::kv::{Action, Command, Keys, Op, Txn, Work, command_bytes, decode_outline};
use kuberaft_raft::{ApplyInput, Committed, Payload};
use kuberaft_types::LogTime;

/// More entries than this come from a busy cluster, where a thread of its own lets apply run beside the core.
const ENTRIES_MAX: usize = 2;
/// Of one entry, expanded. Most objects of Kubernetes are smaller.
const ENTRY_BYTES_MAX: usize = 16 << 10;
/// Compares and operations of a transaction, or leases of a renewal.
const PARTS_MAX: usize = 8;
/// What a light batch adds to the state, with the metadata of its rows.
pub(super) const GROWTH_BYTES_MAX: u64 = (2 * ENTRIES_MAX * ENTRY_BYTES_MAX) as u64;

/// Returns the time of a batch's last entry, if the batch takes only microseconds and needs no disk on a state that is at rest.
pub(super) fn light_batch_time(inputs: &[ApplyInput]) -> Option<LogTime> {
    let ([ApplyInput::Entries(entries)] | [ApplyInput::Entries(entries), ApplyInput::Reads { .. }]) = inputs
    else {
        return None;
    };
    let is_light = entries.len() <= ENTRIES_MAX && entries.iter().all(is_light_entry);
    entries.last().filter(|_| is_light).map(|last| last.entry.time)
}

fn is_light_entry(committed: &Committed) -> bool {
    let Payload::Command(data) = &committed.entry.payload else { return false };
    command_bytes(data) <= ENTRY_BYTES_MAX
        && decode_outline(data).is_ok_and(|submission| match &submission.work {
            Work::Command(Command {
                action: Action::Txn(txn) | Action::TxnWithLease { txn, .. }, ..
            }) => is_light_txn(txn),
            Work::Command(Command { action: Action::Renew(leases), .. }) => leases.len() <= PARTS_MAX,
            _ => false,
        })
}

fn is_light_txn(txn: &Txn) -> bool {
    let is_one = |keys: &Keys| matches!(keys, Keys::One(_));
    txn.compares.len() + txn.success.len() + txn.failure.len() <= PARTS_MAX
        && !txn.reads_values(&|_| true)
        && txn.compares.iter().all(|compare| is_one(&compare.keys))
        && txn.success.iter().chain(&txn.failure).all(|op| match op {
            Op::Put { .. } => true,
            Op::Delete(keys) => is_one(keys),
            Op::Range(request) => is_one(&request.keys),
            Op::Txn(_) => false,
        })
}

#[cfg(test)]
mod tests {
    use kuberaft_core::kv::Condition;

    use super::*;

    #[test]
    fn a_transaction_that_may_scan_or_read_a_value_is_not_light() {
        assert!(is_light_txn(&Txn::put("k".into(), "v".into(), Condition::Absent)));
        for op in [Op::Delete(Keys::prefix(b"k")), Op::Put { key: "k".into(), value: None, lease: None }] {
            assert!(!is_light_txn(&Txn { failure: [op].into_iter().collect(), ..Txn::default() }));
        }
    }
}
