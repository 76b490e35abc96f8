//! What is noted about one request while it runs.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_client::client::internal::TopClient;
use kuberaft_core::kv::{Filter, Keys, Op, RangeRequest, SortBy, Txn, View};
use kuberaft_types::Revision;
use kuberaft_types::internal::{on_one_line, shown_name};
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use tokio::time::Instant;

/// Texts are copied and cut to this length. A slice would keep the whole request in memory.
pub(super) const TEXT_BYTES_MAX: usize = 160;
/// Keys and ranges of a transaction that are told apart.
const TARGETS_MAX: usize = 16;

/// What a request is waiting for, or working on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RequestStage {
    /// The node's start, and the check of credentials.
    #[default]
    Admission,
    /// The body, and memory for it.
    Upload,
    /// The leader's confirmation of a read, and apply up to there.
    ReadIndex,
    /// The queue of writes, a majority's disks, and apply.
    Commit,
    /// A thread for long reads, and the read.
    Scan,
    /// The cluster that this one follows.
    Source,
    /// Values from the disk, memory for the response, and any other work of the handler.
    Response,
}

const STAGE_NAMES: [&str; 7] = ["admission", "upload", "read_index", "commit", "scan", "source", "response"];

/// Without the port, so that a client that opens a connection for each request is still one client.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct ClientName {
    user: Option<Arc<str>>,
    address: Option<IpAddr>,
    agent: SmallVec<u8, 24>,
}

impl ClientName {
    pub(crate) fn shown(&self) -> TopClient {
        TopClient {
            user: self.user.as_deref().map(shown_name),
            address: self.address,
            user_agent: (!self.agent.is_empty()).then(|| shown_text(&self.agent)),
        }
    }
}

/// A route with its HTTP method, or a gRPC method. The default stands for a connection that has sent no request.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct RequestName {
    /// With the space that follows it.
    pub(crate) verb: &'static str,
    pub(crate) path: &'static str,
}

impl RequestName {
    pub(super) fn is_known(self) -> bool {
        !self.path.is_empty()
    }
}

pub(super) fn cut(text: &[u8]) -> &[u8] {
    &text[..text.len().min(TEXT_BYTES_MAX)]
}

pub(super) fn shown_text(text: &[u8]) -> String {
    on_one_line(text) + if text.len() == TEXT_BYTES_MAX { "…" } else { "" }
}

/// A key, or the prefix that covers a range. All pages of a listing have the same.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct KeysName {
    pub(super) text: SmallVec<u8, 48>,
    pub(super) is_range: bool,
}

/// A derived clone would copy byte by byte, for every key that is new to a sketch.
impl Clone for KeysName {
    fn clone(&self) -> Self {
        Self::new(&self.text, self.is_range)
    }
}

impl KeysName {
    fn new(text: &[u8], is_range: bool) -> Self {
        Self { text: SmallVec::from(cut(text)), is_range }
    }

    pub(crate) fn of(keys: &Keys) -> Self {
        match keys {
            Keys::One(key) => Self::new(key, false),
            Keys::From(_) => Self::new(&[], true),
            Keys::Range { from, to } => {
                let shared = from.iter().zip(to).take_while(|(a, b)| a == b).count();
                let ends_prefix = from.get(shared).is_some_and(|last| to[shared..] == [last.wrapping_add(1)]);
                Self::new(&from[..shared + usize::from(ends_prefix)], true)
            }
        }
    }
}

pub(super) struct Touched {
    pub(super) name: KeysName,
    pub(super) written_bytes: u64,
    pub(super) scanned_rows: u64,
}

#[derive(Default)]
pub(crate) struct RequestNotes {
    pub(crate) client: ClientName,
    pub(crate) address: Option<SocketAddr>,
    pub(super) request: RequestName,
    /// They stay after they were counted, until a stream notes the next: work is charged later, and needs a prefix.
    pub(super) touched: SmallVec<Touched, 1>,
    pub(super) is_counted: bool,
    /// The entries that it has proposed.
    pub(super) writes: u8,
    /// The range with the longest scan, and its rows.
    pub(super) widest: Option<Box<(Keys, u64)>>,
    pub(crate) request_bytes: u64,
    pub(crate) response_bytes: u64,
    pub(crate) scanned_rows: u64,
    /// When each stage began. Only a slow request is worth the subtractions.
    entered: SmallVec<(RequestStage, Instant), 4>,
    pub(super) has_responded: bool,
}

impl RequestNotes {
    fn touch(&mut self, name: KeysName, written_bytes: u64, scanned_rows: u64) {
        if std::mem::take(&mut self.is_counted) {
            self.touched.clear();
        }
        self.scanned_rows += scanned_rows;
        if let Some(known) = self.touched.iter_mut().find(|known| known.name == name) {
            known.written_bytes += written_bytes;
            known.scanned_rows += scanned_rows;
        } else if self.touched.len() < TARGETS_MAX {
            self.touched.push(Touched { name, written_bytes, scanned_rows });
        }
    }

    /// Returns the keys that are not counted yet.
    pub(super) fn uncounted(&self) -> &[Touched] {
        if self.is_counted { &[] } else { &self.touched }
    }

