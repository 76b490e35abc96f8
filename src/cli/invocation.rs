//! This process's command line, for a node to name if the command is interrupted.

use std::env;
use std::path::{Path, PathBuf};

use kuberaft_replica::storage::Invocation;

/// Returns how this process was started.
pub(super) fn current() -> Invocation {
    let mut words = env::args_os().map(PathBuf::from);
    // The program's path may differ from one attempt to the next, as in a container.
    let program = words.next().and_then(|path| path.file_name().map(PathBuf::from));
    let directory = env::current_dir().unwrap_or_else(|_| Path::new(".").to_owned());
    Invocation::new(&directory, program.into_iter().chain(words))
}
