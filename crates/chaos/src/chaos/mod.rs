//! Load on a real cluster while faults are injected, and the judgement of what its clients saw.
//!
//! A [`Load`] runs rounds, one for each fault. In a round a few clients read and write a few keys, which the
//! [`linearizability`](crate::linearizability) checker judges, and a pulse writes keys that nobody wrote before, one
//! after the other: its longest silence is the write gap, and an acknowledged one that cannot be read later is lost.
//! How members are reached is a trait ([`Reach`]), so that the same load runs against child processes, inside a
//! Kubernetes cluster and through its API server.
//!
//! 1. [`Reach`], [`Names`]: where members are
//! 2. `member_client`: one request at a time to whichever member answers
//! 3. `registers`, `pulse`: the two kinds of load; `gaps`, `tally`: what is counted
//! 4. `sweep`: reads everything back, deletes it
//! 5. [`Load`]: rounds from begin to [`RoundReport`], and the [`FinalReport`]
//! 6. `faults`: what is done to whom, drawn from a seed; `target`, `health`: a cluster that it is done to
//! 7. `statefulset`, `dev`, `relays`: how it is done in Kubernetes, to processes, and to their connections
//! 8. `rounds`, `control`: a run that injects its own faults, and one whose rounds are marked over HTTP

#[allow(missing_docs, clippy::missing_errors_doc, reason = "internal")]
pub(crate) mod control;
mod corrupt;
#[allow(missing_docs, reason = "internal")]
pub(crate) mod dev;
#[allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate, reason = "internal")]
pub(crate) mod faults;
mod gaps;
#[allow(clippy::must_use_candidate, reason = "internal")]
pub(crate) mod health;
mod keys;
mod load;
mod member_client;
mod names;
mod pulse;
pub(crate) mod reach;
mod registers;
pub(crate) mod relays;
pub(crate) mod report;
#[allow(missing_docs, reason = "internal")]
pub(crate) mod rounds;
mod settings;
#[allow(missing_docs, clippy::must_use_candidate, reason = "internal")]
pub(crate) mod statefulset;
mod sweep;
mod tally;
#[allow(missing_docs, reason = "internal")]
pub(crate) mod target;
mod throttle;
#[allow(missing_docs, reason = "internal")]
pub(crate) mod under_tls;

#[cfg(test)]
mod scripted;

pub use load::{ChaosError, Load};
pub use names::{Names, NamesError, PodNames};
pub use reach::{Connecting, Duplex, Reach, Stream, dial};
pub use report::{FinalReport, RoundReport};
pub use settings::LoadSettings;

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::table;
