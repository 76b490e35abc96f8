//! The table of a member's resources. The budgets, their errors and metrics, and `docs/limits.md` all come from it.

use std::fmt::Write as _;
use std::num::NonZero;
use std::thread::available_parallelism;

use super::Holder;
use crate::settings::ServiceSettings;

/// `--stream-memory` until a port names it. It is enough for more than 10,000 streams.
pub(crate) const STREAM_MEMORY_BYTES: usize = 96 << 20;
/// Added to `--stream-memory`, so that even 0 leaves room for 100 streams and a few large bodies.
const STREAMS_BASE_BYTES: usize = 3 << 19;
/// With less, a healthy connection could be closed over a few large messages.
const MESSAGES_BYTES_MIN: usize = 32 << 20;
/// What a connection typically takes beside its charges.
const CONNECTION_BYTES: usize = 32 << 10;
/// Even on a single core, one costly read must not queue all the others behind it.
const CORES_MIN: usize = 4;

/// Something of which a member has a limited amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Connections,
    Streams,
    StreamMessages,
    RequestBodies,
    Responses,
    CompactedRows,
    Translations,
    WatchStreams,
    Watchers,
    EventStreams,
    LongReads,
    DiskReads,
    Snapshots,
    PasswordChecks,
    Renewals,
    AuditQueue,
}

pub(super) struct LimitRow {
    /// The label of its metrics.
    pub(super) name: &'static str,
    /// What an error calls it.
    noun: &'static str,
    counts: &'static str,
    bound: Bound,
    pub(super) reserves: Reserves,
    /// The smallest charge of a request that may wait.
    pub(super) least: usize,
    at_limit: &'static str,
}

#[derive(Clone, Copy)]
enum Bound {
    Bytes(usize),
    Count(usize),
    Cores,
    /// Each port adds its own limit.
    Descriptors,
    /// It follows the state.
    OldState,
    RequestMemory,
    AnswerMemory,
    StreamMemory,
    HalfStreamMemory,
}

/// The sizes of the other [pools](super::pools::Pool), in sixteenths of the limit.
#[derive(Clone, Copy)]
pub(super) struct Reserves {
    pub(super) small: usize,
    pub(super) tenants: usize,
    pub(super) administrators: usize,
    pub(super) strangers: usize,
}

const NONE: Reserves = Reserves { small: 0, tenants: 0, administrators: 0, strangers: 0 };
/// For large limits that are taken in small amounts.
const LASTING: Reserves = Reserves { small: 0, tenants: 2, administrators: 1, strangers: 1 };
/// For limits of which one request can need a large part.
const BRIEF: Reserves = Reserves { small: 0, tenants: 8, administrators: 4, strangers: 1 };
const TRANSFERS: Reserves = Reserves { small: 1, ..BRIEF };

const REFUSED: &str = "The request gets 429";
const WAITS: &str = "It waits, and gets 429 at its deadline";