    /// Estimates what its writes cost to replicate, store and apply on three members. Those threads work on batches, in which
    /// the share of one request cannot be measured.
    pub(super) fn write_work_us(&self) -> u64 {
        const ENTRY_US: u64 = 20;
        const BYTES_PER_US: u64 = 128;
        const ROWS_PER_US: u64 = 2;
        match self.writes {
            0 => 0,
            writes => {
                u64::from(writes) * ENTRY_US
                    + self.request_bytes / BYTES_PER_US
                    + self.scanned_rows / ROWS_PER_US
            }
        }
    }

    pub(crate) fn read(&mut self, keys: &Keys, scanned_rows: u64) {
        self.touch(KeysName::of(keys), 0, scanned_rows);
        let copy = |key| Bytes::copy_from_slice(cut(key));
        let keys = match keys {
            _ if self.widest.as_ref().is_some_and(|widest| widest.1 >= scanned_rows) => return,
            Keys::One(_) => return,
            Keys::Range { from, to } => Keys::Range { from: copy(from), to: copy(to) },
            Keys::From(from) => Keys::From(copy(from)),
        };
        self.widest = Some(Box::new((keys, scanned_rows)));
    }

    /// Notes the keys of both branches. `view` is called only for ranges.
    pub(crate) fn txn<'a>(&mut self, txn: &Txn, view: &dyn Fn() -> Option<&'a View>) {
        let count = |keys: &Keys| {
            if matches!(keys, Keys::One(_)) { 0 } else { view().map_or(0, |view| view.count(keys)) }
        };
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put { key, value, .. } => {
                    self.touch(KeysName::new(key, false), value.as_ref().map_or(0, Bytes::len) as u64, 0);
                }
                Op::Delete(keys) => self.read(keys, count(keys)),
                Op::Range(request) if matches!(request.keys, Keys::One(_)) => self.read(&request.keys, 0),
                Op::Range(request) => {
                    self.read(&request.keys, view().map_or(0, |view| scanned_rows(view, request)));
                }
                Op::Txn(inner) => self.txn(inner, view),
            }
        }
        for compare in &txn.compares {
            self.read(&compare.keys, count(&compare.keys));
        }
    }

    /// Returns the widest range or else the first key, and whether there are others.
    pub(crate) fn main_keys(&self) -> Option<(Keys, bool)> {
        let first = || Some(Keys::One(Bytes::copy_from_slice(&self.touched.first()?.name.text)));
        Some((self.widest.as_ref().map(|widest| widest.0.clone()).or_else(first)?, self.touched.len() > 1))
    }

    /// Returns the stage that took the most time, and that time.
    pub(crate) fn longest_stage(&self, started: Instant, ended: Instant) -> (&'static str, Duration) {
        let mut spent = [Duration::ZERO; STAGE_NAMES.len()];
        let mut until = ended;
        for (stage, since) in self.entered.iter().rev().copied().chain([(RequestStage::Admission, started)]) {
            spent[stage as usize] += until - since;
            until = since;
        }
        STAGE_NAMES.into_iter().zip(spent).max_by_key(|(_, spent)| *spent).expect("there are stages")
    }
}

/// Returns the rows that a range visits. It is known in advance, so a scan that times out counts too.
pub(crate) fn scanned_rows(view: &View, request: &RangeRequest) -> u64 {
    let is_past = request.at != Revision(0) && request.at < view.revision();
    if matches!(request.keys, Keys::One(_)) || (request.count_only && !is_past) {
        return 0;
    }
    let ends_at_limit = request.limit > 0
        && request.sort.is_none_or(|sort| sort.by == SortBy::Key)
        && request.filter == Filter::default();
    view.count(&request.keys).min(if ends_at_limit { request.limit } else { u64::MAX })
}

/// A handle to a request's notes. The default, for what the node does by itself, notes nothing.
#[derive(Clone, Default)]
pub(crate) struct RequestTrace(Option<Arc<Mutex<RequestNotes>>>);

impl RequestTrace {
    pub(crate) fn new(address: Option<SocketAddr>, agent: &[u8], request: RequestName) -> Self {
        // Filled in place: the notes are several hundred bytes, which would be copied twice.
        let trace = Self(Some(Arc::default()));
        trace.note(|notes| {
            notes.address = address;
            notes.request = request;
            notes.client.address = address.map(|address| address.ip().to_canonical());
            notes.client.agent = SmallVec::from(cut(agent));
        });
        trace
    }

    pub(crate) fn notes(&self) -> Option<MutexGuard<'_, RequestNotes>> {
        Some(self.0.as_ref()?.lock())
    }

    pub(crate) fn note(&self, note: impl FnOnce(&mut RequestNotes)) {
        if let Some(mut notes) = self.notes() {
            note(&mut notes);
        }
    }

    pub(crate) fn set_user(&self, name: &Arc<str>) {
        let name = if name.len() > TEXT_BYTES_MAX { shown_name(name).into() } else { Arc::clone(name) };
        self.note(|notes| notes.client.user = Some(name));
    }

    pub(crate) fn enter(&self, stage: RequestStage) {
        /// A lock can go through stages for hours, and is never reported as slow.
        const CHANGES_MAX: usize = 32;
        self.note(|notes| {
            notes.writes = notes.writes.saturating_add((stage == RequestStage::Commit).into());
            if !notes.has_responded && notes.entered.len() < CHANGES_MAX {
                notes.entered.push((stage, Instant::now()));
            }
        });
    }
}
