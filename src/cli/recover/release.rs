//! `kuberaft recover --kube`: stops a release, recovers the volume with the latest log, and starts the release again.
//!
//! Each step that cannot be undone is recorded on the StatefulSet first, so running the command again resumes it.

use futures_util::future::join_all;
use kuberaft_core::membership::latch::Latch;
use kuberaft_server::k8s::{KubeError, LatchMap, RecoveryAdmin, RecoveryRecord, RecoveryStepError, Release};
use kuberaft_types::ClusterId;

use super::super::forwarding::find;
use super::super::{CliError, print};
use super::volumes::{VolumeContent, choose};
use super::{Recover, is_agreed};

/// A recovery of one release.
struct ReleaseRecovery<'a> {
    args: &'a Recover,
    admin: RecoveryAdmin,
    release: Release,
    latch: LatchMap,
}

fn failed(error: impl Into<RecoveryStepError>) -> CliError {
    CliError::Failed(error.into().to_string())
}

fn unchanged(why: &str) -> CliError {
    CliError::Failed(format!("no data was changed: {why}"))
}

/// Recovers the StatefulSet `[NAMESPACE/]NAME`.
pub(super) async fn run(args: &Recover, name: &str) -> Result<(), CliError> {
    let (admin, name) = find(name).await?;
    let release = Release::read(&admin, &name).await.map_err(failed)?;
    let release = release.ok_or_else(|| unchanged(&format!("there is no StatefulSet {name}")))?;
    let latch =
        release.latch().ok_or_else(|| unchanged(&format!("{name} was not created by the Helm chart")))?;
    let latch = LatchMap::connect(admin.namespace(), latch).await.map_err(failed)?;
    let recovery = ReleaseRecovery { args, admin: RecoveryAdmin(admin), release, latch };
    let mut record = match recovery.release.recovery().map_err(|why| unchanged(&why.to_string()))? {
        Some(record) if record.is_done && args.cluster == Some(record.cluster) => {
            return print::text(&format!("Cluster {} was already recovered.\n", record.cluster));
        }
        Some(record) if !record.is_done && record.survivor.is_some() => {
            recovery.check_cluster(record.cluster)?;
            recovery.check_resumable(&record).await?;
            record
        }
        earlier => recovery.begin(earlier.as_ref().filter(|record| !record.is_done)).await?,
    };
    let survivor = match &record.survivor {
        Some(survivor) => survivor.clone(),
        None => recovery.agree_on_survivor(&record).await?,
    };
    record.survivor = Some(survivor.clone());
    recovery.finish(record, &survivor).await.map_err(|error| {
        CliError::Failed(format!("{error}. The recovery is unfinished: run the command again to resume it"))
    })
}

