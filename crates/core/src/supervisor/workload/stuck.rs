//! Pods that do not come back by themselves, and the commands that help. Members delete no claim, force no pod and taint no node:
//! only a person can know that a node is off for good.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_types::Instant;

use super::view::{MemberProcess, MemberRoll, PodFacts, ReleaseView};
use crate::supervisor::timers::{POD_START_PATIENCE, POD_STUCK_AFTER};

/// An Event holds 1,024 bytes, and the commands come first.
const CAUSE_CHARS_MAX: usize = 160;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    Missing,
    /// Its process is silent, and its kubelet does not confirm that it has ended.
    NodeSilent,
    /// Its process responds, but its kubelet does not.
    KubeletSilent,
    Unscheduled,
    NotStarted,
    Restarting,
    /// It runs without being a member, and the partition keeps it from the template that may let it join.
    HeldOutside,
    /// It runs, but with another value of this setting than the member that looks.
    CutOff(&'static str),
    /// It runs, but the TLS handshake with it fails.
    Distrusted,
    /// Its claim waits for it to stop.
    LosesVolume,
}

impl Trouble {
    fn of(name: &str, view: &ReleaseView, members: &MemberRoll<'_>) -> Option<Self> {
        let is_wanted = view.workload.wants(name);
        let Some(facts) = view.pod(name) else { return is_wanted.then_some(Self::Missing) };
        let is_silent = !members.responds(&facts.pod.name);
        // Kubernetes marks only pods that were ready when their node was lost.
        let has_vanished = facts.process == MemberProcess::Started && members.is_unreachable(&facts.pod.name);
        let is_overdue = facts.grace.is_some_and(|grace| grace.left.is_zero());
        if let Some(mismatch) = Self::mismatch(facts, view, members).filter(|_| is_silent) {
            Some(mismatch)
        } else if !is_silent && (facts.is_node_lost || is_overdue) {
            Some(Self::KubeletSilent)
        } else if is_silent && (facts.pod.is_terminating || facts.is_node_lost || has_vanished) {
            Some(Self::NodeSilent)
        } else if facts.pod.is_terminating || !is_wanted {
            None
        } else if facts.pod.node.is_empty() {
            Some(Self::Unscheduled)
        } else if facts.loses_volume {
            Some(Self::LosesVolume)
        } else if facts.keeps_restarting() {
            Some(Self::Restarting)
        } else if facts.process == MemberProcess::Started
            && members.id(name).is_none()
            && view.is_outdated(facts)
            && view.is_held(facts)
        {
            Some(Self::HeldOutside)
        } else {
            (is_silent && facts.process == MemberProcess::Down).then_some(Self::NotStarted)
        }
    }

    fn mismatch(facts: &PodFacts, view: &ReleaseView, members: &MemberRoll<'_>) -> Option<Self> {
        let own = view.pod(members.name(members.own))?;
        if facts.process != MemberProcess::Started
            || facts.pod.is_terminating
            || own.pod.revision == facts.pod.revision
        {
            return None;
        }
        let differing = facts
            .peering
            .iter()
            .find(|(name, value)| own.peering.get(*name).is_some_and(|own| own != *value));
        let is_distrusted = members.id(&facts.pod.name).is_some_and(|id| members.distrusted.contains(&id));
        differing.map(|(name, _)| Self::CutOff(name)).or(is_distrusted.then_some(Self::Distrusted))
    }

    fn patience(self) -> Duration {
        match self {
            Self::NotStarted | Self::HeldOutside => POD_START_PATIENCE,
            // The kubelet has done the counting, and the member that looks may not live long either.
            Self::Restarting => Duration::ZERO,
            _ => POD_STUCK_AFTER,
        }
    }
}

/// Since when each pod, by its name, has had its trouble. The uid tells it from the next pod of that name.
#[derive(Default)]
pub(super) struct TroubledPods(BTreeMap<String, (Trouble, String, Instant)>);

impl TroubledPods {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the advice for each pod whose trouble has lasted.
    pub(super) fn look(
        &mut self,
        now: Instant,
        members: &MemberRoll<'_>,
        view: &ReleaseView,
        is_led: bool,
    ) -> BTreeMap<String, String> {
        let before = std::mem::take(&mut self.0);
        let existing = view.pods.iter().map(|facts| facts.pod.name.clone());
        for name in existing.chain(view.wanted()).filter(|_| !view.workload.is_deleted) {
            let facts = view.pod(&name);
            let Some(trouble) = Trouble::of(&name, view, members) else { continue };
            let uid = facts.map_or_default(|facts| facts.pod.uid.clone());
            let known = before.get(&name).filter(|(was, of, _)| *was == trouble && *of == uid);
            self.0.insert(name, (trouble, uid, known.map_or(now, |(.., since)| *since)));
        }
        let lasting =
            self.0.iter().filter(|(_, (trouble, _, since))| now.since(*since) >= trouble.patience());
        let missing: Vec<&str> = lasting
            .clone()
            .filter(|(_, (trouble, ..))| *trouble == Trouble::Missing)
            .map(|(name, _)| &**name)
            .collect();
        let advise = |(name, (trouble, ..)): (&String, &(Trouble, _, _))| {
            let advice = match view.pod(name) {
                Some(facts) => advise_on_pod(
                    *trouble,
                    facts,
                    view,
                    is_led && members.can_spare_volume(name, view),
                    is_led,
                ),
                None => advise_on_missing(&missing, members, view),
            };
            (name.clone(), advice)
        };
        lasting.map(advise).collect()
    }
}

