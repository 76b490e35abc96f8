//! A watch on all keys of the source, as whole revisions.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::Request;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue, TE};
use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::SourceChanges;
use kuberaft_core::kv::follow::{FollowFault, MirroredRevision};
use kuberaft_types::Revision;
use prost::Message;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::calls::unsigned;
use super::connection::{PATIENT, within};
use super::responses::ResponseDecoder;
use super::{SourceConnection, SourceKind};
use crate::etcd::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};

struct SourceWatch {
    connection: SourceConnection,
    body: Body,
    decoder: ResponseDecoder,
    /// The count of refused logins when it was opened.
    refusals: u64,
    /// It has asked etcd for fragments, which are slow, to get past one response.
    is_temporary: bool,
    /// It comes after the revisions that precede it.
    end: Option<FollowError>,
}

pub(super) async fn open(connection: SourceConnection, from: Revision) -> Result<SourceChanges, FollowError> {
    let refusals = connection.trouble.refusals.load(Ordering::Relaxed);
    // A kuberaft makes fragments in linear time, and limits how much of a compacted response it holds.
    let is_kuberaft = connection.kind().await? == SourceKind::Kuberaft;
    let is_temporary = connection.trouble.needs_fragments.swap(false, Ordering::Relaxed) && !is_kuberaft;
    let create = WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: from.0.cast_signed(),
        fragment: is_kuberaft || is_temporary,
        ..Default::default()
    };
    let body =
        within(PATIENT, call(&connection, create)).await.map_err(|status| connection.failure(&status))?;
    let watch = SourceWatch {
        connection,
        body,
        decoder: ResponseDecoder::default(),
        refusals,
        is_temporary,
        end: None,
    };
    let next = |mut watch: SourceWatch| async move { Ok(Some((watch.next().await?, watch))) };
    Ok(stream::try_unfold(watch, next).boxed())
}

/// Makes the call without the gRPC library, which hands out only whole messages.
async fn call(connection: &SourceConnection, create: WatchCreateRequest) -> Result<Body, Status> {
    let message = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }.encode_to_vec();
    let length = u32::try_from(message.len()).expect("it has a few bytes").to_be_bytes();
    let frame = Frame::data(Bytes::from([&[0][..], &length, &message].concat()));
    let frames = stream::iter([Ok::<_, Status>(frame)]).chain(stream::pending());
    let mut request = Request::post("/etcdserverpb.Watch/Watch")
        .version(hyper::Version::HTTP_2)
        .body(Body::new(StreamBody::new(frames)))
        .expect("the path is valid");
    let headers = request.headers_mut();
    headers.extend(connection.credentials.clone().into_headers());
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(TE, HeaderValue::from_static("trailers"));
    headers.insert("hasleader", HeaderValue::from_static("true"));
    let response = connection
        .channel
        .clone()
        .oneshot(request)
        .await
        .map_err(|error| Status::from_error(error.into()))?;
    match Status::from_header_map(response.headers()) {
        Some(status) => Err(status),
        None if response.status().is_success() => Ok(response.into_body()),
        None => {
            Err(Status::unavailable(format!("it responds to a watch with HTTP status {}", response.status())))
        }
    }
}

impl SourceWatch {
    /// Returns no revision if a large one is on its way, to show that the watch is alive.
    async fn next(&mut self) -> Result<Vec<MirroredRevision>, FollowError> {
        loop {
            if let Some(error) = self.end.take() {
                return Err(error);
            }
            let piece = self.receive().await.map_err(|status| self.connection.failure(&status))?;
            // etcd checks the permission only when a watch is created. Without its users, its keys must not be served here.
            if self.connection.trouble.refusals.load(Ordering::Relaxed) != self.refusals {
                return Err(FollowError::Unreachable(
                    "it no longer accepts the login with which the watch was opened".into(),
                ));
            }
            self.decoder.push(&piece);
            self.end = self.decode().err();
            let revisions = self.decoder.take_revisions();
            if self.is_temporary && !revisions.is_empty() && !self.decoder.is_partway() {
                self.end.get_or_insert(FollowError::Superseded);
            }
            if !revisions.is_empty() || self.decoder.is_partway() {
                return Ok(revisions);
            }
        }
    }

    async fn receive(&mut self) -> Result<Bytes, Status> {
        let ended = || Status::cancelled("it has ended the watch");
        let trailers = match self.body.frame().await.ok_or_else(ended)??.into_data() {
            Ok(piece) => return Ok(piece),
            Err(frame) => frame.into_trailers().unwrap_or_default(),
        };
        let status = Status::from_header_map(&trailers)
            .filter(|status| status.code() != Code::Ok)
            .unwrap_or_else(ended);
        // gRPC sends no message above 2 GiB.
        if status.code() == Code::ResourceExhausted {
            self.connection.trouble.needs_fragments.store(true, Ordering::Relaxed);
        }
        Err(status)
    }

    fn decode(&mut self) -> Result<(), FollowError> {
        let failure = |why: String| self.connection.failure(&Status::cancelled(why));
        loop {
            match self.decoder.decode().map_err(|error| failure(error.to_string()))? {
                None => return Ok(()),
                Some(WatchResponse { compact_revision: compacted @ 1.., .. }) => {
                    return Err(FollowFault::Compacted(Revision(unsigned(compacted))).into());
                }
                Some(WatchResponse { canceled: true, cancel_reason, .. }) => {
                    return Err(failure(format!("it has ended the watch: {cancel_reason}")));
                }
                Some(_) => {}
            }
        }
    }
}
