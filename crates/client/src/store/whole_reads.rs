//! Completes the reads of a transaction from the history. Its response ends after 1 MiB, and it may have deleted the rest.

use bytes::Bytes;

use super::{Entry, Error, ErrorKind, OpResult, Store, TxnResponse};
use crate::client::wire::{DeleteRequest, GetRequest, OpReport, OpRequest, TxnReport, TxnRequest};
use crate::types::Revision;

impl Store {
    pub(super) async fn whole_response(
        &self,
        request: &TxnRequest,
        report: TxnReport,
    ) -> Result<TxnResponse, Error> {
        let TxnReport { revision, succeeded, results: reports } = report;
        let ops = if succeeded { &request.then } else { &request.otherwise };
        let has_changed =
            reports.iter().any(|it| matches!(it, OpReport::Put { .. } | OpReport::Delete { deleted: 1.. }));
        let before = if has_changed { revision.prev() } else { revision };
        let mut results = Vec::new();
        for (op, report) in ops.iter().zip(reports) {
            let mut result = OpResult::default();
            match (op, report) {
                (OpRequest::Get(get), OpReport::Get { count, keys }) if count > keys.len() as u64 => {
                    let read = Box::pin(self.read_within(get, &ops[..results.len()], before, revision)).await;
                    result.entries = read.map_err(|error| {
                        let effect = format!(
                            "the transaction was applied at revision {revision}, but its reads are incomplete"
                        );
                        if has_changed { error.leading_to(ErrorKind::ReadsGone, &effect) } else { error }
                    })?;
                }
                (_, OpReport::Get { keys, .. }) => {
                    result.entries = keys.into_iter().map(Entry::from).collect();
                }
                (_, OpReport::Delete { deleted }) => result.deleted = deleted,
                _ => {}
            }
            results.push(result);
        }
        Ok(TxnResponse { revision, succeeded, results })
    }

    /// A transaction changes each key at most once. So what the `earlier` operations have changed is as `after` it, and the
    /// rest is as `before`.
    async fn read_within(
        &self,
        get: &GetRequest,
        earlier: &[OpRequest],
        before: Revision,
        after: Revision,
    ) -> Result<Vec<Entry>, Error> {
        let is_changed = |entry: &Entry| earlier.iter().any(|op| changes(op, &entry.key));
        let mut entries = self.read_at(get, before).await?;
        entries.retain(|entry| !is_changed(entry));
        if earlier.iter().any(|op| matches!(op, OpRequest::Put(_))) {
            entries.extend(self.read_at(get, after).await?.into_iter().filter(is_changed));
            entries.sort_by(|a, b| a.key.cmp(&b.key));
        }
        Ok(entries)
    }

    async fn read_at(&self, get: &GetRequest, at: Revision) -> Result<Vec<Entry>, Error> {
        Ok(match &get.key {
            Some(key) => self.get_at(&key.0, Some(at)).await?.into_iter().collect(),
            None => self.list_at(&get.prefix.clone().unwrap_or_default().0, Some(at)).await?.entries,
        })
    }
}

fn changes(op: &OpRequest, changed: &Bytes) -> bool {
    match op {
        OpRequest::Put(put) => put.key.0 == changed,
        OpRequest::Delete(DeleteRequest { key: Some(key), .. }) => key.0 == changed,
        OpRequest::Delete(DeleteRequest { prefix: Some(prefix), .. }) => changed.starts_with(&prefix.0),
        _ => false,
    }
}
