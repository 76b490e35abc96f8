//! Compressed requests.

use std::io::Write;

use axum::http::Request;
use bytes::{BufMut, Bytes};
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt, Full};
use prost::Message;
use tonic::Status;
use tower::ServiceExt;

use super::*;
use crate::etcd::etcdserverpb::LeaseKeepAliveResponse;

fn gzipped(message: &impl Message) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&message.encode_to_vec()).unwrap();
    let compressed = encoder.finish().unwrap();
    let mut framed = vec![1];
    framed.put_u32(compressed.len().try_into().unwrap());
    framed.extend(compressed);
    framed
}

/// Returns the status of a call, and what it has responded.
async fn call(channel: &Channel, method: &str, body: Vec<u8>) -> (Status, Bytes) {
    call_with("gzip", channel, method, body).await
}

async fn call_with(encoding: &str, channel: &Channel, method: &str, body: Vec<u8>) -> (Status, Bytes) {
    let request = Request::post(format!("/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", encoding);
    let request = request.body(tonic::body::Body::new(Full::new(Bytes::from(body)))).unwrap();
    let (head, body) = channel.clone().oneshot(request).await.unwrap().into_parts();
    let body = body.collect().await.unwrap();
    (Status::from_header_map(body.trailers().unwrap_or(&head.headers)).unwrap(), body.to_bytes())
}

#[tokio::test]
async fn a_request_is_served_and_limited_as_if_it_were_not_compressed() {
    let (_server, channel) = start().await;
    for bytes in [0, 100, 1_000_000] {
        let value = "x".repeat(bytes);
        assert_eq!(call(&channel, "KV/Put", gzipped(&put("a", &value))).await.0.code(), Code::Ok);
        let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
        let read = KvClient::new(channel.clone()).range(range).await.unwrap().into_inner();
        assert!(read.kvs[0].value == value);
    }
    let large = gzipped(&put("a", &"x".repeat(4_000_000)));
    assert_eq!(call(&channel, "KV/Put", large.clone()).await.0.message(), "etcdserver: request is too large");

    let mut understated = large;
    *understated.last_chunk_mut().unwrap() = 100_u32.to_le_bytes();
    let mut damaged = gzipped(&put("a", "1"));
    *damaged.iter_mut().nth_back(5).unwrap() ^= 1;
    for body in [understated, damaged] {
        let (status, _) = call(&channel, "KV/Put", body).await;
        assert!(status.message().starts_with("cannot decompress"), "{status}");
    }
}

#[tokio::test]
async fn the_messages_of_a_stream_are_expanded_one_by_one() {
    let (_server, channel) = start().await;
    let id = grant(&channel).await;
    let (status, renewals) =
        call(&channel, "Lease/LeaseKeepAlive", gzipped(&LeaseKeepAliveRequest { id }).repeat(2)).await;
    let (first, second) = renewals.split_at(renewals.len() / 2);
    assert_eq!((status.code(), first), (Code::Ok, second));
    assert_eq!(LeaseKeepAliveResponse::decode(&first[5..]).unwrap().id, id);

    let create = WatchCreateRequest { key: vec![b'x'; 100_000].into(), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    assert_eq!(call(&channel, "Watch/Watch", gzipped(&create)).await.0.code(), Code::OutOfRange);
}

#[tokio::test]
async fn another_compression_is_unimplemented_and_the_response_names_gzip() {
    let (_server, channel) = start().await;
    for method in ["KV/Range", "Watch/Watch", "Lease/LeaseKeepAlive"] {
        let (status, _) = call_with("snappy", &channel, method, vec![1, 0, 0, 0, 1, 0]).await;
        assert_eq!(status.code(), Code::Unimplemented, "{method}");
        assert_eq!(status.metadata().get("grpc-accept-encoding").unwrap(), "gzip,identity", "{method}");
    }
}
