"""Each case has its own node on loopback, and is named RESOURCE/LOAD/USER/PROTOCOL."""

import fnmatch
import resource

import pytest
from harness.tenants.cases import Case, mismatches, separate
from harness.tenants.loads import LOADS
from harness.tenants.node import CHART, PATIENCE_SECONDS

from .trial import Result, alone, together

CASES = [case for load in LOADS for case in separate(load)]


@pytest.fixture
def patience_s(pytestconfig) -> int:
    """Returns how long a load may take to fill its resource."""
    return pytestconfig.option.patience or PATIENCE_SECONDS


def marks(case: Case) -> list[pytest.MarkDecorator]:
    if case.is_long:
        return [pytest.mark.long]
    # One case shows on every merge that the harness works.
    return [pytest.mark.quick] if case is CASES[0] else []


def judge(result: Result) -> None:
    print(result.summary)
    if result.failures:
        pytest.fail("\n".join(dict.fromkeys(result.failures)), pytrace=False)


@pytest.mark.quick
def test_every_resource_has_a_load():
    assert mismatches() == []


@pytest.mark.parametrize("case", [pytest.param(case, id=case.name, marks=marks(case)) for case in CASES])
def test_load(program, case, patience_s):
    judge(alone(program, case, patience_s))


@pytest.mark.long
@pytest.mark.alone
def test_all_loads_at_once(program, patience_s, pytestconfig):
    """The member stays below 1 GiB. It needs a release build."""
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < CHART.descriptors:
        pytest.skip(f"needs {CHART.descriptors} file descriptors")
    names = []
    for pattern in pytestconfig.option.loads.split(","):
        found = [load.name for load in LOADS if fnmatch.fnmatchcase(f"{load.name}/", f"{pattern}/*")]
        assert found, f"no load is named {pattern!r}"
        names += found
    judge(together(program, [load for load in LOADS if load.name in names], patience_s))
