//! Measures what the HTTP library holds for one connection, and charges it to the connection's account.
//!
//! Flow control alone allows 128 KiB of unread input and 64 KiB of unsent output on each of thousands of streams. The library
//! does not report either, so input is counted from the socket to the request's body, and output until its buffer is dropped.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Sleep, sleep};

use super::serve::HEAD_BYTES_MAX;
use super::stream_memory::STREAM_WINDOW_BYTES;
use crate::ledger::ConnectionAccount;

/// What the library needs for a frame that waits, besides its content.
const FRAME_OVERHEAD_BYTES: usize = 512;
/// A larger frame has a share of the memory for responses, and must not cost its connection's life as well.
pub(super) const FRAME_CHARGE_MAX: usize = 2 << 20;
/// The state of a stream that has only its response's head left to send.
const HEAD_OVERHEAD_BYTES: usize = 1 << 10;
/// With no more unsent output, a client is keeping up.
const KEEPING_UP_BYTES: usize = 16 << 10;
/// Output that a connection may produce before it asks the budget, while that is calm.
const UNCHECKED_BYTES: usize = 1 << 20;
/// The room that one delivery of a watch may need.
const DELIVERY_BYTES: usize = 256 << 10;
/// Reads of this size do not make the library enlarge an HTTP/1 connection's buffer.
pub(super) const SMALL_READ_BYTES: usize = (8 << 10) - 1;
/// Wakers of streams that were reset while they paused are dropped at this number.
const PAUSED_MAX: usize = 1 << 17;
/// Between two checks of a connection that is behind. Other connections' releases wake nobody.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A connection that takes nothing for this many checks is closed if the memory is needed.
const STALLED_CHECKS: u32 = 20;

/// What a stream sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    /// Responses and renewals. They pause only for a client that is behind, since a pause could cost a lease.
    Replies,
    Events,
}

/// The buffers of one connection. Its own task does nearly all of the counting.
pub(super) struct Buffers {
    pub(super) account: Arc<ConnectionAccount>,
    /// HTTP/2 data that no body has returned yet.
    unread: AtomicUsize,
    /// Bodies that may have unread data.
    pub(super) open_bodies: AtomicUsize,
    /// What bodies were charged in advance for unread data.
    pub(super) prepaid: AtomicUsize,
    /// Requests in progress.
    requests: AtomicUsize,
    /// What has arrived of the next request's head.
    head: AtomicUsize,
    /// The size that HTTP/1's read buffer has reached. It does not shrink.
    read_buffer: AtomicUsize,
    unsent: AtomicUsize,
    unsent_heads: AtomicUsize,
    /// The buffer between the library and the socket.
    gathered: AtomicUsize,
    /// Counts the frames that were sent.
    progress: AtomicUsize,
    /// For each [`Output`].
    paused: Mutex<[PausedStreams; 2]>,
}

#[derive(Default)]
struct PausedStreams {
    wakers: Vec<Waker>,
    /// How often they were woken. A stream that is polled again within one round is in the list already.
    round: u64,
}

/// A piece of a response, which is counted until the library has written it.
pub(super) struct UnsentData {
    bytes: Bytes,
    charge: usize,
    buffers: Arc<Buffers>,
}

/// Watches a connection whose client is behind.
#[derive(Default)]
pub(super) struct StallTimer {
    sleep: Option<Pin<Box<Sleep>>>,
    progress: usize,
    stalled_checks: u32,
}

fn reduce(counter: &AtomicUsize, by: usize) {
    let _ = counter.try_update(Relaxed, Relaxed, |before| Some(before.saturating_sub(by)));
}

impl Buffers {
    pub(super) fn new(account: Arc<ConnectionAccount>) -> Arc<Self> {
        let zero = AtomicUsize::default;
        Arc::new(Self {
            account,
            unread: zero(),
            open_bodies: zero(),
            prepaid: zero(),
            requests: zero(),
            head: zero(),
            read_buffer: zero(),
            unsent: zero(),
            unsent_heads: zero(),
            gathered: zero(),
            progress: zero(),
            paused: Mutex::default(),
        })
    }

    #[cfg(test)]
    pub(super) fn sample() -> Arc<Self> {
        let service = crate::service::Service::sample(crate::service::ServiceSettings::default());
        Self::new(service.access.open_account())
    }

    /// An HTTP/2 frame of this type begins (RFC 9113, 6).
    pub(super) fn on_frame(&self, kind: u8, bytes: usize) {
        const DATA: u8 = 0;
        const HEADERS: u8 = 1;
        const CONTINUATION: u8 = 9;
        match kind {
            DATA => _ = self.unread.fetch_add(bytes, Relaxed),
            HEADERS => self.head.store(bytes, Relaxed),
            CONTINUATION => _ = self.head.fetch_add(bytes, Relaxed),
            _ => {}
        }
    }

    pub(super) fn on_body_data(&self, bytes: usize) {
        reduce(&self.unread, bytes);
    }

    /// Whether an HTTP/1 connection should keep its buffer small. That only slows a large upload down.
    pub(super) fn wants_small_reads(&self) -> bool {
        !self.account.messages().is_calm() || self.requests.load(Relaxed) == 0
    }

    pub(super) fn on_http1_read(&self, bytes: usize) {
        let head = if self.requests.load(Relaxed) == 0 { self.head.fetch_add(bytes, Relaxed) } else { 0 };
        let size = (head + bytes).min(HEAD_BYTES_MAX);
        if self.read_buffer.fetch_max(size, Relaxed) < size {
            // Now, because nobody settles a connection that has become a WebSocket.
            self.charge();
        }
    }

