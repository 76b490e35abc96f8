//! Turns of a dispatcher, step by step.

use std::iter::{empty, from_fn, once, repeat_with};
use std::sync::Arc;

use kuberaft_core::consensus::{KV_COMMANDS, raft_settings};
use kuberaft_core::kv::{Command, Condition, Txn};
use kuberaft_raft::{
    Append, Configuration, Entry, HardState, Member, Payload, RecoveredState, RefusalReason, Settings, Signal,
};
use kuberaft_types::{LogPosition, LogTime, Session, Term};

use super::*;

/// Those who wait are numbered.
enum Numbers {}

impl Waiters for Numbers {
    type Write = u32;
    type Read = u32;
    type Cut = u32;
    type Admin = u32;
    type Look = u32;

    fn source(reply: &u32) -> WriteSource {
        WriteSource::Client((reply / 1_000).into())
    }
}

const CREDITS: Credits = Credits { log: 4, apply: 1 };
const SECOND: Duration = Duration::from_secs(1);
const FIRST: LogPosition = LogPosition { index: LogIndex(1), term: Term(1) };

/// Node 1 of so many voters. The configuration is its only entry, and applied.
fn node(voters: u64) -> Dispatcher<Numbers> {
    let member =
        |id| (NodeId(id), Member { name: format!("n{id}"), session: Session(1), ..Member::default() });
    let voters = (1..=voters).map(member).collect();
    let configuration = Arc::new(Configuration { voters, ..Configuration::default() });
    let recovered = RecoveredState {
        last: FIRST,
        time: LogTime(1),
        runs: vec![FIRST],
        configurations: vec![(FIRST.index, configuration)],
        applied: FIRST.index,
        ..RecoveredState::default()
    };
    let hard_state = HardState { term: Term(1), voted_for: None };
    let settings = Settings { pre_vote: false, ..raft_settings() };
    let raft = KV_COMMANDS.start(Instant(0), NodeId(1), settings, 7, hard_state, recovered).unwrap();
    Dispatcher::new(Core::new(raft, FIRST.index), 100, CREDITS)
}

/// A turn that takes these requests. Returns what is to be done.
fn ask(node: &mut Dispatcher<Numbers>, at: Instant, requests: Vec<Request<Numbers>>) -> Vec<Task<Numbers>> {
    node.take(|| at, empty(), empty(), requests.into_iter());
    node.check_time(|| at);
    from_fn(|| node.next_task()).collect()
}

/// A turn after this was done.
fn report(node: &mut Dispatcher<Numbers>, at: Instant, done: Completion) -> Vec<Task<Numbers>> {
    node.take(|| at, once(done), empty(), empty());
    from_fn(|| node.next_task()).collect()
}

/// What the log reports once these inputs are durable.
fn flushed(inputs: &[LogInput]) -> Completion {
    let appended = |input: &LogInput| match input {
        LogInput::Append(append) => Some(Event::Appended { io: append.io }),
        _ => None,
    };
    Completion::Log { jobs: 1, events: inputs.iter().filter_map(appended).collect() }
}

fn applied(job: &ApplyJob<Numbers>) -> Completion {
    let last = job.inputs.iter().rev().find_map(|input| match input {
        ApplyInput::Entries(entries) => entries.last().map(|committed| committed.entry.index),
        _ => None,
    });
    Completion::Apply {
        event: Event::Applied { index: last.expect("entries"), digest: None, marks: Vec::new() },
        upkeep: None,
    }
}

/// The only voter, as it leads and has applied its first entry.
fn leader() -> Dispatcher<Numbers> {
    let mut node = node(1);
    let mut tasks = ask(&mut node, Instant(1), Vec::new());
    while let Some(task) = tasks.pop() {
        match task {
            Task::Log(inputs) => tasks.extend(report(&mut node, Instant(1), flushed(&inputs))),
            Task::Apply(job) => tasks.extend(report(&mut node, Instant(1), applied(&job))),
            _ => {}
        }
    }
    assert_eq!((node.jobs(), node.core().applied()), ((0, 0), LogIndex(2)));
    node
}

fn write(reply: u32) -> Request<Numbers> {
    let (key, value) = (Bytes::from_static(b"key"), Bytes::from_static(b"value"));
    let command = Command::from(Txn::put(key, value, Condition::Always)).encode();
    Request::Write { command, timeout: SECOND, reply }
}

