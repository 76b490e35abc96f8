//! `kuberaft serve`: reads the settings, sets up logging, hands over to the server.

use std::time::Duration;

use clap::CommandFactory;
use kuberaft_node::logging;
use kuberaft_node::logging::Lines;
use kuberaft_server::config::{Flags, LogFormat, LogSettings, NodeSettings, Setting, load_settings};
use kuberaft_server::lifecycle::{Program, run_node};
use rustix::process::{Pid, getppid};
use tracing_subscriber::EnvFilter;

use super::log_outputs::LogOutputs;
use super::{Cli, CliError, variables};

/// What a node logs about its settings, once it has a log.
#[derive(Debug, Default)]
pub(super) struct Notices {
    /// Settings that cannot matter here.
    pub(super) remarks: Vec<String>,
    /// Settings that are probably mistakes.
    pub(super) warnings: Vec<String>,
}

/// Runs a node with the flags of `serve`.
pub(super) fn serve(flags: &Flags, own_arena: Option<fn()>) -> Result<(), CliError> {
    variables::refuse_root_password(&std::env::vars_os().collect::<Vec<_>>())?;
    let settings = load_settings(flags, |name| std::env::var_os(name)).inspect_err(|_| {
        // A misspelt variable may be the cause.
        for warning in unknown_variables() {
            note!("warning: {warning}");
        }
    })?;
    run(&settings, Notices::default(), Program { spell: Setting::flag, own_arena })
}

fn unknown_variables() -> Vec<String> {
    variables::warnings_for_node(&Cli::command(), &std::env::vars_os().collect::<Vec<_>>())
}

/// Starts the log with `notices`, and runs a node until it ends.
pub(super) fn run(config: &NodeSettings, mut notices: Notices, program: Program) -> Result<(), CliError> {
    notices.warnings.extend(unknown_variables());
    if config.data_dir.starts_with("~") {
        let path = config.data_dir.display();
        notices.warnings.push(format!(
            "./{path} exists and is used as the data directory; `~` is not expanded to the home directory"
        ));
    }
    if cfg!(not(target_os = "linux")) {
        return Err(CliError::Failed(
            "a node runs only on Linux; on this system, use the client commands".to_owned(),
        ));
    }
    if let Some(parent) = config.exit_with_parent {
        follow_parent(parent)?;
    }
    let lines = init_logging(&config.log, LogOutputs::open(&config.log)?)?;
    for remark in &notices.remarks {
        tracing::info!("{remark}");
    }
    for warning in &notices.warnings {
        tracing::warn!("{warning}");
    }
    let done = run_node(config, &lines, program);
    if let Err(error) = &done {
        // Through the queue of the log: a reader of standard error that is gone must not keep the process from ending.
        lines.push(format!("error: {error}\n").into_bytes());
    }
    let _ = lines.flush(FLUSH_TIMEOUT);
    done.map_err(|error| CliError::Reported(error.exit_code()))
}

/// Has the kernel kill this process when its parent ends. A crash is what every node is built for, so nothing is lost.
fn follow_parent(parent: u32) -> Result<(), CliError> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .map_err(|error| CliError::Failed(format!("cannot tie this process to its parent: {error}")))?;
    // The parent may have ended before the line above; then nobody would send the signal.
    let now = getppid().map(Pid::as_raw_nonzero).and_then(|pid| u32::try_from(pid.get()).ok());
    if now == Some(parent) {
        Ok(())
    } else {
        Err(CliError::Failed(format!("the parent process {parent} has exited")))
    }
}

/// Longest wait for the log's reader when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

fn init_logging(log: &LogSettings, outputs: LogOutputs) -> Result<Lines, CliError> {
    // Checked with the other settings, so the fallback is never met.
    let filter = logging::parse_filter(log.level.text()).unwrap_or_else(|_| EnvFilter::new("info"));
    let is_terminal = outputs.is_terminal();
    let lines = Lines::start(outputs)
        .map_err(|error| CliError::Failed(format!("cannot start the logging thread: {error}")))?;
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(lines.clone());
    // Colours are for people; in a file they are noise.
    let subscriber = subscriber.with_ansi(is_terminal);
    match log.format {
        LogFormat::Text => {
            let subscriber = subscriber.with_filter_reloading();
            let handle = subscriber.reload_handle();
            logging::follow_filter(log.level.text(), move |filter| handle.reload(filter).is_ok());
            subscriber.init();
        }
        LogFormat::Json => {
            let subscriber = subscriber.json().flatten_event(true).with_filter_reloading();
            let handle = subscriber.reload_handle();
            logging::follow_filter(log.level.text(), move |filter| handle.reload(filter).is_ok());
            subscriber.init();
        }
    }
    logging::log_panics();
    Ok(lines)
}
