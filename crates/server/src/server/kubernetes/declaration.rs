//! The leader applies the users, roles and quotas that a ConfigMap declares.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::internal::FindingCode;
use kuberaft_types::internal::on_one_line;
use tokio::time::{Instant, sleep};

use crate::api::http::desired_access;
use crate::client::wire::UserDeclaration;
use crate::declared::{AccessDocument, PasswordError, ResolvedAccess, SecretKey};
use crate::driver::{Handle, RoleName};
use crate::k8s::{Announcement, Announcer, Kube};
use crate::kv::access::{ACCESS_LEVEL, ROOT};
use crate::kv::internal::user_named;
use crate::service::Service;
use crate::service::internal::{oversight, parts};

/// Between two checks whether this node leads.
const LEADER_INTERVAL: Duration = Duration::from_millis(250);
/// Between two reads of the ConfigMap and its Secrets.
const READ_INTERVAL: Duration = Duration::from_secs(5);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until it is dropped. A declaration with a mistake changes nothing, so the last good one stays in force.
pub(super) async fn keep_declared(
    kube: Kube,
    name: String,
    replica: Handle,
    service: Arc<Service>,
    announcer: Announcer,
) {
    let (mut due, mut last_error) = (Instant::now(), None);
    let set_failing = |is_failing: bool| {
        oversight(&service).flag(FindingCode::AccessNotApplied, is_failing);
        service.metrics.auth_declaration_failing.set(is_failing.into());
    };
    loop {
        sleep(LEADER_INTERVAL).await;
        // During an upgrade, it waits until all members know access control. A follower has its source's users.
        if replica.status().role != RoleName::Leader
            || replica.access().access().follow().is_passive()
            || replica.feature_level() < ACCESS_LEVEL
        {
            set_failing(false);
            continue;
        }
        if Instant::now() < due {
            continue;
        }
        let AppliedAccess { changes, error } = apply(&kube, &name, &replica, &service)
            .await
            .unwrap_or_else(|error| AppliedAccess { changes: Vec::new(), error: Some(error) });
        due = Instant::now() + READ_INTERVAL;
        set_failing(error.is_some());
        if !changes.is_empty() {
            let note =
                format!("applied the declared access configuration: {}", on_one_line(&changes.join(", ")));
            tracing::info!("{note}");
            announcer.announce(Announcement { reason: "AccessApplied", note, is_warning: false });
        }
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            let note = format!("cannot apply the declared access configuration: {error}");
            tracing::warn!("{note}");
            announcer.announce(Announcement { reason: "AccessNotApplied", note, is_warning: true });
        }
        last_error = error;
    }
}

/// What one attempt has changed, and why it could not do the rest.
struct AppliedAccess {
    changes: Vec<String>,
    error: Option<String>,
}

async fn read(kube: &Kube, name: &str) -> Result<ResolvedAccess, String> {
    let text = kube.access_document(name).await?;
    let document = AccessDocument::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let mut secrets = BTreeMap::new();
    for name in document.secrets().map(|secret| secret.name.clone()).collect::<BTreeSet<_>>() {
        let data = kube.secret_data(&name).await;
        secrets.insert(name, data);
    }
    let resolved = document.with_secrets(|SecretKey { name, key }| {
        let data = secrets[name].as_ref().map_err(|why| PasswordError::NoSecret(why.clone()))?;
        let found = data.get(key).map(Vec::as_slice);
        found.ok_or_else(|| PasswordError::NoKey { secret: name.clone(), key: key.clone() })
    });
    resolved.map_err(|error| error.to_string())
}

async fn apply(
    kube: &Kube,
    name: &str,
    replica: &Handle,
    service: &Service,
) -> Result<AppliedAccess, String> {
    let ResolvedAccess { mut declaration, unread } = read(kube, name).await?;
    if !unread.is_empty() {
        // A new leader that has not applied everything yet would bring back an earlier password.
        replica
            .read_barrier(BARRIER_TIMEOUT)
            .await
            .map_err(|_| "the leader cannot confirm that its state is current")?;
    }
    let view = replica.access();
    let declared_before = |name: &str| user_named(view.access(), name).filter(|user| user.is_declared());
    // One Secret must not hold up the rest, which may revoke somebody's access. Its user keeps the password, so that a
    // failed read locks nobody out. A new user waits: one that was made by hand would gain the roles under its old password.
    declaration
        .users
        .retain(|user| !unread.contains_key(&user.name) || declared_before(&user.name).is_some());
    // Authentication needs a root. The members' secret administers a release, so its values need not declare one.
    let has_root = declaration.users.iter().any(|user| user.name == ROOT)
        || user_named(view.access(), ROOT).is_some_and(|root| !root.is_declared());
    if declaration.enabled == Some(true) && !has_root {
        declaration.users.push(UserDeclaration {
            name: ROOT.into(),
            password: None,
            roles: vec![ROOT.into()],
        });
    }
    let mut desired = desired_access(&declaration)?;
    for name in unread.keys() {
        if let Some(current) = declared_before(name) {
            desired.keep_password(name, current);
        }
    }
    let changes =
        parts(service).users.apply_declaration(&desired).await.map_err(|error| error.to_string())?;
    let errors: Vec<_> = unread.values().map(ToString::to_string).collect();
    let error = (!errors.is_empty()).then(|| format!("{}; the rest is applied", errors.join("; ")));
    Ok(AppliedAccess { changes, error })
}