#[test]
fn writes_that_wait_together_are_one_job_for_the_log_and_one_for_apply() {
    let mut node = leader();
    let tasks = ask(&mut node, Instant(2), (1..=3).map(write).collect());
    let [Task::Log(inputs)] = &tasks[..] else { panic!("{} tasks", tasks.len()) };
    let [LogInput::Append(append)] = &inputs[..] else { panic!("{inputs:?}") };
    assert_eq!(append.entries.len(), 3);
    let tasks = report(&mut node, Instant(3), flushed(inputs));
    let [Task::Apply(job)] = &tasks[..] else { panic!("{} tasks", tasks.len()) };
    let writers: Vec<_> = job.writers.iter().map(|(id, reply)| (id.0, *reply)).collect();
    assert_eq!(writers, [(101, 1), (102, 2), (103, 3)]);
    assert_eq!(node.jobs(), (0, 1));
}

#[test]
fn a_stopping_core_refuses_writes_and_ends_when_earlier_ones_are_done() {
    let mut node = leader();
    let tasks = ask(&mut node, Instant(2), vec![write(1), Request::Stop, write(2)]);
    let [Task::Log(inputs), Task::RefuseWrite(2, refusal)] = &tasks[..] else {
        panic!("{} tasks", tasks.len())
    };
    assert_eq!(*refusal, Refusal::not_applied(RefusalReason::NoLeader));
    assert_eq!(node.end(|| Instant(3)), None);
    let tasks = report(&mut node, Instant(3), flushed(inputs));
    let [Task::Apply(job)] = &tasks[..] else { panic!("{} tasks", tasks.len()) };
    assert_eq!(node.end(|| Instant(3)), None);
    assert_eq!(report(&mut node, Instant(4), applied(job)).len(), 0);
    assert_eq!(node.end(|| Instant(4)), Some(End::Stopped));
}

#[test]
fn a_stopping_core_does_not_wait_for_long() {
    let mut node = leader();
    ask(&mut node, Instant(2), vec![write(1), Request::Stop]);
    let due = Instant(2).after(DRAIN_TIMEOUT);
    assert!(node.next_deadline() <= due);
    assert_eq!(node.end(|| Instant(due.0 - 1)), None);
    assert_eq!(node.end(|| due), Some(End::Stopped));
}

/// A leader's message, with one entry or none.
fn message(entry: Option<Entry>) -> Event {
    let append = Append {
        term: Term(1),
        session: Session(1),
        prev: entry.as_ref().map_or(LogPosition { index: LogIndex(2), ..FIRST }, |_| FIRST),
        entries: entry.into_iter().collect(),
        commit_index: LogIndex(1),
        round: 1,
        unheard: false,
        election_timeout_ms: 0,
    };
    Event::Message { from: NodeId(2), message: Signal::Append(append).into() }
}

/// A follower whose log is slow, so that each acknowledgement waits there. Returns the first job, too.
fn follower_without_credit() -> (Dispatcher<Numbers>, Vec<LogInput>) {
    let mut node = node(3);
    let entry = Entry { term: Term(1), index: LogIndex(2), time: LogTime(2), payload: Payload::Noop };
    let mut messages = once(message(Some(entry))).chain(repeat_with(|| message(None)));
    let mut first = None;
    while node.has_credit() {
        node.take(|| Instant(1), empty(), messages.by_ref().take(1), empty());
        while let Some(task) = node.next_task() {
            // Rounds are echoed at once.
            if let Task::Log(inputs) = task {
                first.get_or_insert(inputs);
            }
        }
    }
    assert_eq!(node.jobs(), (CREDITS.log, 0));
    (node, first.expect("the entry"))
}

#[test]
fn messages_wait_while_there_is_no_credit_for_the_log() {
    let (mut node, first) = follower_without_credit();
    let mut waiting = vec![message(None)];
    node.take(|| Instant(2), empty(), from_fn(|| waiting.pop()), empty());
    assert_eq!(waiting.len(), 1);
    node.take(|| Instant(2), once(flushed(&first)), from_fn(|| waiting.pop()), empty());
    assert_eq!(waiting.len(), 0);
}

