//! The leader applies the users, roles and quotas that a ConfigMap declares, and fills the Secrets of its applications.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kuberaft_client::client::wire::{AccessDeclaration, UserDeclaration};
use kuberaft_core::health::FindingCode;
use kuberaft_core::kv::access::{ACCESS_LEVEL, Access, ROOT, ROTATION_LEVEL};
use kuberaft_core::kv::user_named;
use kuberaft_node::api::http::desired_access;
use kuberaft_node::service::{DesiredAccess, Service};
use kuberaft_runtime::driver::{Handle, RoleName};
use kuberaft_types::Password;
use kuberaft_types::internal::on_one_line;
use tokio::time::{Instant, sleep};

use super::HeldSecrets;
use super::openness::is_enabled_by_default;
use crate::declared::{AccessDocument, Application, PasswordError, ResolvedAccess, SecretKey};
use crate::k8s::{Announcement, Announcer, AppliedAccess, DeclaredAccess, Kube, LatchNotes};
use crate::release_secrets::ReleaseSecrets;

/// Between two checks whether this node leads.
const LEADER_INTERVAL: Duration = Duration::from_millis(250);
/// Between two reads of the ConfigMap and its Secrets.
const READ_INTERVAL: Duration = Duration::from_secs(5);
/// The same while a rollback would have to open the cluster. A single member stops seconds after one.
const ROLLBACK_INTERVAL: Duration = Duration::from_secs(1);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader's task.
pub(super) struct Declarer {
    pub(super) kube: Kube,
    pub(super) config_map: String,
    pub(super) replica: Handle,
    pub(super) service: Arc<Service>,
    /// `None` unless the release generates credentials. Only then are there applications, and notes on the latch.
    pub(super) secrets: Option<Arc<HeldSecrets>>,
    pub(super) is_closed_by_default: bool,
}

/// What one round has changed, and why it could not do the rest.
#[derive(Default)]
struct Round {
    notes: LatchNotes,
    changes: Vec<String>,
    errors: Vec<String>,
    /// Of the secrets that it has used.
    generation: u64,
}

impl Round {
    fn error(&self) -> Option<String> {
        (!self.errors.is_empty()).then(|| self.errors.join("; "))
    }
}

