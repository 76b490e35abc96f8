//! `kuberaft recover`: the dialogue. Nothing is changed before it is said what will be, and agreed to.

mod release;
mod report;
mod restore;
mod volumes;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use clap::Args;
use kuberaft_core::membership::InitialMember;
use kuberaft_replica::storage::Marker;
use kuberaft_server::config::{GivenPeerTls, InitialCluster, PeerTlsFlags};
use kuberaft_server::lifecycle::kept_secret;
use kuberaft_server::recovery::{
    Majority, PeerPods, PeerSources, Presence, Recovery, RecoveryOutcome, RecoveryTarget, survey,
};
use kuberaft_types::{ClusterId, LogIndex, Name, NodeId};
use report::RecoveryReport;
pub(super) use restore::{RestoreReleaseFlags, restore_release};

use super::client::block_on;
use super::output::{AnswerFormat, Format};
use super::place::{LatchBefore, LatchReport, PlaceFlags};
use super::{CliError, invocation, print};

const WHEN: &str = "Use this only when a majority of the voters is permanently lost, along with their \
    disks. If they can come back, start them instead. If several nodes survive, run this on each without \
    --yes, and proceed on the one whose log ends at the highest term, then index. Move the data \
    directories of the others aside so that they join it.\n\n\
    --adopt is for a directory that was copied or moved from another namespace or StatefulSet. It keeps its \
    data and becomes a separate cluster with a new ID, so that it cannot be mistaken for the original.\n\n\
    --kube runs the whole procedure for a Helm release: it stops the pods, reads each volume, asks for \
    confirmation, recovers the volume with the latest log, deletes the others, and restarts the pods.\n\n\
    With -o json, standard output is exactly one JSON document, whether or not the recovery was performed.";

const PEER_PORT: u16 = 7000;
const MAY_BE_LOST: &str = "writes that were acknowledged, and are not among these entries";

/// The flags of `recover`.
#[derive(Clone, Debug, Args)]
#[command(after_help = WHEN)]
pub(super) struct Recover {
    /// Data directory of the surviving node, which must be stopped
    #[arg(long, value_name = "DIR", required_unless_present = "kube")]
    data_dir: Option<PathBuf>,

    /// Recover this StatefulSet of the Helm chart through the Kubernetes API
    #[arg(
        long,
        value_name = "[NAMESPACE/]STATEFULSET",
        conflicts_with_all = ["data_dir", "initial_cluster", "skip", "adopt", "name", "kube_namespace", "kube_service"]
    )]
    kube: Option<String>,

    /// With --kube: recover only the cluster with this ID, and only once
    #[arg(long, value_name = "ID", conflicts_with = "data_dir")]
    cluster: Option<ClusterId>,

    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,

    /// Proceed even if a majority of the voters responds, or cannot be checked
    #[arg(long)]
    force: bool,

    /// Addresses at which to check for other members, in addition to those the node knows
    #[arg(long, value_name = "NAME/HOST:PORT,…", visible_alias = "raft_cluster")]
    initial_cluster: Option<InitialCluster>,

    /// Skip this log entry, which no version can apply (repeatable)
    #[arg(long, value_name = "INDEX")]
    skip: Vec<u64>,

    /// Adopt a directory that belongs to another namespace, StatefulSet or node name
    #[arg(long, requires = "kube_namespace")]
    adopt: bool,

    /// With --adopt: new name of the node [default: its current name]
    #[arg(long, value_name = "NAME")]
    name: Option<Name>,

    #[command(flatten)]
    place: PlaceFlags,

    /// Headless Service of the StatefulSet, used to check whether the other pods are running
    #[arg(long, value_name = "NAME", env = "KUBERAFT_KUBE_SERVICE", help_heading = "Kubernetes")]
    kube_service: Option<String>,

    /// Peer port of the pods
    #[arg(
        long,
        value_name = "PORT",
        env = "KUBERAFT_KUBE_PEER_PORT",
        help_heading = "Kubernetes",
        default_value_t = PEER_PORT
    )]
    kube_peer_port: u16,

    /// TLS settings for contacting the other members, as for `serve`
    #[command(flatten)]
    tls: PeerTlsFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

impl Recover {
    /// The parser requires it unless there is `--kube`.
    fn data_dir(&self) -> &Path {
        self.data_dir.as_deref().unwrap_or(Path::new(""))
    }