/// In the order of [`Resource::ALL`].
const TABLE: &[LimitRow; Resource::ALL.len()] = &[
    LimitRow {
        name: "connections",
        noun: "client connections",
        counts: "Open sockets",
        bound: Bound::Descriptors,
        reserves: NONE,
        least: 1,
        at_limit: "A connection is closed, [as described below](#connections)",
    },
    LimitRow {
        name: "streams",
        noun: "the memory for streams",
        counts: "HTTP/2 streams with their headers, and what queued requests hold",
        bound: Bound::StreamMemory,
        reserves: LASTING,
        least: 1,
        at_limit: REFUSED,
    },
    LimitRow {
        name: "stream_messages",
        noun: "the memory for unread messages",
        counts: "What a connection has received and the node has not read, and the reverse",
        bound: Bound::HalfStreamMemory,
        reserves: Reserves { small: 0, tenants: 4, administrators: 2, strangers: 2 },
        least: 1,
        at_limit: "Streams pause, and then the connection is closed",
    },
    LimitRow {
        name: "request_bodies",
        noun: "the memory for requests",
        counts: "A body, from before it is read until its response",
        bound: Bound::RequestMemory,
        reserves: TRANSFERS,
        least: 1 << 10,
        at_limit: WAITS,
    },
    LimitRow {
        name: "responses",
        noun: "the memory for responses",
        counts: "Responses above 16 KiB, until the client has taken them. The ranges of a write count from before it is proposed.",
        bound: Bound::AnswerMemory,
        reserves: TRANSFERS,
        least: 1 << 10,
        at_limit: WAITS,
    },
    LimitRow {
        name: "compacted_rows",
        noun: "the memory for old state",
        counts: "[Old state](#old-state): compacted rows that watchers, backups and slow responses keep",
        bound: Bound::OldState,
        reserves: NONE,
        least: 1,
        at_limit: "They end, the oldest first",
    },
    LimitRow {
        name: "translations",
        noun: "the memory for JSON responses",
        counts: "Responses of etcd's JSON gateway above 16 KiB in gRPC's encoding. One needs eight times that size until its JSON is there. None waits for more than half of the limit.",
        bound: Bound::AnswerMemory,
        reserves: BRIEF,
        least: 1,
        at_limit: "It waits for up to a minute, and then gets 503",
    },
    LimitRow {
        name: "watch_streams",
        noun: "watch streams",
        counts: "Watch streams, and calls that wait for a lock or observe an election. Over HTTP/2, `streams` usually ends first.",
        bound: Bound::Count(100_000),
        reserves: LASTING,
        least: 1,
        at_limit: REFUSED,
    },
    LimitRow {
        name: "watchers",
        noun: "the memory for watchers",
        counts: "512 bytes for each watcher, and twice its keys. Twice the request of a call that waits for a lock, above 2 KiB. The candidates that an observer follows.",
        bound: Bound::Bytes(256 << 20),
        reserves: LASTING,
        least: 1,
        at_limit: "The new watcher gets 429, or is cancelled",
    },
    LimitRow {
        name: "event_streams",
        noun: "event streams",
        counts: "`/v1/events`, `/v1/cluster/events`, `/v1/archive` and WebSockets",
        bound: Bound::Count(1_000),
        reserves: Reserves { strangers: 4, ..LASTING },
        least: 1,
        at_limit: REFUSED,
    },
    LimitRow {
        name: "long_reads",
        noun: "long reads",
        counts: "Threads for reads that scan many keys. One that needs much memory counts as several, so that all share `--answer-memory`.",
        bound: Bound::Cores,
        reserves: BRIEF,
        least: 1,
        at_limit: "It waits, and gets 504 at its deadline",
    },
    LimitRow {
        name: "disk_reads",
        noun: "reads from the disk",
        counts: "Threads that read values which are not cached",
        bound: Bound::Count(16),
        reserves: BRIEF,
        least: 1,
        at_limit: "It waits, and gets 504 at its deadline",
    },
    LimitRow {
        name: "snapshots",
        noun: "concurrent snapshots",
        counts: "Backups that are being downloaded. Each takes 1 MiB or a few of its largest values, 16 bytes for each row, and 64 for each lease.",
        bound: Bound::Count(2),
        reserves: Reserves { administrators: 8, ..NONE },
        least: 1,
        at_limit: "A slow download is aborted, or the new one gets 429",
    },
    LimitRow {
        name: "password_checks",
        noun: "queued password checks",
        counts: "Passwords that wait for bcrypt, and unverified tokens under review, by address",
        bound: Bound::Count(64),
        reserves: Reserves { strangers: 0, ..BRIEF },
        least: 1,
        at_limit: WAITS,
    },
    LimitRow {
        name: "renewals",
        noun: "queued lease renewals",
        counts: "Renewals that are not confirmed yet",
        bound: Bound::Count(16_384),
        reserves: BRIEF,
        least: 1,
        at_limit: WAITS,
    },
    LimitRow {
        name: "audit_queue",
        noun: "the memory for audit lines",
        counts: "Lines that are not written yet",
        bound: Bound::Bytes(8 << 20),
        reserves: Reserves { small: 0, tenants: 4, administrators: 4, strangers: 4 },
        least: 1,
        at_limit: "The user's next requests [wait for the log](access.md#audit-log)",
    },
];

impl Resource {
    pub(crate) const ALL: [Self; 16] = [
        Self::Connections,
        Self::Streams,
        Self::StreamMessages,
        Self::RequestBodies,
        Self::Responses,
        Self::CompactedRows,
        Self::Translations,
        Self::WatchStreams,
        Self::Watchers,
        Self::EventStreams,
        Self::LongReads,
        Self::DiskReads,
        Self::Snapshots,
        Self::PasswordChecks,
        Self::Renewals,
        Self::AuditQueue,
    ];