impl ReleaseRecovery<'_> {
    fn check_cluster(&self, cluster: ClusterId) -> Result<(), CliError> {
        match self.args.cluster.filter(|named| *named != cluster) {
            Some(named) => Err(unchanged(&format!("this release has cluster {cluster}, not {named}"))),
            None => Ok(()),
        }
    }

    async fn check_no_quorum(&self) -> Result<(), CliError> {
        match self.admin.serving_member(&self.release).await.map_err(failed)? {
            Some(pod) => Err(unchanged(&format!(
                "pod {pod} was serving when its node last reported, so a majority may be running"
            ))),
            None => Ok(()),
        }
    }

    /// If somebody has started the release since, the choice of the survivor no longer holds.
    async fn check_resumable(&self, record: &RecoveryRecord) -> Result<(), CliError> {
        if self.release.replicas() > 0 {
            return Err(unchanged(&format!(
                "the release was scaled up during an unfinished recovery of cluster {}. To start over, remove the \
                 annotation kuberaft.io/recovery from the StatefulSet",
                record.cluster
            )));
        }
        note!("resuming the recovery of cluster {}", record.cluster);
        self.check_no_quorum().await
    }

    async fn begin(&self, interrupted: Option<&RecoveryRecord>) -> Result<RecoveryRecord, CliError> {
        let Latch::Filled(cluster) = self.latch.look().await else {
            return Err(unchanged("the release's latch ConfigMap records no cluster, or cannot be read"));
        };
        self.check_cluster(cluster)?;
        if !self.release.keeps_volumes() {
            return Err(unchanged("the members have no persistent volumes"));
        }
        self.check_no_quorum().await?;
        let replicas = match (self.release.replicas(), interrupted) {
            (0, Some(record)) => record.replicas,
            (replicas, _) => replicas,
        };
        Ok(RecoveryRecord { cluster, replicas, survivor: None, is_done: false })
    }

    /// Stops the members and reads their volumes. Starts them again unless there is a survivor, and the user agrees.
    async fn agree_on_survivor(&self, record: &RecoveryRecord) -> Result<String, CliError> {
        note!("no member is serving; stopping the pods to read their volumes");
        self.scale(0, Some(record)).await.map_err(failed)?;
        let agreed = self.propose(record.cluster).await;
        if agreed.is_err() {
            self.scale(record.replicas, None).await.map_err(failed)?;
            note!("scaled back to {} replicas", record.replicas);
        }
        agreed
    }

    async fn propose(&self, cluster: ClusterId) -> Result<String, CliError> {
        self.admin.await_no_members(&self.release).await.map_err(failed)?;
        let members = self.admin.members_with_volumes(&self.release).await.map_err(failed)?;
        let contents = join_all(members.iter().map(|member| self.run_on(member, &[]))).await;
        let volumes: Vec<_> = members.into_iter().zip(contents).collect();
        print::text(&format!("The volumes of cluster {cluster}:\n"))?;
        for (member, content) in &volumes {
            print::text(&format!("  {member}  {}\n", content.describe(cluster)))?;
        }
        let survivor = choose(cluster, &volumes, self.args.force).map_err(|why| unchanged(&why))?;
        print::text(&format!(
            "\n{survivor} has the latest log and will form a new cluster. All other volumes will be \
             deleted.\nAcknowledged writes that had not reached it will be lost.\n"
        ))?;
        let is_copy = |content: &VolumeContent| matches!(content, VolumeContent::Member(data) if data.removed_by.is_some());
        if volumes.iter().any(|(member, content)| member == survivor && is_copy(content)) {
            print::text(
                "It was removed from the cluster, so it lacks all that the remaining members wrote since.\n",
            )?;
        }
        if self.args.yes || is_agreed()? { Ok(survivor.to_owned()) } else { Err(unchanged("not confirmed")) }
    }

    async fn finish(&self, mut record: RecoveryRecord, survivor: &str) -> Result<(), CliError> {
        self.scale(0, Some(&record)).await.map_err(failed)?;
        self.admin.await_no_members(&self.release).await.map_err(failed)?;
        let cluster = self.found_cluster(record.cluster, survivor).await?;
        self.latch.replace(cluster).await.map_err(failed)?;
        self.admin.delete_other_volumes(&self.release, survivor).await.map_err(failed)?;
        let replicas = record.replicas.max(self.release.replicas_with(survivor));
        record.is_done = true;
        self.scale(replicas, Some(&record)).await.map_err(failed)?;
        print::text(&format!(
            "\nDone: {survivor} is the only voter of cluster {cluster}. The release is scaled to {replicas}, and the \
             other pods join it.\n"
        ))
    }

    /// Recovers the survivor, unless an interrupted run has done so. Returns the new cluster's id.
    async fn found_cluster(&self, lost: ClusterId, survivor: &str) -> Result<ClusterId, CliError> {
        let mut content = self.run_on(survivor, &[]).await;
        if matches!(&content, VolumeContent::Member(data) if data.old_cluster_id == lost) {
            let flags: &[&str] = if self.args.force { &["--yes", "--force"] } else { &["--yes"] };
            content = self.run_on(survivor, flags).await;
        }
        let why = match content {
            VolumeContent::Member(data) if data.done => return Ok(data.cluster_id),
            VolumeContent::Member(data) if data.old_cluster_id != lost => return Ok(data.old_cluster_id),
            VolumeContent::Member(data) => data.problem.unwrap_or_default(),
            other => other.describe(lost),
        };
        Err(CliError::Failed(format!("the volume of {survivor}: {why}")))
    }

    async fn run_on(&self, member: &str, flags: &[&str]) -> VolumeContent {
        match self.admin.recover_in_pod(&self.release, member, flags).await {
            Ok(log) => VolumeContent::from_log(&log),
            Err(error) => VolumeContent::Unknown(error.to_string()),
        }
    }

    async fn scale(&self, replicas: u32, record: Option<&RecoveryRecord>) -> Result<(), KubeError> {
        self.admin.scale_with(&self.release, replicas, record).await
    }
}