    /// A majority that is there does not matter.
    fn is_free(&self) -> bool {
        self.force || self.adopt
    }
}

/// Says what would be lost, asks, and does it.
pub(super) fn run(args: &Recover) -> Result<(), CliError> {
    if let Some(name) = &args.kube {
        if args.answer.output == Format::Json {
            return Err(CliError::Usage("--kube has no JSON output; use -o text".to_owned()));
        }
        // Not an error: an administrator's shell may have the secret's variable for other commands.
        if GivenPeerTls::from(&args.tls).is_given() || args.kube_peer_port != PEER_PORT {
            note!(
                "warning: --kube ignores the peer TLS settings and --kube-peer-port; it takes both from the release"
            );
        }
        return block_on(release::run(args, name));
    }
    if let Some(marker) = Marker::of_completed_recovery(args.data_dir(), &invocation::current())? {
        conclude(args)?;
        return Ok(marker.remove()?);
    }
    // With --yes, the user counts on the recovery from this moment on, and reading the data may take minutes. Without it,
    // this is only a look until the user agrees.
    let mut marker =
        if args.yes { Marker::for_recovery(args.data_dir(), invocation::current())? } else { None };
    let done = recover(args, &mut marker);
    match marker {
        Some(marker) if done.is_ok() => marker.remove()?,
        Some(marker) => marker.undo(),
        None => {}
    }
    done
}

/// Does the rest of a recovery that was interrupted after it had replaced the data.
fn conclude(args: &Recover) -> Result<(), CliError> {
    note!("an interrupted run of this command has replaced the data; completing it");
    let mut recovery = survey(args.data_dir(), RecoveryTarget::default(), PeerSources::default(), true)?;
    recovery.cluster_id = recovery.old_cluster_id;
    let latch = args.place.latch();
    let mut report = RecoveryReport::new(args, &recovery, latch.as_ref());
    let (cluster_id, name) = (recovery.cluster_id, recovery.name.clone());
    announce(args, (cluster_id, &name), recovery.conclude(), latch.as_ref(), &mut report)?;
    if args.answer.output == Format::Json { print::json(&report) } else { Ok(()) }
}

fn recover(args: &Recover, marker: &mut Option<Marker>) -> Result<(), CliError> {
    let recovery = look(args)?;
    args.place.check_name(&recovery.name)?;
    let latch = args.place.latch();
    let plan = describe(&recovery) + &latch.as_ref().map_or_default(LatchBefore::plan);
    match args.answer.output {
        Format::Text => print::text(&plan)?,
        // Nobody can agree to what is not seen.
        Format::Json if !args.yes && io::stdin().is_terminal() => note_part!("{plan}"),
        Format::Json => {}
    }
    let mut report = RecoveryReport::new(args, &recovery, latch.as_ref());
    let done = go_on(args, recovery, latch.as_ref(), &mut report, marker);
    if args.answer.output == Format::Json {
        report.problem = done.as_ref().err().map(ToString::to_string);
        let printed = print::json(&report);
        return done.and(printed);
    }
    done
}

/// Looks at the directory, and who else is there.
fn look(args: &Recover) -> Result<Recovery, CliError> {
    let peers = args.initial_cluster.as_ref().map_or_default(InitialCluster::peers);
    let listed = peers
        .iter()
        .map(|peer| InitialMember { name: peer.name.to_string(), address: peer.address.to_string() });
    let target = RecoveryTarget {
        place: args.place.place(),
        name: args.name.as_ref().map(ToString::to_string),
        adopt: args.adopt,
        skip: args.skip.iter().map(|index| LogIndex(*index)).collect(),
    };
    let pods = args
        .kube_service
        .clone()
        .filter(|service| !service.is_empty())
        .map(|service| PeerPods { service, port: args.kube_peer_port });
    let peers = PeerSources {
        listed: listed.collect(),
        pods,
        tls: GivenPeerTls::from(&args.tls).source()?.or_else(|| kept_secret(args.data_dir())),
    };
    Ok(survey(args.data_dir(), target, peers, true)?)
}

