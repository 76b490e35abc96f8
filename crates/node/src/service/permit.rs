//! What a route needs, and the proof that a request has met it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use kuberaft_core::kv::View;
use kuberaft_core::kv::access::{AccessError, Principal};
use kuberaft_runtime::driver::WriteSource;
use kuberaft_types::LogIndex;
use kuberaft_types::internal::shown_name;

use super::{ErrorCode, RequestError};
use crate::credentials::network_of;
use crate::ledger::{ConnectionAccount, Holder};
use crate::traffic::RequestTrace;

/// Who may use a route or a gRPC method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteNeed {
    /// Everyone. Credentials are not looked at.
    Nothing,
    /// Everyone, at any time. Valid credentials decide who is charged, and may show more.
    Open,
    /// Everyone, but credentials that come must be valid while authentication is enabled.
    Optional,
    /// Everyone reaches the handler, which refuses each part of the request in its own way.
    Deferred,
    /// A user. What it may do with keys is checked by the method that it calls.
    User,
    /// The role `root`; everyone while authentication is disabled.
    Root,
    /// The role `root`; an administrator while authentication is disabled. This node serves
    /// it by itself, also without a quorum.
    Administrator,
    /// The same, for a periodic report that changes no stored state. It would flood the audit log, so only refusals go there.
    Report,
    /// The same, for a change of members or leaders. The leader trusts this node's check, which must see the latest state.
    Membership,
    /// The same, for a change that apply checks again and that writes its own line to the audit log.
    Change,
}

impl RouteNeed {
    /// Whether a request waits until this node knows the access state. The log level must work on a node that cannot join, and
    /// the other routes that do not wait here check again behind a read barrier.
    pub(super) fn needs_state(self) -> bool {
        matches!(self, Self::Optional | Self::User | Self::Root | Self::Report | Self::Change)
    }
}

/// Who gets keys while authentication is disabled, besides the members and their administrators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OpenTo {
    /// Every client.
    #[default]
    Everyone,
    /// Clients on this machine, and those that had to show a certificate.
    Trusted,
    /// Every client if the declaration says `enabled: false`, and otherwise nobody. It takes effect with one entry, on all
    /// members at once, so a release is closed and opened again without a failed request.
    AsDeclared,
    /// Nobody.
    Nobody,
}

impl OpenTo {
    /// Returns whether a state without authentication serves no client, wherever it comes from.
    pub(super) fn admits_nobody(self, view: &View) -> bool {
        match self {
            Self::Everyone | Self::Trusted => false,
            Self::AsDeclared => !view.access().is_declared_open(),
            Self::Nobody => true,
        }
    }

    /// Returns what a refused client's operator can do.
    fn remedy(self) -> &'static str {
        match self {
            Self::Everyone | Self::Nobody => {
                "enable it from a member's own machine, or with --peer-secret-file"
            }
            Self::Trusted => {
                "only clients on its own machine are served. Add users and run `kuberaft auth enable` there, require \
                 certificates with --client-tls-client-ca, or open it to every host with --auth-required=false"
            }
            Self::AsDeclared => {
                "the leader enables it from the release's values, and a secondary copies it from its source. To open \
                 the release to every pod, set auth.enabled=false"
            }
        }
    }
}

/// How a request was authenticated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    #[default]
    None,
    Password,
    Token,
    Jwt,
    ServiceAccount,
    Certificate,
    MembersSecret,
    /// The node acts by itself.
    Node,
}

impl AuthMethod {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Password => "password",
            Self::Token => "token",
            Self::Jwt => "jwt",
            Self::ServiceAccount => "service_account",
            Self::Certificate => "certificate",
            Self::MembersSecret => "members_secret",
            Self::Node => "node",
        }
    }
}

