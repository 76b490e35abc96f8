//! A watch on all keys of the source, as whole revisions.

use futures_util::{StreamExt, stream};
use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::SourceChanges;
use tonic::metadata::MetadataValue;
use tonic::{Status, Streaming};

use super::SourceConnection;
use super::calls::unsigned;
use super::connection::{QUICK, within};
use crate::etcd::etcdserverpb::watch_client::WatchClient;
use crate::etcd::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::etcd::mvccpb::event::EventType;
use crate::etcd::mvccpb::{Event, KeyValue};
use crate::kv::Keys;
use crate::kv::follow::{FollowFault, MirroredChange, MirroredRevision};
use crate::types::{LeaseId, Revision};

struct SourceWatch {
    connection: SourceConnection,
    responses: Streaming<WatchResponse>,
    /// The next fragment may continue it.
    unfinished: Option<MirroredRevision>,
}

pub(super) async fn open(connection: SourceConnection, from: Revision) -> Result<SourceChanges, FollowError> {
    // Without fragments, a watch that is behind gets a thousand revisions in one message, however large they are.
    let create = WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: from.0.cast_signed(),
        fragment: true,
        ..Default::default()
    };
    let requests = stream::iter([WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }])
        .chain(stream::pending());
    let mut request = connection.request(requests);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    let mut client = WatchClient::new(connection.channel.clone()).max_decoding_message_size(usize::MAX);
    let responses = within(QUICK, client.watch(request))
        .await
        .map_err(|status| connection.failure(&status))?
        .into_inner();
    let next = |mut watch: SourceWatch| async move { Ok(Some((watch.next().await?, watch))) };
    Ok(stream::try_unfold(SourceWatch { connection, responses, unfinished: None }, next).boxed())
}

impl SourceWatch {
    async fn next(&mut self) -> Result<Vec<MirroredRevision>, FollowError> {
        loop {
            let response =
                match self.responses.message().await.map_err(|status| self.connection.failure(&status))? {
                    Some(WatchResponse { compact_revision: compacted @ 1.., .. }) => {
                        return Err(FollowFault::Compacted(Revision(unsigned(compacted))).into());
                    }
                    Some(response) if !response.canceled => response,
                    ended => {
                        let reason = ended.unwrap_or_default().cancel_reason;
                        return Err(self
                            .connection
                            .failure(&Status::cancelled(format!("it has ended the watch: {reason}"))));
                    }
                };
            if response.events.is_empty() {
                continue;
            }
            let mut revisions = Vec::from_iter(self.unfinished.take());
            for (revision, change) in response.events.into_iter().map(change_of) {
                match revisions.last_mut().filter(|last| last.revision == revision) {
                    Some(last) => last.changes.push(change),
                    None => revisions.push(MirroredRevision { revision, changes: vec![change] }),
                }
            }
            self.unfinished = revisions.pop_if(|_| response.fragment);
            return Ok(revisions);
        }
    }
}

fn change_of(event: Event) -> (Revision, MirroredChange) {
    let kind = event.r#type();
    let KeyValue { key, value, lease, create_revision, version, mod_revision } = event.kv.unwrap_or_default();
    let change = match kind {
        EventType::Delete => MirroredChange::Delete(Keys::One(key)),
        EventType::Put => MirroredChange::Put {
            key,
            value,
            lease: LeaseId(lease.cast_unsigned()),
            create_revision: Revision(unsigned(create_revision)),
            version: unsigned(version),
        },
    };
    (Revision(unsigned(mod_revision)), change)
}
