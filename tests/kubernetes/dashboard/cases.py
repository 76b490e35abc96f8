"""Runs panels' queries in promtool, on samples that a live cluster yields only by chance or with more machines."""

import json
import subprocess
from pathlib import Path

from harness import Failed
from prometheus import PANELS, Json, intervals, substitute

CLUSTER = {"namespace": "n", "release": "r", "service": "kv-peers", "cluster": "east"}
# Samples are a minute apart, from 0 to 600 s. The time range is the second half.
VARIABLES = CLUSTER | intervals(300, 60)


def series(metric: str, instance: str, values: object, **labels: object) -> Json:
    """Returns a series in promtool's notation, or a constant one. The pod's name is the first letter of the instance."""
    name = metric if metric in ("up", "process_start_time_seconds", "etcd_server_is_learner") else f"kuberaft_{metric}"
    pairs = ",".join(f'{key}="{value}"' for key, value in (CLUSTER | {"instance": instance, "pod": instance[0]} | labels).items())
    return {"series": f"{name}{{{pairs}}}", "values": values if isinstance(values, str) else f"{values}x10"}


def member(pod: str, term: int, *, tolerance: int | None = None, has_leader: int = 1, **labels: str) -> list[Json]:
    """Returns the series of a member, which leads if it has a tolerance."""
    values = {"up": 1, "raft_term": term, "raft_voters": 3, "raft_has_leader": has_leader,
              "raft_is_leader": int(tolerance is not None), "raft_failure_tolerance": tolerance}
    return [series(metric, pod, value, **labels) for metric, value in values.items() if value is not None]


def election(term: int, values: object, cause: str = "crash") -> Json:
    return series("election_timestamp_seconds", "c", values, term=term, to="b", cause=cause)


def total(instance: str, values: object, cause: str = "crash") -> Json:
    return series("cluster_elections_total", instance, values, cause=cause)


def report(instance: str, state: str, **severities: str) -> list[Json]:
    """Returns a member's health, with a finding of each code."""
    findings = [series("health_finding", instance, 1, code=code, severity=severity, summary="Text.")
                for code, severity in severities.items()]
    return [series("health_state", instance, 1, state=state), *findings]


def rows(**severities: int) -> Json:
    return {f'code="{code}", summary="Text."': number for code, number in severities.items()}


