//! From a data directory to a member of a cluster: questions, invitations and pauses as [`Bootstrap`] wants them.
//!
//! [`Bootstrap`]: crate::membership::Bootstrap

use std::pin::Pin;

use kuberaft_core::membership::{
    AdminError, BootstrapInput, BootstrapRecord, BootstrapStep, Formed, InitialCluster, Intent, Invitation,
    Local, Permission,
};
use kuberaft_types::ClusterId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::administration::Asker;
use super::dial::{self, DialError, Resolver};
use super::proto;
use super::question::{Question, Silences};
use super::senders::Neighbours;
use super::service::PeerService;
use super::settings::TransportSettings;

/// Any error of a store.
pub type StoreError = Box<dyn std::error::Error + Send + Sync>;

/// Where a node remembers its way into a cluster.
pub trait BootstrapStore: Send + Sync {
    /// Returns once the record is durable, in the place of an earlier one. May block. After an error it is not called again.
    ///
    /// # Errors
    /// The record may not be durable.
    fn save(&self, record: &BootstrapRecord) -> Result<(), StoreError>;
}

/// Why a node cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// What the disk holds is not known any more.
    #[error("cannot persist the cluster identity: {0}")]
    Store(String),
    /// The operating system gives no random numbers.
    #[error("cannot generate random numbers: {0}")]
    Random(#[from] getrandom::Error),
    /// Another node of this name is a member and answers, or the cluster writes what this program does not understand.
    #[error("this node cannot join: {0}")]
    Refused(AdminError),
}

/// What the surroundings say, or what is waited for.
pub type SurroundingsFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

/// Which nodes are expected, and what else has a say before a cluster is formed or joined.
pub trait Surroundings: Send + Sync {
    /// The founders, or members to ask; this node is among them, unless it shall only join. Asked in every round.
    ///
    /// # Errors
    /// Nobody is to be asked now; says what is waited for.
    fn expected(&self) -> SurroundingsFuture<'_, InitialCluster>;

    /// Whether this node may do that now.
    ///
    /// # Errors
    /// Not now, or never; says what is waited for.
    fn permits(&self, permission: Permission) -> SurroundingsFuture<'_, ()>;

    /// In Kubernetes, the uid of this node's pod, by which a leader tells it from the pod before it.
    fn pod_uid(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async { None })
    }
}

/// A list that never changes, without a latch.
impl Surroundings for InitialCluster {
    fn expected(&self) -> SurroundingsFuture<'_, InitialCluster> {
        Box::pin(async { Ok(self.clone()) })
    }

    fn permits(&self, permission: Permission) -> SurroundingsFuture<'_, ()> {
        Box::pin(std::future::ready(permission.without_latch()))
    }
}

/// Returns once this node belongs to a cluster: at once if it did before. While it waits,
/// [`PeerService::reasons`] says for what. `service` must be served already, as peers ask it.
///
/// # Errors
/// The store failed, there are no random numbers, another node has this one's name, or the cluster's feature level is
/// above that of this program. Unreachable or contradictory peers are waited for.
pub async fn bootstrap(service: &PeerService, resolver: &Resolver) -> Result<Formed, BootstrapError> {
    let begun = Instant::now();
    let mut entered = service.0.entered.subscribe();
    let mut silences = Silences::default();
    let mut input = BootstrapInput::Tick;
    loop {
        let now = kuberaft_types::Instant(0).after(begun.elapsed());
        let step = match service.next_step(now, input).await.map_err(BootstrapError::Store)? {
            BootstrapStep::Done(formed) => return Ok(formed),
            BootstrapStep::Fail(error) => return Err(BootstrapError::Refused(error)),
            step => step,
        };
        input = tokio::select! {
            input = take(step, service, resolver, &mut silences) => input?,
            // A peer made this node a member, or the store failed.
            _ = entered.changed() => BootstrapInput::Tick,
        };
    }
}

/// Takes a step that involves others, and returns what came of it.
async fn take(
    step: BootstrapStep,
    service: &PeerService,
    resolver: &Resolver,
    silences: &mut Silences,
) -> Result<BootstrapInput, BootstrapError> {
    let (local, Neighbours { surroundings, settings, .. }) = (&service.0.local, &service.0.neighbours);
    Ok(match step {
        BootstrapStep::ReadExpected => BootstrapInput::Expected(surroundings.expected().await),
        BootstrapStep::Ask { cluster, forming } => {
            let round = Question::new(local, forming, resolver, settings).ask_all(&cluster, 0).await;
            silences.warn_of(&round.silent);
            BootstrapInput::Answers(round, ClusterId(getrandom::u64()?.max(1)))
        }
        BootstrapStep::Consult(permission) => {
            BootstrapInput::Permitted(surroundings.permits(permission).await)
        }
        BootstrapStep::Invite { intent, invitations } => {
            BootstrapInput::Invited(invite(local, &intent, invitations, resolver, settings).await)
        }
        BootstrapStep::Join { cluster_id, peers } => {
            let pod_uid = surroundings.pod_uid().await;
            let asker = Asker { local, cluster_id, resolver, settings, pod_uid };
            BootstrapInput::Joined(asker.join(&peers, &service.0.directory.2.own().peer).await)
        }
        BootstrapStep::Wait { why, pause } => {
            service.set_reason(&why);
            sleep(pause).await;
            BootstrapInput::Tick
        }
        // Taken before.
        BootstrapStep::Save(_) | BootstrapStep::Done(_) | BootstrapStep::Fail(_) => BootstrapInput::Tick,
    })
}

/// Invites all at the same time. Says of one what went wrong, if something did.
async fn invite(
    local: &Local,
    intent: &Intent,
    invitations: Vec<Invitation>,
    resolver: &Resolver,
    settings: &TransportSettings,
) -> Result<(), String> {
    let mut attempts = JoinSet::new();
    for Invitation { name, node_id, nonce } in invitations {
        let route = Some(proto::Route::new(intent.cluster_id, local.node_id, node_id));
        let request = proto::FormRequest { route, nonce, configuration: intent.configuration.encode() };
        let (resolver, settings) = (resolver.clone(), settings.clone());
        attempts.spawn(async move {
            let result = form(&name, request, &resolver, &settings).await;
            result.map_err(|error| format!("{name} did not join: {error}"))
        });
    }
    let mut result = Ok(());
    while let Some(joined) = attempts.join_next().await {
        if let Ok(error @ Err(_)) = joined {
            result = error;
        }
    }
    result
}

async fn form(
    name: &str,
    request: proto::FormRequest,
    resolver: &Resolver,
    settings: &TransportSettings,
) -> Result<(), DialError> {
    let (mut client, address) = dial::connect(name, resolver, 0, settings).await?;
    dial::ask(&address, settings, client.form(request)).await?;
    Ok(())
}
