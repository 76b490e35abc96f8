//! A small model of Kubernetes around a simulated cluster. Machine `n` is the volume and the process of pod `n`.
//!
//! | module | stands in for |
//! | --- | --- |
//! | [`control_plane`] | the API server, the scheduler, and the controllers of the StatefulSet, the budget, claims, nodes and endpoints |
//! | [`kubelet`] | starts, probes, signals and grace periods |
//! | [`discovery`] | the RPCs by which a pod joins, or finds that it was removed |
//! | [`member`] | the controller's task, the wait before an exit, and the upgrade's Job |
//!
//! The last two only read and carry out. Production's code makes every decision.

mod control_plane;
mod discovery;
mod kubelet;
mod member;

use std::time::Duration;

use kuberaft_core::membership::Standing;
use kuberaft_core::membership::latch::Latch;

pub(super) use self::control_plane::{
    ControlPlane, DNS_TTL, Deed, HOSTS, NODE_TOLERATION, PODS, SimPod, SimTemplate, TemplateFlaw, pod_name,
};
use crate::cluster::Cluster;

/// The model takes a step this often.
pub(super) const KUBE_TICK: Duration = Duration::from_millis(100);

impl Cluster {
    /// Installs the release. Its pods have empty volumes, and an empty latch.
    pub(super) fn install(&mut self, kubernetes: ControlPlane) {
        self.kubernetes = Some(Box::new(kubernetes));
        self.founding.latch = Some(Latch::Empty);
        self.calm_founding();
        self.calm_down();
        self.supervise(true);
    }

    pub(super) fn kube(&self) -> &ControlPlane {
        self.kubernetes.as_ref().expect("this run has a Kubernetes")
    }

    pub(super) fn kube_mut(&mut self) -> &mut ControlPlane {
        self.kubernetes.as_mut().expect("this run has a Kubernetes")
    }

    /// Lets every part of Kubernetes, and every pod, take a step.
    pub(super) fn step_kubernetes(&mut self) {
        let now = self.now;
        for node in self.kube_mut().reconcile(now) {
            self.tell(|| format!("the volume of {} is deleted", pod_name(node)));
            self.empty_volume(node, Standing::Empty);
        }
        for node in 0..PODS {
            self.run_kubelet(node);
            self.run_controller(node);
            self.run_exit_wait(node);
        }
        self.run_repair_job();
        for what in std::mem::take(&mut self.kube_mut().news) {
            self.tell(|| what);
        }
    }
}
