//! Transactions that read what they replace, so that a retry with other reads, or a second application, shows.

use kuberaft_client::store::{ErrorKind, TxnResponse, get, put};

use super::App;
use super::Guarantee::Retries;
use super::oracle::FAILOVER_MAX;

pub(super) async fn swap(mut app: App) {
    let (slot, mut tally) = (app.key("slot"), app.key(format!("tallies/{}", app.number)));
    // The version of the own key counts the transactions that were applied.
    let (mut least, mut most) = (0, 0);
    while app.step().await {
        let ops = [get(&slot), put(&slot, &tally), get(&slot), put(&tally, ""), get(&tally)];
        let result = app.maybe_cancelled(app.client.store.txn().then(ops)).await;
        match &result {
            Some(Ok(done)) => {
                (least, most) = (least + 1, most + 1);
                app.oracle.count(Retries);
                let Some(applied) = applied_count(done) else {
                    app.oracle.require(Retries, false, || {
                        format!("a transaction shows reads that are not its own: {done:?}")
                    });
                    continue;
                };
                let is_once = (least..=most).contains(&applied);
                app.oracle.require(Retries, is_once, || {
                    format!("{least} to {most} transactions were applied {applied} times")
                });
                least = applied;
            }
            Some(Err(error)) if error.kind() == ErrorKind::ReadsGone => (least, most) = (least + 1, most + 1),
            Some(Err(error)) => {
                most += u64::from(error.kind() == ErrorKind::OutcomeUnknown);
                let is_excused = !app.oracle.was_mild_for(FAILOVER_MAX);
                app.oracle.require(Retries, is_excused, || {
                    format!("one failed member cost a transaction: {error}")
                });
            }
            None => most += 1,
        }
        // Each call with an unknown outcome widens the bounds, so go on with a new key.
        if most > least && matches!(result, Some(Ok(_))) {
            (least, most) = (0, 0);
            let name = app.random.next_u64();
            tally = app.key(format!("tallies/{name}"));
        }
    }
}

/// Returns `None` unless the reads are those of just before and after the transaction's own writes.
fn applied_count(done: &TxnResponse) -> Option<u64> {
    let read = |op: usize| done.results.get(op)?.entries.first();
    let (before, after, tally) = (read(0), read(2)?, read(4)?);
    let is_own = [after.mod_revision, tally.mod_revision] == [done.revision; 2]
        && after.version == before.map_or(0, |entry| entry.version) + 1;
    is_own.then_some(tally.version)
}
