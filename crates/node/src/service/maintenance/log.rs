//! What others need to show the whole cluster through one node: what each member says of itself, and the log.

use std::sync::Arc;

use futures_util::stream::{BoxStream, Stream, StreamExt};
use tokio::time::Instant;

use crate::driver::{Entry, LogPage, Payload};
use crate::kv::Command;
use crate::kv::access::{ACCESS_LEVEL, Principal};
use crate::kv::internal::without_time;
use crate::ledger::{Holder, Resource};
use crate::membership::internal::MemberSilence;
use crate::service::keys::read_refused;
use crate::service::time::left;
use crate::service::{ErrorCode, Permit, RequestError, Service};
use crate::types::{LogIndex, NodeId};

/// What another member says of itself from now on: JSON objects, then the reason why nothing more comes.
pub type HeardReports = BoxStream<'static, Result<String, MemberSilence>>;

/// How other members are listened to.
pub type ListenToMember = Arc<dyn Fn(NodeId) -> HeardReports + Send + Sync>;

impl Service {
    /// The other members, as far as this node knows them.
    pub(crate) fn other_members(&self) -> Vec<(NodeId, String)> {
        let Ok(replica) = self.handle() else { return Vec::new() };
        let status = replica.status();
        let members = status.configuration.members();
        let others = members.iter().filter(|(id, _)| **id != status.node_id);
        others.map(|(id, member)| (*id, member.name.clone())).collect()
    }

    /// What another member says of itself from now on.
    ///
    /// # Errors
    /// No replica runs yet.
    pub(crate) fn listen_to_member(&self, member: NodeId) -> Result<HeardReports, RequestError> {
        Ok((self.running()?.listen_to)(member))
    }

    /// At most `entries_max` entries of this node's log from `from` on.
    ///
    /// # Errors
    /// No replica runs yet, or it does not answer in time.
    pub(crate) async fn log_page(
        &self,
        from: LogIndex,
        entries_max: usize,
        deadline: Instant,
    ) -> Result<LogPage, RequestError> {
        let replica = self.handle()?;
        // One at a time: the thread that reads them has the writes to flush.
        let turn = tokio::time::timeout(left(deadline)?, self.log_reader.lock()).await;
        let _turn =
            turn.map_err(|_| RequestError::new(ErrorCode::Timeout, "other requests are reading the log"))?;
        replica.log(from, entries_max, left(deadline)?).await.map_err(read_refused)
    }

    /// As [`Service::log_page`], for root. The entries name keys.
    pub(crate) async fn log_as(
        &self,
        permit: &Permit,
        from: LogIndex,
        entries_max: usize,
        deadline: Instant,
    ) -> Result<LogPage, RequestError> {
        let replica = self.handle()?;
        let applied = replica.status().applied_index;
        let mut page = self.log_page(from, entries_max, deadline).await?;
        let (is_open, is_member) = (!self.is_auth_enabled(), *permit.principal() == Principal::Member);
        self.require_root(permit, deadline).await?;
        if is_open && !is_member && replica.feature_level() >= ACCESS_LEVEL {
            // An entry that this node has not applied yet may enable authentication. Clients' writes after it name a principal.
            let is_protected = |entry: &Entry| match &entry.payload {
                Payload::Command(data) => {
                    entry.index > applied && Command::feature_level(&without_time(data)) >= ACCESS_LEVEL
                }
                Payload::Noop | Payload::Configuration(_) => false,
            };
            page.entries.truncate(page.entries.iter().position(is_protected).unwrap_or(usize::MAX));
        }
        Ok(page)
    }

    /// Counts `events` among the event streams, and ends it when the server stops.
    ///
    /// # Errors
    /// There are too many such streams.
    pub(crate) fn limit_event_stream<S: Stream + Send + 'static>(
        &self,
        holder: &Holder,
        events: S,
    ) -> Result<impl Stream<Item = S::Item> + Send + use<S>, RequestError> {
        let turn = self.budget(Resource::EventStreams).try_acquire(holder, 1)?;
        let mut draining = self.draining.subscribe();
        let stopped = async move {
            let _turn = turn;
            // The sender lives as long as the service.
            let _ = draining.wait_for(|draining| *draining).await;
        };
        Ok(events.take_until(Box::pin(stopped)))
    }
}
