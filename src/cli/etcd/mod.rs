//! `kuberaft etcd`, and this program under the name `etcd`: a node for scripts, manifests and test suites that start an etcd. Its
//! flags become the same settings as those of `serve`.

mod config_file;
mod given;
mod ports;
mod spelling;
mod table;
mod translate;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use given::GivenFlags;
use kuberaft_backup::RestoreError;
use kuberaft_core::membership::InitialMember;
use kuberaft_node::api::http::AllowedHost;
use kuberaft_replica::storage::{DataDir, Marker, StorageError, find_log, refuse_lost_data};
use kuberaft_runtime::dialled;
use kuberaft_server::config::{ListenPlace, NodeSettings};
use kuberaft_server::lifecycle::Program;
use kuberaft_server::recovery::{PeerSources, Presence, RecoveryError, RecoveryTarget, survey};
use table::{EtcdFlag, FLAGS};
use translate::Translation;

use super::serve::{self, Notices};
use super::variables::Environment;
use super::{CliError, invocation, print};

const SETTINGS: &str = "\
As in etcd, every flag can also be set as an environment variable: --data-dir is ETCD_DATA_DIR.
--help also lists the etcd flags that are ignored or rejected.
For settings without an etcd flag, use the environment variables of `kuberaft serve`, such as \
KUBERAFT_PEER_SECRET_FILE.";

/// The command line, still unparsed: its flags come from a table and not from fields.
#[derive(Clone, Debug)]
pub(super) struct EtcdFlags(ArgMatches);

