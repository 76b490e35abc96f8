//! What the node knows of a kind of request before it reads one. The rows are in `http/routes.rs` and `grpc/methods.rs`.

use crate::service::{RequestClass, RouteNeed};

/// How long a request can last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum RequestKind {
    /// The node responds within the request timeout.
    Bounded,
    /// A lock or a campaign: there is no response until another client gives way.
    Queued,
    /// Messages until the client leaves, in gRPC or as JSON.
    Stream,
    /// Server-sent events until the client leaves.
    Events,
    /// A download that keeps a snapshot slot until it is complete or another client needs the slot.
    Snapshot,
}

impl RequestKind {
    /// Whether the request can stay open and silent for ever, so that the node must find out when its client is gone.
    pub(in crate::api) fn is_open_ended(self) -> bool {
        matches!(self, Self::Queued | Self::Stream | Self::Events)
    }
}

/// What a request waits for at a node that starts, before its credentials are checked. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::api) enum StartWait {
    Nothing,
    /// Under `kuberaft etcd`, the first readiness, before which etcd does not listen.
    Readiness,
    /// A restarted node listens while it reads its log, and etcd's clients send it their next writes at once. They do not repeat
    /// one that is refused.
    Replica,
}

/// The columns that all protocols share.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct Operation {
    /// For metrics and logs. It holds no key.
    pub(in crate::api) name: &'static str,
    /// It also decides whether the request as a whole gets a line in the audit log.
    pub(in crate::api) need: RouteNeed,
    pub(in crate::api) kind: RequestKind,
    /// How it counts in the node's load, if it is for keys.
    pub(in crate::api) class: Option<RequestClass>,
    pub(in crate::api) waits_for: StartWait,
    /// Further requests follow on its stream, possibly after its token has expired.
    pub(in crate::api) takes_stream: bool,
    /// It sends messages that no request asks for, which give way to replies on a full connection.
    pub(in crate::api) sends_events: bool,
    /// Probes, scrapes and `top` itself would lead the tables of `top` on a quiet cluster, so they count only if refused.
    pub(in crate::api) is_monitoring: bool,
}

impl Operation {
    pub(in crate::api) const fn new(name: &'static str, need: RouteNeed, waits_for: StartWait) -> Self {
        Self {
            name,
            need,
            kind: RequestKind::Bounded,
            class: None,
            waits_for,
            takes_stream: false,
            sends_events: false,
            is_monitoring: false,
        }
    }

    pub(in crate::api) const fn lasting(self, kind: RequestKind) -> Self {
        Self { kind, sends_events: matches!(kind, RequestKind::Stream | RequestKind::Events), ..self }
    }
}
