//! `kuberaft chaos` itself: its flags, and a run from the first look at the cluster to the last.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};
use kuberaft_chaos::{
    CustomFault, DEV_DEFAULT, DEV_KINDS, DataFolder, DevCluster, Fault, FaultPlan, FaultTarget, KUBE_DEFAULT,
    KUBE_KINDS, KubeCluster, LoadSettings, NODES_DEFAULT, NODES_MAX, Rounds, StrikeKind, StrikeOutcome,
    StrikeProgress, Via, is_whom, parse_fault,
};
use kuberaft_server::config::Span;
use kuberaft_server::k8s::AdministratorAccess;

use super::report::{RunSummary, round_line};
use crate::cli::endpoints::TlsFlags;
use crate::cli::list::{CommaSeparated, list};
use crate::cli::output::Format;
use crate::cli::progress::ProgressLine;
use crate::cli::signals::StopSignals;
use crate::cli::{CliError, forwarding, print, release_access};

/// How long full health is waited for unless told otherwise: Kubernetes takes minutes to notice that a node is dead, and
/// as long to start a pod that crashed a few times.
const SETTLE_DEV: Duration = Duration::from_mins(2);
const SETTLE_KUBE: Duration = Duration::from_mins(10);

const HELP: &str = "\
A fault is KIND:WHOM. KIND alone targets a random member; WHOM alone uses the first kind.
  kinds for a local cluster:     kill, stop, pause, slow, cut, cut-out, cut-in, refuse, wipe, corrupt
  kinds in Kubernetes (--kube):  delete, force, wipe, and each --command
  whom:                          leader, follower, random, two, all

Without --kube, nodes are started on this machine and stopped afterwards. With --kube, pods of an existing \
cluster are deleted, which requires permission to do so; `wipe` deletes volumes and runs only if named \
explicitly. Writes go to keys under chaos/, which are deleted at the end.

Clients use TLS if the nodes are started with --client-tls-cert, if the StatefulSet sets it, or if --kube is \
combined with a TLS option.

  kuberaft chaos --faults kill:leader,cut,wipe --rounds 30 --seed 7
  kuberaft chaos --kube --faults leader,force:leader,all
  kuberaft chaos --kube --faults cable:leader --hold 30s \\
    --command cable='ssh {node} ip link set eth0 down' --heal cable='...'

Exit codes: 0 if the history is linearizable, nothing was lost and full health always returned; otherwise 1";

/// The flags of `chaos`.
#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct StrikeFlags {
    /// Number of rounds, with one fault each [default: one per fault]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rounds: Option<u32>,

    /// Faults to inject [default: all but slow and corrupt; in Kubernetes, all that lose no volume]
    ///
    /// Every fault runs once before any is repeated.
    #[arg(long, value_name = "FAULT,…", value_parser = list(str::parse::<String>))]
    faults: Vec<CommaSeparated<String>>,

    /// Random seed for the order of faults and the choice of victims
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    seed: u64,

    /// Duration of lasting faults: pause, slow, cut, refuse, and commands with a --heal
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    hold: Span,

    /// Maximum time to wait for full health [default: 2m, in Kubernetes 10m]
    #[arg(long, value_name = "DURATION")]
    settle: Option<Span>,

    /// Output format: text or json
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    output: Format,

    /// Number of nodes to start [default: 3]
    #[arg(
        long,
        value_name = "COUNT",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)),
        conflicts_with = "kube",
        help_heading = "Local cluster"
    )]
    nodes: Option<u8>,

    /// Delay the links between the nodes, so that a round trip takes this long
    #[arg(long, value_name = "DURATION", conflicts_with = "kube", help_heading = "Local cluster")]
    round_trip: Option<Span>,

    /// New directory for data and logs, kept after the run [default: a temporary directory, kept on failure]
    #[arg(long, value_name = "DIR", conflicts_with = "kube", help_heading = "Local cluster")]
    dir: Option<PathBuf>,

    /// Flags passed to `serve` on every node
    #[arg(last = true, value_name = "SERVE FLAGS", conflicts_with = "kube", help_heading = "Local cluster")]
    serve: Vec<OsString>,

    /// Target a StatefulSet in Kubernetes, using the kubeconfig or this pod's service account
    #[arg(long, help_heading = "Kubernetes")]
    kube: bool,

    /// Namespace of the StatefulSet [default: from the kubeconfig, or this pod's]
    #[arg(long, value_name = "NAME", requires = "kube", help_heading = "Kubernetes")]
    namespace: Option<String>,

    /// Name of the StatefulSet [default: the only one with the label app.kubernetes.io/name=kuberaft]
    #[arg(long, value_name = "NAME", requires = "kube", help_heading = "Kubernetes")]
    statefulset: Option<String>,

    /// How clients connect: pods (pod IPs) or forward (through the API server) [default: pods inside
    /// Kubernetes, otherwise forward]
    #[arg(
        long,
        value_enum,
        value_name = "HOW",
        hide_possible_values = true,
        requires = "kube",
        help_heading = "Kubernetes"
    )]
    via: Option<ViaFlag>,

    /// Define a custom fault as a shell command (repeatable)
    ///
    /// {pod}, {node} and {namespace} are replaced with those of the victim.
    #[arg(
        long = "command",
        value_name = "NAME=SHELL",
        value_parser = parse_named,
        requires = "kube",
        help_heading = "Kubernetes"
    )]
    commands: Vec<(String, String)>,

    /// Command that undoes the custom fault of this name after --hold (repeatable)
    #[arg(
        long = "heal",
        value_name = "NAME=SHELL",
        value_parser = parse_named,
        requires = "kube",
        help_heading = "Kubernetes"
    )]
    heals: Vec<(String, String)>,

    #[command(flatten)]
    tls: TlsFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ViaFlag {
    /// Connect to pod IPs, from inside the cluster.
    Pods,
    /// Port-forward through the API server.
    Forward,
}

