//! Who may speak on the peer port: the certificate is looked at, then the configurations that are known here, and a sender
//! that neither names is asked about at the members' known addresses (see [`membership::on_sender`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::membership;
use kuberaft_core::membership::{ContactRefused, Permission, SenderStep, Standing};
use kuberaft_platform::tls::Proof;
use kuberaft_raft::{Message, Signal};
use kuberaft_types::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::{Status, Streaming};

use super::bootstrap::Surroundings;
use super::dial::Resolver;
use super::incoming::PeerConnection;
use super::proto;
use super::question::Question;
use super::service::{PeerService, refusal};
use super::settings::TransportSettings;

/// Senders at one time that members are asked about; others are told to come again.
const ASKED_ABOUT_MAX: usize = 8;
/// Names kept of senders that were asked about.
const VOUCHED_MAX: usize = 64;

/// Where a node asks about others. Nothing in it is what a sender says of itself.
pub struct Neighbours {
    /// The members that are expected, and who else has a say.
    pub surroundings: Arc<dyn Surroundings>,
    /// Addresses by name: of the configuration, of the list, of the pods.
    pub resolver: Resolver,
    /// How they are dialled; also says whether connections to this node are under TLS.
    pub settings: TransportSettings,
}

/// Nodes that no configuration here named, and a member did: whom this node knows from others than themselves.
pub(super) struct Vouched {
    names: Mutex<BTreeMap<NodeId, String>>,
    /// One for each that may be asked about now.
    pub(super) questions: Semaphore,
}

impl Default for Vouched {
    fn default() -> Self {
        Self { names: Mutex::default(), questions: Semaphore::new(ASKED_ABOUT_MAX) }
    }
}

impl Vouched {
    fn name(&self, id: NodeId) -> Option<String> {
        self.names.lock().get(&id).cloned()
    }

    fn remember(&self, id: NodeId, name: &str) {
        let mut names = self.names.lock();
        if names.len() >= VOUCHED_MAX {
            names.clear();
        }
        names.insert(id, name.to_owned());
    }
}

impl PeerService {
    /// Admits a stream from a node that calls itself `name`; makes this node a member if it is none and the sender's
    /// cluster has added it.
    pub(super) async fn admit(
        &self,
        route: Option<proto::Route>,
        name: &str,
        connection: &PeerConnection,
    ) -> Result<proto::Route, Status> {
        let route = self.check_route(route)?;
        let (cluster_id, from, target) = (ClusterId(route.cluster_id), NodeId(route.from), NodeId(route.to));
        let is_certified = self.is_certified(connection, name)?;
        let (binds, standing) = self.is_bound_by(cluster_id, target).await?;
        if binds {
            let is_founder = standing.founded_as(from).is_some_and(|known| known == name);
            if !is_founder {
                self.may_bind(cluster_id, from, name).await?;
            }
            let mut bootstrap = self.0.bootstrap.lock().await;
            // Another stream may have done it meanwhile.
            let accepted = bootstrap.on_contact(cluster_id, target);
            self.accept(&mut bootstrap, accepted).await?;
        } else {
            self.admit_to_member(cluster_id, from, name, is_certified).await?;
        }
        connection.prove();
        Ok(route)
    }

    /// As [`PeerService::admit`], of a sender whose stream was admitted, or that a configuration known here names.
    pub(super) async fn admit_known(
        &self,
        route: Option<proto::Route>,
        connection: &PeerConnection,
    ) -> Result<proto::Route, Status> {
        let route = self.check_route(route)?;
        let (cluster_id, from, target) = (ClusterId(route.cluster_id), NodeId(route.from), NodeId(route.to));
        let unknown = || Status::unavailable("no stream from this sender has been admitted yet");
        let (binds, standing) = self.is_bound_by(cluster_id, target).await?;
        if binds {
            return Err(unknown());
        }
        let name = self.known_name(from, &standing).ok_or_else(unknown)?;
        self.is_certified(connection, &name)?;
        connection.prove();
        Ok(route)
    }

    /// Whether a stream from a member of `cluster_id` to `target` would make this node a member, and how it stands.
    async fn is_bound_by(&self, cluster_id: ClusterId, target: NodeId) -> Result<(bool, Standing), Status> {
        let bootstrap = self.0.bootstrap.lock().await;
        let accepted = bootstrap.on_contact(cluster_id, target).map_err(|refused| refusal(&refused))?;
        Ok((accepted.is_some(), bootstrap.standing().clone()))
    }

    /// Before this node lets `from`, which calls itself `name`, make it a member by `Form`.
    pub(super) async fn check_founder(
        &self,
        cluster_id: ClusterId,
        from: NodeId,
        name: &str,
        connection: &PeerConnection,
    ) -> Result<(), Status> {
        self.is_certified(connection, name)?;
        if self.standing().await == Standing::Empty {
            self.may_bind(cluster_id, from, name).await?;
        }
        Ok(())
    }

    /// Whether the connection's certificate has the name that the sender claims; false where there is none, or one that
    /// names no member.
    pub(super) fn is_certified(&self, connection: &PeerConnection, name: &str) -> Result<bool, Status> {
        let tls = self.0.neighbours.settings.tls.as_ref();
        let (Some(tls), Some(certificate)) = (tls, &connection.certificate) else { return Ok(false) };
        match tls.proof(certificate, name, &self.member_names()) {
            Proof::Member => Ok(true),
            Proof::Unnamed => Ok(false),
            Proof::Other => {
                let why =
                    format!("the sender claims to be {name}, but its certificate belongs to another member");
                Err(Status::permission_denied(why))
            }
        }
    }