impl Args for EtcdFlags {
    fn augment_args(command: Command) -> Command {
        let version = Arg::new("version").long("version").action(ArgAction::SetTrue);
        let command = command.arg(version.help("Print the version of the etcd API that is served"));
        command.args(FLAGS.iter().map(EtcdFlag::argument)).after_help(SETTINGS).next_line_help(true)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for EtcdFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}

/// Inserts the command `etcd` if the program was started under that name.
pub(super) fn with_implied_command(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let is_etcd = |name: &OsString| Path::new(name).file_name() == Some(OsStr::new("etcd"));
    if arguments.first().is_some_and(is_etcd) {
        arguments.insert(1, "etcd".into());
    }
    arguments
}

/// Adds the second dash to the flags of `kuberaft etcd`, which may have only one, as in Go.
pub(super) fn with_double_dashes(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.get(1).is_none_or(|command| command != "etcd") {
        return arguments;
    }
    for argument in arguments.iter_mut().skip(2) {
        let text = argument.to_string_lossy();
        if text.len() > 2 && text.starts_with('-') && !text.starts_with("--") {
            *argument = format!("-{text}").into();
        }
    }
    arguments
}

/// Runs the node.
pub(super) fn etcd(flags: &EtcdFlags, own_arena: Option<fn()>) -> Result<(), CliError> {
    if flags.0.get_flag("version") {
        return print::text(&version());
    }
    let mut notices = Notices::default();
    let Start { mut config, forces_new_cluster } =
        flags.start(&std::env::vars_os().collect::<Vec<_>>(), &mut notices)?;
    config.marks_member = true;
    // etcd's installers rely on its default, `--initial-cluster-state=new`.
    let may_form_cluster = *config.may_form_cluster.get_or_insert(true);
    if let Some(wal_dir) = &config.wal_dir {
        find_log(&config.data_dir, wal_dir)?;
        if may_form_cluster {
            refuse_lost_data(&config.data_dir, wal_dir)?;
        }
    }
    if forces_new_cluster {
        let marker = Marker::for_recovery(&config.data_dir, invocation::current())?;
        let forced = force_new_cluster(&config, &mut notices);
        match marker {
            // Running members need no recovery, so an interrupted one must not keep this member from joining them again.
            Some(marker) if matches!(forced, Ok(()) | Err(CliError::Refused(_))) => marker.remove()?,
            Some(marker) => marker.undo(),
            None => {}
        }
        forced?;
    }
    serve::run(&config, notices, Program { spell: spelling::etcd_flag, own_arena })
}

/// Programs read the first line, and some expect all four of etcd's.
fn version() -> String {
    let processor = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!(
        "etcd Version: 3.6.0\nGit SHA: {}\nGo Version: none\nGo OS/Arch: {}/{processor}\nServed by: kuberaft {}\n",
        option_env!("KUBERAFT_REVISION").unwrap_or("unknown"),
        std::env::consts::OS,
        env!("CARGO_PKG_VERSION")
    )
}

/// `kuberaft recover`, unless this member is alone already and keeps its name: the flag is often left on for further starts.
fn force_new_cluster(config: &NodeSettings, notices: &mut Notices) -> Result<(), CliError> {
    let listed = config
        .ports
        .listed_urls
        .iter()
        .map(|(name, url)| InitialMember { name: name.to_string(), address: dialled(url) });
    let peers = || PeerSources {
        listed: listed.clone().collect(),
        tls: config.tls.peer.clone(),
        ..PeerSources::default()
    };
    let target = RecoveryTarget { name: Some(config.name.to_string()), ..RecoveryTarget::default() };
    let look = || match survey(&config.data_dir, target.clone(), peers(), true) {
        // Restore tools start a copy under a name of their own.
        Err(RecoveryError::Data(RestoreError::Storage(StorageError::Identity { .. }))) => {
            survey(&config.data_dir, RecoveryTarget { adopt: true, ..target }, peers(), true)
        }
        found => found,
    };
    let found = DataDir::has_log(&config.data_dir)?.then(look).transpose()?;
    let Some(recovery) =
        found.filter(|recovery| !recovery.others.is_empty() || recovery.name != recovery.identity.name)
    else {
        notices.remarks.push("--force-new-cluster has no effect: the data has no other members".into());
        return Ok(());
    };
    // A member whose port is open counts as running, also if the handshake fails.
    let presences = [Presence::Running, Presence::Unknown].map(|presence| recovery.others_that_are(presence));
    let running: Vec<_> = presences.into_iter().flatten().map(|(_, name)| name).collect();
    if !running.is_empty() {
        return Err(CliError::Refused(format!(
            "--force-new-cluster would split the cluster, because other members may be running: {}. Stop them first",
            running.join(", ")
        )));
    }
    let dropped = recovery.others.values().map(|other| other.name.clone()).collect::<Vec<_>>().join(", ");
    notices.warnings.extend(recovery.carry_out()?.warning);
    let change = if dropped.is_empty() {
        format!("renamed it to {}", config.name)
    } else {
        format!("removed {dropped}")
    };
    notices.warnings.push(format!("--force-new-cluster: this is now the only member; {change}"));
    Ok(())
}

/// What etcd's flags come to.
struct Start {
    config: NodeSettings,
    forces_new_cluster: bool,
}

impl EtcdFlags {
    /// Translates these flags, the `ETCD_` variables and the configuration file.
    fn start(&self, environment: &Environment, notices: &mut Notices) -> Result<Start, CliError> {
        let given = GivenFlags::read(&self.0, environment, notices)?;
        let variable = |wanted: &str| {
            let found = environment.iter().find(|(name, value)| name == wanted && !value.is_empty());
            found.map(|(_, value)| value.clone())
        };
        if variable("KUBERAFT_DATA_DIR").is_some() && given.get("data-dir").is_none() {
            // The data would go to the working directory, and not to the volume that was meant.
            return Err(CliError::Usage(
                "KUBERAFT_DATA_DIR does not apply to etcd's flags: set --data-dir or ETCD_DATA_DIR. Existing data is in \
                 <name>.etcd in the working directory"
                    .into(),
            ));
        }
        let Translation { builder, wants_peer_tls, warnings, .. } = Translation::new(&given, &variable)?;
        notices.warnings.extend(warnings);
        let mut config = builder.build(variable).map_err(|error| spelling::rejected(&error))?;
        // etcd's default comes last, because the hosts of all sources add up.
        if config.allowed_hosts.is_empty() {
            config.allowed_hosts.push(AllowedHost::Any);
        }
        // The variables of `serve` can turn on TLS among members, too.
        if let (Some(wanted_by), None) = (wants_peer_tls, &config.tls.peer) {
            return Err(CliError::Usage(format!(
                "{wanted_by} needs peer TLS: set --peer-cert-file, --peer-key-file and \
                 --peer-trusted-ca-file, or KUBERAFT_PEER_SECRET_FILE"
            )));
        }
        if config.ports.peer_identity.is_some() && config.tls.peer.is_some() {
            return Err(CliError::Usage(
                "--peer-cert-file and a KUBERAFT_PEER_ variable both set up peer TLS: use one of them".into(),
            ));
        }
        let is_mutual = config.tls.peer.is_some() || matches!(config.ports.peer_identity, Some((_, true)));
        let further = config
            .ports
            .peer_listeners
            .iter()
            .filter_map(|place| if let ListenPlace::Tcp(address) = place { Some(address) } else { None });
        let exposed = further
            .chain([&config.peer_addr])
            .find(|address| !matches!(address.host.as_str(), "localhost" | "127.0.0.1" | "::1"));
        if let (Some(exposed), false) = (exposed, is_mutual) {
            if config.access.auth.open_to == kuberaft_node::service::OpenTo::Nobody
                && !config.ports.has_open_peer_port
            {
                return Err(CliError::Usage(format!(
                    "authentication is required, but anyone who can connect to {exposed} could bypass it: set \
                     KUBERAFT_PEER_SECRET_FILE on all members, or KUBERAFT_INSECURE_PEERS=true if nobody else can connect"
                )));
            }
            notices.warnings.push(format!(
                "members do not authenticate each other: anyone who can connect to {exposed} can change or delete \
                 all data"
            ));
        }
        Ok(Start { config, forces_new_cluster: given.is("force-new-cluster", "true") })
    }
}

#[cfg(test)]
mod tests;
