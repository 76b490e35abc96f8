//! [Raft](https://raft.github.io/raft.pdf) as a pure state machine. It is the consensus of [kuberaft](https://github.com/kuberaft/kuberaft),
//! and replicates any other state machine as well: a command is any bytes.
//!
//! A [`Raft`] is one node. It does no I/O, reads no clock and starts no thread. You pass it [`Event`]s, and carry out the [`Effect`]s that
//! it returns, so the network, the disk and the state machine are yours. The same seed and the same events give the same effects.
//!
//! ```text
//!  a message, a write, a read,  ──▶ ┌────────────┐ ──▶ Effect::Send    a message for a peer
//!  a timeout, "it is durable",      │ Raft::step │ ──▶ Effect::Log     something to store, or to send once that is stored
//!  "it is applied"              ──▶ └────────────┘ ──▶ Effect::Apply   committed entries, reads and snapshots
//! ```
//!
//! # Example
//!
//! A cluster of one node elects itself, and commits a command:
//!
//! ```
//! use std::collections::VecDeque;
//!
//! use kuberaft_raft::types::{Instant, NodeId, ProposalId};
//! use kuberaft_raft::{ApplyInput, Configuration, Effect, Event, HardState, LogInput, Member, Payload, Proposal};
//! use kuberaft_raft::{Raft, RecoveredState, Settings, Snapshot};
//!
//! let (id, now, seed) = (NodeId(1), Instant(0), 7);
//! let members = Configuration { voters: [(id, Member::default())].into(), ..Configuration::default() };
//! let empty = RecoveredState::new(&Snapshot { configuration: members.into(), ..Snapshot::default() }, []);
//! let mut raft = Raft::new(now, id, Settings::default(), seed, HardState::default(), empty)?;
//!
//! let write = Proposal { id: ProposalId(1), command: "x=1".into(), deadline: Instant(5_000_000) };
//! let mut events = VecDeque::from([Event::Timeout, Event::Propose { proposals: vec![write] }]);
//! let mut applied = Vec::new();
//! while let Some(event) = events.pop_front() {
//!     let mut effects = Vec::new();
//!     raft.step(now, event, &mut effects);
//!     for effect in effects {
//!         match effect {
//!             // A real node writes the record to its disk and flushes it first.
//!             Effect::Log(LogInput::Append(record)) => events.push_back(Event::Appended { io: record.io }),
//!             Effect::Apply(ApplyInput::Entries(entries)) => {
//!                 for committed in entries {
//!                     let index = committed.entry.index;
//!                     applied.push(committed.entry.payload);
//!                     events.push_back(Event::Applied { index, digest: None, marks: Vec::new() });
//!                 }
//!             }
//!             _ => {}
//!         }
//!     }
//! }
//! assert_eq!(applied, [Payload::Noop, Payload::Command("x=1".into())]);
//! # Ok::<(), kuberaft_raft::SettingsError>(())
//! ```
//!
//! `crates/raft/examples/replicated_map.rs` is a complete one: a map on three nodes, with crashes, reads and snapshots. To replicate something
//! else, replace its `Map`, and the commands in `main`. Run it with `cargo run -p kuberaft-raft --example replicated_map`.
//!
//! # How it works
//!
//! All nodes apply the same commands in the same order, so they reach the same state. The order is a *log*, which one node, the *leader*,
//! decides. Read the files in `crates/raft/src` in this order. Their comments cite the paper, and Diego Ongaro's thesis
//! *Consensus: Bridging Theory and Practice*.
//!
//! 1. **Terms and roles** (`paper/role.rs`, `paper/step.rs`). Time is divided into numbered *terms*, each with at most one leader. Messages
//!    carry their sender's term, and a node that sees a higher one becomes a follower in it. `step.rs` hands each event to the current role.
//! 2. **Elections** (`paper/election.rs`). A follower that hears no leader for a random timeout becomes a *candidate* in the next term, and
//!    wins with the votes of a majority. A node votes once in a term, and only for a candidate whose log is at least as up to date as its own.
//!    `answer_vote` in `rules/sound.rs` decides that.
//! 3. **Replication** (`paper/leader.rs`, `paper/replication.rs`, `paper/follower.rs`). The leader appends commands to its log and sends them on,
//!    with the index and term of the entry before. A follower takes them only if it has that entry, so its log then equals the leader's up to
//!    there. If not, the leader goes back until the two agree, and the follower replaces the rest. An empty append is the heartbeat.
//! 4. **Commitment** (`advance_commit` in `paper/leader.rs`). An entry of the leader's own term is *committed* once it is durable on a majority,
//!    and with it all entries before it. Any two majorities share a node, so every later leader has these entries. A new leader appends a
//!    [no-op](Payload::Noop) to get an entry of its term at once. Followers learn the commit index from the next append.
//! 5. **Applying** (`paper/log.rs`, `paper/node.rs`, `paper/proposals.rs`). Each node hands committed entries to its state machine. A client may
//!    write at any node: a follower forwards the command, and reports the outcome when it applies that entry itself.
//!
//! Each decision that safety depends on is a small function in `rules/sound.rs`. `testscripts/` shows every message of many situations: start
//! with `election/happy_path.txt`. The other folders can wait:
//!
//! | Folder | Holds |
//! | --- | --- |
//! | `interface/` | The types on these pages |
//! | `extensions/` | Pre-votes, linearizable reads, leases, leadership transfer, membership changes by joint consensus, snapshots, commit at a follower, batching and adaptive timeouts |
//! | `product/` | What only kuberaft needs: full and failing disks, repair and health |
//!
//! # What the caller must do
//!
//! Call [`Raft::step`] with each event, and with [`Event::Timeout`] no later than [`Raft::next_deadline`], which any step may change. Carry out
//! the effects in their order. You may do the work of the log and of the state machine on other threads, each in its own order.
//!
//! | Effect | Do this | Then pass |
//! | --- | --- | --- |
//! | [`Effect::Send`] | Send it at once. It waits for no flush. | |
//! | [`LogInput::Append`] | Store the term, the vote, the truncation and the entries, all or nothing, and flush. | [`Event::Appended`], or [`Event::AppendFailed`] |
//! | [`LogInput::Acknowledge`] | **Send it only when the append that it names, and all before it, are durable.** `IoId(0)` names none. | |
//! | [`LogInput::Load`] | Read entries that the node no longer has in memory. | [`Event::Loaded`] |
//! | [`LogInput::Compact`] | Drop the log's beginning, at any time after the loads that came before. | |
//! | [`LogInput::Install`] | Make a received snapshot your durable one, with the term and the vote, all or nothing. | [`Event::Appended`] |
//! | [`ApplyInput::Entries`] | Apply the commands, deterministically. Respond to the client of each entry that names a proposal. | [`Event::Applied`] |
//! | [`ApplyInput::Reads`] | Serve these reads, after the entries that came before. | |
//! | [`ApplyInput::SendSnapshot`] | Send your state as it is now. The receiver passes [`Event::SnapshotReceived`] to its node. | [`Event::SnapshotSent`] |
//! | [`ApplyInput::Install`] | Replace your state by that snapshot, once its [`LogInput::Install`] is durable. What follows it waits too. | [`Event::Applied`] |
//! | [`Effect::ProposalFailed`], [`Effect::ReadFailed`], [`Effect::Reply`] | Respond to the client. | |
//! | [`Effect::DropSnapshot`] | Delete that received snapshot. | |
//! | [`Effect::Halt`], [`Effect::Removed`] | Stop the node. | |
//! | [`Effect::Observe`] | Log it, count it, or ignore it. | |
//!
//! Raft's safety rests on the rule in bold. A [`Promise`] is a vote or an acknowledgement of entries, and a node that forgot one in a crash
//! could elect two leaders or lose a committed write. A [`Signal`] speaks only of flushes that you have reported. Beyond that:
//!
//! - **The network** may lose, repeat, delay and reorder messages, with one exception: deliver a [`Signal::Forward`] at most once, or its commands
//!   are applied twice. It must not alter a message. Encoding is up to you, and [`Message::check`] rejects what no correct peer sends.
//! - **A restart** passes the stored [`HardState`] and a [`RecoveredState`] to [`Raft::new`], with a new seed. A node that has lost its disk must
//!   never return under its old ID.
//! - **IDs of requests** are never reused, even after a restart, or a late response would be taken for the new request's. Start counting
//!   at a random number.
//! - **The log grows** until you store a snapshot of your state and pass [`Event::SnapshotTaken`]. Never replace the stored snapshot by an older
//!   one: an installation may finish while you write your own.
//! - **A write can fail with an [unknown outcome](WriteOutcome::Unknown),** and be applied all the same. If a client repeats a command such as
//!   "add 1", put a unique ID into it, and have the state machine skip IDs that it has seen. Those IDs are part of the state, and so of its
//!   snapshots. If the retry is refused, the first attempt may still have been applied.
//! - **A node's state may be stale,** even at a leader. For a linearizable read, pass [`Event::Read`] and wait for [`ApplyInput::Reads`].

