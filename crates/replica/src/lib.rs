//! One kuberaft replica without its threads: the write-ahead log and the state on disk ([`storage`]), and the parts that
//! connect them to consensus ([`parts`]). A node and the simulator both run this code.

pub mod parts;
pub mod storage;
