"""The rows run one after another in one namespace, under one load. Each returns the figures that it has measured."""

import contextlib
import inspect
import os
import time
from pathlib import Path

import pytest

from .cluster import Cluster, command
from .environment import Environment, Missing, Unsuited
from .load import Load
from .rows import Test

IS_INTERRUPTED = pytest.StashKey[bool]()
# A row inherits the release of the one before it, so the order of the files is fixed. Others come last.
ORDER = ["install", "outside", "plain", "scale", "pods", "upgrade", "nodes", "recovery", "tls", "chaos", "soak", "values",
         "access", "documented", "store", "archive", "repair", "helm", "dashboard", "damage", "overlaps", "walk", "changes",
         "staged"]


def pytest_collection_modifyitems(items):
    ranks = {f"test_{name}.py": rank for rank, name in enumerate(ORDER)}
    here = Path(__file__).parent
    items.sort(key=lambda item: ranks.get(item.path.name, len(ranks)) if item.path.parent == here else -1)


def uncaptured(config):
    return config.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled()


@pytest.fixture(scope="session")
def deployment(pytestconfig):
    """Yields what the rows work with. At the end, it reads every acknowledged write once more."""
    image = os.environ.get("KUBERAFT_E2E_IMAGE", "")
    if ":" not in image:
        pytest.skip("needs KUBERAFT_E2E_IMAGE=repository:tag")
    if hasattr(pytestconfig, "workerinput"):
        pytest.fail("the rows share the cluster's nodes, so run them without -n", pytrace=False)
    namespace = os.environ.get("KUBERAFT_E2E_NAMESPACE", f"kuberaft-e2e-{os.getpid()}")
    cluster = Cluster(image, namespace)
    environment = Environment(cluster)
    with contextlib.ExitStack() as cleanup:
        if not pytestconfig.option.keep:
            cleanup.callback(command, "kubectl", "delete", "namespace", namespace, "--wait=false", check=False)
        cleanup.callback(cluster.close)
        cleanup.callback(environment.mend_all)
        cluster.create_namespace()
        load = Load(cluster)
        yield Test(cluster, load, environment)
        if pytestconfig.stash.get(IS_INTERRUPTED, False):
            return
        load.finish()
        totals = ", ".join(f"{number} {name.replace('_', ' ')}" for name, number in load.totals.items())
        with uncaptured(pytestconfig):
            print(f"\n{totals}: linearizable in each of {load.rounds} rounds, nothing lost", flush=True)


@pytest.fixture
def test(request, deployment):
    """Yields the deployment, and clears it after a failure."""
    deployment.is_last_row = request.node is request.session.items[-1]
    yield deployment
    if not getattr(request.node, "has_failed", False):
        return
    if request.node.name == "test_install":
        request.session.shouldfail = "every other row would wait in vain for the same three members"
    else:
        deployment.start_over()


def run_row(item, name: str) -> str:
    test = item.funcargs["test"]
    try:
        if item.get_closest_marker("fresh"):
            test.load.finish()
        else:
            test.prepare()
        return item.obj(**{argument: item.funcargs[argument] for argument in inspect.signature(item.obj).parameters})
    except Missing as error:
        config = item.config
        is_named = config.option.cases or config.option.keyword or any("::" in argument for argument in config.args)
        if isinstance(error, Unsuited) and not is_named:
            item.add_marker("unsuited")
            print(f"NOT SELECTED: tests/kubernetes/e2e {name}: {error}", flush=True)
        pytest.skip(str(error))
    except KeyboardInterrupt:
        item.config.stash[IS_INTERRUPTED] = True
        raise


def pytest_pyfunc_call(pyfuncitem):
    """Calls a row, and prints its progress and its figures as they come."""
    name = pyfuncitem.name.removeprefix("test_")
    began = time.monotonic()
    with uncaptured(pyfuncitem.config):
        print(flush=True)
        figures = run_row(pyfuncitem, name)
        print(f"{name:24} {time.monotonic() - began:6.1f} s  {figures}", flush=True)
    return True