impl Declarer {
    /// Runs until it is dropped. A declaration with a mistake changes nothing, so the last good one stays in force.
    pub(super) async fn run(self, announcer: Announcer) {
        let mut due = Instant::now();
        let mut last_error = None;
        let set_failing = |is_failing: bool| {
            self.service.oversight.flag(FindingCode::AccessNotApplied, is_failing);
            self.service.metrics.auth_declaration_failing.set(is_failing.into());
        };
        loop {
            sleep(LEADER_INTERVAL).await;
            // During an upgrade, it waits until all members know access control.
            if self.replica.status().role != RoleName::Leader || self.replica.feature_level() < ACCESS_LEVEL {
                set_failing(false);
                continue;
            }
            if Instant::now() < due {
                continue;
            }
            let mut round = Round::default();
            if let Err(error) = self.reconcile(&mut round).await {
                round.errors.push(error);
            }
            due = Instant::now()
                + if self.may_reopen(&round.notes) { ROLLBACK_INTERVAL } else { READ_INTERVAL };
            let error = round.error();
            set_failing(error.is_some());
            if !round.changes.is_empty() {
                let note = format!(
                    "applied the declared access configuration: {}",
                    on_one_line(&round.changes.join(", "))
                );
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

    /// Returns whether this version has closed the cluster, and the one before it could still take over.
    fn may_reopen(&self, notes: &LatchNotes) -> bool {
        notes.was_open && self.replica.feature_level() < ROTATION_LEVEL
    }

    /// Applies the declaration, and notes the result on the latch.
    async fn reconcile(&self, round: &mut Round) -> Result<(), String> {
        let latch = self.kube.latch_map();
        // The notes only matter for the switch, so a latch that is gone must not hold up a revocation.
        let noted = if self.secrets.is_some() { latch.notes().await.ok() } else { None };
        round.notes = noted.clone().unwrap_or_default();
        let declared = self.kube.declared_access(&self.config_map).await;
        if self.may_reopen(&round.notes) && self.kube.is_rolled_back_to_open().await.is_ok_and(|is_so| is_so)
        {
            // That revision cannot disable authentication, because it declares nothing about it. The ConfigMap may be gone.
            let document = declared.map_or_else(|_| "{}".to_owned(), |declared| declared.document);
            return self
                .apply(&DeclaredAccess { document, ..DeclaredAccess::default() }, Some(false), round)
                .await;
        }
        let declared = declared?;
        if let Err(error) = self.apply(&declared, None, round).await {
            round.errors.push(error);
        }
        let applied =
            AppliedAccess { version: declared.version, generation: round.generation, error: round.error() };
        round.notes.applied = Some(applied);
        if noted.is_some_and(|noted| noted != round.notes) {
            latch
                .write_notes(&round.notes)
                .await
                .map_err(|error| format!("the result cannot be noted on the latch: {error}"))?;
        }
        Ok(())
    }

    /// `forced` overrides what the declaration says about authentication.
    async fn apply(
        &self,
        declared: &DeclaredAccess,
        forced: Option<bool>,
        round: &mut Round,
    ) -> Result<(), String> {
        let mut document =
            AccessDocument::parse(declared.document.as_bytes()).map_err(|error| error.to_string())?;
        let applications = declared.applications.as_deref().map(Application::parse_all).transpose();
        let applications = applications.map_err(|error| error.to_string())?;
        // A new leader that has not applied everything yet would bring back an earlier password.
        let barrier = self.replica.read_barrier(BARRIER_TIMEOUT).await;
        barrier.map_err(|_| "the leader cannot confirm that its state is current")?;
        let view = self.replica.access();
        let access = view.access();
        let secrets = match &applications {
            Some(applications) => self.current_secrets(applications, round).await,
            None => None,
        };
        let mut applications = applications.unwrap_or_default();
        // A follower has its source's users. Its own passwords apply from the promotion on, when no pod should have to wait for them.
        if access.follow().is_passive() {
            return self.publish(secrets.as_ref(), &applications, round).await;
        }
        // What a backup has brought along, or `kuberaft auth apply` has declared before the upgrade, stays until the values take over.
        let lists_nothing = document.lists_nothing();
        let inherits = self.secrets.is_some()
            && lists_nothing
            && !document.enables_authentication()
            && !round.notes.has_declared;
        applications
            .retain(|application| can_be_declared(application, access, secrets.as_ref(), inherits, round));
        for application in &applications {
            document.add(application);
        }

        let ResolvedAccess { mut declaration, unread } = self.read_passwords(&document).await?;
        let by_default = self.is_closed_by_default
            && declared.applications.is_some()
            && is_enabled_by_default(access.is_enabled(), &round.notes);
        declaration.enabled = forced.or(declaration.enabled).or(by_default.then_some(true));
        if declaration.enabled == Some(true)
            && !access.is_enabled()
            && !round.notes.is_new
            && self.secrets.is_some()
        {
            // First, so that no crash leaves a closed cluster that a rollback would not open.
            round.notes.was_open = true;
            let noted = self.kube.latch_map().write_notes(&round.notes).await;
            noted.map_err(|error| format!("the latch cannot be written: {error}"))?;
        }
        let rotating = give_passwords(&mut declaration, &applications, secrets.as_ref());
        let mut desired = completed(declaration, &unread.keys().map(String::as_str).collect(), access)?;
        if inherits {
            desired.keep_declared(access, Application::ROLES);
        }
        if self.replica.feature_level() >= ROTATION_LEVEL {
            desired.rotating = rotating;
        }
        round.changes =
            self.service.users.apply_declaration(&desired).await.map_err(|error| error.to_string())?;
        round.notes.is_new = false;
        round.notes.has_declared = !lists_nothing;
        round.errors.extend(unread.values().map(|error| format!("{error}; the rest is applied")));
        // Only now, so that no application gets a password that the cluster does not know yet.
        self.publish(secrets.as_ref(), &applications, round).await
    }

    /// Returns the release's secrets, with a password for each application, and fills the administrators' Secret.
    /// If their own Secret fails, this member's copy stands in.
    async fn current_secrets(
        &self,
        applications: &[Application],
        round: &mut Round,
    ) -> Option<ReleaseSecrets> {
        let held = self.secrets.as_ref()?;
        let names =
            applications.iter().filter(|one| one.has_password()).map(|one| one.name.as_str()).collect();
        let updated = held
            .update(&self.kube, |found| found.map_or(Ok(None), |found| found.with_applications(&names)))
            .await;
        let secrets = updated.unwrap_or_else(|error| {
            round.errors.push(error);
            held.current()
        })?;
        round.generation = secrets.generation();
        // Before the declaration, so that a mistake in it does not lock the administrators out.
        match held.ca(&secrets) {
            Ok(ca) => {
                round.errors.extend(self.kube.fill_administrator_secret(&secrets, ca.as_deref()).await.err());
            }
            Err(error) => round.errors.push(error),
        }
        Some(secrets)
    }

    async fn read_passwords(&self, document: &AccessDocument) -> Result<ResolvedAccess, String> {
        let mut secrets = BTreeMap::new();
        for name in document.secrets().map(|secret| secret.name.clone()).collect::<BTreeSet<_>>() {
            let data = self.kube.secret_data(&name).await;
            secrets.insert(name, data);
        }
        let resolved = document.with_secrets(|SecretKey { name, key }| {
            let data = secrets[name].as_ref().map_err(|why| PasswordError::NoSecret(why.clone()))?;
            let found = data.get(key).map(Vec::as_slice);
            found.ok_or_else(|| PasswordError::NoKey { secret: name.clone(), key: key.clone() })
        });
        resolved.map_err(|error| error.to_string())
    }

    /// Fills the Secrets of `applications`. The chart has rendered their other keys.
    async fn publish(
        &self,
        secrets: Option<&ReleaseSecrets>,
        applications: &[Application],
        round: &mut Round,
    ) -> Result<(), String> {
        let Some((held, secrets)) = self.secrets.as_ref().zip(secrets) else { return Ok(()) };
        let ca = held.ca(secrets)?;
        for application in applications {
            let password = secrets.passwords.get(&application.name).map(|password| password.text.as_bytes());
            let data = [("ca.crt", ca.as_deref()), ("password", password), ("ETCDCTL_PASSWORD", password)];
            round.errors.extend(
                self.kube.fill_secret(&application.namespace, &application.secret_name, &data).await.err(),
            );
        }
        Ok(())
    }
}

/// Returns whether an application's user can be declared now. One that the values have not made is in use under another password.
fn can_be_declared(
    application: &Application,
    access: &Access,
    secrets: Option<&ReleaseSecrets>,
    inherits: bool,
    round: &mut Round,
) -> bool {
    let name = &application.name;
    if !application.has_password() {
        return true;
    }
    let role = format!("{}{name}", Application::ROLES);
    if user_named(access, name)
        .is_some_and(|user| !user.is_declared() || (inherits && !user.roles().contains(&role)))
    {
        if !application.is_default {
            round.errors.push(format!(
                "a user {name} exists already: delete it, or give the application another name"
            ));
        }
        return false;
    }
    secrets.is_some_and(|secrets| secrets.passwords.contains_key(name))
}

/// Gives the applications' users their passwords. Returns those whose previous one is still valid.
fn give_passwords(
    declaration: &mut AccessDeclaration,
    applications: &[Application],
    secrets: Option<&ReleaseSecrets>,
) -> BTreeSet<String> {
    let mut rotating = BTreeSet::new();
    for user in
        declaration.users.iter_mut().filter(|user| applications.iter().any(|one| one.name == user.name))
    {
        let Some(password) = secrets.and_then(|secrets| secrets.passwords.get(&user.name)) else { continue };
        user.password = Some(Password::new(&password.text));
        if password.is_rotating(SystemTime::now()) {
            rotating.insert(user.name.clone());
        }
    }
    rotating
}

/// Returns what to declare, given that the passwords of the users in `unread` are not known.
fn completed(
    mut declaration: AccessDeclaration,
    unread: &BTreeSet<&str>,
    access: &Access,
) -> Result<DesiredAccess, String> {
    let declared_before = |name: &str| user_named(access, name).filter(|user| user.is_declared());
    // One Secret must not hold up the rest, which may revoke somebody's access. Its user keeps the password, so that a
    // failed read locks nobody out. A new user waits: one that was made by hand would gain the roles under its old password.
    declaration
        .users
        .retain(|user| !unread.contains(user.name.as_str()) || declared_before(&user.name).is_some());
    // Authentication needs a root. A secret administers a release, so its values need not declare one.
    let has_root = declaration.users.iter().any(|user| user.name == ROOT)
        || user_named(access, ROOT).is_some_and(|root| !root.is_declared());
    if declaration.enabled.unwrap_or(access.is_enabled()) && !has_root {
        declaration.users.push(UserDeclaration {
            name: ROOT.into(),
            password: None,
            roles: vec![ROOT.into()],
        });
    }
    let mut desired = desired_access(&declaration)?;
    for name in unread {
        if let Some(current) = declared_before(name) {
            desired.keep_password(name, current);
        }
    }
    Ok(desired)
}
