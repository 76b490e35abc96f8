"""Each sequence has its own namespaces, with only a loopback interface and small tmpfs mounts."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from harness import ROOT
from harness.commands import UNSHARE, skip
from harness.faults import require
from harness.process import Processes

from .options import SEEDS
from .plan import CROSSING_ACTIONS, Plan, draw_actions, has_archive, wants_s3

# When the first process of a PID namespace ends, the kernel ends the others, so no node outlives its sequence.
ISOLATED = [UNSHARE, "--net", "--mount", "--pid", "--fork", "--kill-child"]


def pytest_generate_tests(metafunc):
    given = metafunc.config.option.seeds
    if "crossing" in metafunc.fixturenames:
        # Together, the crossings' own seeds cover every beginning.
        cases = [pytest.param(seed, name, id=f"{name}/{seed}" if given else name)
                 for own, name in enumerate(CROSSING_ACTIONS) for seed in given or [own]]
        metafunc.parametrize(("seed", "crossing"), cases)
    elif "seed" in metafunc.fixturenames:
        # Sequences with an archive take longest, so they start first.
        seeds = sorted(given, key=lambda seed: not has_archive(seed)) if given else SEEDS
        metafunc.parametrize("seed", seeds, ids="seed-{}".format)


def s3_server() -> str | None:
    """Returns the path of an S3 server. Without one, a sequence still runs, with a directory."""
    found = subprocess.run([ROOT / "scripts/s3-server"], stdout=subprocess.PIPE, text=True, check=False)
    if found.returncode == 0 and (path := shutil.which(found.stdout.strip())):
        return os.path.abspath(path)
    assert skip("tests/faults/lifecycle with S3", "scripts/s3-server provides no server") == 0
    return None


def repeat_command(plan: Plan) -> str:
    previous = [f"--previous={plan.previous}"] if plan.previous else []
    return "KUBERAFT=" + shlex.join([plan.program, "scripts/pytest", "-k", f"seed-{plan.seed}", f"--seeds={plan.seed}",
                                     *previous, f"--actions={','.join(plan.actions)}"])


@pytest.fixture
def run(request, program, patience_s, seed):
    """Yields the function that runs steps with the case's seed. A failure keeps the logs and the disks."""
    options = request.config.option
    folder = Path(tempfile.mkdtemp(prefix=f"kuberaft-lifecycle-{seed}-"))
    processes = Processes(folder, cwd=folder, env=os.environ | {"PYTHONPATH": str(ROOT / "tests")})

    def run_steps(actions: list[str], server: str | None = None) -> None:
        require("the right to create namespaces and mount a tmpfs", *ISOLATED, "mount", "-t", "tmpfs", "trial", folder)
        plan = Plan(seed, actions, str(program), options.previous and str(options.previous), patience_s, server)
        processes.start("steps", *ISOLATED, sys.executable, "-B", "-m", "faults.lifecycle.sequence", plan.to_json())
        if processes.running["steps"].wait() != 0:
            pytest.fail(f"{processes.log('steps')}logs and disks: {folder}\nto repeat: {repeat_command(plan)}", pytrace=False)
        if options.keep:
            print(f"logs: {folder}")

    yield run_steps
    processes.close()
    if not (options.keep or getattr(request.node, "has_failed", False)):
        shutil.rmtree(folder, ignore_errors=True)


def test_sequence(run, seed, pytestconfig):
    options = pytestconfig.option
    run(options.actions or draw_actions(seed, options.steps), s3_server() if wants_s3(seed) else None)


@pytest.mark.long
def test_crossing(run, crossing):
    run([crossing])
