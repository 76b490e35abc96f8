//! Finding faults by running clusters that never were: the very code that production runs, on virtual time,
//! network and disks, with clients whose answers are checked.
//!
//! 1. [`cluster`]: the events, the nodes and what can be done to them
//! 2. [`disk`], [`network`], `clock`: what the nodes stand on
//! 3. [`clients`], [`workload`], `watchers`, `tenants`: who asks what, with which permissions, and what they were told
//! 4. [`invariants`]: what must hold at every step, and what clients may be told
//! 5. [`trace`]: what happened
//! 6. `founding`: from empty directories to a cluster
//! 7. `churn`: members come and go; `snapshots`: states on their way; `rollback`: disks go back to earlier copies
//! 8. [`mix`], [`lies`], [`faults`], [`run`]: a seed from begin to verdict; [`hunt`]: seeds until one fails
//! 9. `archive`: archivers, their store and restores, next to such a cluster
//! 10. `follow`: a follower and its promotion, next to a simulated source
//! 11. `health`: members that stay slow or stalled; `repair`: the threads that find damage, and a node that cannot start
//! 12. `supervision`: production's supervisor on every node
//! 13. `kubernetes`: a model of the control plane and the kubelets, whose pods are the nodes
//! 14. [`scenario`]: narrated runs; [`linearizability`]: a checker for what clients of real clusters saw

mod agenda;
mod archive;
mod churn;
pub mod clients;
mod clock;
pub mod cluster;
mod control;
pub mod disk;
pub mod faults;
mod files;
mod follow;
mod founding;
mod hands_on;
mod health;
pub mod hunt;
pub mod invariants;
mod kubernetes;
mod leases;
pub mod lies;
mod lifecycle;
pub mod linearizability;
mod marks;
pub mod mix;
pub mod network;
mod node;
mod parts;
mod repair;
mod requests;
mod rollback;
pub mod run;
pub mod scenario;
pub mod setup;
mod snapshots;
mod space;
mod state;
mod stream;
mod supervision;
mod tenants;
pub mod trace;
mod watchers;
pub mod workload;
pub use archive::run_archive;
pub use follow::run_follow;
pub use run::damage::run_damage;
pub use run::kubernetes::run_kubernetes;
pub use run::mixed::run_mixed;
pub use run::sick::run_sick;

#[cfg(test)]
mod tests;
