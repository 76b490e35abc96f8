//! The command line: one file a command. The only part of the crate that prints.

#[macro_use]
mod print;

mod access;
mod arguments;
mod bench;
mod browser;
mod chaos;
mod client;
mod context;
mod credentials;
mod debug;
mod dev;
#[cfg(test)]
mod documented;
mod du;
mod edit;
mod elect;
mod elections;
mod endpoints;
mod etcd;
mod export;
mod file;
#[cfg(test)]
mod flag_order;
mod follow;
mod form_cluster;
mod forwarding;
mod help;
mod hints;
mod history;
mod import;
mod import_etcd;
mod invocation;
mod key_ttl;
mod keys;
mod lease;
mod list;
mod listing;
mod lock;
mod log_level;
mod log_outputs;
mod manual;
mod member;
mod moment;
mod outage;
mod outcome;
mod output;
mod passwords;
mod place;
mod plant;
mod process_table;
mod process_tree;
mod progress;
mod recover;
#[cfg(test)]
mod reference;
mod release_access;
mod repair_rollout;
mod report;
mod rotate;
mod runner;
mod scenario;
mod serve;
mod shortcut;
mod signals;
mod sim;
mod snapshot;
mod status;
mod terminal;
mod top;
mod tree;
mod txn;
mod ui;
mod variables;
mod watch;
mod watchdog;

use std::io;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use kuberaft_archiver::{ReadError, SaveError, StoreError};
use kuberaft_backup::RestoreError;
use kuberaft_replica::storage::StorageError;
use kuberaft_server::config::{Flags, SettingError};
use kuberaft_server::lifecycle::ServerError;
use kuberaft_server::recovery::RecoveryError;
use outcome::Outcome;

/// A strongly consistent key-value store, replicated with Raft
#[derive(Debug, Parser)]
#[command(name = "kuberaft", version, long_version = VERSION, max_term_width = 100, after_help = EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,

    #[command(flatten)]
    global: GlobalFlags,
}

#[derive(Debug, clap::Args)]
struct GlobalFlags {
    /// Exit with 6 if something is not found, 7 if a condition fails, and 8 if the cluster is unavailable
    #[arg(long, global = true, env = "KUBERAFT_DETAILED_EXIT_CODES", hide_env_values = true)]
    #[arg(hide_short_help = true, display_order = 900, value_parser = clap::builder::BoolishValueParser::new())]
    detailed_exit_codes: bool,
}

/// Scripts parse the first line. A test holds the others to the table that the upgrade notes go by.
const VERSION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    "\nfeature level: 12\ndata directory format: 10\nbackup format: 4\narchived log format: 2"
);

const EXIT_CODES: &str =
    "Exit codes: 0 success, 1 failure, 2 usage error, 3 damaged data, 4 disk failure, 5 identity rejected
With --detailed-exit-codes also: 6 not found, 7 condition failed, 8 cluster unavailable";

