"""What all pytest suites share: the options, selection by name, and the rule that no case skips unseen."""

import argparse
import fnmatch
import signal
import subprocess
from pathlib import Path

import pytest
from faults.ageing import options as ageing_options
from faults.lifecycle import options as lifecycle_options
from harness import ROOT
from harness.commands import find_program, positive
from harness.faults import Unsupported
from harness.process import STOP_SIGNALS


def release(text: str) -> Path:
    # A failed `$(scripts/released …)` must not fall back to the program under test.
    if not text:
        raise argparse.ArgumentTypeError("the path is empty")
    return find_program(text)


def pytest_addoption(parser):
    add = parser.getgroup("kuberaft", "kuberaft (KUBERAFT names the program; the default is the debug build)").addoption
    add("--cases", metavar="NAME,…", help="whole names, or patterns such as 'file/state/*'; each must match a case")
    add("--patience", type=positive, metavar="SECONDS", help="faults: the limit of each wait")
    add("--previous", type=release, metavar="PROGRAM",
        help="lifecycle: the release on which every third seed begins; sickness: one without vitals, for mixed_versions; "
             "memory: 0.1.4, for its crash loops")
    add("--other", type=release, metavar="PROGRAM", help="sickness, memory: test this release; KUBERAFT only starts it")
    add("--worker-threads", type=positive, metavar="N", help="sickness: the members' I/O threads, as on a larger machine")
    add("--stride", type=positive, default=1, metavar="N", help="damage: in killed/*, try only every Nth flush")
    add("--loads", default="*", metavar="PATTERN,…", help="tenants: the loads of all_loads_at_once, as RESOURCE[/LOAD]")
    add("--keep", action="store_true", help="lifecycle: keep the logs of sequences that pass, too; e2e: keep the namespace")
    lifecycle_options.declare(add)
    ageing_options.declare(add)


def pytest_sessionstart():
    """Makes every stop signal unwind the fixtures, so that no node outlives the run."""

    def interrupt(*_):
        # timeout(1) sends its signal twice, and the second must not interrupt the cleanup.
        signal.signal(signal.SIGTERM, lambda *_: None)
        raise KeyboardInterrupt

    for each in STOP_SIGNALS:
        signal.signal(each, interrupt)


def case_name(item) -> str:
    return item.callspec.id if hasattr(item, "callspec") else item.name.removeprefix("test_")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    names = {case_name(item) for item in items}
    wanted = set()
    for pattern in [] if config.option.cases is None else config.option.cases.split(","):
        if not (found := fnmatch.filter(names, pattern)):
            raise pytest.UsageError(f"no case matches {pattern!r}; --collect-only lists them")
        wanted.update(found)
    # By itself, `-k install` would also select `reinstall` and all of test_install.py.
    wanted = wanted or names & {config.option.keyword} or names
    config.hook.pytest_deselected(items=[item for item in items if case_name(item) not in wanted])
    items[:] = [item for item in items if case_name(item) in wanted]
    items.sort(key=lambda item: not item.get_closest_marker("early"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    try:
        return (yield)
    except Unsupported as reason:
        pytest.skip(str(reason))


def announce_skip(report) -> None:
    """Passes a skip through scripts/skip, which makes it a failure with CI=true."""
    reason = report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else "it is expected to fail"
    command = [ROOT / "scripts/skip", report.nodeid, " ".join(reason.split())]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    report.sections.append(("Captured stdout of scripts/skip", done.stderr))
    if done.returncode != 0:
        report.outcome = "failed"
        report.longrepr = done.stderr


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.when == "call":
        item.has_failed = report.failed
        if report.failed and hasattr(item, "logs"):
            report.sections.append(("the members' logs", item.logs()))
    if report.skipped and not item.get_closest_marker("unsuited"):
        announce_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    report = yield
    if report.skipped:
        report.outcome = "failed"
        report.longrepr = "a whole module may not skip; skip in its cases, where scripts/test counts it"
    return report


@pytest.hookimpl(trylast=True)
def pytest_runtest_logreport(report):
    """Shows a case's figures, or why it was skipped. pytest itself shows only the output of a failure."""
    has_ended = report.skipped or (report.passed and report.when == "call")
    if has_ended and (printed := report.capstdout + report.capstderr):
        print(f"\n{printed}", end="", flush=True)


def pytest_sessionfinish(session):
    """Fails a run in which every case was skipped."""
    if hasattr(session.config, "workerinput") or session.exitstatus != pytest.ExitCode.OK:
        return
    results = session.config.pluginmanager.get_plugin("terminalreporter").stats
    if "skipped" in results and "passed" not in results:
        print("\nFAILED: no case could run")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


@pytest.fixture(scope="session")
def program() -> Path:
    try:
        return find_program()
    except SystemExit:
        pytest.fail("there is no program to test; run cargo build --profile test, or set KUBERAFT", pytrace=False)


@pytest.fixture
def patience_s(pytestconfig) -> int:
    return pytestconfig.option.patience or 120