LAST_SIXTEEN = [election(term, f"_x9 {500 + term}x1") for term in range(16)]
# The series, and what each panel's first query returns: a number, or numbers by their labels.
CASES: dict[str, tuple[list[Json], Json]] = {
    "a slow leader has handed over, and is not scraped since": (
        [*member("a", 9, tolerance=1), *member("b", 10, tolerance=1), *member("c", 10), *report("a", "healthy"),
         *report("c", "healthy"), *report("b", "needs_attention", slow_disk="warning", no_client_tls="advice"),
         election(10, 400, "health")],
        {"Health": 4, "Findings": rows(slow_disk=2, no_client_tls=1), "Elections": 1, "Spread": 0}),
    "a member starts during an election": (
        [*member("a", 0, has_leader=0), *member("b", 9, has_leader=0), *report("a", "starting"), *report("b", "no_leader")],
        {"Health": 7}),
    "the new leader is scraped before the old one": (
        [*member("a", 9, tolerance=1), *member("b", 10, tolerance=0), *member("c", 9)],
        {"Leader": {'pod="b"': 1}, "Leader by pod": {'pod="a"': 2, 'pod="b"': 3, 'pod="c"': 2}, "Failure tolerance": 0}),
    "the new leader is scraped last, and its clock is behind": (
        [series("up", "a", 0), *member("b", 9), *member("c", 10), election(10, 400),
         series("election_timestamp_seconds", "c", 401, term=9, to="a")],
        {"Leader": {'pod="b"': 1}, "Leader by pod": {'pod="a"': 0, 'pod="b"': 3, 'pod="c"': 2}, "Failure tolerance": {}}),
    "only a follower is scraped after the election": (
        [*member("a", 9, tolerance=1), *member("b", 9), *member("c", 10), election(10, 400)], {"Leader": {'pod="b"': 1}}),
    "only the leader knows that a follower is behind, and it is not scraped": (
        [series("up", "a", 0), *member("b", 9), *member("c", 9), *member("d", 9)], {"Failure tolerance": {}, "Spread": {}}),
    "all pods are deleted": (
        [series("up", "a", "1x7 stale")], {"Health": -1, "Health over time": -1, "Failure tolerance": {}}),
    "the cluster has never been scraped": ([], {"Health": -1, "Health over time": -2}),
    "the voters share a machine outside Kubernetes": (
        [*member("a", 9, tolerance=1), series("kube_majority_on_one_node", "a", 0),
         *report("a", "healthy", majority_on_one_machine="advice", majority_in_one_zone="advice")], {"Spread": 3}),
    "the voters share a zone": (
        [*member("a", 9, tolerance=1), series("kube_majority_on_one_node", "a", 0),
         *report("a", "healthy", majority_in_one_zone="advice")], {"Spread": 1}),
    "the archiver's clock is ahead": ([series("archive_success_timestamp_seconds", "a", 603)], {"Archive lag": 0}),
    "nothing fails": (
        [series("http_requests_total", "a", 7, route="/v1/kv", code=503), series("auth_refusals_total", "a", 0, reason="denied"),
         series("archive_errors_total", "a", 0)], {"Request errors": {}, "Access refusals": {}, "Archive problems": {}}),
    "a cut-off candidate has the highest term": (
        [*member("a", 9, tolerance=0), *member("b", 9), *member("c", 50, has_leader=0)], {"Leader": {'pod="a"': 1}}),
    "no quorum, next to another cluster": (
        [*member("c", 9, has_leader=0), election(9, 400), *member("x", 9, tolerance=1, release="other")],
        {"Leader": {'pod="No leader"': 0}, "Failure tolerance": -1}),
    "more elections between two scrapes than a member lists, while one is cut off and one is replaced": (
        [total("a", 3), total("c1", "7x7 stale"), total("c", "_x9 47x1"), total("c", "0x8 2x1", "new"), *LAST_SIXTEEN],
        {"Elections": 42}),
    "as many just after the first scrape": (
        [total("a", "_x7 3x3"), total("c", "_x7 7 7 47 47"), *LAST_SIXTEEN], {"Elections": 40}),
    "monitoring of an old cluster begins in the range": (
        [total("c", "_x8 900x2"), election(1, "_x8 100x2"), election(2, "_x8 350x2")], {"Elections": 1}),
    "a cut-off member learns of old elections": ([total("a", "1x7 5x2"), total("c", 5), election(5, 100)], {"Elections": 0}),
    "the cluster is installed again": (
        [total("c", "90x6 0 1x2"), election(1, "_x7 400x3", "start"), election(2, "_x8 450x2")], {"Elections": 2}),
    "a container restarts, and its pod is replaced": (
        [series("process_start_time_seconds", "a1", "1x6 400 stale"), series("process_start_time_seconds", "a2", "_x9 500x1")],
        {"Restarts": 2}),
    "members restart and catch up": (
        [series("raft_commit_index", "a", "9000+60x10"), series("raft_commit_index", "b", "9000+60x7 0 9540 9600"),
         series("raft_commit_index", "c", "5x9 9600")], {"Proposals": 1}),
    "two members serve requests": (
        [series("http_requests_total", pod, "0+60x10", route="/v1/kv", code=code) for pod in "ab" for code in (200, 503)],
        {"Request rate": 4, "Failed requests": 0.5, "Requests": {'route="/v1/kv"': 4}, "Request errors": {'code="503"': 2}}),
    "a standby lags": (
        [*member("a", 1, tolerance=1), series("follow_phase", "a", 1, phase="shadow"), series("follow_lag_seconds", "a", 7),
         series("follow_lag_revisions", "a", 30)],
        {"Phase": {'phase="shadow"': 1}, "Time behind the source": 7, "Revisions behind the source": 30}),
    "one member has repaired values, and another was replaced before its first scrape": (
        [series("storage_repairs_total", "a", "0x7 2x2", kind="value"), series("storage_repairs_total", "a", 0, kind="log"),
         series("storage_repairs_total", "b", "_x9 1x1", kind="replacement")],
        {"Repairs": {'kind="value", pod="a"': 2, 'kind="replacement", pod="b"': 1}}),
    "an upgrade waits": (
        [series("rollback_possible", "a", 1), series("upgrade_finalize_timestamp_seconds", "a", 1000)],
        {"Rollback": 1, "Finalization in": 400}),
}


def expectation(title: str, wanted: float | dict[str, float]) -> Json:
    samples = wanted if isinstance(wanted, dict) else {"": wanted}
    return {"expr": substitute(PANELS[title]["targets"][0]["expr"], VARIABLES), "eval_time": "10m",
            "exp_samples": [{"labels": f"{{{labels}}}", "value": value} for labels, value in samples.items()]}


def with_dual_stack(given: list[Json]) -> list[Json]:
    """Returns the series, and a copy of each from the pod's IPv6 address."""
    return given + [each | {"series": each["series"].replace('instance="', 'instance="[::]')} for each in given]


# The same release in another Kubernetes cluster. Its pods have the same names and addresses.
NAMESAKE = [each | {"series": each["series"].replace('cluster="east"', 'cluster="west"')}
            for each in [*member("a", 99, tolerance=2), *member("b", 99), *report("a", "fenced", fenced="critical"),
                         election(99, 550), total("a", "0+9x10"), series("process_start_time_seconds", "a", "1+1x10")]]


def check(folder: Path) -> None:
    tests = [{"name": name, "interval": "1m", "input_series": scraped,
              "promql_expr_test": [expectation(*each) for each in wanted.items()]}
             for name, (given, wanted) in CASES.items() for scraped in (given, with_dual_stack(given), given + NAMESAKE)]
    (folder / "cases.json").write_text(json.dumps({"tests": tests}))
    done = subprocess.run(["promtool", "test", "rules", folder / "cases.json"], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failed(done.stdout + done.stderr)
    print(f"ok: the panels have the right values in {len(CASES)} constructed cases, with dual stack and next to a namesake")