#[derive(Debug, Subcommand)]
enum CliCommand {
    /// Run a node
    Serve(Box<Flags>),
    /// Tell a waiting node to form a new, empty cluster
    FormCluster(form_cluster::FormClusterFlags),
    /// Run a node with etcd's flags
    Etcd(Box<etcd::EtcdFlags>),
    /// Run a local cluster for development
    Dev(Box<dev::Dev>),
    /// Set the value of a key
    #[command(visible_alias = "set")]
    Put(Box<keys::Put>),
    /// Print the value of a key
    Get(Box<keys::Get>),
    /// Delete a key or a prefix
    #[command(visible_alias = "rm")]
    Del(Box<keys::Del>),
    /// List the keys with a prefix
    #[command(visible_alias = "ls")]
    List(Box<listing::List>),
    /// Edit a value in your editor
    Edit(Box<edit::EditFlags>),
    /// Show the earlier values of a key, or the changes below a prefix
    History(Box<history::HistoryFlags>),
    /// Show key counts and sizes by prefix, or the largest keys
    Du(Box<du::DuFlags>),
    /// Show the time until a key expires
    Ttl(Box<key_ttl::TtlFlags>),
    /// Print changes to keys as they happen
    Watch(Box<watch::WatchFlags>),
    /// Run an atomic transaction
    Txn(Box<txn::Txn>),
    /// Grant, renew and revoke leases
    #[command(subcommand)]
    Lease(Box<lease::LeaseCommand>),
    /// Run a command while holding a lock
    Lock(Box<lock::LockFlags>),
    /// Campaign in a leader election among clients
    Elect(Box<elect::ElectFlags>),
    /// Export keys and values as JSON Lines
    Export(Box<export::ExportFlags>),
    /// Import keys from kuberaft, etcdctl or Consul
    Import(Box<import::ImportFlags>),
    /// Create a cluster from an etcd snapshot or data directory
    ImportEtcd(Box<import_etcd::ImportEtcdFlags>),
    /// Discard the history before a revision
    Compact(Box<txn::Compact>),
    /// Print the URL of the web UI, or forward it from Kubernetes
    Ui(Box<ui::UiFlags>),
    /// Show the health of the nodes and the size of the store
    Status(Box<status::StatusFlags>),
    /// List the cluster's leader elections, with their causes
    Elections(Box<elections::ElectionsFlags>),
    /// Show the busiest clients and keys, and the slowest requests
    Top(Box<top::TopFlags>),
    /// Show, forward or promote a cluster that follows another one
    #[command(subcommand)]
    Follow(follow::FollowCommand),
    /// Show or change the log level of running nodes
    LogLevel(Box<log_level::LogLevelFlags>),
    /// Collect status and logs for a bug report
    Report(Box<report::ReportFlags>),
    /// List, add and remove members
    #[command(subcommand)]
    Member(Box<member::MemberCommand>),
    /// Manage users, their passwords and their roles
    #[command(subcommand)]
    User(Box<access::user::UserCommand>),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(Box<access::role::RoleCommand>),
    /// Enable authentication, apply declared access, or check a permission
    #[command(subcommand)]
    Auth(Box<access::auth::AuthCommand>),
    /// Show your identity and permissions
    Whoami(Box<access::AccessFlags>),
    /// Manage tenant quotas and show their usage
    #[command(subcommand)]
    Quota(Box<access::quota::QuotaCommand>),
    /// Replace a password, the CA or the administrators' secret of a Kubernetes release
    #[command(subcommand)]
    Rotate(Box<rotate::RotateCommand>),
    /// Transfer leadership to another member
    TransferLeader(Box<member::TransferLeader>),
    /// Save, inspect and restore backups
    #[command(subcommand)]
    Snapshot(Box<snapshot::SnapshotCommand>),
    /// Archive the log continuously, for point-in-time restore
    Archive(Box<snapshot::ArchiveFlags>),
    /// Recover from quorum loss, starting from one surviving node
    Recover(Box<recover::Recover>),
    /// Restore a Kubernetes release that has lost all volumes, from its archive or backups
    RestoreRelease(Box<recover::RestoreReleaseFlags>),
    /// Replace the outdated pods of a Kubernetes release that has no leader
    RepairRollout(Box<repair_rollout::RepairRolloutFlags>),
    /// Measure a cluster's throughput and latency
    Bench(Box<bench::Args>),
    /// Inject faults under load, and check what clients observed
    Chaos(Box<chaos::Chaos>),
    /// Search the deterministic simulator for invariant violations
    Sim(Box<sim::Sim>),
    /// Play a Raft scenario step by step
    Scenario(Box<scenario::ScenarioFlags>),
    /// Inspect a data directory, read-only
    #[command(subcommand)]
    Debug(debug::Debug),
    /// Save and switch between named connection settings
    #[command(subcommand)]
    Context(Box<context::ContextCommand>),
    /// Print a shell completion script
    Completion(manual::CompletionFlags),
    /// Print or install the man pages
    Man(manual::ManFlags),
    /// Print the version
    Version,
}

