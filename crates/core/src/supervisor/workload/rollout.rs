//! A new pod template: which pod is replaced next, so that the rollout never has more than one member away.

use super::view::{MemberProcess, MemberRoll, PodFacts, ReleaseView};
use crate::membership::awaits_promotion;
use crate::membership::rollout::RolloutStep;

/// One look at the pods of an earlier template.
pub(crate) struct Rollout<'a> {
    pub(crate) members: &'a MemberRoll<'a>,
    pub(crate) view: &'a ReleaseView,
    /// Returns the way out for a pod that does not come back by itself.
    pub(crate) advice: &'a dyn Fn(&str) -> Option<String>,
}

fn evict(facts: &PodFacts) -> RolloutStep {
    RolloutStep::Evict { pod: facts.pod.name.clone(), uid: facts.pod.uid.clone() }
}

fn wait(why: String) -> RolloutStep {
    RolloutStep::Wait { why }
}

impl Rollout<'_> {
    /// Returns the next step: pods that are down first, then followers one at a time, and the leader last.
    pub(crate) fn next(&self) -> RolloutStep {
        let outdated = self.due();
        if outdated.is_empty() {
            return RolloutStep::Done;
        }
        if let Some(step) = self.replace_idle() {
            return step;
        }
        if let Some(why) = self.view.wanted().iter().find_map(|name| self.absence(name)) {
            return wait(why);
        }
        let is_own = |facts: &PodFacts| self.members.id(&facts.pod.name) == Some(self.members.own);
        let next = outdated
            .into_iter()
            .min_by_key(|facts| (!facts.keeps_restarting(), is_own(facts), facts.pod.is_ready))
            .expect("there are some");
        let mut updated = self.view.updated().filter(|facts| self.view.workload.wants(&facts.pod.name));
        if let Some(why) =
            updated.find_map(|facts| self.objection(facts, next)).or_else(|| self.need_for(next))
        {
            return wait(why);
        }
        if !is_own(next) {
            return evict(next);
        }
        self.step_down(next)
    }

    /// Returns how the leader makes way for the replacement of its own pod.
    fn step_down(&self, own: &PodFacts) -> RolloutStep {
        let members = self.members;
        let updated = self.view.updated().filter_map(|facts| members.id(&facts.pod.name));
        let updated: Vec<_> = updated.filter(|id| members.configuration.voters.contains_key(id)).collect();
        // Without an updated voter, the leader evicts itself, and hands over as it stops.
        let Some(first) = updated.first() else { return evict(own) };
        if updated.iter().all(|id| members.denied.contains(id)) {
            return wait(format!(
                "the Kubernetes API denies access to {} of the newest revision. Give its service account the members' Role, or \
                 run `helm rollback`",
                members.name(*first)
            ));
        }
        // A pod that the partition holds would have to hand over again once it is due, which is worth it only for a better rank.
        let successor =
            members.steering_successors().min_by_key(|id| (members.rank(*id), !updated.contains(id)));
        successor.map_or_else(
            || wait("no other voter can take over the leadership".to_owned()),
            RolloutStep::HandOver,
        )
    }

    /// Replaces an outdated pod whose process does nothing for the cluster, if there is one. That costs no vote, so it need not wait
    /// for a scale-down or for other pods, which may well be waiting for it.
    pub(super) fn replace_idle(&self) -> Option<RolloutStep> {
        let idle = self.due().into_iter().filter(|facts| self.is_idle(facts));
        let idle = idle.min_by_key(|facts| !facts.keeps_restarting())?;
        if let Some(why) = self.doubt(idle) {
            return Some(wait(why));
        }
        let name = &idle.pod.name;
        if !self.members.can_spare(name, |id| self.members.is_caught_up(id)) {
            return Some(wait(format!("without {name}, no quorum is known to be caught up")));
        }
        Some(self.need_for_volume(idle).map_or_else(|| evict(idle), wait))
    }

    fn is_idle(&self, facts: &PodFacts) -> bool {
        !facts.pod.is_terminating && !facts.pod.is_ready && !self.members.responds(&facts.pod.name)
    }

    /// Returns the outdated pods that the partition does not hold, and those that it would only keep broken.
    pub(super) fn due(&self) -> Vec<&PodFacts> {
        let needs_repair = |facts: &PodFacts| {
            let is_broken = facts.process == MemberProcess::Down
                || facts.keeps_restarting()
                || self.members.id(&facts.pod.name).is_none();
            is_broken && self.is_idle(facts) && (self.advice)(&facts.pod.name).is_some()
        };
        self.view
            .outdated()
            .into_iter()
            .filter(|facts| !self.view.is_held(facts) || needs_repair(facts))
            .collect()
    }

    /// Returns why a pod that is ready with the newest template is no reason to give that to `next`.
    fn objection(&self, updated: &PodFacts, next: &PodFacts) -> Option<String> {
        let is_too_small = |facts: &PodFacts| {
            self.members.id(&facts.pod.name).is_some_and(|id| self.members.too_small.contains(&id))
        };
        // The cluster takes its quotas from its leader, so the damage would come only with the last step.
        if is_too_small(updated) && !is_too_small(next) {
            return Some(format!(
                "the stored data exceeds a quota that {} has with the newest revision. Raise the memory limit or the quota, delete \
                 keys, or run `helm rollback`",
                updated.pod.name
            ));
        }
        // The kubelet can find a pod ready up to two seconds before the member's findings arrive.
        if self.members.id(&updated.pod.name).is_some_and(|id| self.members.provisional.contains(&id)) {
            return Some(format!(
                "{} of the newest revision has not reported on its data yet",
                updated.pod.name
            ));
        }
        self.view.probation(updated, next)
    }

    /// Returns why the newest template must not reach another pod. One that is down may be about to recover, and a broken template
    /// would make that outage last. So one pod at a time tries the template, until any has proved it.
    fn doubt(&self, next: &PodFacts) -> Option<String> {
        let ready = self.view.updated().filter(|facts| facts.pod.is_ready);
        // `None` is the least, so one pod without an objection is enough.
        if let Some(objection) = ready.map(|facts| self.objection(facts, next)).min() {
            return objection;
        }
        let is_trying = |name: &&String| {
            let has_template = self.view.pod(name).is_some_and(|facts| !facts.pod.is_terminating);
            // A deleted pod stays while the quorum needs it, so it waits for the very pods that are down.
            let stays = self.members.responds(name)
                && !self.members.can_spare(name, |id| self.members.is_caught_up(id));
            // A pod that Kubernetes cannot end or create says nothing about the template.
            has_template || !stays && (self.advice)(name).is_none()
        };
        self.view.wanted().iter().filter(is_trying).find_map(|name| self.absence(name))
    }

    /// Returns what a wanted pod still has to do since it was last replaced.
    fn absence(&self, name: &str) -> Option<String> {
        let state = match self.view.pod(name) {
            None => format!("{name} does not exist yet"),
            Some(facts) if facts.pod.is_terminating => format!("{name} is being replaced"),
            Some(facts) if !self.view.is_outdated(facts) && !facts.pod.is_ready => {
                format!("{name} of the newest revision is not ready")
            }
            Some(_) => return None,
        };
        Some(match (self.advice)(name) {
            Some(advice) => format!("{state}. {advice}"),
            None => state,
        })
    }

    /// Returns why the cluster needs a pod whose member responds. Readiness does not tell: the kubelet notices a change only after
    /// several probes.
    fn need_for(&self, facts: &PodFacts) -> Option<String> {
        let members = self.members;
        for (id, member) in members.configuration.members() {
            let name = &member.name;
            // The new template may be what an unready member needs to catch up.
            if *name == facts.pod.name && !facts.pod.is_ready {
                continue;
            }
            if !members.is_caught_up(id) {
                return Some(format!("{name} is not caught up"));
            }
            if awaits_promotion(members.configuration, id) {
                return Some(format!("{name} does not vote yet"));
            }
            if members.is_leaving(id) && *name != facts.pod.name {
                return Some(format!("{name} is stopping"));
            }
        }
        if let Some(name) = self.view.wanted().into_iter().find(|name| members.id(name).is_none()) {
            return Some(format!("{name} has not joined yet"));
        }
        // A restart would take away the memory or the peer that the repair needs. A pod that is down has neither to give.
        if let Some(damaged) = members.damaged.filter(|_| facts.pod.is_ready) {
            return Some(format!("{} has damaged data that is not repaired yet", members.name(damaged)));
        }
        self.need_for_volume(facts)
    }

    /// One or two voters cannot avoid a pause, but an eviction must not lose their data.
    fn need_for_volume(&self, facts: &PodFacts) -> Option<String> {
        let name = &facts.pod.name;
        if self.view.is_ephemeral && !self.members.can_spare(name, |_| true) {
            return Some(format!(
                "{name} has no persistent volume, and the quorum needs its data: scale up with {}",
                self.view.scale_command(3)
            ));
        }
        (facts.loses_volume && !self.members.can_spare_volume(name, self.view)).then(|| {
            format!("the claim of {name} is being deleted, and the other voters have no quorum without it")
        })
    }
}
