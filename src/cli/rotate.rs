//! `kuberaft rotate`: replaces one of the secrets that the members of a Helm release have generated.
//!
//! It writes the next version into their Secret, under the caller's own rights, and waits until the leader has applied it.

use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use kuberaft_core::kv::access::ROTATION_LEVEL;
use kuberaft_server::config::Span;
use kuberaft_server::k8s::{AppliedAccess, KubeError, LatchMap, Release};
use kuberaft_server::release_secrets::{ReleaseSecrets, SecretsError};
use tokio::time::{Instant, sleep};

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::forwarding::find;
use super::release_access::MemberPod;
use super::{CliError, print};

/// The leader reads the Secret every five seconds, and may have to be elected first.
const APPLY_TIMEOUT: Duration = Duration::from_mins(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The commands below `rotate`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum RotateCommand {
    /// Give an application a new password, and write it into its Secret
    Password {
        /// The application's name in the chart's values
        application: String,

        /// How long the old password and its logins stay valid; 0s ends them at once
        #[arg(long, value_name = "DURATION", default_value = "24h")]
        grace: Span,

        #[command(flatten)]
        release: ReleaseFlags,
    },
    /// Replace the release's own CA and its key. Clients that still trust only the old one can go on connecting
    Ca {
        /// How long the applications' Secrets also list the old CA
        #[arg(long, value_name = "DURATION", default_value = "1h")]
        grace: Span,

        #[command(flatten)]
        release: ReleaseFlags,
    },
    /// Replace the secret that --kube, the archiver and the backups use
    Administrator(ReleaseFlags),
}

/// Which release: that of `--kube`, or of the pod in which the command runs.
#[derive(Clone, Debug, Args)]
pub(super) struct ReleaseFlags {
    #[command(flatten)]
    client: ClientFlags,
}

impl RotateCommand {
    fn client(&self) -> &ClientFlags {
        match self {
            Self::Password { release, .. } | Self::Ca { release, .. } | Self::Administrator(release) => {
                &release.client
            }
        }
    }

    fn applied_to(&self, secrets: &ReleaseSecrets) -> Result<ReleaseSecrets, SecretsError> {
        match self {
            Self::Password { application, grace, .. } => {
                secrets.with_new_password(application, SystemTime::now(), grace.0)
            }
            Self::Ca { grace, .. } => secrets.with_new_authority(SystemTime::now(), grace.0),
            Self::Administrator(_) => secrets.with_new_administrator(),
        }
    }

    fn result(&self) -> String {
        match self {
            Self::Password { application, grace, .. } if grace.0.is_zero() => {
                format!("The Secret of {application} has a new password. The old one and its logins have ended.\n")
            }
            Self::Password { application, grace, .. } => format!(
                "The Secret of {application} has a new password. The old one stays valid for {}.\n\
                 Until then, restart the pods that have read it only once, such as those with etcd's clients.\n",
                shown(*grace)
            ),
            Self::Ca { grace, .. } => format!(
                "The members use a new CA, and the applications' Secrets have it. They also list the old one for {}.\n",
                shown(*grace)
            ),
            Self::Administrator(_) => {
                "The administrators have a new secret. The archiver pauses until the kubelet has updated its file.\n".to_owned()
            }
        }
    }
}

fn shown(span: Span) -> String {
    jiff::SignedDuration::try_from(span.0)
        .map_or_else(|_| "ever".to_owned(), |duration| format!("{duration:#}"))
}

fn failed(error: &KubeError) -> CliError {
    CliError::Failed(error.to_string())
}

pub(super) fn run(command: &RotateCommand) -> Result<(), CliError> {
    let client = command.client();
    let name = client
        .endpoints
        .kube()
        .map(str::to_owned)
        .or_else(|| Some(MemberPod::of_environment()?.stateful_set));
    let name = name.ok_or_else(|| {
        CliError::Usage("name the release with --kube, or run this in one of its pods".to_owned())
    })?;
    block_on(unless_interrupted(async {
        let (admin, name) = find(&name).await?;
        let release = Release::read(&admin, &name).await.map_err(|error| failed(&error))?;
        let release = release.ok_or_else(|| CliError::Failed(format!("there is no StatefulSet {name}")))?;
        let Some((object, latch)) = admin.secrets_object(&release).zip(release.latch()) else {
            return Err(CliError::Failed(format!("{name} generates no credentials: upgrade its chart")));
        };
        check(command, &release).await?;
        let latch = LatchMap::connect(admin.namespace(), latch).await.map_err(|error| failed(&error))?;
        let written = object.update(|found| found.map(|found| command.applied_to(found)).transpose()).await;
        let Some(written) = written.map_err(CliError::Failed)? else {
            return Err(CliError::Failed(format!("{name} has not generated its credentials yet")));
        };
        await_applied(&latch, written.generation()).await?;
        print::text(&command.result())
    }))
}

/// Refuses a rotation that would not do what it promises.
async fn check(command: &RotateCommand, release: &Release) -> Result<(), CliError> {
    match command {
        RotateCommand::Ca { .. } if !release.has_own_ca() => Err(CliError::Failed(
            "this release's certificates are not issued by its members: replace the CA where they come from (docs/tls.md)".to_owned(),
        )),
        RotateCommand::Password { grace, release: ReleaseFlags { client }, .. } if !grace.0.is_zero() => {
            let status = client.cluster()?.status().await.map_err(|error| client.explain(&error))?;
            if status.cluster_feature_level >= ROTATION_LEVEL {
                return Ok(());
            }
            Err(CliError::Failed(format!(
                "a grace period needs feature level {ROTATION_LEVEL}: run `kuberaft member finalize-upgrade`, or pass --grace 0s"
            )))
        }
        _ => Ok(()),
    }
}

async fn await_applied(latch: &LatchMap, generation: u64) -> Result<(), CliError> {
    let deadline = Instant::now() + APPLY_TIMEOUT;
    loop {
        let why = match latch.notes().await.map(|notes| notes.applied) {
            Ok(Some(AppliedAccess { generation: applied, error, .. })) if applied >= generation => {
                match error {
                    None => return Ok(()),
                    Some(error) => {
                        return Err(CliError::Failed(format!(
                            "the new secret is stored, but may not be in force: {error}"
                        )));
                    }
                }
            }
            Ok(_) => "no leader has applied it yet".to_owned(),
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(CliError::Failed(format!(
                "the new secret is stored, but {why}; a leader applies it by itself"
            )));
        }
        sleep(LOOK_INTERVAL).await;
    }
}
