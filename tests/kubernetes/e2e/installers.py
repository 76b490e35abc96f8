"""The tools that people install the chart with, behind one interface."""

import json
import shutil

from .cluster import CHART, RELEASE, command
from .environment import Missing


class Helm:
    """Helm 3 or 4."""

    def __init__(self, cluster, program):
        if not shutil.which(program):
            raise Missing(f"needs {program} on PATH")
        self.cluster, self.name = cluster, program

    def run(self, *words, **options):
        return command(self.name, "-n", self.cluster.namespace, *words, **options)

    def apply(self, values=None, release=RELEASE):
        """Installs or upgrades the release. Returns what the tool has printed."""
        return self.run("upgrade", "--install", release, CHART, *self.cluster.values(), "--values=-",
                        input=json.dumps(values or {}))

    def roll_back(self):
        self.run("rollback", RELEASE)

    def uninstall(self, release=RELEASE):
        self.run("uninstall", release)


class Rendered:
    """`helm template` and `kubectl apply`, where the chart sees nothing of the cluster."""

    name = "helm template"

    def __init__(self, cluster):
        self.cluster, self.applied = cluster, {}

    def apply(self, values=None, release=RELEASE):
        manifests = self.cluster.helm("template", release, CHART, "--skip-tests", *self.cluster.values(), "--values=-",
                                      input=json.dumps(values or {}))
        self.applied.setdefault(release, []).append(manifests)
        return command("kubectl", "apply", "--filename=-", input=manifests) + manifests

    def roll_back(self):
        history = self.applied[RELEASE]
        history.append(history[-2])
        command("kubectl", "apply", "--filename=-", input=history[-1])

    def uninstall(self, release=RELEASE):
        """Keeps the archive's claim, as its annotations tell each GitOps tool to."""
        objects = {one for manifests in self.applied.pop(release) for one in manifests.split("\n---\n")}
        doomed = "\n---\n".join(one for one in objects if "helm.sh/resource-policy: keep" not in one)
        command("kubectl", "delete", "--ignore-not-found", "--filename=-", input=doomed)
