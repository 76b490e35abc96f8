//! The leader applies the users, roles and quotas that a ConfigMap declares.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::internal::FindingCode;
use kuberaft_types::internal::on_one_line;
use tokio::time::{Instant, sleep};

use crate::api::http::desired_access;
use crate::client::wire::UserDeclaration;
use crate::declared::AccessDocument;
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

/// Runs until it is dropped. A declaration with an error changes nothing, so the last good one stays in force.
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
        let applied = apply(&kube, &name, &replica, &service).await;
        due = Instant::now() + READ_INTERVAL;
        set_failing(applied.is_err());
        match &applied {
            Ok(changes) if changes.is_empty() => {}
            Ok(changes) => {
                let note = format!(
                    "applied the declared access configuration: {}",
                    on_one_line(&changes.join(", "))
                );
                tracing::info!("{note}");
                announcer.announce(Announcement { reason: "AccessApplied", note, is_warning: false });
            }
            Err(error) if last_error.as_ref() == Some(error) => {}
            Err(error) => {
                let note = format!("cannot apply the declared access configuration: {error}");
                tracing::warn!("{note}");
                announcer.announce(Announcement { reason: "AccessNotApplied", note, is_warning: true });
            }
        }
        last_error = applied.err();
    }
}

async fn apply(kube: &Kube, name: &str, replica: &Handle, service: &Service) -> Result<Vec<String>, String> {
    let text = kube.access_document(name).await?;
    let document = AccessDocument::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let mut secrets = BTreeMap::new();
    for name in document.secrets().map(|secret| secret.name.clone()).collect::<BTreeSet<_>>() {
        let data = kube.secret_data(&name).await?;
        secrets.insert(name, data);
    }
    let mut declaration = document
        .with_secrets(|secret| Some(&secrets.get(&secret.name)?.get(&secret.key)?[..]))
        .map_err(|error| error.to_string())?;
    // Authentication needs a root. The members' secret administers a release, so its values need not declare one.
    let has_root = declaration.users.iter().any(|user| user.name == ROOT)
        || user_named(replica.access().access(), ROOT).is_some_and(|root| !root.is_declared());
    if declaration.enabled == Some(true) && !has_root {
        declaration.users.push(UserDeclaration {
            name: ROOT.into(),
            password: None,
            roles: vec![ROOT.into()],
        });
    }
    parts(service)
        .users
        .apply_declaration(&desired_access(&declaration)?)
        .await
        .map_err(|error| error.to_string())
}
