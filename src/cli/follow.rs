//! `kuberaft follow`: the steps from a shadow to the cluster that takes the writes.

use std::time::Duration;

use clap::{Args, Subcommand};
use kuberaft_client::client::ClusterClient;
use kuberaft_client::client::wire::{FollowAction, FollowReport, FollowStage};
use kuberaft_server::config::Span;
use tokio::time::{Instant, sleep};

use super::client::{ClientFlags, block_on};
use super::output::{AnswerFormat, Format};
use super::terminal::confirm;
use super::{CliError, print};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The commands below `follow`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum FollowCommand {
    /// Show the phase, the lag and the last verified revision; exits with 1 if there is a problem
    Status(Box<FollowFlags>),
    /// Send writes to the source, so that both clusters serve one store
    Forward(Box<FollowFlags>),
    /// Fence the source, copy the rest, and take over
    Promote(Box<PromoteFlags>),
    /// Go back one step: give up a promotion and lift its fence, or else stop forwarding
    Abort(Box<WaitingFlags>),
    /// Make this cluster refuse all changes, before you go back to etcd or after a standby was forced
    Fence(Box<FenceFlags>),
}

#[derive(Clone, Debug, Args)]
pub(super) struct FollowFlags {
    #[command(flatten)]
    client: ClientFlags,
    #[command(flatten)]
    answer: AnswerFormat,
}

#[derive(Clone, Debug, Args)]
pub(super) struct WaitingFlags {
    /// How long to wait for the result. The cluster goes on afterwards
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    wait: Span,
    #[command(flatten)]
    common: FollowFlags,
}

#[derive(Clone, Debug, Args)]
pub(super) struct PromoteFlags {
    /// Take over without the source, after a disaster. Its latest writes may be lost
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    waiting: WaitingFlags,
}

#[derive(Clone, Debug, Args)]
pub(super) struct FenceFlags {
    /// Take writes again
    #[arg(long)]
    lift: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    common: FollowFlags,
}

struct Administration<'a> {
    flags: &'a FollowFlags,
    cluster: ClusterClient,
}

pub(super) fn run(command: &FollowCommand) -> Result<(), CliError> {
    let flags: &FollowFlags = match command {
        FollowCommand::Status(flags) | FollowCommand::Forward(flags) => flags,
        FollowCommand::Promote(flags) => &flags.waiting.common,
        FollowCommand::Abort(flags) => &flags.common,
        FollowCommand::Fence(flags) => &flags.common,
    };
    let mut administration = Administration { flags, cluster: flags.client.cluster()? };
    let report = block_on(async {
        match command {
            FollowCommand::Status(_) => {}
            FollowCommand::Forward(_) => administration.send(FollowAction::Forward).await?,
            FollowCommand::Promote(flags) => return administration.promote(flags).await,
            FollowCommand::Abort(flags) => return administration.abort(flags.wait).await,
            FollowCommand::Fence(flags) => administration.fence(flags).await?,
        }
        administration.status().await
    })?;
    match flags.answer.output {
        Format::Json => print::json(&report)?,
        Format::Text => print::text(&table(&report))?,
    }
    match (command, report.problem) {
        (FollowCommand::Status(_), Some(problem)) => Err(CliError::Failed(problem)),
        _ => Ok(()),
    }
}

