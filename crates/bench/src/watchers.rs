//! Watchers that are there while the load runs: what they cost it, and how soon they see a write.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use kuberaft_client::client::Endpoint;
use kuberaft_client::tls::Connector;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::task::spawn_local;

use crate::grpc::GrpcStream;
use crate::http2::{Dialect, Http2Link};
use crate::tally::Tally;
use crate::{CallError, key};

/// Streams that share a connection.
const STREAMS_PER_CONNECTION: usize = 10;
/// Keys for which it is known when they were written last; with more keys, some share a place.
const WRITE_TIMES_MAX: u64 = 1 << 20;

/// Watchers during a run. They speak the etcd v3 API, whatever the load speaks.
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchSettings {
    /// Streams whose answers are read at once.
    pub streams: u16,
    /// As many more whose answers are never read.
    pub stalled_streams: u16,
    /// Watchers of each stream, at least one.
    pub watchers: u16,
    /// What each of them watches.
    pub keys: WatchedKeys,
}

/// What a watcher of the load generator watches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum WatchedKeys {
    /// All keys of the load.
    #[default]
    All,
    /// One key that nobody writes.
    Quiet,
}

/// When each key was written last, in microseconds from the start.
pub(super) struct WriteTimes {
    start: Instant,
    begun: Vec<AtomicU64>,
}

impl WriteTimes {
    /// For a run with so many keys; nothing is noted in one without watchers.
    pub(super) fn new(keys: u64, watch: WatchSettings) -> Self {
        let places = if watch.streams == 0 { 0 } else { keys.min(WRITE_TIMES_MAX) };
        Self { start: Instant::now(), begun: (0..places).map(|_| AtomicU64::new(0)).collect() }
    }

    fn place(&self, key: u64) -> Option<&AtomicU64> {
        let place = key.checked_rem(self.begun.len() as u64)?;
        self.begun.get(usize::try_from(place).ok()?)
    }

    /// A write of a key begins.
    pub(super) fn note(&self, key: u64, begin: Instant) {
        if let Some(place) = self.place(key) {
            let micros = begin.saturating_duration_since(self.start).as_micros();
            place.store(u64::try_from(micros).unwrap_or(u64::MAX), Ordering::Relaxed);
        }
    }

    /// When the latest write of a key began.
    fn of(&self, key: u64) -> Option<Instant> {
        let micros = self.place(key)?.load(Ordering::Relaxed);
        (micros > 0).then(|| self.start + Duration::from_micros(micros))
    }
}

/// One stream with all its watchers. It ends when it is dropped.
pub(super) struct BenchStream {
    call: GrpcStream,
    is_stalled: bool,
}

/// Opens all streams and waits until each watcher is there.
///
/// # Errors
/// A server that cannot be reached, or that refuses a watcher.
pub(super) async fn open(
    settings: &WatchSettings,
    endpoints: &[Endpoint],
    identity: (Option<&Connector>, Option<&str>),
    timeout: Duration,
) -> Result<Vec<BenchStream>, String> {
    let mut streams = Vec::new();
    // Those that do not read have connections of their own: they fill them.
    for (count, is_stalled) in [(settings.streams, false), (settings.stalled_streams, true)] {
        let count = usize::from(count);
        let connections = count.div_ceil(STREAMS_PER_CONNECTION);
        let links = Http2Link::connect(endpoints, identity, Dialect::Grpc, connections, timeout).await?;
        for (number, link) in links.iter().cycle().take(count).enumerate() {
            let opened = tokio::time::timeout(timeout, open_one(settings, link, number)).await;
            let opened = opened.map_err(|_| "a watcher was not created in time".to_owned())?;
            let call = opened.map_err(|error| format!("a watcher was refused: {error}"))?;
            streams.push(BenchStream { call, is_stalled });
        }
    }
    Ok(streams)
}

async fn open_one(
    settings: &WatchSettings,
    link: &Http2Link,
    number: usize,
) -> Result<GrpcStream, CallError> {
    let mut call = GrpcStream::open(link, "/etcdserverpb.Watch/Watch").await?;
    for watcher in 0..settings.watchers {
        call.send(&create(settings.keys, number, watcher));
        // Events of the stream's earlier watchers can come before the confirmation.
        loop {
            let response: WatchResponse = call.message().await?;
            if response.canceled {
                return Err(CallError::new("not_created").because(&response.cancel_reason));
            }
            if response.created {
                break;
            }
        }
    }
    Ok(call)
}

fn create(keys: WatchedKeys, stream: usize, watcher: u16) -> WatchRequest {
    let (key, range_end) = match keys {
        WatchedKeys::All => (key::PREFIX.to_owned(), key::END),
        WatchedKeys::Quiet => (format!("quiet-{stream}-{watcher}"), ""),
    };
    let (key, range_end) = (key.into(), range_end.into());
    let create = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

impl BenchStream {
    /// Opens a stream with one watcher.
    pub(super) async fn of(link: &Http2Link, create: WatchCreateRequest) -> Result<Self, CallError> {
        let mut call = GrpcStream::open(link, "/etcdserverpb.Watch/Watch").await?;
        call.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        match call.message::<WatchResponse>().await? {
            response if response.canceled => {
                Err(CallError::new("not_created").because(&response.cancel_reason))
            }
            _ => Ok(Self { call, is_stalled: false }),
        }
    }

    /// Counts what comes until the run is over. A stalled stream only stays open.
    pub(super) fn follow(self, times: Arc<WriteTimes>, tally: Rc<RefCell<Tally>>, measured_from: Instant) {
        spawn_local(async move {
            let Self { mut call, is_stalled } = self;
            if is_stalled {
                std::future::pending::<()>().await;
            }
            loop {
                match call.message::<WatchResponse>().await {
                    Ok(response) if response.canceled => {
                        return tally.borrow_mut().on_failed("watch_canceled");
                    }
                    Ok(response) => count(&response, &times, &tally, measured_from),
                    Err(error) => return tally.borrow_mut().on_failed(&format!("watch_{}", error.code)),
                }
            }
        });
    }
}

fn count(response: &WatchResponse, times: &WriteTimes, tally: &RefCell<Tally>, measured_from: Instant) {
    let now = Instant::now();
    for event in &response.events {
        let key = event.kv.as_ref().and_then(|kv| key::number_of(&kv.key));
        let begun = key.and_then(|key| times.of(key));
        if let Some(begun) = begun.filter(|begun| *begun >= measured_from) {
            tally.borrow_mut().on_event(now.saturating_duration_since(begun));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_counts_from_the_latest_write_of_its_key() {
        let watch = WatchSettings { streams: 1, ..WatchSettings::default() };
        let times = WriteTimes::new(10, watch);
        let (first, second) =
            (times.start + Duration::from_millis(1), times.start + Duration::from_millis(5));
        assert_eq!(times.of(3), None);
        times.note(3, first);
        times.note(3, second);
        assert_eq!((times.of(3), times.of(4)), (Some(second), None));
        let unwatched = WriteTimes::new(10, WatchSettings::default());
        unwatched.note(3, first);
        assert_eq!(unwatched.of(3), None);
    }
}
