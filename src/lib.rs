//! kuberaft: a Raft-replicated key-value store that runs itself on Kubernetes.
//!
//! This package builds the `kuberaft` program. Two libraries come with it.
//!
//! # Use a cluster
//!
//! Depend on `kuberaft-client`, and start with [`Store`](store::Store). It has keys, transactions, watches, sessions and locks,
//! and moves to another member when one fails:
//!
//! ```no_run
//! use kuberaft_client::store::{Error, Store};
//!
//! # async fn example() -> Result<(), Error> {
//! let store = Store::connect(["127.0.0.1:7001"]).await?;
//! store.put("greeting", "hello").await?;
//! if let Some(entry) = store.get("greeting").await? {
//!     println!("{}", entry.text());
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Its modules are re-exported here. Next to [`store`], [`client`] has the administrative calls, and [`tls`] secures both.
//!
//! # Replicate your own state machine, or learn Raft
//!
//! [`kuberaft_raft`] is the consensus algorithm by itself, without I/O. Its front page explains how it works, and what to do with
//! the effects of a step:
//!
//! ```
//! use kuberaft_raft::types::{Instant, NodeId};
//! use kuberaft_raft::{Configuration, Effect, Event, HardState, Member, Raft, RecoveredState, Settings, Snapshot};
//!
//! let voters = [1, 2, 3].map(|id| (NodeId(id), Member::default())).into();
//! let members = Configuration { voters, ..Configuration::default() };
//! let disk = RecoveredState::new(&Snapshot { configuration: members.into(), ..Snapshot::default() }, []);
//! let mut raft = Raft::new(Instant(0), NodeId(1), Settings::default(), 7, HardState::default(), disk)?;
//!
//! // No leader is heard, so the node asks the other two whether they would vote for it.
//! let mut effects = Vec::new();
//! raft.step(raft.next_deadline(), Event::Timeout, &mut effects);
//! assert_eq!(effects.iter().filter(|effect| matches!(effect, Effect::Send { .. })).count(), 2);
//! # Ok::<(), kuberaft_raft::SettingsError>(())
//! ```
//!
//! The workspace's other crates are private, and can change in any release. `ARCHITECTURE.md` describes them.

// Public only for `main.rs`.
#[doc(hidden)]
pub mod cli;

#[doc(inline)]
pub use kuberaft_client::{client, store, tls, types};