#[test]
fn what_a_full_queue_of_the_log_cannot_take_waits_and_is_not_lost() {
    let (mut node, first) = follower_without_credit();
    // Two elections, each with a vote to write.
    let at = node.next_deadline();
    let tasks = ask(&mut node, at, Vec::new());
    let [Task::Log(vote)] = &tasks[..] else { panic!("{} tasks", tasks.len()) };
    // A candidate stands again only once its own vote is durable. This report frees no place in the queue.
    let Completion::Log { events, .. } = flushed(vote) else { unreachable!() };
    report(&mut node, at, Completion::Log { jobs: 0, events });
    assert_eq!(node.jobs(), (CREDITS.log + 1, 0));
    let at = node.next_deadline();
    assert!(!ask(&mut node, at, Vec::new()).iter().any(|task| matches!(task, Task::Log(_))));
    let tasks = report(&mut node, at, flushed(&first));
    let votes = tasks.iter().find_map(|task| match task {
        Task::Log(inputs) => Some(inputs),
        _ => None,
    });
    let Some([LogInput::Append(append)]) = votes.map(|inputs| &inputs[..]) else { panic!("{votes:?}") };
    assert_eq!(append.hard_state, HardState { term: Term(3), voted_for: Some(NodeId(1)) });
}

#[test]
fn a_message_that_was_dropped_at_once_leads_to_another_turn() {
    let mut node = leader();
    node.on_send_dropped(NodeId(2), Vec::new());
    assert!(node.is_due());
    ask(&mut node, Instant(2), Vec::new());
    assert!(!node.is_due());
}

fn bulk(reply: u32, timeout: Duration) -> Request<Numbers> {
    let command = Command::from(Txn::put("key".into(), vec![0; 1 << 20].into(), Condition::Always)).encode();
    Request::Write { command, timeout, reply }
}

#[test]
fn a_small_write_overtakes_bulk_writes_that_wait_for_admission() {
    let mut node = leader();
    let requests = (1..=5).map(|reply| bulk(reply, SECOND)).chain([write(6)]);
    let (mut tasks, mut order) = (VecDeque::from(ask(&mut node, Instant(2), requests.collect())), Vec::new());
    assert_eq!(node.queued_writes(), 3);
    while let Some(task) = tasks.pop_front() {
        match task {
            Task::Log(inputs) => tasks.extend(report(&mut node, Instant(3), flushed(&inputs))),
            Task::Apply(job) => {
                order.extend(job.writers.iter().map(|(_, reply)| *reply));
                tasks.extend(report(&mut node, Instant(3), applied(&job)));
            }
            _ => panic!("nothing is refused"),
        }
    }
    assert_eq!(order, [1, 2, 6, 3, 4, 5]);
}

#[test]
fn a_write_that_expires_before_its_admission_is_certainly_not_applied() {
    let mut node = leader();
    ask(&mut node, Instant(2), vec![bulk(1, SECOND), bulk(2, SECOND), bulk(3, Duration::from_micros(5))]);
    assert_eq!(node.next_deadline(), Instant(7));
    let tasks = ask(&mut node, Instant(7), Vec::new());
    let [Task::RefuseWrite(3, refusal)] = &tasks[..] else { panic!("{} tasks", tasks.len()) };
    assert_eq!(*refusal, Refusal::not_applied(RefusalReason::Timeout));
}

#[test]
fn a_failed_write_makes_room_for_the_next_one() {
    let (mut node, soon) = (node(3), Duration::from_micros(5));
    ask(&mut node, Instant(2), vec![bulk(1, soon), bulk(2, soon), bulk(3, SECOND)]);
    assert_eq!(ask(&mut node, Instant(7), Vec::new()).len(), 2);
    assert!(node.is_due());
    ask(&mut node, Instant(7), Vec::new());
    assert_eq!((node.queued_writes(), node.is_due()), (0, false));
}

#[test]
fn a_heavy_source_gets_no_room_back_before_its_responses_are_picked_up() {
    let mut node = leader();
    let tasks = ask(&mut node, Instant(2), (999..1_200).map(write).collect());
    let ([Task::Log(inputs)], queued) = (&tasks[..], node.queued_writes()) else {
        panic!("{} tasks", tasks.len())
    };
    let tasks = report(&mut node, Instant(3), flushed(inputs));
    let [Task::Apply(job)] = &tasks[..] else { panic!("{} tasks", tasks.len()) };
    assert!(queued > 100 && node.hold_until_delivered());
    report(&mut node, Instant(4), applied(job));
    assert_eq!(node.queued_writes(), queued);
    node.on_delivered(1);
    ask(&mut node, Instant(5), Vec::new());
    assert!(node.queued_writes() < queued);
}
