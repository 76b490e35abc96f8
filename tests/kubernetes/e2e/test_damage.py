"""Volumes with damaged files."""

from harness import damage

from .cluster import Cluster
from .rows import Test, expect

TOOLS = "e2e-tools-damage"


def events(cluster: Cluster, pod: str) -> dict[tuple[str, int], str]:
    """Returns the reason of each Event that is about the pod or names it."""
    found = cluster.api(f"/api/v1/namespaces/{cluster.namespace}/events")["items"]
    return {(each["metadata"]["uid"], each.get("count", 1)): each["reason"] for each in found
            if each["involvedObject"]["name"] == pod or pod in each.get("message", "")}


def repair(test: Test, pod: str, script: str, kind: str, reasons: set[str]) -> float:
    """Damages the volume of a pod while it is gone. Returns the seconds from the next start until three members vote."""
    cluster = test.cluster
    old = cluster.pods()[pod]
    node_id = cluster.status(pod)["node_id"]
    earlier = events(cluster, pod)
    test.environment.tools(TOOLS, node=old.node, claim=f"data-{pod}")
    with test.measured(kind) as measured:
        # A running member would repair the files from its memory, so the new pod must wait.
        nodes = cluster.nodes()
        try:
            cluster.kubectl("cordon", *nodes)
            cluster.delete(pod)
            cluster.wait_replaced({pod: old.uid})
            test.environment.sh(TOOLS, f"cd /volume/data; {script}")
        finally:
            test.environment.remove_tools(TOOLS)
            cluster.kubectl("uncordon", *nodes)
        took_s = cluster.settle(3)
        measured.whole()
    cluster.wait_for(f"{pod} to count a {kind}", lambda: cluster.metric(pod, f'kuberaft_storage_repairs_total{{kind="{kind}"}}'))
    is_replaced = cluster.status(pod)["node_id"] != node_id
    expect(is_replaced == (kind == "replacement"), f"{pod} has {'a new' if is_replaced else 'its old'} ID after a {kind}")
    expect(cluster.starts()[pod][1] == 0, f"{pod} has exited during its repair")
    cluster.wait_for(f"the Events {sorted(reasons)}",
                     lambda: reasons <= {reason for key, reason in events(cluster, pod).items() if key not in earlier})
    return took_s


def test_damaged_volume(test: Test) -> str:
    """A pod with a damaged log, and one with a damaged state, get ready by themselves, and Events say how."""
    first, second = test.cluster.followers()
    own = {"DataDamaged", "Repaired"}
    log_s = repair(test, first, f"truncate --no-create --size=4200 {damage.SEGMENTS}", "replacement",
                   own | {"MemberReplaced", "MemberPromoted"})
    state_s = repair(test, second, "for conf in data/state-*/conf; do yes damaged | head -9 >$conf; done", "snapshot", own)
    test.load.finish()
    return f"three voters {log_s:.1f} s after a start with a damaged log, and {state_s:.1f} s after one with a damaged state"
