//! etcd's API, through tonic.

use bytes::Bytes;
use futures_util::stream;
use kuberaft_node::etcd::etcdserverpb::cluster_client::ClusterClient;
use kuberaft_node::etcd::etcdserverpb::compare::{CompareTarget, TargetUnion};
use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::lease_client::LeaseClient;
use kuberaft_node::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use kuberaft_node::etcd::etcdserverpb::request_op::Request;
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberListRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest, WatchRequest,
};
use kuberaft_types::LeaseId;
use tonic::transport::Channel;

use super::{BATCH, OBJECT_BYTES, Operation, Outcome, PAGE, SMALL_BYTES, Work, expect_count, key, text};

pub(super) async fn connect(endpoint: &str) -> Outcome<Channel> {
    Ok(Channel::from_shared(format!("http://{endpoint}"))?.connect().await?)
}

pub(super) async fn grant(endpoint: &str) -> Outcome<LeaseId> {
    let granted = LeaseClient::new(connect(endpoint).await?)
        .lease_grant(LeaseGrantRequest { ttl: 3_600, id: 0 })
        .await?;
    Ok(LeaseId(granted.into_inner().id.cast_unsigned()))
}

fn one(key: String) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

/// The prefix ends with a slash.
fn below(prefix: &str) -> RangeRequest {
    RangeRequest { range_end: format!("{}0", prefix.trim_end_matches('/')).into(), ..one(prefix.to_owned()) }
}

fn put((key, value): (String, String)) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

fn delete(RangeRequest { key, range_end, .. }: RangeRequest) -> DeleteRangeRequest {
    DeleteRangeRequest { key, range_end, prev_kv: false }
}

pub(super) async fn run(channel: &Channel, operation: Operation, work: &mut Work) -> Outcome {
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let mut read = async |request, count| expect_count(kv.range(request).await?.get_ref().kvs.len(), count);
    match operation {
        Operation::Get => read(one(work.any_object()), 1).await?,
        Operation::GetLarge => read(one(key("large/", 0)), 1).await?,
        Operation::ListSmall => read(below("small/"), work.small_keys()).await?,
        Operation::ListObjects => read(below("objects/"), work.filled.objects).await?,
        Operation::ListKeys => {
            read(RangeRequest { keys_only: true, ..below("objects/") }, work.filled.objects).await?;
        }
        Operation::Count => read(RangeRequest { count_only: true, ..below("small/") }, 0).await?,
        Operation::ListEarlier => list_earlier(kv, work).await?,
        Operation::Put => {
            _ = kv.put(put((work.own_prefix.clone(), text(&mut work.random, SMALL_BYTES)))).await?;
        }
        Operation::Update => {
            let found =
                kv.range(one(work.any_object())).await?.into_inner().kvs.pop().ok_or("a key is missing")?;
            let unchanged = Compare {
                key: found.key.clone(),
                target: CompareTarget::Mod.into(),
                target_union: Some(TargetUnion::ModRevision(found.mod_revision)),
                ..Compare::default()
            };
            let value = text(&mut work.random, OBJECT_BYTES).into();
            let update = PutRequest { key: found.key, value, prev_kv: true, ..PutRequest::default() };
            kv.txn(TxnRequest { compare: vec![unchanged], ..txn([Request::RequestPut(update)]) }).await?;
        }
        Operation::PutBatch | Operation::DeleteBatch => {
            kv.txn(txn(work.batch().into_iter().map(put).map(Request::RequestPut))).await?;
            if operation == Operation::DeleteBatch {
                kv.delete_range(delete(below(&work.own_prefix))).await?;
            }
        }
        Operation::GetBatch => {
            _ = kv.txn(txn((0..BATCH).map(|_| Request::RequestRange(one(work.any_object()))))).await?;
        }
        Operation::GrantAndRevoke | Operation::Lock | Operation::Renew | Operation::TimeToLive => {
            use_lease(channel, operation, work).await?;
        }
        Operation::NewWatch => watch(channel, below(&work.own_prefix), 0).await?,
        Operation::Replay => {
            let revision = work.filled.earlier.next().0.cast_signed();
            watch(channel, RangeRequest { revision, ..below("small/") }, work.small_keys()).await?;
        }
        Operation::Members => {
            ClusterClient::new(channel.clone()).member_list(MemberListRequest { linearizable: true }).await?;
        }
        Operation::Connect => {
            _ = KvClient::new(connect(&work.endpoint).await?).range(one("filled".into())).await?;
        }
    }
    Ok(())
}

async fn list_earlier(mut kv: KvClient<Channel>, work: &Work) -> Outcome {
    let revision = work.filled.earlier.0.cast_signed();
    let (mut request, mut count) = (RangeRequest { revision, limit: PAGE.try_into()?, ..below("small/") }, 0);
    loop {
        let page = kv.range(request.clone()).await?.into_inner();
        count += page.kvs.len();
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            return expect_count(count, work.small_keys());
        };
        request.key = Bytes::from([&last.key[..], b"\0"].concat());
    }
}

async fn use_lease(channel: &Channel, operation: Operation, work: &Work) -> Outcome {
    let (mut leases, mut kv) = (LeaseClient::new(channel.clone()), KvClient::new(channel.clone()));
    let id = work.filled.lease.0.cast_signed();
    let attach = |lease| PutRequest { lease, ..put((format!("{}leased", work.own_prefix), String::new())) };
    match operation {
        Operation::Renew => {
            let mut responses =
                leases.lease_keep_alive(stream::iter([LeaseKeepAliveRequest { id }])).await?.into_inner();
            while responses.message().await?.is_some() {}
        }
        Operation::TimeToLive => {
            _ = leases.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }).await?;
        }
        // As etcd's clients take a lock that is free: they join its queue, and read who is first.
        Operation::Lock => {
            let first = RangeRequest {
                limit: 1,
                sort_target: SortTarget::Create.into(),
                sort_order: SortOrder::Ascend.into(),
                ..below(&work.own_prefix)
            };
            kv.txn(txn([Request::RequestPut(attach(id)), Request::RequestRange(first)])).await?;
            kv.delete_range(delete(one(format!("{}leased", work.own_prefix)))).await?;
        }
        _ => {
            let id = leases.lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await?.into_inner().id;
            kv.put(attach(id)).await?;
            leases.lease_revoke(LeaseRevokeRequest { id }).await?;
        }
    }
    Ok(())
}

/// Waits until the watcher is created and has received so many events.
async fn watch(
    channel: &Channel,
    RangeRequest { key, range_end, revision, .. }: RangeRequest,
    events: usize,
) -> Outcome {
    let create =
        WatchCreateRequest { key, range_end, start_revision: revision, ..WatchCreateRequest::default() };
    let requests = stream::iter([WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }]);
    let mut responses = WatchClient::new(channel.clone()).watch(requests).await?.into_inner();
    let mut received = 0;
    while let Some(response) = responses.message().await?.filter(|response| !response.canceled) {
        received += response.events.len();
        if received >= events {
            return Ok(());
        }
    }
    Err("the watch has ended".into())
}
