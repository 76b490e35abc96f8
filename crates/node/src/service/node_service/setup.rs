//! What the server sets before it serves, and the start.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::kv::Repairs;
use kuberaft_core::membership::Administrator;
use kuberaft_core::supervisor::was_complete;
use kuberaft_runtime::driver::{Handle, SupervisedReplica, replica_facts};
use tokio::time::Instant;

use super::Service;
use crate::credentials::ServiceAccounts;
use crate::ledger::Resource;
use crate::service::access::administrators::VerifyToken;
use crate::service::audit::AuditLog;
use crate::service::lease_keeper::LeaseKeeper;
use crate::service::local::Running;
use crate::service::members::{ListenToMember, MemberLinks};
use crate::service::time::Time;
use crate::service::watch::Watchers;

impl Service {
    /// Has callers be administrators, too, who have a bearer token for which `verify` says yes.
    pub fn verify_tokens_by(&self, verify: VerifyToken) {
        *self.access.auth.members_token.write() = Some(verify);
    }

    /// Accepts the tokens of service accounts from now on. The first call counts.
    pub fn trust_service_accounts(&self, accounts: Arc<ServiceAccounts>) {
        self.access.auth.service_accounts.get_or_init(|| accounts);
    }

    /// The audit log.
    #[must_use]
    pub fn audit_log(&self) -> &AuditLog {
        &self.audit.log
    }

    /// The time of a request that began at `started`. Its client can only shorten it, by what it `asked` for.
    #[must_use]
    pub fn time(&self, started: Instant, asked: Option<Duration>) -> Time {
        Time::new(started, asked, self.settings.request_timeout)
    }

    /// Serves keys from `replica`, has `administrator` change members, and hears of other members by `listen_to`, from now on.
    /// The first call counts.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn serve_from(
        &self,
        replica: Handle,
        administrator: Arc<dyn Administrator>,
        listen_to: ListenToMember,
    ) {
        let is_complete = !self.settings.waits_until_ready
            && was_complete(&replica_facts(&replica.status()))
            // The entries that are left may withdraw permissions.
            && !SupervisedReplica(&replica).repairs().is_some_and(Repairs::has_cut_replay);
        self.start_with(replica, administrator, listen_to, is_complete);
    }

    /// `is_complete`: the state may be read before a leader has confirmed it.
    pub(in crate::service) fn start_with(
        &self,
        replica: Handle,
        administrator: Arc<dyn Administrator>,
        listen_to: ListenToMember,
        is_complete: bool,
    ) {
        self.local.state.running.get_or_init(|| {
            if is_complete {
                self.oversight.complete();
            }
            let watchers = Watchers::follow(
                &replica,
                &self.metrics,
                self.budget(Resource::Watchers).shared(),
                &self.old_state,
            );
            let leases = LeaseKeeper::start(
                &replica,
                self.settings.request_timeout,
                self.budget(Resource::Renewals).shared(),
            );
            self.meters.state.load.start(replica.clone(), self.metrics.clone());
            let level_at_start = replica.status().configuration.feature_level;
            // Before the replica, so that whoever finds that also finds these.
            self.watches.state.get_or_init(|| watchers);
            self.leasing.state.get_or_init(|| leases);
            self.members.state.get_or_init(|| MemberLinks { administrator, listen_to });
            Running { replica, level_at_start }
        });
        self.maintenance.follow_compactions();
        self.set_waiting(None);
    }
}