mod extensions;
mod interface;
mod paper;
mod product;
mod rules;
#[cfg(test)]
mod testing;

pub use kuberaft_types::WriteOutcome;

pub use self::interface::change::{AdminRefusal, Change, NewMember};
pub use self::interface::check::{NUMBER_MAX, Unfit};
pub use self::interface::configuration::{Configuration, IndexedConfigurations, MEMBERS_MAX, Member};
pub use self::interface::entry::{Entry, EntryKind, HardState, Payload, PayloadError};
pub use self::interface::event::{
    AppendEntries, ApplyInput, Committed, Effect, Event, HaltReason, LogInput, Proposal, Refusal,
    RefusalReason,
};
pub use self::interface::message::{
    Append, ForwardAnswer, Message, MessageSize, MessageSummary, Promise, Signal, VoteRequest,
};
pub use self::interface::observation::{Observation, RejectionReason, RoleName, VoteAnswer};
pub use self::interface::settings::{Settings, SettingsError};
pub use self::interface::snapshot::Snapshot;
pub use self::interface::status::{LatestTerms, PeerStatus, Status};
pub use self::paper::log::RecoveredState;
pub use self::paper::step::Raft;
pub use self::product::divergence::STATE_DIGESTS_MAX;
#[doc(hidden)]
pub use self::product::renewals::{LeaseAnswer, LeaseCall, LeaseQuestion, LeaseTime, LeaseVersion};
pub use self::rules::Rules;

/// Identifiers, terms, indexes and times.
pub mod types {
    #[doc(inline)]
    pub use kuberaft_types::{
        Address, AddressError, ClusterId, FeatureLevel, GroupId, IdentityError, Instant, IoId, LogIndex,
        LogPosition, LogTime, Name, NameError, NodeId, ProposalId, ReadId, RequestId, Session, StagedId,
        StateDigest, Term, WriteOutcome,
    };
}

/// For the other crates of the workspace; not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use crate::extensions::hold::Quickness;
    pub use crate::interface::input::Input;
    pub use crate::paper::election::role_deadline;
    pub use crate::product::advice::{Advice, Handicaps, LeaderRank};
    pub use crate::product::caution::{Caution, Promised};
    pub use crate::product::commands::{CommandFormat, TimeStamps};
    pub use crate::product::renewals::{TermStanding, term_standing};
    pub use crate::product::restoration::before_log;
    pub use crate::product::room::{DiskFacts, ReserveLeft, rejects_growth};
    pub use crate::product::succession::{ElectionCause, Succession, succession};
    pub use crate::product::trouble::settled_index;
}