/// Does it, if it may be done and is agreed to; notes in the report what was done.
fn go_on(
    args: &Recover,
    recovery: Recovery,
    latch: Option<&LatchBefore<'_>>,
    report: &mut RecoveryReport,
    marker: &mut Option<Marker>,
) -> Result<(), CliError> {
    if let Some(unfinished) = unfinished(args, &recovery, latch) {
        report.latch = Some(unfinished);
    }
    if recovery.majority == Majority::There && !args.is_free() {
        // The refusal below advises a restart, which an interrupted recovery must not prevent: the old data is intact.
        *marker = None;
        recovery.abandon()?;
    }
    check(args, &recovery, latch)?;
    if !args.yes {
        if !is_agreed()? {
            return Err(CliError::Failed("nothing was changed".to_owned()));
        }
        *marker = Some(recovery.mark(invocation::current())?);
    }
    let (cluster_id, name) = (recovery.cluster_id, recovery.name.clone());
    // The copy of a removed node stays where it is. What makes way is the empty directory that came after it.
    let copy = recovery.removed_by().map(|_| args.data_dir().join("data.removed"));
    let copy = copy.filter(|copy| copy.exists());
    let outcome = recovery.carry_out()?;
    announce(
        args,
        (cluster_id, &name),
        RecoveryOutcome { before: copy.or(outcome.before), ..outcome },
        latch,
        report,
    )
}

/// Records the new cluster in the latch, and says what was done and what comes next.
fn announce(
    args: &Recover,
    (cluster_id, name): (ClusterId, &str),
    RecoveryOutcome { before, warning }: RecoveryOutcome,
    latch: Option<&LatchBefore<'_>>,
    report: &mut RecoveryReport,
) -> Result<(), CliError> {
    let mut printed = Ok(());
    let mut say = |text: &str| {
        if args.answer.output == Format::Text && printed.is_ok() {
            printed = print::text(text);
        }
    };
    if let Some(warning) = warning {
        note!("warning: {warning}");
    }
    let kept = before.as_ref().map(|path| format!("The previous data is kept in {}.\n", path.display()));
    say(&format!(
        "\nDone: this node is the only voter of cluster {cluster_id}.\n{}",
        kept.unwrap_or_default()
    ));
    (report.done, report.kept_in) = (true, before);
    if let Some(latch) = latch {
        let replaced = latch.replace(cluster_id);
        say(&replaced.told());
        report.latch = Some(replaced);
    }
    let data_dir = args.data_dir().display();
    say(&match args.place.place() {
        Some(place) => format!(
            "Next: give the other pods of {place} new volumes and keep the old ones, then scale it up until it includes {name}. \
             The others join, and become voters once they have caught up.\n"
        ),
        None => format!(
            "Next: kuberaft serve --name {name} --data-dir {data_dir}, with its other flags as before.\nThen move the \
             others' directories aside and start them: they join, and become voters once they have caught up.\n"
        ),
    });
    printed
}

/// What a recovery before this one left to be done about the latch, perhaps: the cluster is there, and not named.
fn unfinished(args: &Recover, recovery: &Recovery, latch: Option<&LatchBefore<'_>>) -> Option<LatchReport> {
    let id = recovery.old_cluster_id;
    let stops_here = recovery.majority == Majority::There && !args.is_free();
    let latch = latch.filter(|latch| stops_here && !latch.names(id))?;
    Some(latch.by_hand(id, "as far as can be determined from here"))
}

/// Whether it may be done.
fn check(args: &Recover, recovery: &Recovery, latch: Option<&LatchBefore<'_>>) -> Result<(), CliError> {
    let Recovery { identity, place, old_cluster_id, majority, .. } = recovery;
    if args.adopt && identity.place == *place && identity.name == recovery.name {
        return Err(CliError::Failed(format!(
            "nothing was changed: there is nothing to adopt, because {} already belongs here. To recover \
             from a lost quorum, omit --adopt",
            args.data_dir().display()
        )));
    }
    if *majority == Majority::Unknown && !args.is_free() {
        let mut unknown: Vec<String> = recovery.others_that_are(Presence::Unknown).into_values().collect();
        unknown.sort_unstable();
        return Err(CliError::Failed(format!(
            "nothing was changed: {} cannot be checked from here, and may be running. Specify where the \
             other members are: in Kubernetes with --kube-service (needs the API server or DNS), elsewhere \
             with --initial-cluster; add --peer-tls-… if they require certificates. A pod that runs \
             may also be out of reach because of a NetworkPolicy. --force proceeds anyway: if they form a majority with this node, two clusters will have the same data",
            unknown.join(", ")
        )));
    }
    if *majority == Majority::There && !args.is_free() && recovery.removed_by().is_some() {
        return Err(CliError::Failed(
            "nothing was changed: this node was removed, and a majority of the remaining voters is available, so no recovery is \
             needed. --force proceeds anyway: two clusters will then exist, and this one lacks the other's later writes"
                .to_owned(),
        ));
    }
    if *majority == Majority::There && !args.is_free() {
        let latch = unfinished(args, recovery, latch).map(|latch| latch.told());
        // Without another running member, this directory may be the only copy, as it is after a recovery.
        let has_others = !recovery.others_that_are(Presence::Running).is_empty();
        let or_rejoin = if has_others { ", or move its directory aside so that it rejoins" } else { "" };
        return Err(CliError::Failed(format!(
            "nothing was changed: counting this node, a majority of the voters is available, so no recovery \
             is needed. Restart this node{or_rejoin}. --force \
             proceeds anyway: two clusters will then have the same data, and neither will see the other's \
             writes{}{}",
            if latch.is_some() { ". " } else { "" },
            latch.unwrap_or_default()
        )));
    }
    latch.map_or(Ok(()), |latch| latch.check(*old_cluster_id, args.force))
}

