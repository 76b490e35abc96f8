"""Reads scenarios, and plays one on a new cluster."""

import contextlib
import http.client
import json
import os
import re
import signal
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

from harness import Failed
from harness.cluster import Kuberaft
from harness.commands import output
from harness.net import request
from harness.wait import until

Json = dict[str, Any]

STEP_TIMEOUT_S = 120
# HTTP itself needs these, and the length follows from the body.
TRANSPORT_HEADERS = {"connection", "content-length", "date", "transfer-encoding"}
JSON_VALUE = r'"(?:[^"\\]|\\.)*"|-?\d[\d.e+-]*|true|false|\[[^\[\]]*\]'
# These follow from timing, from random IDs, or from the version. As patterns.
VARYING_FIELDS = ["cluster_id", "member_id", "node_id", r"\w*term", r"\w*index", r"\w*feature_level", "state_hash"]
# A log index: it counts the cluster's own entries too.
APPLIED_HEADER = "x-kuberaft-applied"
# `await FILE TEXT` waits for the output of a command in the background.
PRELUDE = 'set -o pipefail; await() { until grep -qs "$2" "$1"; do sleep 0.05; done; }\n'


def read_scenarios(folder: Path) -> list[Json]:
    scenarios: list[Json] = []
    for path in sorted(folder.glob("*.txt")):
        # An indented line continues the one before it.
        for line in re.sub(r"\n +", " ", path.read_text("utf-8")).splitlines():
            sign, _, rest = line.partition(" ")
            if sign == "==":
                name, nodes, *flags = rest.split()
                scenarios.append({"name": name, "nodes": int(nodes), "flags": flags, "steps": []})
            elif sign in ("$", "%", ">"):
                scenarios[-1]["steps"].append({"input": line})
            elif sign in ("mask", "fields"):
                scenarios[-1]["steps"][-1].setdefault(sign, []).extend(rest.split() if sign == "fields" else [rest])
            elif sign not in ("#", ""):
                raise Failed(f"{path}: this line has no known sign: {line}")
    return scenarios


def play(program: Path, scenario: Json) -> Json:
    """Returns the scenario with this program's results."""
    with Kuberaft(program, scenario["flags"], count=scenario["nodes"], has_sessions=False).running() as cluster:
        stage = Stage(program, cluster)
        return {**scenario, "steps": [stage.perform(step) for step in scenario["steps"]]}


class Stage:
    """A cluster, and a folder for the commands."""

    def __init__(self, program: Path, cluster: Kuberaft) -> None:
        self.address = cluster.clients[0]
        self.folder = cluster.folder / "work"
        (cluster.folder / "bin").mkdir()
        (cluster.folder / "bin/kuberaft").symlink_to(program)
        self.folder.mkdir()
        self.environment = {
            "PATH": f"{cluster.folder}/bin:{os.environ['PATH']}",
            "HOME": str(self.folder),
            "LC_ALL": "C",
            "KUBERAFT_ENDPOINTS": ",".join(cluster.clients),
            # A busy machine must not change a result.
            "KUBERAFT_TIMEOUT": "30s",
            "NODE_PIDS": " ".join(map(str, cluster.pids)),
        }
        self.placeholders = {str(cluster.folder): "FOLDER", output(program, "-V").split()[1]: "VERSION"}
        for node in cluster.dev.nodes:
            status = until("the node has the highest feature level", lambda node=node: settled_status(node["client_addr"]))
            self.placeholders[status["cluster_id"]] = "CLUSTER"
            self.placeholders[status["node_id"]] = f"NODE-{node['name']}"
            for port in ("client", "peer", "ops"):
                self.placeholders[node[f"{port}_addr"]] = f"{port.upper()}-{node['name']}"

    def perform(self, step: Json) -> Json:
        sign, _, text = step["input"].partition(" ")
        result = self.send(text) if sign == ">" else self.run(text)
        if sign == "%":
            if result["exit_code"] != 0:
                raise Failed(f"a preparation has failed: {text}\n{(self.folder / '.stderr').read_text()}")
            return step
        result["output"] = self.masked(result["output"], step).split("\n")
        if "headers" in result:
            result["headers"] = {name: self.masked(value, step) for name, value in result["headers"].items()}
        return {**step, "result": result}

    def run(self, line: str) -> Json:
        # Standard error is for people, and is not recorded. The session lets us end what a line leaves in the background.
        with (self.folder / ".stderr").open("wb") as errors, subprocess.Popen(
            ["bash", "-c", PRELUDE + line], cwd=self.folder, env=self.environment, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors,
        ) as shell:  # fmt: skip
            try:
                printed, _ = shell.communicate(timeout=STEP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                printed = b"(no end)"
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(shell.pid, signal.SIGKILL)
        return {"exit_code": shell.returncode, "output": printed.decode(errors="backslashreplace")}

    def send(self, line: str) -> Json:
        head, _, body = line.partition(" <<< ")
        target, *headers = head.split(" | ")
        method, path = target.split()
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=STEP_TIMEOUT_S)) as link:
            link.request(method, path, body.encode() or None, dict(header.split(": ", 1) for header in headers))
            response = link.getresponse()
            is_stream = response.getheader("content-type", "").startswith("text/event-stream")
            text = (first_change(response) if is_stream else response.read()).decode(errors="backslashreplace")
        kept = {name.lower(): value for name, value in response.getheaders() if name.lower() not in TRANSPORT_HEADERS}
        if APPLIED_HEADER in kept:
            kept[APPLIED_HEADER] = "0"
        return {"status": response.status, "headers": kept, "output": metric_shapes(text) if path == "/metrics" else text}

    def masked(self, text: str, step: Json) -> str:
        """Replaces what differs between two runs. A JSON value keeps its type."""
        for value, placeholder in self.placeholders.items():
            text = re.sub(rf"{re.escape(value)}(?!\d)", placeholder, text)
        fields = "|".join([*VARYING_FIELDS, *step.get("fields", [])])
        text = re.sub(rf'("(?:{fields})": ?)({JSON_VALUE})', lambda found: found[1] + blank(found[2]), text)
        for pattern in step.get("mask", []):
            text = re.sub(pattern, "0", text, flags=re.MULTILINE)
        return text


def settled_status(address: str) -> Json | None:
    status = request(address, "GET", "/v1/status").json()
    return status if status and status["cluster_feature_level"] == status["feature_level"] else None


def blank(value: str) -> str:
    if value.startswith('"'):
        return value if re.fullmatch(r'"(CLUSTER|NODE-\d)"', value) else '"*"'
    if value.startswith("["):
        return "[]"
    return "false" if value in ("true", "false") else "0"


def first_change(response: http.client.HTTPResponse) -> bytes:
    """Reads a stream of events up to the end of the first one that has changes."""
    text = b""
    while not re.search(rb'"changes".*\n\n', text, re.DOTALL) and (line := response.readline()):
        text += line
    return text


def metric_shapes(page: str) -> str:
    """Returns the type and the label names of each metric as JSON, so that a new metric is a new field."""
    labels = defaultdict(set)
    for name, pairs in re.findall(r"(?m)^(\w+)(\{.*\})? ", page):
        labels[re.sub("_(bucket|sum|count)$", "", name)].update(re.findall(r'[{,](\w+)="', pairs))
    types = sorted(re.findall(r"(?m)^# TYPE (\w+) (\w+)", page))
    return json.dumps({name: " ".join([kind, *sorted(labels[name])]) for name, kind in types}, indent=1)
