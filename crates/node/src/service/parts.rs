//! The parts of a [`Service`]. Each has its operations, and its state, in a module of its own.

use std::sync::Arc;

use super::Service;

/// Declares each part as a view of the service, and the method that returns it. Parts call each other in cycles, so none can
/// own another. A view is one pointer and is passed by value, so futures and guards borrow only the service.
macro_rules! parts {
    ($($(#[$doc:meta])* $method:ident: $visibility:vis $view:ident($service:ty);)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy)]
        $visibility struct $view<'a>($visibility &'a $service);

        impl Service {
            pub(crate) fn $method(self: &$service) -> $view<'_> {
                $view(self)
            }
        }
    )*};
}

parts! {
    /// Who asks, what they may do, and the users and roles that say so.
    access: pub AccessOps(Service);
    /// Writes the audit log.
    audit: pub(crate) AuditOps(Service);
    /// Charges requests for their memory.
    charges: pub(crate) ChargeOps(Service);
    /// Follows another cluster.
    following: pub FollowOps(Service);
    /// Readiness, alarms and findings.
    health: pub(crate) HealthOps(Service);
    /// Reads and writes keys.
    keys: pub(crate) KeyOps(Service);
    /// Grants, renews and revokes leases.
    leasing: pub(crate) LeaseOps(Service);
    /// Starts the service, and waits for its start or its end.
    lifecycle: pub LifecycleOps(Service);
    /// Snapshots, archives, hashes, events and the log.
    maintenance: pub(crate) MaintenanceOps(Service);
    /// Lists and changes members.
    members: pub MemberOps(Service);
    /// Counts traffic and slow requests.
    meters: pub MeterOps(Service);
    /// Locks and elections.
    queues: pub(crate) QueueOps(Arc<Service>);
    /// Opens watches.
    watches: pub(crate) WatchOps(Service);
}
