//! `kuberaft restore-release`: stops a release whose volumes are all lost, restores its first member from the archive or the
//! backups, and starts it again.
//!
//! Its progress is recorded on the StatefulSet, so running the command again resumes it.

use clap::Args;
use futures_util::future::join_all;
use kuberaft_core::membership::latch::Latch;
use kuberaft_server::k8s::{
    LatchMap, RecoveryAdmin, RecoveryStepError, Release, RestorePod, RestoreRecord, RestoreStage,
};
use kuberaft_types::{ClusterId, Revision};
use serde::Deserialize;

use super::super::client::block_on;
use super::super::forwarding::find;
use super::super::moment::parse_time;
use super::super::output::utc;
use super::super::{CliError, print};
use super::is_agreed;
use super::volumes::VolumeContent;

/// The flags of `restore-release`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "It reads the claim that the chart's value restore.claim names, or else the release's archive, or else its \
    backups. It changes nothing while a member is serving, or any member's volume holds data."
)]
pub(in crate::cli) struct RestoreReleaseFlags {
    /// The StatefulSet of the release
    #[arg(long, value_name = "[NAMESPACE/]STATEFULSET", env = "KUBERAFT_KUBE", hide_env_values = true)]
    kube: String,

    /// Do not ask before the members' empty volumes are replaced
    #[arg(long)]
    yes: bool,

    /// Stop at this revision [default: the end of the archive]
    #[arg(long, value_name = "REVISION", help_heading = "Archive")]
    to_revision: Option<u64>,

    /// Stop at this time, such as 2026-01-31T12:00:00Z or '10m ago'; later writes are discarded
    #[arg(long, value_name = "TIME", value_parser = valid_time, conflicts_with = "to_revision", help_heading = "Archive")]
    to_time: Option<String>,

    /// Take the last state that can be read, if the archive ends or breaks before the target, or a newer backup is unreadable
    #[arg(long, help_heading = "Archive")]
    accept_end: bool,

    /// The cluster to read, if the location holds backups of several clusters [default: the one that was lost]
    #[arg(long, value_name = "ID", help_heading = "Archive")]
    cluster: Option<ClusterId>,

    /// The timeline to read, if the cluster was put back to an earlier state [default: the one that was current at the target]
    #[arg(long, value_name = "NUMBER", help_heading = "Archive")]
    timeline: Option<u32>,

    /// Restore at most once for this text, and succeed if the release has data; the chart's Job passes it
    #[arg(long, value_name = "TEXT", hide = true)]
    request: Option<String>,
}

/// Refuses a mistake before any pod is stopped. The pod parses the time again.
fn valid_time(text: &str) -> Result<String, String> {
    parse_time(text).map(|_| text.to_owned()).map_err(ToString::to_string)
}

impl RestoreReleaseFlags {
    /// Returns the flags of `snapshot restore` that choose the state.
    fn point(&self, cluster: Option<ClusterId>) -> Vec<String> {
        let flags = [
            self.to_revision.map(|revision| format!("--to-revision={revision}")),
            self.to_time.as_ref().map(|time| format!("--to-time={time}")),
            self.timeline.map(|timeline| format!("--timeline={timeline}")),
            cluster.map(|cluster| format!("--cluster={cluster}")),
            self.accept_end.then(|| "--accept-end".to_owned()),
        ];
        flags.into_iter().flatten().collect()
    }
}

/// What `snapshot restore -o json` reports.
#[derive(Deserialize)]
struct RestoreReport {
    cluster_id: ClusterId,
    revision: Revision,
    keys: u64,
    taken_unix_ms: u64,
    restored: NewCluster,
}

#[derive(Deserialize)]
struct NewCluster {
    cluster_id: ClusterId,
}

struct ReleaseRestore<'a> {
    args: &'a RestoreReleaseFlags,
    admin: RecoveryAdmin,
    release: Release,
    latch: LatchMap,
}

fn failed(error: impl Into<RecoveryStepError>) -> CliError {
    CliError::Failed(error.into().to_string())
}

fn unchanged(why: impl std::fmt::Display) -> CliError {
    CliError::Failed(format!("no data was changed: {why}"))
}

pub(in crate::cli) fn restore_release(args: &RestoreReleaseFlags) -> Result<(), CliError> {
    block_on(async {
        let (admin, name) = find(&args.kube).await?;
        let release = Release::read(&admin, &name).await.map_err(failed)?;
        let release = release.ok_or_else(|| unchanged(format_args!("there is no StatefulSet {name}")))?;
        let latch = release
            .latch()
            .ok_or_else(|| unchanged(format_args!("{name} was not created by the Helm chart")))?;
        let latch = LatchMap::connect(admin.namespace(), latch).await.map_err(failed)?;
        ReleaseRestore { args, admin: RecoveryAdmin(admin), release, latch }.run().await
    })
}