fn advise_on_missing(missing: &[&str], members: &MemberRoll<'_>, view: &ReleaseView) -> String {
    let replicas = view.replicas_for(members.configuration);
    let is_growth = missing.iter().all(|name| !view.workload.at_most(replicas).wants(name));
    let retreat =
        if is_growth { format!(", or go back with {}", view.scale_command(replicas)) } else { String::new() };
    format!(
        "Kubernetes has not created {}, and {} shows why. If a ResourceQuota is in the way, raise it{retreat}",
        missing.join(", "),
        view.kubectl(&format!("describe statefulset {}", view.workload.name)),
    )
}

fn advise_on_pod(
    trouble: Trouble,
    facts: &PodFacts,
    view: &ReleaseView,
    can_spare_volume: bool,
    is_led: bool,
) -> String {
    let (name, node) = (&facts.pod.name, &facts.pod.node);
    let describe = view.kubectl(&format!("describe pod {name}"));
    let delete = view.kubectl(&format!("delete pod {name}"));
    let claims = view.workload.claims(std::slice::from_ref(name)).join(" ");
    let advice = match trouble {
        Trouble::Missing => unreachable!("the pod exists"),
        Trouble::NodeSilent => format!(
            "Pod {name} is silent on node {node}, and Kubernetes cannot replace it. If that node is off for good, free the pod with \
             `kubectl taint node {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` or {}. Both keep its volume",
            view.kubectl(&format!("delete pod {name} --force")),
        ),
        Trouble::Unscheduled if claims.is_empty() => {
            format!("Pod {name} is not scheduled, and {describe} shows why")
        }
        Trouble::Unscheduled if can_spare_volume => format!(
            "Pod {name} is not scheduled, and {describe} shows why. Only if its volume is bound to a node that is gone for good, \
             replace the volume with {} and {delete}",
            // kubectl waits by name, and would wait forever for the claim that the StatefulSet creates in its place.
            view.kubectl(&format!("delete pvc {claims} --wait=false")),
        ),
        Trouble::Unscheduled => format!(
            "Pod {name} is not scheduled, and {describe} shows why. Keep its claim: the other voters are not known to have a quorum"
        ),
        Trouble::KubeletSilent => format!(
            "Pod {name} still runs, but the kubelet of node {node} is silent, so Services and rollouts cannot use it. Restart that \
             kubelet, and do not delete the pod by force while it runs"
        ),
        Trouble::NotStarted
        | Trouble::Restarting
        | Trouble::HeldOutside
        | Trouble::CutOff(_)
        | Trouble::Distrusted => advise_on_template(trouble, facts, view, is_led),
        Trouble::LosesVolume if can_spare_volume => {
            format!(
                "The claim of pod {name} is being deleted. Finish the replacement of its volume with {delete}"
            )
        }
        Trouble::LosesVolume => format!(
            "The claim of pod {name} is being deleted, and the other voters have no quorum without it. Its data goes when the pod \
             stops, so take a backup, and scale up or bring the others back before you run {delete}"
        ),
    };
    let cause: String = facts.cause.chars().take(CAUSE_CHARS_MAX).collect();
    if cause.is_empty() { advice } else { format!("{advice}. Kubernetes reports: {cause}") }
}

fn advise_on_template(trouble: Trouble, facts: &PodFacts, view: &ReleaseView, is_led: bool) -> String {
    let name = &facts.pod.name;
    let symptom = match trouble {
        Trouble::CutOff(setting) => format!("is cut off from members with another {setting}"),
        Trouble::Distrusted => "and the other members do not accept each other's certificates".to_owned(),
        Trouble::Restarting => "keeps restarting".to_owned(),
        Trouble::HeldOutside => "does not join".to_owned(),
        _ => "does not start".to_owned(),
    };
    // Otherwise the leader does that by itself, once it trusts the template.
    if view.is_outdated(facts) && (!is_led || view.is_held(facts)) {
        let why = if is_led { "the partition holds it" } else { "no leader can update it" };
        let delete = view.kubectl(&format!("delete pod {name}"));
        format!("Pod {name} {symptom}, and {why}. {delete} gives it the current pod template")
    } else if matches!(trouble, Trouble::CutOff(_) | Trouble::Distrusted) {
        format!(
            "Pod {name} {symptom}. Undo the change, or restart all members together: run {}, wait until the pods are gone, and run {}",
            view.scale_command(0),
            view.scale_command(view.workload.replicas)
        )
    } else {
        let describe = view.kubectl(&format!("describe pod {name}"));
        format!(
            "Pod {name} {symptom}, and {describe} shows why. If the pod template is at fault, correct it or run `helm rollback`"
        )
    }
}