/// Why a command did not do what it was asked.
#[derive(Debug, thiserror::Error)]
enum CliError {
    /// It was tried and failed.
    #[error("{0}")]
    Failed(String),
    /// It failed in a way that has a detailed exit code.
    #[error("{1}")]
    Detailed(Outcome, String),
    /// It printed its result, which counts as a success unless detailed exit codes were asked for.
    #[error("the result has exit code {}", *.0 as u8)]
    Negative(Outcome),
    /// It was asked in a way that makes no sense.
    #[error("{0}")]
    Usage(String),
    /// It was refused: what is there belongs to others.
    #[error("{0}")]
    Refused(String),
    /// A signal ended it.
    #[error("interrupted by {0}")]
    Interrupted(&'static str),
    /// A data directory cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The command line is wrong; also carries `--help` and `--version`.
    #[error(transparent)]
    Flags(clap::Error),
    /// A setting of a node is wrong.
    #[error(transparent)]
    Setting(#[from] SettingError),
    /// A cluster could not be made of what there is.
    #[error(transparent)]
    Refound(#[from] RecoveryError),
    /// A file or an object store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A backup could not be saved.
    #[error(transparent)]
    Save(#[from] SaveError),
    /// A backup or an archive cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A backup could not be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// A node ended with an error.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// The command ends with this exit code, and its output or its log says why.
    #[error("a node ended with exit code {0}")]
    Reported(u8),
    /// The result could not be printed.
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
}

impl CliError {
    /// Rewrites the message of a failure, and keeps its exit code.
    fn reworded(self, reword: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Failed(message) => Self::Failed(reword(message)),
            Self::Detailed(outcome, message) => Self::Detailed(outcome, reword(message)),
            other => other,
        }
    }

    fn detailed_exit_code(&self) -> u8 {
        match self {
            Self::Detailed(outcome, _) | Self::Negative(outcome) => *outcome as u8,
            Self::Save(SaveError::NoNode(refusals))
                if refusals.iter().all(|(_, why)| outcome::is_outage(why)) =>
            {
                Outcome::Unavailable as u8
            }
            other => other.exit_code(),
        }
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Negative(_) => 0,
            Self::Failed(_) | Self::Detailed(..) | Self::Interrupted(_) | Self::Output(_) => 1,
            Self::Reported(code) => *code,
            Self::Usage(_) | Self::Flags(_) | Self::Setting(_) => 2,
            Self::Refused(_) => 5,
            Self::Storage(error) => error.exit_code(),
            Self::Refound(error) => error.exit_code(),
            Self::Store(error) => error.exit_code(),
            Self::Save(error) => error.exit_code(),
            Self::Read(error) => error.exit_code(),
            Self::Restore(error) => error.exit_code(),
            Self::Server(error) => error.exit_code(),
        }
    }
}

/// Does what the process's arguments ask for and returns its exit code. Prints errors to standard error.
///
/// A node calls `own_arena` to move a thread to another arena of the allocator, which only the binary links.
pub fn main(own_arena: Option<fn()>) -> ExitCode {
    if watchdog::is_this_process() {
        return watchdog::run().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    kuberaft_server::lifecycle::hold_early_signals();
    let cli = arguments::parse();
    let is_detailed = cli.as_ref().is_ok_and(|cli| cli.global.detailed_exit_codes);
    match cli.and_then(|cli| dispatch(cli.command, own_arena)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(CliError::Flags(error)) => report_usage(&error),
        Err(error) => {
            if !matches!(error, CliError::Reported(_) | CliError::Negative(_)) {
                for lookup in kuberaft_client::internal::resolver::unfinished_lookups() {
                    note!("warning: {lookup}");
                }
                note!("error: {}", crate::cli::hints::presentable(&error.to_string()));
            }
            ExitCode::from(if is_detailed { error.detailed_exit_code() } else { error.exit_code() })
        }
    }
}

fn dispatch(command: CliCommand, own_arena: Option<fn()>) -> Result<(), CliError> {
    match command {
        CliCommand::Serve(args) => serve::serve(&args, own_arena),
        CliCommand::FormCluster(args) => form_cluster::run(&args),
        CliCommand::Etcd(args) => etcd::etcd(&args, own_arena),
        CliCommand::Dev(args) => dev::run(&args),
        CliCommand::Put(args) => keys::put(*args),
        CliCommand::Get(args) => keys::get(*args),
        CliCommand::Del(args) => keys::del(*args),
        CliCommand::List(args) => listing::list(*args),
        CliCommand::Edit(args) => edit::run(&args),
        CliCommand::History(args) => history::run(&args),
        CliCommand::Du(args) => du::run(&args),
        CliCommand::Ttl(args) => key_ttl::run(&args),
        CliCommand::Watch(args) => watch::watch(*args),
        CliCommand::Txn(args) => txn::txn(*args),
        CliCommand::Lease(command) => lease::run(*command),
        CliCommand::Lock(args) => lock::lock(&args),
        CliCommand::Elect(args) => elect::elect(*args),
        CliCommand::Export(args) => export::export(*args),
        CliCommand::Import(args) => import::import(&args),
        CliCommand::ImportEtcd(args) => import_etcd::import_etcd(&args),
        CliCommand::Compact(args) => txn::compact(&args),
        CliCommand::Follow(command) => follow::run(&command),
        CliCommand::LogLevel(args) => log_level::run(&args),
        CliCommand::Ui(args) => ui::run(&args),
        CliCommand::Status(args) => status::run(&args),
        CliCommand::Elections(args) => elections::run(&args),
        CliCommand::Top(args) => top::run(&args),
        CliCommand::Report(args) => report::run(&args),
        CliCommand::Member(args) => member::run(*args),
        CliCommand::User(command) => access::user::run(*command),
        CliCommand::Role(command) => access::role::run(*command),
        CliCommand::Auth(command) => access::auth::run(*command),
        CliCommand::Whoami(args) => access::auth::whoami(&args),
        CliCommand::Quota(command) => access::quota::run(*command),
        CliCommand::TransferLeader(args) => member::transfer(&args),
        CliCommand::Snapshot(args) => snapshot::run(&args),
        CliCommand::Archive(args) => snapshot::archive(&args),
        CliCommand::Recover(args) => recover::run(&args),
        CliCommand::RestoreRelease(args) => recover::restore_release(&args),
        CliCommand::Rotate(command) => rotate::run(&command),
        CliCommand::RepairRollout(args) => repair_rollout::run(&args),
        CliCommand::Bench(args) => bench::run(&args),
        CliCommand::Chaos(args) => chaos::run(&args),
        CliCommand::Sim(args) => sim::sim(&args),
        CliCommand::Scenario(args) => scenario::run(&args),
        CliCommand::Debug(debug) => debug::run(&debug),
        CliCommand::Completion(args) => manual::complete(&args),
        CliCommand::Man(args) => manual::man(&args),
        CliCommand::Context(command) => context::run(*command),
        CliCommand::Version => print::text(&Cli::command().render_long_version()),
    }
}

/// Prints what clap says, be it an error or the help that was asked for.
fn report_usage(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let hidden = hints::usage_message(error);
    if error.use_stderr() && hidden != text {
        note!("{}", hidden.trim_end());
        return ExitCode::from(2);
    }
    // The text of a mistake is lost if it cannot be printed, and its exit code is not.
    match print::reader_may_go(error.print()) {
        Err(failure) if !error.use_stderr() => {
            note!("error: {failure}");
            ExitCode::from(failure.exit_code())
        }
        _ => ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2)),
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::arguments::without_empty_variables;
    use super::*;

    #[test]
    fn the_version_has_the_feature_level_and_the_documented_formats() {
        let numbers: Vec<_> = VERSION.lines().filter_map(|line| Some(line.split_once(": ")?.1)).collect();
        assert_eq!(numbers[0], kuberaft_core::consensus::FEATURE_LEVEL.0.to_string());
        let row = format!("| {}, this version | Format {} |", numbers[0], numbers[1..].join(" | Format "));
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/compatibility.md"));
        assert!(page.unwrap().contains(&row), "{row}");
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn what_a_user_sets_once_can_be_set_by_the_environment() {
        let variable = |path: &[&str], flag: &str| {
            let mut command = Cli::command();
            for name in path {
                command = command.find_subcommand(name).unwrap().clone();
            }
            let argument =
                command.get_arguments().find(|argument| argument.get_long() == Some(flag)).cloned();
            argument.unwrap().get_env().map(|name| name.to_str().unwrap().to_owned())
        };
        let commands: [&[&str]; 9] = [
            &["put"],
            &["get"],
            &["del"],
            &["status"],
            &["member", "list"],
            &["member", "add"],
            &["transfer-leader"],
            &["snapshot", "inspect"],
            &["recover"],
        ];
        for path in commands {
            assert_eq!(variable(path, "output").as_deref(), Some("KUBERAFT_OUTPUT"), "{path:?}");
            if !["snapshot", "recover"].contains(&path[0]) {
                assert_eq!(variable(path, "timeout").as_deref(), Some("KUBERAFT_TIMEOUT"), "{path:?}");
                assert_eq!(variable(path, "endpoints").as_deref(), Some("KUBERAFT_ENDPOINTS"), "{path:?}");
            }
        }
        // One value is right for all of them.
        for line in ["kuberaft get a -o table", "kuberaft member list -o text"] {
            assert!(parse(line).is_ok(), "{line}");
        }
    }

    #[test]
    fn an_empty_variable_of_any_flag_counts_as_unset() {
        fn check(command: &clap::Command, count: &mut usize) {
            for argument in command.get_arguments() {
                assert_eq!(argument.get_env(), None, "{} of {}", argument.get_id(), command.get_name());
                *count += 1;
            }
            command.get_subcommands().for_each(|command| check(command, count));
        }
        let mut count = 0;
        check(&without_empty_variables(Cli::command(), &|_| Some(OsString::new())), &mut count);
        assert!(count > 100, "{count}");
        let kept = without_empty_variables(Cli::command(), &|_| Some("x".into()));
        let get = kept.find_subcommand("get").unwrap();
        assert!(get.get_arguments().any(|argument| argument.get_env().is_some()));
    }

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn the_older_start_command_is_understood() {
        let line = "kuberaft serve --http_addr=127.0.0.1:7001 --raft_addr=127.0.0.1:7000 --raft_id=1 \
                    --raft_cluster=1/127.0.0.1:7000,2/127.0.0.1:8000,3/127.0.0.1:9000";
        assert!(matches!(parse(line).unwrap().command, CliCommand::Serve(_)));
    }

    #[test]
    fn the_page_needs_no_name_of_a_stateful_set() {
        let kube = |line: &str| {
            let command = ui::optional_name(Cli::command());
            let matches = command.try_get_matches_from(line.split(' ')).unwrap();
            let (_, matches) = matches.subcommand().unwrap();
            matches.get_one::<String>("kube").cloned()
        };
        assert_eq!(kube("kuberaft ui --kube").as_deref(), Some(""));
        assert_eq!(kube("kuberaft ui --kube a/kv").as_deref(), Some("a/kv"));
        assert_eq!(kube("kuberaft get --kube a/kv key").as_deref(), Some("a/kv"));
        assert_eq!(kube("kuberaft get key"), None);
    }

    #[test]
    fn a_time_to_live_has_the_range_that_the_server_accepts() {
        for command in ["lease grant TTL", "put --ttl TTL a b", "lock --ttl TTL a -- true"] {
            let with = |ttl| parse(&format!("kuberaft {}", command.replace("TTL", ttl)));
            for ttl in ["30", "30s", "1h30m", "100000000"] {
                assert!(with(ttl).is_ok(), "{command} with {ttl}");
            }
            assert!(
                with("2.5s").is_err_and(|error| error.to_string().contains("whole seconds")),
                "{command}"
            );
            assert!(with("100000001").is_err_and(|error| error.exit_code() == 2), "{command}");
        }
    }

    #[test]
    fn wrong_usage_says_what_is_wrong() {
        let check = |line: &str, part: &str| {
            let error = parse(line).unwrap_err();
            assert!(error.exit_code() == 2 && error.to_string().contains(part), "{line}: {error}");
        };
        check("kuberaft", "Usage: kuberaft [OPTIONS] <COMMAND>");
        check("kuberaft sreve", "unrecognized subcommand 'sreve'");
        check("kuberaft serve --nmae 1", "a similar argument exists: '--name'");
        check("kuberaft put", "<KEY>");
        check("kuberaft put a b --if-absent --if-revision 1", "cannot be used with");
        check("kuberaft get a --consistency perhaps", "invalid value 'perhaps'");
        check("kuberaft get a --endpoints nowhere", "expected host:port");
        check("kuberaft get a --timeout 5", "a duration is a number and a unit");
        check("kuberaft status -o xml", "[possible values: table, json]");
        check("kuberaft status --statefulset kv", "--wait");
        check("kuberaft snapshot save", "<FILE>");
        check("kuberaft snapshot save a --to b", "cannot be used with");
        check("kuberaft snapshot save a --keep 3", "cannot be used with");
        check("kuberaft snapshot save --keep 3", "--to <DIR|URL>");
        check("kuberaft snapshot save --to a --keep 0", "0 is not in 1..");
        check("kuberaft dev --nodes 8", "8 is not in 1..=7");
        check("kuberaft bench --clients 0", "0 is not in 1..");
        check("kuberaft bench --rate 0", "above zero");
        check("kuberaft bench --read-percent 101", "101 is not in 0..=100");
        check("kuberaft debug verify", "<DIR>");
        check("kuberaft chaos watch --pods kv", "--headless <HOST>");
        check("kuberaft chaos watch --endpoints a=b", "expected host:port");
        let possible = kuberaft_plant::Planted::POSSIBLE;
        let unknown = if possible { "the bugs are vote-not-persisted" } else { "--features planted-bugs" };
        check("kuberaft scenario election-1 --plant no-such-bug", unknown);
        check("kuberaft sim --plant no-such-bug", unknown);
        check("kuberaft member add a", "--id <ID>");
        check("kuberaft member add a --id 12", "expected 16 hex digits");
        check("kuberaft member remove", "<MEMBER>");
        check("kuberaft recover --data-dir d --adopt", "--kube-namespace <NAME>");
        check("kuberaft recover --data-dir d --kube-namespace n", "--kube-statefulset <NAME>");
        check("kuberaft member list -o xml", "[possible values: table, json]");
    }

    #[test]
    fn every_cause_has_its_exit_code() {
        use kuberaft_replica::storage::Damage;
        let damage = Damage { path: "wal".into(), offset: None, index: None, what: "odd".to_owned() };
        assert_eq!(CliError::Failed(String::new()).exit_code(), 1);
        assert_eq!(CliError::Usage(String::new()).exit_code(), 2);
        assert_eq!(CliError::Refused(String::new()).exit_code(), 5);
        assert_eq!(CliError::from(StorageError::Damaged(damage)).exit_code(), 3);
        assert_eq!(CliError::from(StorageError::Poisoned).exit_code(), 4);
        assert_eq!(CliError::from(RecoveryError::from(StorageError::Poisoned)).exit_code(), 4);
        assert_eq!(CliError::from(ServerError::from(StorageError::Poisoned)).exit_code(), 4);
        assert_eq!(CliError::Reported(5).exit_code(), 5);
        assert_eq!(CliError::Output(io::ErrorKind::BrokenPipe.into()).exit_code(), 1);
    }
}
