//! What lasts as long as the process: its threads and its listeners. A node may live several times in it.

use std::time::{Duration, Instant};

use kuberaft_core::supervisor::EarlierStarts;
use kuberaft_node::logging::Lines;
use kuberaft_runtime::supervision::ThreadMonitor;
use kuberaft_runtime::time_slice;
use tokio::runtime;

use super::listen::Listeners;
use super::signals::Signals;
use super::{NodeExit, ProcessContext, ServerError, descriptors, kubernetes, live, repair};
use crate::config::NodeSettings;
use crate::config::error::Spelling;

/// What only the program that runs a node knows.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Names the flag of an address that cannot be listened on.
    pub spell: Spelling,
    /// Moves the calling thread to another arena of the allocator that the program links.
    pub own_arena: Option<fn()>,
}

/// Holds signals for [`run_node`] from now on, if this is a container's first process. The kernel drops those that such a process has
/// no handler for, and the kubelet sends only one: a pod that is deleted while it starts would run for its whole grace period.
pub fn hold_early_signals() {
    if std::process::id() == 1 {
        // The handlers stay installed.
        drop(Signals::listen());
    }
}

/// Runs one node until SIGTERM or SIGINT. A second signal ends it at once: like a crash, which loses nothing that was
/// acknowledged.
///
/// # Errors
/// Why it could not start or continue.
pub fn run_node(config: &NodeSettings, log: &Lines, program: Program) -> Result<(), ServerError> {
    let mut signals = Signals::listen()?;
    let connections = descriptors::raise_limit();
    // With few threads, one arena has little contention and wastes the least memory.
    let own_arena = program.own_arena.filter(|_| config.worker_threads > 2).unwrap_or(|| {});
    let runtime = io_threads(config.worker_threads, "io").on_thread_start(own_arena).build()?;
    // Peers have threads of their own: no load of clients holds up a heartbeat.
    let peer_threads = config.worker_threads.min(PEER_THREADS_MAX).min(crate::config::cores().div_ceil(2));
    let peers = io_threads(peer_threads, "peers")
        .on_thread_start(move || {
            own_arena();
            time_slice::shorten();
        })
        .build()?;
    let ended = runtime.block_on(async {
        let threads = ThreadMonitor::default();
        let _ticking = threads.ticking("io", &runtime::Handle::current());
        let _ticking = threads.ticking("peers", peers.handle());
        let listeners = Listeners::bind(config, program.spell).await?;
        let process = ProcessContext { log, connections, threads: &threads, peer_io: peers.handle().clone() };
        let ended = Box::pin(keep_living(config, listeners, &process, &mut signals)).await;
        if let Err(error) = &ended {
            kubernetes::announce_end(config, error).await;
        }
        ended
    });
    if matches!(ended, Ok(NodeExit::AtOnce) | Err(_)) {
        // What still runs is not waited for: it may stand still.
        runtime.shutdown_background();
        peers.shutdown_background();
    }
    ended.map(|_| ())
}

/// A start finds one damage at a time, but a repair that does not hold must not loop. A life of some length resets the count.
const REPAIRS_IN_A_ROW_MAX: usize = 5;
const SETTLED_AFTER: Duration = Duration::from_mins(1);
/// Longer than the supervisor's longest pause before it tries a failed state anew.
const REOPENED_FOR: Duration = Duration::from_mins(5);

async fn keep_living(
    config: &NodeSettings,
    listeners: Listeners,
    process: &ProcessContext<'_>,
    signals: &mut Signals,
) -> Result<NodeExit, ServerError> {
    let (mut exit, mut repairs, mut reopenings) = (NodeExit::Again(listeners), 0, 0_u32);
    loop {
        let stateless = if let NodeExit::WithoutState(_, why) = &exit { Some(why.clone()) } else { None };
        exit = match exit {
            NodeExit::Again(listeners) | NodeExit::WithoutState(listeners, _) => {
                let begun = Instant::now();
                let has_state = stateless.is_none();
                let earlier = EarlierStarts { fault: stateless.and_then(|why| why.fault), reopenings };
                let restart = repair::Restart { has_state, earlier };
                let exit = Box::pin(live(config.clone(), (listeners, restart), process, signals)).await?;
                repairs = if begun.elapsed() > SETTLED_AFTER { 0 } else { repairs };
                reopenings = if begun.elapsed() > REOPENED_FOR { 0 } else { reopenings };
                exit
            }
            NodeExit::Reopen(listeners) => {
                // The quorum may be waiting, so if this start fails, the next one does without the state.
                (repairs, reopenings) = (repair::UNREADABLE_STARTS - 1, reopenings.saturating_add(1));
                NodeExit::Again(listeners)
            }
            NodeExit::Repair(listeners, cause) if repairs == REPAIRS_IN_A_ROW_MAX => {
                cause.unrepaired(Some("new damage follows each repair. Replace the disk"))?;
                NodeExit::Again(listeners)
            }
            NodeExit::Repair(listeners, cause) => {
                repairs += 1;
                Box::pin(repair::run(config.clone(), (listeners, cause), repairs, process, signals)).await?
            }
            ended => return Ok(ended),
        };
    }
}

/// Each peer has one stream in each direction, so more threads would find no work.
const PEER_THREADS_MAX: usize = 4;

fn io_threads(threads: usize, name: &'static str) -> runtime::Builder {
    let mut builder = runtime::Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name(name).enable_all();
    builder
}
