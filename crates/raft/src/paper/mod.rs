//! The algorithm of the Raft paper: elections, log replication and commitment. The crate's front page gives the order to read it in.
//!
//! kuberaft adds rules for full and failing disks, repair and health. Their state is `Node::product`, and they are called only at
//! these points. To follow the algorithm, take each call for what the last column says.
//!
//! | when | call | take it for |
//! | --- | --- | --- |
//! | an input that the paper lacks | `on_product_input`, `on_product_event`, `on_product_signal` | never happens |
//! | a step | `before_event`, `on_flushed`, `load_for_apply`, `note_appends`, `on_product_timeout`, `assert_product_invariants` | nothing |
//! | | `drops_message`, `spills` | false |
//! | | `product_deadline` | `None` |
//! | an election | `sits_out_election`, `has_lost_leader` | false |
//! | | `may_campaign` | true |
//! | | `position_for_vote` | the own last entry |
//! | | `note_skipped_election`, `note_leader` | nothing |
//! | following | `has_ousted`, `is_disk_full` | false |
//! | | `entries_to_take` | all of them |
//! | | `before_append`, `note_rejection`, `report_ignored` | nothing |
//! | leading | `suspects_lost_data` | false |
//! | | `eager_followers` | none; they would hear of each commit at once |
//! | | `before_batches`, `record_time`, `before_heartbeat`, `restore_followers`, `after_heartbeat` | nothing |
//!
//! Among three voters, a follower can also [commit by itself](crate::extensions::follower_commit). To read on without that, take
//! `announce`, `commit_announced` and `restart_overdue_reads` for nothing, and every announced index for 0.
//!
//! A `CommandFormat` tells the size of a command, which is its length unless the state machine compresses it.

pub(crate) mod election;
pub(crate) mod follower;
pub(crate) mod invariants;
pub(crate) mod leader;
pub(crate) mod log;
pub(crate) mod node;
pub(crate) mod progress;
pub(crate) mod proposals;
pub(crate) mod replication;
pub(crate) mod role;
pub(crate) mod step;