/// `NAME=SHELL`; the name can be used in a list of faults.
fn parse_named(text: &str) -> Result<(String, String), String> {
    let expected = "expected NAME=SHELL, where NAME consists of lowercase letters, digits and `-`";
    let (name, command) = text.split_once('=').ok_or(expected)?;
    let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.is_empty() || !name.chars().all(is_name) || command.trim().is_empty() {
        return Err(expected.to_owned());
    }
    Ok((name.to_owned(), command.to_owned()))
}

/// Runs it.
pub(super) fn run(args: &StrikeFlags) -> Result<(), CliError> {
    let commands = commands(args)?;
    let plan = plan(args, &commands)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| CliError::Failed(format!("cannot start a runtime: {error}")))?;
    let ended = runtime.block_on(async {
        let mut signals = StopSignals::new()?;
        if args.kube {
            on_kubernetes(args, &plan, commands, &mut signals).await
        } else {
            on_dev(args, &plan, &mut signals).await
        }
    });
    // Whatever still runs, such as a look at a pod, is not waited for.
    runtime.shutdown_background();
    ended
}

/// The user's commands by name, each with what heals it.
fn commands(args: &StrikeFlags) -> Result<BTreeMap<String, CustomFault>, CliError> {
    let mut commands = BTreeMap::new();
    for (name, strike) in &args.commands {
        let named = CustomFault { strike: strike.clone(), heal: None };
        let is_taken = KUBE_KINDS.iter().any(|kind| kind.to_string() == *name)
            || is_whom(name)
            || commands.insert(name.clone(), named).is_some();
        if is_taken {
            return Err(CliError::Usage(format!("--command {name}: another fault has this name")));
        }
    }
    for (name, heal) in &args.heals {
        let Some(named) = commands.get_mut(name) else {
            return Err(CliError::Usage(format!("--heal {name}: there is no --command of this name")));
        };
        if named.heal.replace(heal.clone()).is_some() {
            return Err(CliError::Usage(format!("--heal {name} is given twice")));
        }
    }
    Ok(commands)
}

fn plan(args: &StrikeFlags, commands: &BTreeMap<String, CustomFault>) -> Result<FaultPlan, CliError> {
    let (kinds, defaults): (Vec<StrikeKind>, Vec<String>) = if args.kube {
        let kinds = KUBE_KINDS.into_iter().chain(commands.keys().cloned().map(StrikeKind::Command));
        let named = commands.keys().flat_map(|name| [format!("{name}:leader"), format!("{name}:follower")]);
        (kinds.collect(), KUBE_DEFAULT.into_iter().map(str::to_owned).chain(named).collect())
    } else {
        (DEV_KINDS.into(), DEV_DEFAULT.map(str::to_owned).into())
    };
    let given: Vec<String> = args.faults.iter().flat_map(|list| list.0.clone()).collect();
    let words = if given.is_empty() { &defaults } else { &given };
    let parsed: Result<Vec<Fault>, _> = words.iter().map(|word| parse_fault(word.trim(), &kinds)).collect();
    Ok(FaultPlan::new(args.seed, parsed.map_err(|error| CliError::Usage(error.to_string()))?))
}

