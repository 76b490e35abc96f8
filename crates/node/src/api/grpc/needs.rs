//! Who may call each gRPC method.

use crate::service::RouteNeed;

/// What the method with this path needs. One that is not listed is for root.
pub(super) fn need_of(path: &str) -> RouteNeed {
    let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
    match (service.strip_prefix("etcdserverpb.").unwrap_or(service), method) {
        ("KV", "Range" | "RangeStream" | "Put" | "DeleteRange" | "Txn")
        | ("Lease" | "v3lockpb.Lock" | "v3electionpb.Election", _)
        | ("Cluster", "MemberList")
        | ("Maintenance", "Status" | "Alarm")
        | ("Auth", "UserGet" | "RoleGet") => RouteNeed::User,
        ("kuberaft.Standby", _) => RouteNeed::Report,
        ("Watch", "Watch") => RouteNeed::Deferred,
        ("Auth", "AuthStatus") => RouteNeed::Optional,
        ("Auth", "Authenticate") | ("grpc.health.v1.Health" | "grpc.reflection.v1.ServerReflection", _) => {
            RouteNeed::Nothing
        }
        ("Cluster", "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote")
        | ("Maintenance", "MoveLeader") => RouteNeed::Membership,
        ("Maintenance", "Defragment" | "Snapshot") => RouteNeed::Administrator,
        ("Auth", method) if !matches!(method, "UserList" | "RoleList") => RouteNeed::Change,
        _ => RouteNeed::Root,
    }
}
