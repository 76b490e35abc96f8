//! kuberaft: a Raft-replicated key-value store that runs itself on Kubernetes.
//!
//! The map, in reading order; `ARCHITECTURE.md` has the life of a write and the rules of who may import whom.
//!
//! 1. [`types`]: identifiers, terms, indexes, revisions; [`input`]: text encodings, durations and sizes as people type them
//! 2. [`raft`]: consensus, pure
//! 3. [`kv`]: the state machine, pure
//! 4. [`membership`]: which nodes form a cluster and which join it, pure decisions
//! 5. [`storage`]: the write-ahead log; identity and applied state on sled
//! 6. [`replica`]: core, log and apply, without threads
//! 7. [`driver`]: threads and queues around a replica
//! 8. [`tls`]: certificates, and connections under them
//! 9. [`transport`]: peers over gRPC
//! 10. [`client`]: a client of the cluster over HTTP, as a library
//! 11. [`service`]: what clients may ask of a node, whatever protocol they speak
//! 12. [`api`]: translates between the service and HTTP, or the etcd v3 API, whose messages are in [`etcd`]
//! 13. [`k8s`]: the API server, which none of the rooms above needs
//! 14. [`linearizability`]: judges what clients of real clusters saw
//! 15. [`sim`]: the same parts on virtual time, network and disks, to find faults
//! 16. [`scenario`]: elections and replication in the simulator, told step by step
//! 17. [`bench`]: load on real clusters, measured
//! 18. [`chaos`]: load on real clusters, judged, while faults are injected
//! 19. [`recovery`]: a new cluster out of one directory or one backup, while no node runs
//! 20. [`logging`], [`supervision`], [`time_slice`], `random`: log output that never blocks; tasks and threads that must
//!     stay alive; threads that must run soon; seeded numbers
//! 21. [`plant`], `fuzzing`: bugs for the simulator to find; what fuzz targets run. In no normal build
//! 22. [`metrics`], [`config`], [`server`], [`cli`]: the process

pub mod api;
pub mod bench;
pub mod chaos;
pub mod cli;
pub mod client;
pub mod config;
pub mod driver;
pub mod etcd;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod input;
pub mod k8s;
pub mod kv;
pub mod linearizability;
pub mod logging;
pub mod membership;
pub mod metrics;
pub mod plant;
pub mod raft;
pub(crate) mod random;
pub mod recovery;
pub mod replica;
pub mod scenario;
pub mod server;
pub mod service;
pub mod sim;
pub mod storage;
pub mod supervision;
pub mod time_slice;
pub mod tls;
pub mod transport;
pub mod types;
