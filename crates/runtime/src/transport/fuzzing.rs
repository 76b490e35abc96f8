//! What peers may send: frames for the core, and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_core::consensus::{KV_COMMANDS, raft_settings};
use kuberaft_core::kv::{Command, Condition, Txn};
use kuberaft_raft::{
    ApplyInput, Configuration, Entry, Event, HaltReason, HardState, LogInput, Member, Message, Payload,
};
use kuberaft_replica::parts::snapshot::Chunk;
use kuberaft_replica::parts::{Core, CoreOutput, snapshot};
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{
    ClusterId, Instant, LogIndex, LogPosition, LogTime, NodeId, Session, StateDigest, Term,
};
use prost::Message as _;

use super::deliver::checked;
use super::proto;
use super::snapshot_convert::{chunk_from_wire, chunk_to_wire, header_from_wire, header_to_wire};

/// Entries that the node under test has committed and applied.
const COMMITTED: u64 = 5;

/// A node of three whose log holds committed entries and one that is not.
fn node(now: Instant, is_leader: bool) -> Option<Core> {
    let member =
        |id: u64| (NodeId(id), Member { name: format!("n{id}"), session: Session(1), ..Member::default() });
    let voters: BTreeMap<_, _> = (1..=3).map(member).collect();
    let configuration = Arc::new(Configuration { voters, ..Configuration::default() });
    let position = |index, term| LogPosition { index: LogIndex(index), term: Term(term) };
    let recovered = kuberaft_raft::RecoveredState {
        last: position(COMMITTED + 1, 2),
        time: LogTime(6),
        runs: vec![position(1, 1), position(4, 2)],
        configurations: vec![(LogIndex(1), configuration)],
        applied: LogIndex(COMMITTED),
        digest: Some(StateDigest { scheme: 1, value: 7 }),
        tail: vec![entry(COMMITTED + 1, 2, command())],
        ..kuberaft_raft::RecoveredState::default()
    };
    let hard_state = HardState { term: Term(2), voted_for: None };
    let raft = KV_COMMANDS.start(now, NodeId(1), raft_settings(), 7, hard_state, recovered).ok()?;
    let mut core = Core::new(raft, LogIndex(COMMITTED));
    if is_leader {
        // Two others' votes, as soon as the own one is durable.
        let later = core.raft().next_deadline();
        handle(&mut core, later, [Event::Timeout]);
        let granted = kuberaft_raft::Signal::PreVoteGranted { term: Term(3) };
        handle(&mut core, later, [2, 3].map(|from| message(from, granted.clone().into())));
        let granted = kuberaft_raft::Promise::VoteGranted { term: Term(3) };
        handle(&mut core, later, [message(2, granted.into())]);
    }
    Some(core)
}

fn message(from: u64, message: Message) -> Event {
    Event::Message { from: NodeId(from), message }
}

fn command() -> bytes::Bytes {
    let (key, value) = (bytes::Bytes::from_static(b"key"), bytes::Bytes::from_static(b"value"));
    Command::from(Txn::put(key, value, Condition::Always)).encode()
}

fn entry(index: u64, term: u64, data: bytes::Bytes) -> Entry {
    let payload = Payload::Command(data);
    Entry { term: Term(term), index: LogIndex(index), time: LogTime(index), payload }
}

/// Gives the core these events, then flushes what it wants and says that it is applied.
fn handle(core: &mut Core, now: Instant, events: impl IntoIterator<Item = Event>) {
    let mut events: Vec<_> = events.into_iter().collect();
    for _ in 0..100 {
        let mut out = CoreOutput::default();
        for event in events.drain(..) {
            core.handle(now, event, &mut out);
        }
        assert_ne!(out.halt, Some(HaltReason::DiskFailed));
        for input in out.log {
            if let LogInput::Append(append) = input {
                let from = append.truncate_from.unwrap_or(LogIndex(u64::MAX));
                assert!(from.0 > COMMITTED, "a committed entry is dropped");
                events.push(Event::Appended { io: append.io });
            }
        }
        for input in out.apply {
            let ApplyInput::Entries(entries) = input else { continue };
            for committed in &entries {
                if let Payload::Command(data) = &committed.entry.payload {
                    assert!(Command::decode(data).is_ok(), "a command that nobody can apply is committed");
                }
            }
            if let Some(index) = entries.last().map(|committed| committed.entry.index) {
                events.push(Event::Applied { index, digest: None, marks: Vec::new() });
            }
        }
        if events.is_empty() {
            return;
        }
    }
}