    pub(super) fn row(self) -> &'static LimitRow {
        &TABLE[self as usize]
    }

    /// What one unit adds to the [total](super::total).
    pub(super) fn unit_bytes(self) -> usize {
        match self.row().bound {
            // Old state shares its room with the stored data, and not with requests.
            Bound::Count(_) | Bound::Cores | Bound::OldState => 0,
            Bound::Descriptors => CONNECTION_BYTES,
            Bound::Bytes(_)
            | Bound::RequestMemory
            | Bound::AnswerMemory
            | Bound::StreamMemory
            | Bound::HalfStreamMemory => 1,
        }
    }

    pub(super) fn bound(self, settings: &ServiceSettings, stream_memory_bytes: usize) -> usize {
        match self.row().bound {
            Bound::Bytes(fixed) | Bound::Count(fixed) => fixed,
            Bound::Cores => available_parallelism().map_or(1, NonZero::get).max(CORES_MIN),
            Bound::Descriptors | Bound::OldState => 0,
            Bound::RequestMemory => settings.request_memory_bytes.max(self.row().least),
            Bound::AnswerMemory => settings.answer_memory_bytes.max(self.row().least),
            Bound::StreamMemory => stream_memory_bytes.saturating_add(STREAMS_BASE_BYTES),
            Bound::HalfStreamMemory => (stream_memory_bytes / 2).max(MESSAGES_BYTES_MIN),
        }
    }
}

impl Bound {
    fn flag(self) -> Option<&'static str> {
        match self {
            Self::RequestMemory => Some("--request-memory"),
            Self::AnswerMemory => Some("--answer-memory"),
            Self::StreamMemory | Self::HalfStreamMemory => Some("--stream-memory"),
            Self::Bytes(_) | Self::Count(_) | Self::Cores | Self::Descriptors | Self::OldState => None,
        }
    }

    fn describe(self) -> String {
        let flag = self.flag().unwrap_or_default();
        match self {
            Self::Bytes(bytes) => format!("{} MiB", bytes >> 20),
            Self::Count(count @ 1_000..) => format!("{},{:03}", count / 1_000, count % 1_000),
            Self::Count(count) => count.to_string(),
            Self::Cores => format!("One per core, at least {CORES_MIN}"),
            Self::Descriptors => "Follows the [file descriptors](troubleshooting.md#file-descriptors)".into(),
            Self::OldState => "What the store leaves of 1.5 times the memory quota".into(),
            Self::RequestMemory | Self::AnswerMemory => format!("`{flag}`"),
            Self::StreamMemory => format!("`{flag}` and {} KiB", STREAMS_BASE_BYTES >> 10),
            Self::HalfStreamMemory => format!("Half of `{flag}`, at least {} MiB", MESSAGES_BYTES_MIN >> 20),
        }
    }
}

impl LimitRow {
    pub(super) fn refusal(&self, holder: &Holder, held: usize, limit: usize, is_short: bool) -> String {
        let Self { name, noun, bound, .. } = self;
        let rest = if is_short {
            ", and clients hold too much memory in total"
        } else if 2 * held < limit {
            ", and other clients hold too much of the rest"
        } else {
            ""
        };
        if matches!(bound, Bound::Count(_) | Bound::Cores | Bound::Descriptors) {
            return format!(
                "this node has reached its limit of {noun} ({name}): {held} of {limit} are held by {holder}{rest}"
            );
        }
        let flag = bound.flag().map_or_default(|flag| format!(", {flag}"));
        format!("{noun} is exhausted ({name}{flag}): {held} of {limit} bytes are held by {holder}{rest}")
    }
}

/// Renders two tables in Markdown, separated by an empty line: the limits, and their reserves.
#[must_use]
pub fn limits_table() -> String {
    let mut text = "| Resource | Counts | Limit | At the limit |\n| --- | --- | --- | --- |\n".to_owned();
    for LimitRow { name, counts, bound, at_limit, .. } in TABLE {
        let _ = writeln!(text, "| `{name}` | {counts} | {} | {at_limit} |", bound.describe());
    }
    text += "\n| Resource | Light clients | Root | Unauthenticated | Small requests |\n";
    text += "| --- | ---: | ---: | ---: | ---: |\n";
    for LimitRow { name, reserves, .. } in TABLE {
        let parts = [reserves.tenants, reserves.administrators, reserves.strangers, reserves.small];
        let cells = parts.map(|sixteenths| format!("{}%", sixteenths * 100 / 16));
        let _ = writeln!(text, "| `{name}` | {} |", cells.join(" | "));
    }
    text
}
