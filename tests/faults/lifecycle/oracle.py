"""Compares what nodes report and serve with what clients were told."""

import base64
import json
import time
from pathlib import Path
from typing import Any

from .client import ANCHOR
from .history import History, Row, State, checksum_of, difference
from .node import ROOT, Mode, Node
from .verdict import Promise, Violation

STREAM = ROOT | {"Accept": "application/x-ndjson"}
# The timeout of a read that a node may rightly hold back. A response that comes later goes unchecked.
GLANCE_S = 0.1
# How long a starting node waits for the others to say whether its cluster has moved on (docs/repair/recovery.md).
INQUIRY_S = 2


def ready_status(node: Node) -> dict[str, Any] | None:
    """Returns the status of a node that reports ready."""
    if node.get("/readyz").status != 200:
        return None
    # Readiness may have ended in between; the status has its own verdict, taken together with its figures.
    status = node.status()
    return status if status.get("healthy") else None


def check_ready(node: Node, status: dict[str, Any], history: History) -> None:
    """A ready node is in the right cluster, has what was committed before it started, and votes."""
    if status["cluster_id"] != history.cluster_id:
        raise Violation(Promise.READY, f"{node} is ready in cluster {status['cluster_id']}, not {history.cluster_id}")
    if status["revision"] < node.revision_at_start:
        raise Violation(Promise.READY, f"{node} is ready at revision {status['revision']}, but {node.revision_at_start} "
                                       "was acknowledged before it started")
    if status["node_id"] not in [voter["node_id"] for voter in status["voters"]]:
        raise Violation(Promise.READY, f"{node} was added as a voter, and is ready although it does not vote")


def check_stale_read(node: Node) -> None:
    """A node that has not caught up may refuse a stale read, but never serves it from an empty store."""
    # An empty store demands no credentials.
    if node.mode is Mode.SERVE:
        response = node.request("GET", f"/v1/kv/{ANCHOR}?consistency=stale", headers={}, timeout_s=GLANCE_S)
        is_absent = response.json().get("code") == "key_not_found"
    else:
        query = json.dumps({"key": base64.b64encode(ANCHOR.encode()).decode(), "serializable": True})
        response = node.request("POST", "/v3/kv/range", query.encode(), headers={}, timeout_s=GLANCE_S)
        is_absent = response.status == 200 and not response.json().get("kvs")
    if is_absent:
        raise Violation(Promise.READY, f"{node} responds to a stale read that the cluster's first key does not exist")


def check_linearizable_read(node: Node) -> None:
    """A node with old data may refuse a read, but never serves it from that data."""
    response = node.request("GET", "/v1/kv?prefix=&count_only", timeout_s=GLANCE_S)
    if response.status == 200 and (revision := response.json()["revision"]) < node.revision_at_start:
        raise Violation(Promise.READY, f"{node} serves a linearizable read at revision {revision}, but "
                                       f"{node.revision_at_start} was acknowledged before it started")


def check_outdated(node: Node, history: History) -> None:
    """A node whose directory has a quorum of its own must ask the running cluster before it serves.

    It does not wait for ever, so on a slow machine it may serve until the response arrives. Only what it does before its
    wait is over is certainly wrong.
    """
    try:
        check_linearizable_read(node)
        if status := ready_status(node):
            check_ready(node, status, history)
    except Violation:
        if time.monotonic() < node.started_at + INQUIRY_S:
            raise


def read_state(node: Node, with_values: bool = True, query: str = "") -> tuple[State] | None:
    """Reads all keys, by default linearizably. The tuple tells an empty store from a failed read."""
    parameters = filter(None, ["prefix=", "" if with_values else "keys_only", query])
    response = node.request("GET", "/v1/kv?" + "&".join(parameters), headers=STREAM)
    if response.status == 401:
        raise Violation(Promise.NOTHING_LOST, f"{node} does not accept root's password: {response}")
    if response.status != 200:
        return None
    rows = map(json.loads, response.body.splitlines())
    return ({row["key"]: Row(row["mod_revision"], checksum_of(row.get("value", "").encode())) for row in rows},)


def read_auth(node: Node) -> bool | None:
    """Returns whether the node demands credentials, or None if it does not serve."""
    return {200: False, 404: False, 401: True}.get(node.get(f"/v1/kv/{ANCHOR}").status)


def serves_everything(node: Node, history: History) -> bool:
    """Returns False if the node does not serve yet. No write may be under way."""
    # Reading all values takes long, so most checks after the first of a process read only their revisions.
    with_values = not node.has_served_values or history.revision % 4 == 0
    read = read_state(node, with_values)
    has_auth = read_auth(node)
    if read is None or has_auth is None:
        return False
    expected = history.state()
    if not with_values:
        expected = {key: Row(row.mod_revision, checksum_of(b"")) for key, row in expected.items()}
    if read[0] != expected:
        raise Violation(Promise.NOTHING_LOST, f"{node} serves {difference(expected, read[0])}")
    if has_auth != history.has_auth:
        raise Violation(Promise.NOTHING_LOST, f"{node} has authentication {'enabled' if has_auth else 'disabled'}")
    node.has_served_values = True
    node.revision_served = history.revision
    return True


def check_refusal(node: Node, naming: str = "") -> None:
    """A node that refuses its data exits with a documented code, and its last lines give the reason."""
    check_no_panic()
    if node.exit_code() not in (1, 3, 5) or not node.output().strip():
        raise Violation(Promise.EXIT_CODE, f"{node} refuses its data with exit code {node.exit_code()}")
    if naming not in node.output():
        raise Violation(Promise.NEVER_STUCK, f"{node} refuses its data, but does not name `{naming}`")


def panics() -> list[str]:
    logs = [log for log in sorted(Path().glob("*.log")) if log.name != "steps.log"]
    lines = [(log, line) for log in logs for line in log.read_text(errors="replace").splitlines()]
    return [f"{log}: {line}" for log, line in lines if "panicked" in line]


def check_no_panic() -> None:
    if found := panics():
        raise Violation(Promise.NO_PANIC, found[0])