/// Frames from other members, checked as the transport checks them: refused, or taken by a follower or leader without a
/// panic and without harm to what is committed.
///
/// # Panics
/// If that does not hold.
pub fn frames(data: &[u8]) {
    let mut input = Input::new(data);
    let mut now = Instant(1_000_000);
    let Some(mut core) = node(now, input.is_set()) else { return };
    now = Instant(now.0 + 3_000_000);
    while !input.is_empty() {
        let from = 2 + u64::from(input.below(3));
        now = Instant(now.0 + 1000 * u64::from(input.byte()));
        let Ok(frame) = proto::Frame::decode(input.long_bytes()) else { continue };
        let messages = checked(frame.messages, core.raft().settings().feature_level).unwrap_or_default();
        for received in messages {
            handle(&mut core, now, [message(from, received)]);
        }
        if core.raft().next_deadline() <= now {
            handle(&mut core, now, [Event::Timeout]);
        }
    }
    let status = core.raft().status(now);
    assert!(status.commit_index.0 >= COMMITTED && status.last_log_index >= status.commit_index);
}

/// The header and the chunks of a snapshot, as a leader may send them.
pub fn snapshots(data: &[u8]) {
    let mut input = Input::new(data);
    let Ok(header) = proto::SnapshotHeader::decode(input.long_bytes()) else { return };
    let Ok(header) = header_from_wire(&header) else { return };
    let mut chunks: Vec<Chunk> = Vec::new();
    while !input.is_empty() {
        let Ok(chunk) = proto::SnapshotChunk::decode(input.long_bytes()) else { break };
        let Ok(chunk) = chunk_from_wire(chunk) else { break };
        chunks.push(chunk);
    }
    snapshot::fuzzing::take(&header, &chunks);
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    let mut out = u16::try_from(bytes.len()).unwrap_or(0).to_le_bytes().to_vec();
    out.extend_from_slice(bytes);
    out
}

/// Inputs of [`snapshots`] to begin with.
#[must_use]
pub fn snapshot_samples() -> Vec<Vec<u8>> {
    let cut = snapshot::fuzzing::cut();
    let header = header_to_wire(cut.header(77), proto::Route::new(ClusterId(1), NodeId(2), NodeId(3)));
    let mut sample = with_length(&header.encode_to_vec());
    cut.chunks(77, 0, |chunk| {
        sample.extend(with_length(&chunk_to_wire(chunk, 77, None).encode_to_vec()));
        std::ops::ControlFlow::Continue(())
    });
    vec![sample]
}

/// Inputs of [`frames`] to begin with: each message that there is, to a follower and to a leader.
pub fn frame_samples() -> Vec<Vec<u8>> {
    let term = Term(3);
    let prev = LogPosition { index: LogIndex(COMMITTED + 1), term: Term(2) };
    let append = kuberaft_raft::Append {
        term,
        session: Session(1),
        prev,
        entries: vec![entry(COMMITTED + 2, 3, command())],
        commit_index: LogIndex(COMMITTED + 2),
        round: 1,
        unheard: true,
        election_timeout_ms: 700,
    };
    let vote =
        kuberaft_raft::VoteRequest { term: Term(4), last: prev, transfer: true, election_timeout_ms: 700 };
    let answers = vec![(kuberaft_types::ProposalId(1), Ok(prev))];
    let digests = vec![(LogIndex(COMMITTED), StateDigest { scheme: 1, value: 8 })];
    let (session, round, match_index, stickiness_ms) = (Session(1), 1, LogIndex(6), 0);
    let id = kuberaft_types::ReadId(1);
    let signals: Vec<kuberaft_raft::Signal> = vec![
        kuberaft_raft::Signal::PreVote(vote.clone()),
        kuberaft_raft::Signal::RequestVote(vote),
        kuberaft_raft::Signal::PreVoteGranted { term },
        kuberaft_raft::Signal::VoteRefused { term: Term(4), pre_vote: false },
        kuberaft_raft::Signal::Append(append),
        kuberaft_raft::Signal::AppendRejected { term, session, prev, hint: LogPosition::default() },
        kuberaft_raft::Signal::RoundEcho { term, session, round, stickiness_ms, durable: match_index },
        kuberaft_raft::Signal::Announce { term, index: match_index },
        kuberaft_raft::Signal::Forward { proposals: vec![(kuberaft_types::ProposalId(1), command())] },
        kuberaft_raft::Signal::Forwarded { answers },
        kuberaft_raft::Signal::ReadIndex { id },
        kuberaft_raft::Signal::ReadIndexAt { id, term, index: LogIndex(6), announced: LogIndex(7) },
        kuberaft_raft::Signal::ReadIndexRefused { id },
        kuberaft_raft::Signal::TimeoutNow { term },
        kuberaft_raft::Signal::LostData { term, session, match_index },
        kuberaft_raft::Signal::StateDigests { digests },
    ];
    let promises: Vec<Message> = vec![
        kuberaft_raft::Promise::VoteGranted { term }.into(),
        kuberaft_raft::Promise::Appended { term, session, match_index, round, stickiness_ms }.into(),
    ];
    let messages = signals.into_iter().map(Message::from).chain(promises).map(super::convert::to_wire);
    let frame = |message| proto::Frame { messages: vec![message], ..proto::Frame::default() };
    let mut samples = Vec::new();
    for message in messages {
        let frame = with_length(&frame(message).encode_to_vec());
        for leads in [0, 1] {
            samples.push([&[leads, 0, 1][..], &frame].concat());
        }
    }
    samples
}