/// Proof that a request passed `AccessOps::authorize`. The default is that of a request without credentials, so code that loses
/// its permit is refused.
#[derive(Clone, Default)]
pub(crate) struct Permit {
    pub(super) principal: Principal,
    pub(super) method: AuthMethod,
    /// Why the credentials are not valid. It counts only once a check needs a user.
    pub(super) failure: Option<Arc<RequestError>>,
    pub(super) address: Option<SocketAddr>,
    /// `None` without an audit log.
    pub(super) call: Option<Arc<AuditedCall>>,
    pub(super) holder: Holder,
    pub(super) connection: Option<Arc<ConnectionAccount>>,
    /// The token of a stream, which may expire before the stream's next request.
    pub(super) token: Option<Arc<str>>,
    /// It comes from this machine, or over a connection that needed a certificate.
    pub(super) is_trusted: bool,
    /// It may set up authentication on a node that requires it.
    pub(super) may_set_up: bool,
    /// Its write is proposed again if a change of leaders has dropped it. etcd's clients never repeat a write themselves.
    pub(crate) waits_for_leader: bool,
    /// No attempt of its write was applied at or before this index.
    pub(crate) bound: Option<LogIndex>,
    pub(crate) trace: RequestTrace,
}

/// What the audit log says of a request.
pub(super) struct AuditedCall {
    /// The method and path.
    pub(super) name: String,
    /// Set by a handler whose route writes the line.
    pub(super) change: OnceLock<String>,
}

impl Permit {
    /// For what the node does by itself.
    pub(super) fn member() -> Self {
        Self {
            principal: Principal::Member,
            holder: Holder::Members,
            method: AuthMethod::Node,
            ..Self::default()
        }
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.principal
    }

    pub(crate) fn method(&self) -> AuthMethod {
        self.method
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Its address, as far as a client cannot choose it.
    pub(super) fn network(&self) -> Option<IpAddr> {
        self.address.map(|address| network_of(address.ip()))
    }

    /// Who is charged for what the request holds.
    pub(crate) fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Tells the audit log what an administrator's request changes. Call it first, since the client may hang up.
    pub(crate) fn describe_change(&self, change: impl FnOnce() -> String) {
        if let Some(call) = &self.call {
            call.change.get_or_init(change);
        }
    }

    /// Whose share its writes count against: the user's or, without one, the connection's.
    pub(super) fn source(&self) -> WriteSource {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        match &self.principal {
            _ if self.method == AuthMethod::Node => WriteSource::System,
            Principal::User { name, .. } => WriteSource::Client(hasher.hash_one(name)),
            Principal::Anonymous | Principal::Member => {
                WriteSource::Connection(hasher.hash_one(self.address))
            }
        }
    }

    /// Why the credentials that came are not valid.
    pub(crate) fn failure(&self) -> Option<&RequestError> {
        self.failure.as_deref()
    }

    /// Puts a refusal of this permit into the words that help its client most.
    pub(crate) fn explain(&self, refusal: AccessError) -> RequestError {
        match (refusal, &self.principal, self.failure()) {
            (AccessError::NoCredentials, _, Some(failure))
                if failure.code == ErrorCode::Denied(AccessError::NotEnabled) =>
            {
                let detail = "authentication was enabled while the request was under way: send it again";
                RequestError::new(ErrorCode::NoLeader, detail)
            }
            (AccessError::NoCredentials, _, Some(failure)) => failure.clone(),
            (AccessError::InvalidToken, ..) if self.method == AuthMethod::Jwt => AccessError::OldToken.into(),
            (AccessError::InvalidToken, ..) => RequestError::refused(
                refusal,
                "it was logged out, or its user has changed since the login: log in again",
            ),
            (AccessError::PermissionDenied, Principal::User { name, .. }, _) => {
                let name = shown_name(name);
                RequestError::refused(refusal, format_args!("the roles of user \"{name}\" do not allow this"))
            }
            _ => refusal.into(),
        }
    }

    /// Runs `check` on `view` for this principal, unless that state has no authentication and is not open to it.
    pub(super) fn judge(
        &self,
        view: &View,
        open_to: OpenTo,
        check: impl FnOnce(&Principal) -> Result<(), AccessError>,
    ) -> Result<(), RequestError> {
        if !view.access().is_enabled() && self.principal != Principal::Member {
            let is_untrusted = open_to == OpenTo::Trusted && !self.is_trusted;
            if is_untrusted || open_to.admits_nobody(view) {
                return Err(RequestError::refused(AccessError::NotEnabledYet, open_to.remedy()));
            }
        }
        check(&self.principal).map_err(|refusal| self.explain(refusal))
    }
}