    /// The name that `id` has in a configuration known here, or by the word of a member.
    pub(super) fn known_name(&self, id: NodeId, standing: &Standing) -> Option<String> {
        let configured = self.peers().and_then(|peers| peers.configured_name(id));
        let founder = || standing.founded_as(id).map(str::to_owned);
        configured.or_else(founder).or_else(|| self.0.vouched.name(id))
    }

    /// Whether the cluster has removed `id` for good. It is still told so.
    pub(super) fn is_removed(&self, id: NodeId) -> bool {
        self.administrator().is_some_and(|known| known.removed_by(id).is_some())
    }

    async fn admit_to_member(
        &self,
        cluster_id: ClusterId,
        from: NodeId,
        name: &str,
        is_certified: bool,
    ) -> Result<(), Status> {
        let standing = self.standing().await;
        let mut known = self.known_name(from, &standing);
        if known.is_none() {
            // The log may name it.
            self.replica().await?;
            known = self.known_name(from, &standing);
        }
        if known.is_none() && self.is_removed(from) {
            return Ok(());
        }
        let step = membership::on_sender(from, name, known.as_deref(), is_certified);
        match step.map_err(|refused| refusal(&refused))? {
            SenderStep::Accept => {
                if known.is_none() {
                    self.0.vouched.remember(from, name);
                }
                Ok(())
            }
            SenderStep::Ask => self.ask_about(cluster_id, from, name).await,
        }
    }

    pub(super) fn check_route(&self, route: Option<proto::Route>) -> Result<proto::Route, Status> {
        let route = proto::Route::checked(route)?;
        if route.cluster_id == 0 || route.from == 0 || route.from == self.0.local.node_id.0 {
            return Err(Status::invalid_argument(
                "a stream needs a cluster id, and its sender must be another node",
            ));
        }
        Ok(route)
    }

    /// Whether `from`, which calls itself `name`, may make this node a member of its cluster.
    async fn may_bind(&self, cluster_id: ClusterId, from: NodeId, name: &str) -> Result<(), Status> {
        self.ask_about(cluster_id, from, name).await?;
        let permitted = self.0.neighbours.surroundings.permits(Permission::BeBound(cluster_id)).await;
        permitted.map_err(Status::failed_precondition)
    }

    /// Asks the expected and the configured members, at their known addresses, whether this is one of the cluster.
    async fn ask_about(&self, cluster_id: ClusterId, id: NodeId, name: &str) -> Result<(), Status> {
        let slot = self.0.vouched.questions.try_acquire();
        let _slot = slot.map_err(|_| Status::unavailable("too many unknown nodes at once"))?;
        let Neighbours { surroundings, resolver, settings } = &self.0.neighbours;
        let mut names: BTreeSet<String> = self.member_names().into_iter().collect();
        let mut why = String::new();
        match surroundings.expected().await {
            Ok(expected) => names.extend(expected.members().iter().map(|member| member.name.clone())),
            Err(error) => why = format!("; {error}"),
        }
        names.remove(&self.0.local.name);
        let list = names.iter().cloned().collect::<Vec<_>>().join(", ");
        let question = Question::new(&self.0.local, false, resolver, settings).about(id, name);
        let mut answers = question.ask_each(names, 0);
        while let Some(answer) = answers.join_next().await {
            let Ok((member, Ok(answer))) = answer else { continue };
            let is_itself = answer.node_id == id && answer.name == name && member == name;
            if answer.cluster_id == Some(cluster_id) && (is_itself || answer.knows_about) {
                self.0.vouched.remember(id, name);
                return Ok(());
            }
        }
        let why = match list.as_str() {
            "" => format!("no other member is expected{why}"),
            _ => format!("none of {list} confirms that it is a member of cluster {cluster_id}{why}"),
        };
        Err(refusal(&ContactRefused::UnknownSender { id, claimed: name.to_owned(), why }))
    }

    /// What this node says of a node that another one asks about.
    pub(super) fn knows_about(&self, id: NodeId, name: &str, standing: &Standing) -> bool {
        let configured = self.peers().and_then(|peers| peers.configured_name(id));
        let named = configured.or_else(|| standing.founded_as(id).map(str::to_owned));
        id.0 != 0 && named.as_deref() == Some(name) && !self.is_removed(id)
    }
}

/// The first message of a stream, which must come soon.
pub(super) async fn first_of<T>(messages: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let first = tokio::time::timeout(FIRST_MESSAGE_MAX, messages.message()).await;
    first.map_err(|_| Status::deadline_exceeded("the first message did not arrive in time"))?
}

/// For how long a stream may be open without a message.
const FIRST_MESSAGE_MAX: Duration = Duration::from_secs(10);

/// Whether a message is one that the core answers, to a node that was removed, by telling it so. Nothing else of it counts.
pub(super) fn is_answered_to_removed(message: &Message) -> bool {
    matches!(
        message,
        Message::Signal(
            Signal::PreVote(_)
                | Signal::RequestVote(_)
                | Signal::Append(_)
                | Signal::Forward { .. }
                | Signal::ReadIndex { .. }
        )
    )
}
