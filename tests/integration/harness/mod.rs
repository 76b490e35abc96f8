//! What tests on real processes are made of. The types do what a test could forget: while a test has a [`Folder`], no other
//! one runs; a [`Cluster`] ends its processes, and fails the test if one of them had panicked or ended unnoticed; a
//! [`History`] fails it if nobody judged what the clients saw.

mod authority;
mod cluster;
mod files;
mod folder;
mod forgetful;
mod impostor;
mod load;
mod network;
mod node;
mod pods;
mod program;
mod relay;
mod skip;
mod small_disk;
mod strace;
mod watch;

use std::fmt::Display;
use std::io::Write;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;

pub(crate) use authority::Authority;
pub(crate) use cluster::Cluster;
pub(crate) use files::{copy, flip, segment, used_bytes};
pub(crate) use folder::Folder;
pub(crate) use forgetful::Forgetful;
pub(crate) use impostor::{impersonate, local, peers_context};
pub(crate) use load::{History, Load, Plan, median, now, read_all};
pub(crate) use network::{Network, UNSHARE};
pub(crate) use node::{Node, Port, exchange};
pub(crate) use pods::{Pods, latch, said, stateful_set};
pub(crate) use program::{Process, fail, program, run, succeed};
pub(crate) use relay::{Relayed, proxy};
pub(crate) use skip::{program_or_skip, skip};
pub(crate) use small_disk::SmallDisk;
pub(crate) use strace::{Injected, can_trace, traced};
pub(crate) use watch::Watch;

/// How long a condition may take to come true: far beyond what it takes on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Whether the long tests run fewer rounds. They do, except in `scripts/test --long`.
pub(crate) fn is_quick() -> bool {
    std::env::var_os("KUBERAFT_TEST_LONG").is_none()
}

/// Runs the clients of all tests.
pub(crate) fn runtime() -> &'static Runtime {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    RUNTIME.get_or_init(|| {
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
    })
}

/// Looks until there is something to see.
pub(crate) fn until<T>(what: impl Display, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(Instant::now() < deadline, "waited for {PATIENCE:?} in vain: {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Shows a figure although the test passes, and so past the capture of its output.
pub(crate) fn report(figure: impl Display) {
    let _ = writeln!(std::io::stderr(), "    {figure}");
}

/// Numbers that look random and are the same in every run (`SplitMix64`).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit
    }
}

/// A value that does not compress, for a test that depends on what it takes on the disk or on the wire.
pub(crate) fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let (mut random, mut value) = (Random(seed), Vec::with_capacity(bytes + 8));
    while value.len() < bytes {
        value.extend_from_slice(&random.next().to_le_bytes());
    }
    value.truncate(bytes);
    value
}
