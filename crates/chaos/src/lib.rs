//! Load on a real cluster while faults are injected, and the judgement of what its clients saw.
//!
//! A [`Load`] runs rounds, one for each fault. In a round a few clients read and write a few keys, which the
//! [`linearizability`](kuberaft_sim::linearizability) checker judges, and a pulse writes keys that nobody wrote before, one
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
//! 9. `local`: the child processes of `kuberaft dev`; `apps`: the client, used as applications use it

mod apps;
#[allow(missing_docs, clippy::missing_errors_doc, reason = "internal")]
mod control;
mod corrupt;
#[allow(missing_docs, reason = "internal")]
mod dev;
#[allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate, reason = "internal")]
mod faults;
mod gaps;
#[allow(clippy::must_use_candidate, reason = "internal")]
mod health;
mod keys;
mod load;
#[allow(missing_docs, reason = "internal")]
mod local;
mod member_client;
mod names;
mod pulse;
mod reach;
mod registers;
mod relays;
mod report;
#[allow(missing_docs, reason = "internal")]
mod rounds;
mod settings;
#[allow(missing_docs, clippy::must_use_candidate, reason = "internal")]
mod statefulset;
mod sweep;
mod tally;
#[allow(missing_docs, reason = "internal")]
mod target;
mod throttle;
#[allow(missing_docs, reason = "internal")]
mod under_tls;

#[cfg(test)]
mod scripted;

pub use apps::GuaranteeReport;
pub use control::{Control, IsFinished, WatchProgress, serve as serve_control};
pub use dev::{DEFAULT as DEV_DEFAULT, DataFolder, DevCluster, KINDS as DEV_KINDS, PrepareError};
pub use faults::{Fault, FaultPlan, PlanError, StrikeKind, is_whom, parse as parse_fault};
pub use health::{ClusterHealth, Misunderstanding, misunderstanding};
pub use load::{ChaosError, Load};
pub use local::*;
pub use names::{Names, NamesError, PodNames};
pub use reach::{Connecting, Duplex, Reach, Stream, authenticated, dial};
pub use relays::{Relay, RelayMode, RelaySpeed};
pub use report::{FinalReport, JudgedRound, JudgedRun, RoundReport, Verdict, rounds_table};
pub use rounds::{RoundRow, Rounds, StrikeOutcome, StrikeProgress};
pub use settings::LoadSettings;
pub use statefulset::{
    CustomFault, DEFAULT as KUBE_DEFAULT, FindError, KINDS as KUBE_KINDS, KubeCluster, Via,
};
pub use target::{FaultError, FaultTarget};
pub use under_tls::{CertificateHost, UnderTls};
