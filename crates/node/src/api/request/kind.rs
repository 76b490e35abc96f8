//! Tells the requests that can last without bound from those that have a deadline.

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
    pub(in crate::api) fn of(path: &str) -> Self {
        match path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")) {
            Some("lock/lock" | "election/campaign") => Self::Queued,
            Some("watch" | "election/observe") => Self::Stream,
            Some("maintenance/snapshot") => Self::Snapshot,
            Some(_) => Self::Bounded,
            None => match path {
                "/v3lockpb.Lock/Lock" | "/v3electionpb.Election/Campaign" => Self::Queued,
                "/v1/archive"
                | "/etcdserverpb.Watch/Watch"
                | "/etcdserverpb.Lease/LeaseKeepAlive"
                | "/v3electionpb.Election/Observe"
                | "/grpc.health.v1.Health/Watch"
                | "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo" => Self::Stream,
                "/v1/watch" | "/v1/events" | "/v1/cluster/events" => Self::Events,
                "/v1/snapshot" | "/etcdserverpb.Maintenance/Snapshot" => Self::Snapshot,
                _ => Self::Bounded,
            },
        }
    }

    /// Whether the request can stay open and silent for ever, so that the node must find out when its client is gone.
    pub(in crate::api) fn is_open_ended(self) -> bool {
        matches!(self, Self::Queued | Self::Stream | Self::Events)
    }
}