/// Asks on a terminal; on standard error, as the answer may go to a file.
fn is_agreed() -> Result<bool, CliError> {
    if !io::stdin().is_terminal() {
        return Err(CliError::Failed(
            "nothing was changed: cannot prompt for confirmation without a terminal; pass --yes to proceed"
                .to_owned(),
        ));
    }
    note_part!("\nType yes to continue: ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| CliError::Failed(error.to_string()))?;
    Ok(answer.trim() == "yes")
}

/// What is there, what becomes of it, what may be lost.
fn describe(recovery: &Recovery) -> String {
    let Recovery { identity, old_cluster_id, cluster_id, survivor, plan, .. } = recovery;
    let last = survivor.snapshot.position;
    let unknown = survivor.uncommitted();
    let mut text = format!(
        "This is node {} ({}) of cluster {old_cluster_id}.\n\
         It holds entries up to index {} of term {}, revision {}, {} keys.\n",
        identity.name,
        identity.node_id,
        last.index,
        last.term,
        survivor.view.revision(),
        survivor.view.len(),
    );
    let _ = match unknown {
        0 => writeln!(text, "All of them are known to be committed."),
        _ => writeln!(
            text,
            "Entries up to index {} are known to be committed; the {unknown} after that will be treated as \
             committed, even if their writes were never acknowledged.",
            survivor.commit_index
        ),
    };
    if let Some(index) = recovery.removed_by() {
        let _ = writeln!(
            text,
            "\nWARNING: entry {index} removed this node from the cluster, and this is the copy that it left behind. It lacks all \
             that the remaining members wrote after entry {}, and does not know members that joined later. Use it only if no \
             member's data and no later backup is left.",
            last.index
        );
    }
    for index in &recovery.skipped {
        let _ = writeln!(text, "Entry {index} is skipped: it cannot be applied.");
    }
    let _ = writeln!(
        text,
        "\nWhat is lost: {MAY_BE_LOST}. If other nodes survive, recover the one whose log ends at the \
         highest term, then index.\n\nThis node becomes the only voter of a new cluster, {cluster_id}, at \
         entry {} of term {}. Removed permanently: {}.",
        plan.position.index,
        plan.position.term,
        names(&plan.dropped)
    );
    let stays = identity.place == recovery.place && identity.name == recovery.name;
    if let Some(place) = recovery.place.as_ref().filter(|_| !stays) {
        let home = identity.place.as_ref().map(|home| format!(", previously {} of {home}", identity.name));
        let _ = writeln!(text, "It will be {} of {place}{}.", recovery.name, home.unwrap_or_default());
    }
    for (presence, what) in [(Presence::Running, "are running"), (Presence::Unknown, "may be running")] {
        let others = recovery.others_that_are(presence);
        if !others.is_empty() {
            let _ = writeln!(text, "\nWARNING: these members of the old cluster {what}: {}.", names(&others));
        }
    }
    text
}

fn names(members: &BTreeMap<NodeId, String>) -> String {
    if members.is_empty() {
        return "nobody".to_owned();
    }
    let members = members.iter().map(|(id, name)| format!("{name} ({id})"));
    members.collect::<Vec<_>>().join(", ")
}
