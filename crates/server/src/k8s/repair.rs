//! A rollout without a leader. Only the leader replaces pods, so an upgrade could never correct a release that has none.
//!
//! While no member serves, there is no quorum to lose. Even so, outdated pods go one at a time, and only while every updated
//! one has started: a template that is broken, too, reaches a single pod.

use std::time::Duration;

use super::release::{MemberProcess, Release};
use super::workload::view;
use super::{Admin, Deletion, KubeError};
use crate::membership::Pod;

/// How long no member must have served before a pod is replaced. An election takes far less.
const LEADERLESS_FOR: Duration = Duration::from_secs(15);
/// How long members must have served before the rest is left to them. One that runs out of memory may serve for a moment.
const LED_FOR: Duration = Duration::from_secs(30);

/// The outcome of one look at the pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairStep {
    /// Nothing is left to do, for this reason.
    Done(&'static str),
    Wait(String),
    Replace {
        pod: String,
        uid: String,
    },
}

/// Remembers since when the cluster has, or has not, been serving.
#[derive(Debug, Default)]
pub struct RolloutRepair {
    serving_since: Option<(bool, Duration)>,
}

impl RolloutRepair {
    /// Reads the pods, and deletes at most one. `now` is the time since any fixed moment.
    pub async fn step(
        &mut self,
        admin: &Admin,
        release: &Release,
        now: Duration,
    ) -> Result<RepairStep, KubeError> {
        let workload = &release.workload;
        if !workload.is_observed || workload.update_revision.is_empty() {
            return Ok(RepairStep::Wait(
                "Kubernetes has not observed the latest pod template yet".to_owned(),
            ));
        }
        let pods = admin.member_pods(release).await?;
        let pods: Vec<_> = pods.iter().map(|pod| (view(pod), MemberProcess::of(pod))).collect();
        let wanted = release.member_names().iter().filter(|name| workload.wants(name)).count();
        let step = self.decide(&workload.update_revision, wanted, &pods, now);
        if let RepairStep::Replace { pod, uid } = &step {
            admin.delete_pod(pod, uid, Deletion::Graceful).await?;
        }
        Ok(step)
    }

    fn decide(
        &mut self,
        revision: &str,
        wanted: usize,
        pods: &[(Pod, MemberProcess)],
        now: Duration,
    ) -> RepairStep {
        let is_serving = pods.iter().any(|(_, process)| *process == MemberProcess::Serving);
        let since = self.serving_since.filter(|(was, _)| *was == is_serving).map_or(now, |(_, since)| since);
        self.serving_since = Some((is_serving, since));
        let lasted = now.saturating_sub(since);
        let (updated, outdated): (Vec<_>, Vec<_>) =
            pods.iter().partition(|(pod, _)| pod.revision == revision);
        let Some((next, _)) = outdated.iter().min_by_key(|(pod, process)| (!pod.is_terminating, *process))
        else {
            return RepairStep::Done("no pod is outdated");
        };
        if is_serving && lasted >= LED_FOR {
            return RepairStep::Done("the cluster has a leader, which replaces the outdated pods");
        }
        let why = if is_serving {
            "checking that the cluster keeps its leader".to_owned()
        } else if lasted < LEADERLESS_FOR {
            "no member is serving; waiting for an election".to_owned()
        } else if next.is_terminating || pods.len() < wanted {
            "a pod is being replaced".to_owned()
        } else if let Some((pod, _)) = updated.iter().find(|(_, process)| *process == MemberProcess::Down) {
            format!("{} has the latest pod template, but has not started", pod.name)
        } else {
            return RepairStep::Replace { pod: next.name.clone(), uid: next.uid.clone() };
        };
        RepairStep::Wait(why)
    }
}

#[cfg(test)]
mod tests {
    use super::MemberProcess::{Down, Serving, Started};
    use super::*;

    /// Looks at three wanted pods. Returns the pod to replace, `wait` or `done`.
    fn look(repair: &mut RolloutRepair, seconds: u64, pods: &[(&str, MemberProcess)]) -> String {
        let pod = |(ordinal, &(revision, process)): (usize, &(&str, MemberProcess))| {
            let (name, is_terminating) = (format!("kv-{ordinal}"), revision == "leaving");
            (Pod { name, revision: revision.to_owned(), is_terminating, ..Pod::default() }, process)
        };
        let pods: Vec<_> = pods.iter().enumerate().map(pod).collect();
        match repair.decide("new", 3, &pods, Duration::from_secs(seconds)) {
            RepairStep::Done(_) => "done".to_owned(),
            RepairStep::Wait(_) => "wait".to_owned(),
            RepairStep::Replace { pod, .. } => pod,
        }
    }

    #[test]
    fn pods_are_replaced_one_at_a_time_and_those_that_are_down_first() {
        let repair = &mut RolloutRepair::default();
        let broken = [("old", Started), ("old", Down), ("old", Down)];
        assert_eq!(look(repair, 0, &broken), "wait");
        assert_eq!(look(repair, 15, &broken), "kv-1");
        assert_eq!(look(repair, 16, &[("old", Started), ("leaving", Started), ("old", Down)]), "wait");
        assert_eq!(look(repair, 17, &broken[..2]), "wait");
        assert_eq!(look(repair, 999, &[("old", Started), ("new", Down), ("old", Down)]), "wait");
        assert_eq!(look(repair, 1000, &[("old", Started), ("new", Started), ("old", Down)]), "kv-2");
        assert_eq!(look(repair, 1001, &[("new", Started); 3]), "done");
    }

    #[test]
    fn nothing_is_replaced_while_a_member_serves_or_during_an_election() {
        let repair = &mut RolloutRepair::default();
        let (led, electing) = ([("old", Serving), ("old", Down), ("old", Started)], [("old", Started); 3]);
        for (seconds, pods) in [(0, led), (29, led), (30, electing), (44, electing), (45, led), (74, led)] {
            assert_eq!(look(repair, seconds, &pods), "wait", "{seconds}");
        }
        assert_eq!(look(repair, 75, &led), "done");
    }

    #[test]
    fn a_member_on_a_node_that_the_control_plane_has_lost_counts_as_serving() {
        let container = serde_json::json!({
            "name": "kuberaft", "ready": true, "started": true, "restartCount": 0, "image": "", "imageID": ""
        });
        let status = serde_json::json!({
            "conditions": [{"type": "Ready", "status": "False"}], "containerStatuses": [container]
        });
        let pod = serde_json::from_value(serde_json::json!({"metadata": {}, "status": status})).unwrap();
        assert_eq!(MemberProcess::of(&pod), Serving);
    }
}