impl Administration<'_> {
    async fn status(&mut self) -> Result<FollowReport, CliError> {
        self.cluster.follow_status().await.map_err(|error| self.flags.client.explain(&error))
    }

    async fn send(&mut self, action: FollowAction) -> Result<(), CliError> {
        self.cluster.follow(action).await.map_err(|error| self.flags.client.explain(&error))
    }

    /// Waits until no promotion or abort is under way, through elections.
    async fn settled(&mut self, wait: Span) -> Result<FollowReport, CliError> {
        let started = Instant::now();
        let mut shown = None;
        loop {
            let problem = match self.status().await {
                Ok(report) if !matches!(report.phase, FollowStage::Promoting | FollowStage::Aborting) => {
                    return Ok(report);
                }
                Ok(report) => report.problem,
                Err(error) => Some(error.to_string()),
            };
            if let Some(new) = problem.filter(|problem| Some(problem) != shown.as_ref()) {
                note!("waiting: {}", shown.insert(new));
            }
            if started.elapsed() >= wait.0 {
                return Err(CliError::Failed(format!(
                    "no result after {wait}, and the source may be fenced. The cluster goes on: see `kuberaft follow status`"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn promote(&mut self, flags: &PromoteFlags) -> Result<FollowReport, CliError> {
        let mut before = self.status().await?;
        if before.phase == FollowStage::Aborting && !flags.force {
            before = self.settled(flags.waiting.wait).await?;
        }
        match before.phase {
            FollowStage::Promoted => {
                note!("this cluster has already been promoted");
                return Ok(before);
            }
            // The cluster says why it refuses.
            FollowStage::None | FollowStage::Fenced => {}
            _ if flags.force => {
                note!("{}", forced_plan(&before));
                ask(flags.yes, "Force the promotion?")?;
            }
            FollowStage::Shadow | FollowStage::Forwarding => {
                note!("{}", plan(&before));
                ask(flags.yes, "Promote this cluster?")?;
            }
            _ => {}
        }
        self.send(if flags.force { FollowAction::Force } else { FollowAction::Promote }).await?;
        let after = self.settled(flags.waiting.wait).await?;
        match (after.phase, &after.abort_reason) {
            (FollowStage::Promoted, _) => {}
            // The reason outlasts the abort, which ends only when the fence is lifted. A recovery forgets both.
            (_, Some(why)) => {
                return Err(CliError::Failed(format!(
                    "the promotion was given up, and has left no fence: {why}"
                )));
            }
            (phase, None) => {
                return Err(CliError::Failed(format!(
                    "the promotion has not completed, and the source may be fenced. The phase is now {}: see `kuberaft follow status`",
                    phase.as_str()
                )));
            }
        }
        note!(
            "Promoted. Next, stop the source. An etcd, or a kuberaft 0.1.0, goes on serving stale reads, and lets clients believe that they hold their locks."
        );
        Ok(after)
    }

    async fn abort(&mut self, wait: Span) -> Result<FollowReport, CliError> {
        let action = match self.status().await?.phase {
            FollowStage::Forwarding => FollowAction::Shadow,
            _ => FollowAction::Abort,
        };
        self.send(action).await?;
        self.settled(wait).await
    }

    async fn fence(&mut self, flags: &FenceFlags) -> Result<(), CliError> {
        let (action, question) = if flags.lift {
            (
                FollowAction::Unfence,
                "If another cluster has taken over, both will take writes and diverge. Lift the fence?",
            )
        } else {
            (
                FollowAction::Fence,
                "All writes, renewals and linearizable reads will fail, and no lease will expire. Fence this cluster?",
            )
        };
        ask(flags.yes, question)?;
        self.send(action).await
    }
}

fn ask(is_confirmed: bool, question: &str) -> Result<(), CliError> {
    if is_confirmed || confirm(question) {
        Ok(())
    } else {
        Err(CliError::Failed("nothing was changed; confirm, or pass --yes".into()))
    }
}

fn plan(report: &FollowReport) -> String {
    let mut lines = vec![
        "The promotion will:".to_owned(),
        format!(
            "  1. compare this cluster's hash with that of the source, cluster {}",
            shown(report.source_cluster_id)
        ),
        "  2. fence the source with the alarm CORRUPT: it refuses all writes, and fails its health checks"
            .into(),
        "  3. copy its last revisions, its leases and its users".into(),
        "  4. take writes here, from the next revision on, and give each lease its full TTL".into(),
    ];
    if let Some(count @ 1..) = report.unforwarded_writes {
        lines.push(format!("warning: in the last 30 s, the source had writes that were not forwarded by this cluster ({count}). Clients that \
             stay there cannot write, read stale data, and believe that they still hold their locks"));
    }
    lines.extend(warnings(report));
    lines.join("\n")
}

fn warnings(report: &FollowReport) -> impl Iterator<Item = String> {
    report.warnings.iter().chain(&report.problem).map(|warning| format!("warning: {warning}"))
}

fn forced_plan(report: &FollowReport) -> String {
    let age = report.current_ms_ago.map_or_else(
        || "It is not known how old that is".into(),
        |ms| format!("That includes all writes up to {} s ago", ms.div_ceil(1000)),
    );
    let mut lines = vec![
        "A forced promotion does not wait for the source. Make sure that no client can reach it.".to_owned(),
        // Of the stopped followers, only a restored or recovered one can be forced, and its revision was raised.
        if report.phase == FollowStage::Stopped {
            "  - This cluster has the source's writes only up to its backup or its recovery.".into()
        } else {
            format!("  - This cluster has the source's revisions up to {}. {age}.", report.revision)
        },
        "  - Later writes are lost, and so are the latest leases and changes of users.".into(),
        "  - The revision is raised and the history is compacted, so all watchers list again.".into(),
        "  - A lock may be held in both clusters at once.".into(),
        "  - Whenever this cluster reaches the source, it fences it. For a drill, restart it without --follow first.".into(),
    ];
    if let Some(count @ 1..) = report.lag_revisions {
        lines.push(format!("warning: the source was last seen {count} revisions ahead"));
    }
    if report.problem.is_none() {
        lines.push("warning: the source seems to work. Without --force, nothing is lost".into());
    }
    lines.extend(warnings(report));
    lines.join("\n")
}

fn shown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unknown".into(), |value| value.to_string())
}

fn table(report: &FollowReport) -> String {
    let mut rows =
        vec![("PHASE", report.phase.as_str().to_owned()), ("REVISION", report.revision.to_string())];
    if !matches!(report.phase, FollowStage::None | FollowStage::Fenced) {
        rows.push(("SOURCE", format!("cluster {}", shown(report.source_cluster_id))));
        if report.phase == FollowStage::Promoted {
            let how = if report.was_forced { ", by force" } else { "" };
            rows.push(("TOOK OVER", format!("after revision {}{how}", shown(report.source_revision))));
        } else {
            let lag = report.lag_revisions.zip(report.current_ms_ago);
            rows.push((
                "LAG",
                shown(lag.map(|(count, ms)| {
                    format!("{count} revisions; last confirmed to be current {} s ago", ms / 1000)
                })),
            ));
            rows.push((
                "UNFORWARDED",
                format!("{} writes in the last 30 s", shown(report.unforwarded_writes)),
            ));
        }
        rows.push((
            "VERIFIED",
            report
                .verified_revision
                .map_or_else(|| "not yet".into(), |at| format!("equal hashes at revision {at}")),
        ));
        rows.extend(report.abort_reason.clone().map(|why| ("LAST ABORT", why)));
    }
    rows.extend(report.warnings.iter().map(|warning| ("WARNING", warning.clone())));
    rows.iter().map(|(name, value)| format!("{name:<12} {value}\n")).collect::<Vec<_>>().concat()
}