/// A cluster of its own.
async fn on_dev(args: &StrikeFlags, plan: &FaultPlan, signals: &mut StopSignals) -> Result<(), CliError> {
    let folder = DataFolder::open(args.dir.as_deref())?;
    let count = args.nodes.unwrap_or(NODES_DEFAULT);
    note!("starting {count} {}", if count == 1 { "node" } else { "nodes" });
    let tls = has_client_tls(&args.serve).then(|| args.tls.connector()).transpose()?;
    let round_trip = args.round_trip.map_or(Duration::ZERO, |span| span.0);
    let mut cluster = DevCluster::start(count, round_trip, folder, args.serve.clone(), tls).await?;
    let done = strike(
        args,
        plan,
        &mut cluster,
        &format!("{count} nodes on this machine"),
        &AdministratorAccess::default(),
        signals,
    )
    .await;
    if let Some(folder) = cluster.end(done.is_err(), signals.next()).await {
        note!("data and logs of the nodes are in {}", folder.display());
    }
    done
}

/// Whether these flags of `serve` turn TLS on for clients. Of flags that make no sense the nodes will tell.
fn has_client_tls(flags: &[OsString]) -> bool {
    let node = ["--name=1", "--initial-cluster=1/127.0.0.1:1"].map(OsString::from);
    let flags = kuberaft_server::config::parse_flags([&node[..], flags].concat(), None);
    flags.is_ok_and(|flags| {
        kuberaft_server::config::load_settings(&flags, |_| None).is_ok_and(|node| node.tls.client.is_some())
    })
}

/// A StatefulSet.
async fn on_kubernetes(
    args: &StrikeFlags,
    plan: &FaultPlan,
    commands: BTreeMap<String, CustomFault>,
    signals: &mut StopSignals,
) -> Result<(), CliError> {
    let is_inside = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    let via = match args.via {
        Some(ViaFlag::Pods) => Via::Pods,
        None if is_inside => Via::Pods,
        Some(ViaFlag::Forward) | None => Via::Forward,
    };
    let (namespace, set) = (args.namespace.as_deref(), args.statefulset.as_deref());
    let finding = async {
        let release = release_of(namespace, set).await;
        let tls = |is_client_tls: bool| -> Result<_, CliError> {
            // Between pods, the credential must not cross the network in plain text.
            let is_tls = is_client_tls || args.tls.are_given() || (via == Via::Pods && release.ca.is_some());
            is_tls.then(|| args.tls.connector_for(&release)).transpose()
        };
        Ok::<_, CliError>((KubeCluster::find(namespace, set, via, commands, tls).await?, release))
    };
    let (mut cluster, release) = tokio::select! {
        found = finding => found?,
        () = signals.next() => return Err(CliError::Failed("interrupted".to_owned())),
    };
    let name = cluster.name();
    note!("injecting faults into {name}");
    strike(args, plan, &mut cluster, &name, &release, signals).await
}

/// Returns the CA and the credential of the release. If there is none to be found, [`KubeCluster::find`] says why.
async fn release_of(namespace: Option<&str>, set: Option<&str>) -> AdministratorAccess {
    let name = namespace.map_or_default(|namespace| format!("{namespace}/")) + set.unwrap_or_default();
    match forwarding::find(&name).await {
        Ok((admin, name)) => release_access::read(&admin, &name).await,
        Err(_) => AdministratorAccess::default(),
    }
}

