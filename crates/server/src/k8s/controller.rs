//! A member's work in Kubernetes: members follow the StatefulSet, pods follow their template, the label follows the leader.
//! [`Steering`] decides; this reads the release anew for each step, and carries it out.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::runtime::{WatchStreamExt, watcher};
use kuberaft_core::health::{Condition, FindingCode};
use kuberaft_core::membership::latch::Latch;
use kuberaft_core::membership::{AdminRequest, Pod, is_majority_on_one_node, latch};
use kuberaft_core::supervisor::{Course, News, ReleaseStep, ReleaseView, ReplicaFacts, Steering, ZoneSpread};
use kuberaft_node::service::{RequestError, Service};
use kuberaft_runtime::driver;
use kuberaft_runtime::driver::{Change, ReplicaStatus, replica_facts};
use kuberaft_types::{ClusterId, LogIndex, NodeId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::events::{Announcement, Announcer};
use super::placement::{OtherZones, READS_NODES};
use super::role_label::FOLLOWER;
use super::stuck_jobs::StuckJobs;
use super::{Kube, KubeError, WATCH_SECONDS};

/// Reason of the Event that says what a rollout waits for.
const ROLLOUT_WAITS: &str = "RolloutWaits";
/// How long a change of members or leaders is waited for.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The label is asserted again this often.
const LABEL_INTERVAL: Duration = Duration::from_secs(30);
/// The cluster's id is asserted on the members' claims this often.
const CLAIMS_INTERVAL: Duration = Duration::from_mins(1);

/// Runs the leader's work.
pub struct Controller {
    kube: Kube,
    service: Arc<Service>,
    announcer: Announcer,
    steering: Steering,
    /// What was last said to be waited for.
    waiting: String,
    /// The warnings of the latest look, each with the reason of its Event.
    warned: BTreeSet<(&'static str, String)>,
    /// The API server did not answer at the latest look.
    is_api_away: bool,
    /// The headless Service listed no pod in this look.
    lacks_service: bool,
    /// When the labels are asserted again, as of which configuration they were.
    labelled: Option<(Instant, LogIndex)>,
    /// The same for the cluster's id on the claims. A new member may have a new claim.
    claims_recorded: Option<(Instant, LogIndex)>,
    other_zones: OtherZones,
    stuck_jobs: StuckJobs,
}

impl Controller {
    /// Nothing happens before [`Controller::run`].
    #[must_use]
    pub fn new(kube: Kube, service: Arc<Service>, announcer: Announcer) -> Self {
        Self {
            kube,
            service,
            announcer,
            steering: Steering::default(),
            waiting: String::new(),
            warned: BTreeSet::new(),
            is_api_away: false,
            lacks_service: false,
            labelled: None,
            claims_recorded: None,
            other_zones: OtherZones::default(),
            stuck_jobs: StuckJobs::default(),
        }
    }

    /// Runs until dropped. `wake` is notified when leadership changed; the StatefulSet's changes have the same effect.
    pub async fn run(mut self, wake: Arc<Notify>) {
        if let Err(error) = self.kube.label_own_pod(FOLLOWER).await {
            tracing::debug!(%error, "the pod's role label cannot be set");
        }
        let selector = format!("metadata.name={}", self.kube.settings().stateful_set);
        let config = watcher::Config::default().fields(&selector).timeout(WATCH_SECONDS);
        let mut changes = pin!(watcher(self.kube.stateful_sets(), config).default_backoff());
        let mut next = Instant::now();
        loop {
            tokio::select! {
                () = sleep_until(next) => {}
                () = wake.notified() => {}
                Some(change) = changes.next() => {
                    if matches!(change, Ok(watcher::Event::Delete(_))) {
                        self.kube.uninstall.note();
                    }
                }
            }
            let status = self.service.members.status().ok();
            if !status.as_ref().is_some_and(|status| replica_facts(status).leads()) {
                self.step_back();
            }
            let state = self.service.oversight.state();
            let pause = match status
                .filter(|status| self.steering.should_look(driver::now(), &replica_facts(status), &state))
            {
                Some(status) => self.try_to_look(&status).await,
                None => self.warn(&Course::IDLE),
            };
            next = Instant::now() + pause;
        }
    }

    /// Takes back all that only a leader says.
    fn step_back(&mut self) {
        self.labelled = None;
        self.stuck_jobs = StuckJobs::default();
        self.set_crowded(false);
        self.service.oversight.flag(FindingCode::MajorityInOneZone, false);
        self.go_on();
    }

    /// Looks, and says once when the API server lets no look end, and once when it does again.
    async fn try_to_look(&mut self, status: &ReplicaStatus) -> Duration {
        let looked = self.look(status).await;
        let was_away = std::mem::replace(&mut self.is_api_away, looked.is_err());
        match &looked {
            Err(error) if !was_away => {
                tracing::warn!(%error, "scaling, rollouts and labels wait for the Kubernetes API");
            }
            Ok(_) if was_away => tracing::info!("the Kubernetes API responds again"),
            Ok(_) | Err(_) => {}
        }
        if !looked.as_ref().is_err_and(KubeError::is_denial) {
            return looked.unwrap_or(Course::RETRY);
        }
        self.go_on();
        let course = self.steering.decide_denied(
            driver::now(),
            &replica_facts(status),
            &self.service.oversight.state(),
        );
        if let ReleaseStep::HandOver(to) = course.step {
            self.hand_over("hand over to a member that has its role", to).await;
        }
        self.warn(&course)
    }

    /// One look, and at most one step. Returns the time until the next one.
    async fn look(&mut self, before: &ReplicaStatus) -> Result<Duration, KubeError> {
        let mut is_labelled = true;
        let replica = replica_facts(before);
        if replica.leads() {
            is_labelled = self.label(&replica).await?;
            self.keep_latch(before.cluster_id, replica.configuration_index).await;
        }
        let Some(set) = self.kube.stateful_set().await? else { return Ok(self.warn(&Course::IDLE)) };
        let (view, lacks_service, zones) = tokio::join!(
            self.kube.release_view(&set, &before.configuration),
            self.kube.lacks_service(),
            self.kube.zones()
        );
        let knows_zones = zones.is_ok();
        let view = ReleaseView { zones: zones.unwrap_or_default(), ..view? };
        self.lacks_service = lacks_service && !view.workload.is_deleted;
        // The reads may have taken seconds.
        let Ok(status) = self.service.members.status() else { return Ok(Course::RETRY) };
        let replica = replica_facts(&status);
        let course = self.steering.decide(driver::now(), &view, &replica, &self.service.oversight.state());
        let pause = self.warn(&course);
        if !replica.leads() {
            self.take(course.step, &replica, &view).await?;
            return Ok(pause);
        }
        if view.workload.replicas > view.members_max {
            let note = format!(
                "{} replicas are requested, but only {} members may join (maxMembers)",
                view.workload.replicas, view.members_max
            );
            self.announce("TooManyReplicas", note, true);
        }
        let is_settled = course.step == ReleaseStep::Settled;
        self.take(course.step, &replica, &view).await?;
        self.look_at_nodes(&replica, &view);
        self.look_at_backups(&set).await;
        // Pods come and go in a scaling or a rollout.
        if is_settled && knows_zones {
            self.look_at_zones(&set, &replica, &view).await;
        }
        Ok(if is_labelled { pause } else { pause.min(Course::RETRY) })
    }

    async fn take(
        &mut self,
        step: ReleaseStep,
        replica: &ReplicaFacts,
        view: &ReleaseView,
    ) -> Result<(), KubeError> {
        match step {
            ReleaseStep::Settled => self.go_on(),
            ReleaseStep::Pause => {
                self.mention("waiting for the remaining pods to respond and be ready before the scale-down");
            }
            ReleaseStep::ScaleDownWaits(why) => self.wait("ScaleDownWaits", why),
            ReleaseStep::RolloutWaits(why) | ReleaseStep::RolloutHeld(why) => self.wait(ROLLOUT_WAITS, why),
            ReleaseStep::Verify { ticket } => {
                self.service.oversight.tell(News::VerificationWanted { member: replica.id, ticket });
                self.mention("verifying this member's data before the scale-down");
            }
            ReleaseStep::HandOver(to) => self.hand_over("hand over to a pod that stays ready", to).await,
            ReleaseStep::MoveToZone(to) => {
                self.service.oversight.tell(News::ZoneTransfer);
                let zone = view.leader_zone.as_deref().unwrap_or_default();
                self.announce(
                    "LeaderMovesToZone",
                    format!("transferring leadership to a member in zone {zone}"),
                    false,
                );
                self.hand_over("hand over to the preferred zone", to).await;
            }
            ReleaseStep::Remove { change, expected } => self.remove(change, expected, replica, view).await,
            ReleaseStep::Replace { pod, uid, overrides_budget } => {
                self.replace(&pod, &uid, overrides_budget).await?;
            }
        }
        Ok(())
    }

    async fn remove(&self, change: Change, expected: LogIndex, replica: &ReplicaFacts, view: &ReleaseView) {
        let members = replica.configuration.members();
        let names: Vec<_> = change.remove.iter().map(|id| members[id].name.clone()).collect();
        let request = AdminRequest::Change { change, expected: Some(expected) };
        match self.service.members.change_cluster_here(request, CHANGE_TIMEOUT).await {
            Ok(_) => {
                let note =
                    format!("removed {}: scaled to {} replicas", names.join(", "), view.workload.replicas);
                self.announce("MembersRemoved", note, false);
            }
            Err(error) => report("remove members", &error),
        }
    }

    async fn replace(&mut self, pod: &str, uid: &str, overrides_budget: bool) -> Result<(), KubeError> {
        let mut replaced = self.kube.evict(pod, uid).await;
        if overrides_budget && replaced.as_ref().is_err_and(|error| error.code() == Some(429)) {
            replaced = self.kube.delete_pod(pod, uid).await;
        }
        match replaced {
            Ok(()) => {
                self.announce("PodEvicted", format!("updating {pod} to the latest pod template"), false);
            }
            // The budget says no, the pod is another one now, or two budgets cover it.
            Err(error) if error.code().is_some() => {
                self.wait(ROLLOUT_WAITS, format!("{pod} cannot be evicted yet: {error}"));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Shows what needs a person: as findings while it lasts, and as an Event when it begins. Returns the course's pause.
    fn warn(&mut self, course: &Course) -> Duration {
        let stuck =
            course.stuck.iter().map(|(pod, advice)| Condition::new(FindingCode::PodStuck, advice).about(pod));
        let denied = course.denied.iter().map(|advice| Condition::new(FindingCode::KubernetesDenied, advice));
        let unlisted = std::mem::take(&mut self.lacks_service).then(|| {
            format!(
                "a member that restarts cannot find the others without the Service {}. Restore it with `helm upgrade` before you \
                 delete or drain any pod",
                self.kube.settings().service
            )
        });
        let missing = unlisted.iter().map(|advice| Condition::new(FindingCode::ServiceMissing, advice));
        self.service.oversight.set_release_conditions(stuck.chain(denied).chain(missing).collect());
        self.service.oversight.tell(News::RollingOut(course.is_rolling_out));
        self.service.advise(course.too_few_replicas.clone());
        let stuck = course.stuck.values().map(|advice| ("PodStuck", advice.clone()));
        let too_few = course.too_few_replicas.clone().map(|why| ("TooFewReplicas", why));
        let warnings: BTreeSet<_> =
            stuck.chain(too_few).chain(unlisted.map(|advice| ("ServiceMissing", advice))).collect();
        for (reason, note) in warnings.difference(&self.warned) {
            tracing::warn!("{note}");
            self.announce(reason, note.clone(), true);
        }
        self.warned = warnings;
        course.pause
    }

    async fn look_at_backups(&mut self, set: &StatefulSet) {
        let cleared = self.stuck_jobs.clear(Instant::now(), &self.kube, set).await;
        for job in cleared
            .inspect_err(|error| tracing::debug!(%error, "cannot check the backups' Jobs"))
            .unwrap_or_default()
        {
            let note = format!(
                "deleted Job {job}, which did not start with its outdated values and would block later backups"
            );
            self.announce("BackupJobDeleted", note, true);
        }
    }

    /// A majority on one Kubernetes node is lost with it: a metric as long as it is so, an Event when it begins.
    fn look_at_nodes(&self, replica: &ReplicaFacts, view: &ReleaseView) {
        let pods: Vec<Pod> = view.pods.iter().map(|facts| facts.pod.clone()).collect();
        let is_so = is_majority_on_one_node(&replica.configuration, &pods);
        if self.set_crowded(is_so) && is_so {
            let note = "a majority of the voters runs on one node: losing that node stops the cluster".into();
            self.announce("MajorityOnOneNode", note, true);
        }
    }

    /// Returns whether that is a change.
    fn set_crowded(&self, is_so: bool) -> bool {
        self.service.metrics.kube_majority_on_one_node.set(is_so.into());
        self.service.oversight.flag(FindingCode::MajorityOnOneMachine, is_so)
    }

    async fn look_at_zones(&mut self, set: &StatefulSet, replica: &ReplicaFacts, view: &ReleaseView) {
        let crowded = match ZoneSpread::of(&replica.configuration, &view.zones) {
            ZoneSpread::Crowded(zone) => Some(zone),
            ZoneSpread::Single(zone) if set.annotations().contains_key(READS_NODES) => {
                self.other_zones.exist(&self.kube, &zone).await.then_some(zone)
            }
            ZoneSpread::Single(_) | ZoneSpread::Fine => None,
        };
        let is_new = self.service.oversight.flag(FindingCode::MajorityInOneZone, crowded.is_some());
        if let Some(zone) = crowded.filter(|_| is_new) {
            let note =
                format!("a majority of the voters runs in zone {zone}: losing that zone stops the cluster");
            self.announce("MajorityInOneZone", note, true);
        }
        if let Some(zone) =
            view.leader_zone.as_ref().filter(|zone| !view.zones.values().any(|other| other == *zone))
        {
            self.announce("LeaderZoneEmpty", format!("no member runs in the preferred zone {zone}"), true);
        }
    }

    /// Asserts the labels when they are due, or members have changed. They are hints: nothing else waits for them.
    async fn label(&mut self, replica: &ReplicaFacts) -> Result<bool, KubeError> {
        let now = Instant::now();
        if self.labelled.is_some_and(|(due, index)| now < due && index == replica.configuration_index) {
            return Ok(true);
        }
        let Some(workload) = self.kube.workload().await? else { return Ok(true) };
        let learners: Vec<&str> =
            replica.configuration.learners.values().map(|member| member.name.as_str()).collect();
        let members = replica.configuration.members();
        let is_learner =
            |pod: &str| members.values().any(|member| member.name == pod).then(|| learners.contains(&pod));
        Ok(match self.kube.take_leader_label(&workload, is_learner).await {
            Ok(()) => {
                self.labelled = Some((now + LABEL_INTERVAL, replica.configuration_index));
                true
            }
            Err(error) => {
                tracing::debug!(%error, "the role labels cannot be set; trying again");
                false
            }
        })
    }

    /// A leader writes its cluster's id into an empty latch, and says so where it finds another one's, or none that it can
    /// use.
    async fn keep_latch(&mut self, own: ClusterId, configuration_index: LogIndex) {
        let latch = self.kube.fill_latch(own).await;
        if latch == Latch::Filled(own) {
            self.record_on_claims(own, configuration_index).await;
        }
        let name = &self.kube.settings().latch;
        if let Latch::Filled(other) = latch
            && other != own
        {
            let note = format!(
                "this is cluster {own}, but ConfigMap {name} records {other}: its pods will not be able to \
                 restart"
            );
            self.announce("OtherCluster", note, true);
        } else if let Some(note) = latch::unusable(latch, name) {
            self.announce("LatchUnusable", format!("this is cluster {own}, but {note}"), true);
        }
    }

    async fn record_on_claims(&mut self, own: ClusterId, configuration_index: LogIndex) {
        let now = Instant::now();
        if self.claims_recorded.is_some_and(|(due, index)| now < due && index == configuration_index) {
            return;
        }
        match self.kube.latch_claims().record(own).await {
            // A quick retry would not change a Role that does not allow it.
            Err(error) if !error.is_denial() => {
                tracing::debug!(%error, "the cluster's id cannot be written on the claims; trying again");
            }
            _ => self.claims_recorded = Some((now + CLAIMS_INTERVAL, configuration_index)),
        }
    }

    async fn hand_over(&self, what: &'static str, to: NodeId) {
        let request = AdminRequest::Transfer { to: Some(to) };
        if let Err(error) = self.service.members.change_cluster_here(request, CHANGE_TIMEOUT).await {
            report(what, &error);
        }
    }

    /// Nothing is waited for any more.
    fn go_on(&mut self) {
        self.waiting.clear();
        self.service.mention(None);
    }

    /// Shows a short wait in the status alone.
    fn mention(&mut self, what: &str) {
        what.clone_into(&mut self.waiting);
        self.service.mention(Some(what.to_owned()));
    }

    /// Says what is waited for, once.
    fn wait(&mut self, reason: &'static str, why: String) {
        if self.waiting != why {
            self.service.mention(Some(why.clone()));
            tracing::info!(reason, "{why}");
            // A rollout waits at each of its steps.
            self.announce(reason, why.clone(), reason != ROLLOUT_WAITS);
            self.waiting = why;
        }
    }

    fn announce(&self, reason: &'static str, note: String, is_warning: bool) {
        self.announcer.announce(Announcement { reason, note, is_warning });
    }
}

fn report(what: &'static str, error: &RequestError) {
    tracing::info!(what, %error, "not done; trying again");
}

#[cfg(test)]
mod tests;
