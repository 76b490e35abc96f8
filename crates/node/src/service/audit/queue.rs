//! The lines that wait for the audit log, and the thread that writes them.

use std::convert::Infallible;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use kuberaft_platform::metrics::IntCounter;
use parking_lot::Mutex;

use super::AuditLevel;
use crate::ledger::Share;

/// Written with one call, so that a slow reader shows progress.
const CHUNK_BYTES: usize = 16 << 10;
/// A log that takes no chunk for this long has stalled. It is shorter than a request may wait by default.
const STALL_TIME: Duration = Duration::from_secs(3);

/// Where a node's audit log goes. The default is none.
#[derive(Clone, Default)]
pub struct AuditLog(Option<Arc<AuditQueue>>);

struct AuditQueue {
    level: AuditLevel,
    items: Sender<AuditItem>,
    writer: Arc<WriterState>,
}

struct WriterState {
    /// When the call began that the writer is in.
    busy_since: Mutex<Option<Instant>>,
    dropped: IntCounter,
}

enum AuditItem {
    Line(String, Share),
    Flush(Sender<Infallible>),
}

impl AuditLog {
    /// Starts a thread that appends lines to what `open` returns. It calls `open` for each batch, so a file can be rotated.
    ///
    /// # Errors
    /// The first call of `open` failed, or there is no thread.
    pub fn start<W: Write>(
        level: AuditLevel,
        open: impl Fn() -> io::Result<W> + Send + 'static,
        dropped: IntCounter,
    ) -> io::Result<Self> {
        open()?;
        let (items, waiting) = mpsc::channel();
        let writer = Arc::new(WriterState { busy_since: Mutex::default(), dropped });
        let queue = AuditQueue { level, items, writer: Arc::clone(&writer) };
        std::thread::Builder::new().name("audit".into()).spawn(move || writer.run(&waiting, open))?;
        Ok(Self(Some(Arc::new(queue))))
    }

    /// Waits until the lines so far are written, but no longer than `timeout`.
    pub fn flush(&self, timeout: Duration) {
        let (done, is_done) = mpsc::channel();
        if self.0.as_ref().is_some_and(|queue| queue.items.send(AuditItem::Flush(done)).is_ok()) {
            let _ = is_done.recv_timeout(timeout);
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    pub(in crate::service) fn records(&self, level: AuditLevel) -> bool {
        self.0.as_ref().is_some_and(|queue| level <= queue.level)
    }

    pub(super) fn has_stalled(&self) -> bool {
        let busy_since = |queue: &Arc<AuditQueue>| *queue.writer.busy_since.lock();
        self.0.as_ref().and_then(busy_since).is_some_and(|since| since.elapsed() >= STALL_TIME)
    }

    /// Queues a line. Without a share, it is counted as dropped.
    pub(super) fn push(&self, line: String, share: Option<Share>) {
        if let Some(queue) = &self.0
            && share.is_none_or(|share| queue.items.send(AuditItem::Line(line, share)).is_err())
        {
            queue.writer.dropped.inc();
        }
    }
}

impl WriterState {
    fn run<W: Write>(&self, waiting: &Receiver<AuditItem>, open: impl Fn() -> io::Result<W>) {
        let mut has_failed = false;
        while let Ok(first) = waiting.recv() {
            let (mut lines, mut flushes) = (Vec::new(), Vec::new());
            for item in std::iter::once(first).chain(waiting.try_iter()) {
                match item {
                    AuditItem::Line(line, share) => lines.push((line, share)),
                    AuditItem::Flush(done) => flushes.push(done),
                }
            }
            let mut unwritten = lines.len();
            let written = self.timed(&open).and_then(|mut to| self.write(&mut to, lines, &mut unwritten));
            self.dropped.inc_by(unwritten as u64);
            if let (Err(error), false) = (&written, has_failed) {
                tracing::error!(%error, "cannot write the audit log: its lines are dropped");
            }
            has_failed = written.is_err();
        }
    }

    /// Several members may append to one file, so only a line that is longer than a chunk takes more than one call.
    fn write(
        &self,
        to: &mut dyn Write,
        lines: Vec<(String, Share)>,
        unwritten: &mut usize,
    ) -> io::Result<()> {
        let mut lines = lines.into_iter().peekable();
        while let Some((mut text, share)) = lines.next() {
            let mut shares = vec![share];
            while let Some((line, share)) = lines.next_if(|(line, _)| text.len() + line.len() <= CHUNK_BYTES)
            {
                text.push_str(&line);
                shares.push(share);
            }
            for chunk in text.as_bytes().chunks(CHUNK_BYTES) {
                self.timed(|| to.write_all(chunk).and_then(|()| to.flush()))?;
            }
            *unwritten -= shares.len();
        }
        Ok(())
    }

    fn timed<T>(&self, call: impl FnOnce() -> T) -> T {
        let set = |since| *self.busy_since.lock() = since;
        set(Some(Instant::now()));
        let result = call();
        set(None);
        result
    }
}
