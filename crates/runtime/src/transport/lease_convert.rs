//! The messages about leases, to and from the wire.

use std::time::Duration;

use kuberaft_raft::{LeaseAnswer, LeaseCall, LeaseQuestion, LeaseTime, LeaseVersion};
use kuberaft_types::{LeaseId, LogIndex, ReadId, Term};

use super::convert::{ITEMS_MAX, Malformed, check_size};
use super::proto;

/// Rounds down. A shorter age can only make a lease live longer.
fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

fn versions_to_wire(leases: &[LeaseVersion]) -> Vec<proto::LeaseVersion> {
    leases.iter().map(|lease| proto::LeaseVersion { id: lease.id.0, set_by: lease.set_by.0 }).collect()
}

fn versions_from_wire(leases: &[proto::LeaseVersion]) -> Vec<LeaseVersion> {
    leases
        .iter()
        .map(|lease| LeaseVersion { id: LeaseId(lease.id), set_by: LogIndex(lease.set_by) })
        .collect()
}

fn times_to_wire(times: &[LeaseTime]) -> Vec<proto::LeaseTime> {
    let to_wire = |LeaseTime { lease, time }: &LeaseTime| proto::LeaseTime {
        id: lease.id.0,
        set_by: lease.set_by.0,
        time_ms: millis(*time),
    };
    times.iter().map(to_wire).collect()
}

fn times_from_wire(times: &[proto::LeaseTime]) -> Vec<LeaseTime> {
    let from_wire = |wire: &proto::LeaseTime| LeaseTime {
        lease: LeaseVersion { id: LeaseId(wire.id), set_by: LogIndex(wire.set_by) },
        time: Duration::from_millis(wire.time_ms),
    };
    times.iter().map(from_wire).collect()
}

pub(super) fn question_to_wire(LeaseQuestion { id, term, call }: &LeaseQuestion) -> proto::LeaseQuestion {
    proto::LeaseQuestion {
        id: id.0,
        term: term.0,
        renewed: versions_to_wire(&call.renewed),
        wanted: call.wanted.iter().map(|id| id.0).collect(),
        all_from: call.all_from.map(|id| id.0),
    }
}

pub(super) fn question_from_wire(wire: proto::LeaseQuestion) -> Result<LeaseQuestion, Malformed> {
    check_size("leases in a question", wire.renewed.len() + wire.wanted.len(), ITEMS_MAX)?;
    let call = LeaseCall {
        renewed: versions_from_wire(&wire.renewed),
        wanted: wire.wanted.into_iter().map(LeaseId).collect(),
        all_from: wire.all_from.map(LeaseId),
    };
    Ok(LeaseQuestion { id: ReadId(wire.id), term: Term(wire.term), call })
}

pub(super) fn answer_to_wire(answer: &LeaseAnswer) -> proto::LeaseAnswer {
    proto::LeaseAnswer {
        id: answer.id.0,
        term: answer.term.0,
        index: answer.index.0,
        announced: answer.announced.0,
        closed: versions_to_wire(&answer.closed),
        ages: times_to_wire(&answer.ages),
        counted: times_to_wire(&answer.counted),
        next_from: answer.next_from.map(|id| id.0),
        horizon_ms: millis(answer.horizon),
        is_complete: answer.is_complete,
    }
}

pub(super) fn answer_from_wire(wire: &proto::LeaseAnswer) -> Result<LeaseAnswer, Malformed> {
    check_size("leases in an answer", wire.closed.len() + wire.ages.len() + wire.counted.len(), ITEMS_MAX)?;
    Ok(LeaseAnswer {
        id: ReadId(wire.id),
        term: Term(wire.term),
        index: LogIndex(wire.index),
        announced: LogIndex(wire.announced),
        closed: versions_from_wire(&wire.closed),
        ages: times_from_wire(&wire.ages),
        counted: times_from_wire(&wire.counted),
        next_from: wire.next_from.map(LeaseId),
        horizon: Duration::from_millis(wire.horizon_ms),
        is_complete: wire.is_complete,
    })
}