/// Runs the rounds, heals, reads all back, prints.
async fn strike<T: FaultTarget>(
    args: &StrikeFlags,
    plan: &FaultPlan,
    target: &mut T,
    name: &str,
    release: &AdministratorAccess,
    signals: &mut StopSignals,
) -> Result<(), CliError> {
    let rounds = Rounds {
        count: args.rounds.map_or(plan.turn(), |rounds| rounds as usize),
        plan,
        hold: args.hold.0,
        settle: args.settle.map_or(if args.kube { SETTLE_KUBE } else { SETTLE_DEV }, |span| span.0),
        credentials: args.tls.administrator_token(release)?,
    };
    let mut observe = progress(&rounds);
    let StrikeOutcome { rows, last, guarantees, problems } =
        rounds.strike(target, load_settings(args.seed), async || signals.next().await, &mut observe).await;
    let summary = RunSummary {
        target: name,
        seed: args.seed,
        rows: &rows,
        last: last.as_ref(),
        guarantees: &guarantees,
        problems: &problems,
    };
    let printed = match args.output {
        Format::Text => print::text(&summary.text()),
        Format::Json => print::json(&summary.json()),
    };
    if problems.is_empty() { printed } else { Err(CliError::Failed(problems.join("\n       "))) }
}

/// Returns what shows a run's progress on standard error.
fn progress(rounds: &Rounds<'_>) -> impl FnMut(StrikeProgress<'_>) {
    let count = rounds.count;
    let width = (0..count).map(|round| rounds.plan.fault(round).to_string().len()).max().unwrap_or(0);
    let mut line = ProgressLine::new();
    move |progress| match progress {
        StrikeProgress::Settling => line = ProgressLine::new(),
        StrikeProgress::Unhealthy { lacking } => line.waiting_for(&format!("full health ({lacking})")),
        StrikeProgress::Striking { round, fault, victims } => {
            line = ProgressLine::new();
            line.show(&format!("round {round}: {fault} strikes {}", victims.join(", ")));
        }
        StrikeProgress::Ended => line.clear(),
        StrikeProgress::Judged(row) => note!("{}", round_line(row, count, width)),
        StrikeProgress::Interrupted => note!("interrupted: healing active faults"),
        StrikeProgress::ReadingBack => {
            note!("reading back the acknowledged writes; press Ctrl-C again to skip");
        }
    }
}

/// Keys of a run of their own: others may strike the same cluster, and earlier ones may have left some.
fn load_settings(seed: u64) -> LoadSettings {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    LoadSettings { seed, ..LoadSettings::new(format!("{now:x}")) }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: StrikeFlags,
    }

    fn planned(line: &str) -> Result<FaultPlan, String> {
        let words = std::iter::once("chaos").chain(line.split_whitespace());
        let args = Line::try_parse_from(words).map_err(|error| error.to_string())?.args;
        let commands = commands(&args).map_err(|error| error.to_string())?;
        plan(&args, &commands).map_err(|error| error.to_string())
    }

    #[test]
    fn faults_are_those_of_the_target() {
        assert_eq!(planned("").unwrap().turn(), DEV_DEFAULT.len());
        assert_eq!(planned("--faults kill,pause,cut:leader").unwrap().turn(), 3);
        assert_eq!(planned("--kube").unwrap().turn(), KUBE_DEFAULT.len());
        let named = planned("--kube --command cable=down --heal cable=up").unwrap();
        assert_eq!(named.turn(), KUBE_DEFAULT.len() + 2);
        assert_eq!(planned("--kube --command cable=down --faults cable:leader,force").unwrap().turn(), 2);
    }

    #[test]
    fn clients_speak_tls_where_the_nodes_flags_say_so() {
        let has = |flags: &[&str]| has_client_tls(&flags.iter().map(OsString::from).collect::<Vec<_>>());
        assert!(has(&["--client-tls-cert=a", "--client-tls-key", "b"]));
        assert!(!has(&["--log-level=warn"]) && !has(&["--client-tls-cert=a"]) && !has(&["--no-such-flag"]));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        let check = |line: &str, part: &str| {
            let message = planned(line).map(|_| ()).unwrap_err();
            assert!(message.contains(part), "{line}: {message}");
        };
        check("--faults delete", "unknown fault `delete`");
        check("--kube --faults kill", "unknown fault `kill`");
        check("--kube --nodes 3", "cannot be used with");
        check("--namespace a", "--kube");
        check("--kube --command two=x", "another fault has this name");
        check("--kube --command a=x --command a=y", "another fault has this name");
        check("--kube --heal a=x", "there is no --command of this name");
        check("--kube --command Ab=x", "expected NAME=SHELL");
        check("--rounds 0", "0 is not in 1..");
        check("--hold 5", "a duration is a number and a unit");
    }
}
