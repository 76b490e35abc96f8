//! `kuberaft repair-rollout`: replaces the outdated pods of a release that has no leader to do so.

use std::time::Duration;

use clap::Args;
use kuberaft_core::supervisor::{RepairStep, RolloutRepair};
use kuberaft_server::config::Span;
use kuberaft_server::k8s::{Release, repair_rollout};
use tokio::time::{Instant, sleep};

use super::CliError;
use super::client::{block_on, unless_interrupted};
use super::forwarding::find;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The flags of `repair-rollout`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "The chart runs this after each upgrade. It deletes a pod only while no member is serving, or to give one member the new service account when all have lost their role."
)]
pub(super) struct RepairRolloutFlags {
    /// The StatefulSet of the release
    #[arg(long, value_name = "[NAMESPACE/]STATEFULSET", env = "KUBERAFT_KUBE", hide_env_values = true)]
    kube: String,

    /// Fail if the release is not repaired within this time
    #[arg(long, value_name = "DURATION", default_value = "15m")]
    wait: Span,
}

/// Returns once no pod is outdated, or the cluster has a leader.
pub(super) fn run(args: &RepairRolloutFlags) -> Result<(), CliError> {
    block_on(unless_interrupted(async {
        let (admin, name) = find(&args.kube).await?;
        let (mut repair, began, mut said) = (RolloutRepair::default(), Instant::now(), String::new());
        loop {
            let step = match Release::read(&admin, &name).await {
                Ok(Some(release)) => repair_rollout(&mut repair, &admin, &release, began.elapsed()).await,
                Ok(None) => return Err(CliError::Failed(format!("there is no StatefulSet {name}"))),
                Err(error) => Err(error),
            };
            let state = match step {
                Ok(RepairStep::Done(why)) => {
                    note!("{why}");
                    return Ok(());
                }
                Ok(RepairStep::Replace { pod, .. }) => format!("deleted the outdated pod {pod}"),
                Ok(RepairStep::Wait(why)) => why,
                Err(error) => {
                    // Members may have served meanwhile.
                    repair = RolloutRepair::default();
                    error.to_string()
                }
            };
            if began.elapsed() >= args.wait.0 {
                return Err(CliError::Failed(format!("not repaired after {:?}: {state}", args.wait.0)));
            }
            if state != said {
                note!("{state}");
                said = state;
            }
            sleep(LOOK_INTERVAL).await;
        }
    }))
}