    pub(super) fn on_write(&self, bytes: usize, is_http1: bool) {
        // No head is shorter than 8 bytes, so a client that reads its responses never runs up a debt.
        reduce(&self.unsent_heads, bytes.saturating_mul(HEAD_OVERHEAD_BYTES / 8));
        if is_http1 {
            // For a WebSocket, this is the sign that a message was complete.
            self.head.store(0, Relaxed);
        }
    }

    pub(super) fn set_gathered(&self, bytes: usize) {
        self.gathered.store(bytes, Relaxed);
    }

    pub(super) fn on_flushed(&self) {
        self.unsent_heads.store(0, Relaxed);
    }

    pub(super) fn begin_request(&self) {
        self.requests.fetch_add(1, Relaxed);
        self.head.store(0, Relaxed);
    }

    pub(super) fn end_request(&self) {
        self.requests.fetch_sub(1, Relaxed);
        self.unsent_heads.fetch_add(HEAD_OVERHEAD_BYTES, Relaxed);
    }

    pub(super) fn count_output(self: &Arc<Self>, bytes: Bytes) -> UnsentData {
        let charge = bytes.len().min(FRAME_CHARGE_MAX) + FRAME_OVERHEAD_BYTES;
        self.unsent.fetch_add(charge, Relaxed);
        UnsentData { bytes, charge, buffers: Arc::clone(self) }
    }

    fn charge(&self) {
        let unread = self.unread.load(Relaxed).saturating_sub(self.prepaid.load(Relaxed));
        let head = self.head.load(Relaxed).min(HEAD_BYTES_MAX).max(self.read_buffer.load(Relaxed));
        let others = self.open_bodies.load(Relaxed) * HEAD_OVERHEAD_BYTES + self.unsent_heads.load(Relaxed);
        let unsent = self.unsent.load(Relaxed) + self.gathered.load(Relaxed);
        self.account.charge_messages(unread + head + unsent + others);
    }

    fn paused(&self) -> MutexGuard<'_, [PausedStreams; 2]> {
        self.paused.lock()
    }

    fn is_behind(&self) -> bool {
        self.unsent.load(Relaxed) > KEEPING_UP_BYTES
    }

    /// A client that is behind stops at half of what it could get, which leaves room for its input and its other requests.
    /// It resumes at a third, so that thousands of streams are not woken for each frame.
    fn must_pause(&self, output: Output, is_paused: bool) -> bool {
        let budget = self.account.messages();
        if budget.is_calm() && self.unsent.load(Relaxed) < UNCHECKED_BYTES {
            return false;
        }
        self.charge();
        let (held, room) = budget.held_and_room(&self.account.owner());
        if self.is_behind() {
            room < held * (1 + usize::from(is_paused)) + DELIVERY_BYTES
        } else {
            output == Output::Events && room < DELIVERY_BYTES
        }
    }

    /// Returns whether a stream must wait before it produces more. A watcher loses nothing: it reads the history later.
    pub(super) fn pause(&self, output: Output, round: &mut Option<u64>, cx: &Context<'_>) -> bool {
        if !self.must_pause(output, false) {
            return false;
        }
        let paused = &mut self.paused()[output as usize];
        if round.replace(paused.round) != Some(paused.round) {
            paused.wakers.push(cx.waker().clone());
        }
        true
    }

    /// Brings the charge up to date and resumes streams. Call it at the end of each turn of the connection's task, when most
    /// of what came and went in that turn has cancelled out.
    pub(super) fn settle(&self, timer: &mut StallTimer, cx: &mut Context<'_>) {
        // The library drops padding and the data of closed streams unseen. This keeps them from adding up.
        self.unread
            .fetch_min(self.open_bodies.load(Relaxed).saturating_mul(STREAM_WINDOW_BYTES as usize), Relaxed);
        self.charge();
        let mut is_waiting = self.is_behind();
        for (output, paused) in [Output::Replies, Output::Events].into_iter().zip(&mut *self.paused()) {
            if paused.wakers.len() > PAUSED_MAX || !paused.wakers.is_empty() && !self.must_pause(output, true)
            {
                paused.round += 1;
                std::mem::take(&mut paused.wakers).into_iter().for_each(Waker::wake);
            }
            is_waiting |= !paused.wakers.is_empty();
        }
        while is_waiting
            && timer.sleep.get_or_insert_with(|| Box::pin(sleep(CHECK_INTERVAL))).as_mut().poll(cx).is_ready()
        {
            timer.sleep = None;
            self.check_stall(timer);
        }
    }

    /// Without authentication, a client gets a new share with each connection, and could pause everyone's watches for good.
    fn check_stall(&self, timer: &mut StallTimer) {
        let progress = self.progress.load(Relaxed);
        let is_stalled = std::mem::replace(&mut timer.progress, progress) == progress && self.is_behind();
        timer.stalled_checks = if is_stalled { timer.stalled_checks.saturating_add(1) } else { 0 };
        let (budget, owner) = (self.account.messages(), self.account.owner());
        if timer.stalled_checks >= STALLED_CHECKS && budget.held_and_room(&owner).1 < UNCHECKED_BYTES {
            self.account.close(&budget.refusal(&owner).detail);
        }
    }
}

impl Buf for UnsentData {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

impl Drop for UnsentData {
    fn drop(&mut self) {
        self.buffers.unsent.fetch_sub(self.charge, Relaxed);
        self.buffers.progress.fetch_add(1, Relaxed);
    }
}