impl ReleaseRestore<'_> {
    async fn run(&self) -> Result<(), CliError> {
        let earlier = self.release.restore_record();
        let is_done = |record: &RestoreRecord| record.stage == RestoreStage::Done;
        if self.args.request.is_some()
            && earlier.as_ref().is_some_and(|record| is_done(record) && record.request == self.args.request)
        {
            return print::text("This restore was already done.\n");
        }
        if !self.release.keeps_volumes() {
            return Err(unchanged("the members have no persistent volumes"));
        }
        if let Some(pod) = self.admin.serving_member(&self.release).await.map_err(failed)? {
            return self.has_data(&format!("pod {pod} is serving. To undo a mistake, see docs/archive.md"));
        }
        let pod = self.admin.restore_pod(&self.release).await.map_err(unchanged)?;
        let lost = match self.latch.look().await {
            Latch::Filled(cluster) => Some(cluster),
            Latch::Empty | Latch::Garbled => None,
            Latch::Unreachable | Latch::Refused(_) | Latch::Missing => {
                return Err(unchanged("the release's latch cannot be read"));
            }
        };
        // If somebody has started the release since, what was found on its volumes no longer holds.
        let interrupted = earlier.filter(|record| !is_done(record) && self.release.replicas() == 0);
        let is_inspected = interrupted
            .as_ref()
            .is_some_and(|record| record.stage == RestoreStage::Inspected && record.lost == lost);
        let replicas = interrupted.map_or(self.release.replicas(), |record| record.replicas);
        let mut record = RestoreRecord {
            replicas,
            lost,
            request: self.args.request.clone(),
            stage: RestoreStage::Stopped,
        };
        if is_inspected {
            note!("resuming the restore");
        } else {
            print::text(
                "The members' pods will be stopped. If their volumes are all empty, they will be replaced.\n",
            )?;
            if !(self.args.yes || is_agreed()?) {
                return Err(unchanged("not confirmed"));
            }
            self.scale(0, Some(&record)).await?;
            let found = self.volume_with_data().await;
            if !matches!(found, Ok(None)) {
                self.scale(replicas, None).await?;
                note!("scaled back to {replicas} replicas");
            }
            if let Some(why) = found? {
                return self.has_data(&why);
            }
        }
        record.stage = RestoreStage::Inspected;
        self.finish(record, &pod).await.map_err(|error| {
            CliError::Failed(format!(
                "{error}\nThe restore is unfinished, and the release is stopped: repeat it to resume"
            ))
        })
    }

    /// Like `restore.url`, the chart's value is ignored once there is a cluster.
    fn has_data(&self, why: &str) -> Result<(), CliError> {
        if self.args.request.is_some() {
            print::text(&format!("Nothing was restored: {why}\n"))
        } else {
            Err(unchanged(why))
        }
    }

    /// Waits until the members have stopped, and describes the first volume that holds data.
    async fn volume_with_data(&self) -> Result<Option<String>, CliError> {
        self.admin.await_no_members(&self.release).await.map_err(failed)?;
        let members = self.admin.members_with_volumes(&self.release).await.map_err(failed)?;
        let logs =
            join_all(members.iter().map(|member| self.admin.recover_in_pod(&self.release, member, &[])))
                .await;
        for (member, log) in members.iter().zip(logs) {
            match log.map_or_else(
                |error| VolumeContent::Unknown(error.to_string()),
                |log| VolumeContent::from_log(&log),
            ) {
                VolumeContent::Nothing => {}
                VolumeContent::Member(data) => {
                    return Ok(Some(format!(
                        "the volume of {member} holds data of cluster {}. If a scale-down has left it, it is older than the archive: \
                         delete its claim first. If its member served until the loss, use `kuberaft recover`",
                        data.old_cluster_id
                    )));
                }
                VolumeContent::Unknown(why) => {
                    return Err(unchanged(format_args!(
                        "the volume of {member} cannot be read ({why}). If it is lost for good, delete its claim"
                    )));
                }
            }
        }
        Ok(None)
    }

    async fn finish(&self, mut record: RestoreRecord, pod: &RestorePod) -> Result<(), CliError> {
        self.scale(0, Some(&record)).await?;
        self.admin.delete_volumes(&self.release, pod).await.map_err(failed)?;
        note!("restoring into the volume of {}", self.release.first_member());
        let report = match (self.restore(pod, self.args.cluster).await, record.lost) {
            // After an earlier restore, the place holds two clusters. It may also hold only another one, so that is tried first.
            (Err(first), Some(lost)) if self.args.cluster.is_none() => self
                .restore(pod, Some(lost))
                .await
                .map_err(|second| CliError::Failed(format!("{first}\nWith --cluster {lost}: {second}"))),
            (report, _) => report,
        };
        let RestoreReport { cluster_id, revision, keys, taken_unix_ms, restored } = report?;
        self.latch.note_new_cluster().await.map_err(failed)?;
        self.latch.replace(restored.cluster_id).await.map_err(failed)?;
        record.stage = RestoreStage::Done;
        let replicas = record.replicas.max(1);
        self.scale(replicas, Some(&record)).await?;
        print::text(&format!(
            "Restored {keys} keys of cluster {cluster_id}, at revision {revision} of {}, as cluster {}.\n\
             The release is scaled to {replicas}. It serves as soon as {} has started, and the other pods join it.\n",
            utc(taken_unix_ms),
            restored.cluster_id,
            self.release.first_member()
        ))
    }

    async fn restore(&self, pod: &RestorePod, cluster: Option<ClusterId>) -> Result<RestoreReport, CliError> {
        let log =
            self.admin.restore_in_pod(&self.release, pod, &self.args.point(cluster)).await.map_err(failed)?;
        let mut report = None;
        let mut notes = Vec::new();
        for line in log.lines() {
            match serde_json::from_str(line) {
                Ok(found) => report = Some(found),
                Err(_) => notes.push(line.trim_start_matches("error: ")),
            }
        }
        let report = report.ok_or_else(|| CliError::Failed(notes.join("\n")))?;
        for line in notes {
            note!("{line}");
        }
        Ok(report)
    }

    async fn scale(&self, replicas: u32, record: Option<&RestoreRecord>) -> Result<(), CliError> {
        self.admin.scale_for_restore(&self.release, replicas, record).await.map_err(failed)
    }
}
