//! Who forms a cluster and who becomes a member: pure decisions, from what was seen to what to do.
//!
//! A cluster is formed once and only once. The smallest name of the initial cluster forms it (in Kubernetes the pod with
//! the first ordinal), and only after every expected peer has answered "empty". Outside Kubernetes there is no other witness, so two rules carry
//! the safety: a node accepts membership of one cluster only, durably, before it says so; and a cluster is
//! used only once a majority of its founding members has accepted it.
//!
//! [`Bootstrap`] is that way of a node into a cluster. One that finds a cluster which does not count it asks to join;
//! [`on_join`] decides at the leader's side.

mod admin;
mod bootstrap;
mod contact;
mod elsewhere;
mod formation;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod initial_cluster;
mod join;
pub mod latch;
mod new_member;
mod place;
mod reconcile;
mod refounding;
mod removal;
mod reservation;
pub mod rollout;
mod senders;
mod silence;
mod stranded;
mod testimony;
mod verdict;
mod voting;
mod workload;

pub use admin::{
    AdminError, AdminFuture, AdminOutcome, AdminReason, AdminRequest, Administrator, JoinOrigin, PodCheck,
    ToLeader, is_done,
};
pub use bootstrap::{Bootstrap, BootstrapInput, BootstrapRecord, BootstrapStep, Entrance, Permission, Round};
pub use contact::ContactRefused;
pub use elsewhere::{Astray, astray};
pub use formation::{Formed, HelloAnswer, Intent, Invitation, JoinPolicy, Local, Standing, founding_record};
pub use initial_cluster::{InitialCluster, InitialClusterError, InitialMember};
pub use join::{
    Admission, ClusterView, JoinStep, forgotten_by, on_join, on_join_without_leader, removed_by,
    silent_before_replaced,
};
pub use new_member::{NewMemberError, check_new_member, check_peer_addr};
pub use place::{MembershipProblem, MembershipQuery, Misplacement, PlaceDoubts, PlaceInquiry, worth_asking};
pub use reconcile::Reconciliation;
pub use refounding::{LONG_REVISION, Refounding, RefoundingSource, WasRemoved, first_revision, refound};
pub use removal::{Removal, RemovedBy, proven_removal};
pub use reservation::Reservation;
pub use senders::{SenderStep, on_sender};
pub use silence::{MemberSilence, SilenceCause};
pub use stranded::stranded;
pub use testimony::{Lineage, LogSummary, Testimony};
pub use verdict::{
    LeaderCheck, Verdict, awaited_at_start, is_bystander, on_answer, on_call, on_call_when_empty, on_list,
    on_start,
};
pub use voting::{awaits_promotion, replacement};
pub use workload::{MemberHealth, Pod, Workload, is_majority_on_one_node};
