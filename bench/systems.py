"""What only benchmarks share: the build, the load, statistics, the command line and the pages."""

import argparse
import contextlib
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Failed
from harness.commands import find_program, output, positive
from harness.process import script
from memory import evict


def progress(text):
    print(text, file=sys.stderr, flush=True)


def load_command(generator, endpoints, seconds, *flags):
    return [str(generator), "bench", "--endpoints", ",".join(endpoints), "--duration", f"{seconds}s", "-o", "json",
            *map(str, flags)]  # fmt: skip


def load(generator, endpoints, seconds, *flags):
    """One run of the load generator; its report. No operation may fail."""
    return checked_report(output(*load_command(generator, endpoints, seconds, *flags)))


def checked_report(text):
    report = json.loads(text)
    if report["errors"]:
        raise Failed(f"the load had errors: {report['errors']}")
    return report


# --- binaries -----------------------------------------------------------------------------------


def build_kuberaft(profile: str = "dist") -> Path:
    """Returns $KUBERAFT, or else the build that users run."""
    if os.environ.get("KUBERAFT"):
        return find_program()
    progress(f"building kuberaft ({profile})")
    command = ["cargo", "build", f"--profile={profile}", "--locked", "--message-format=json-render-diagnostics"]
    try:
        built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True)
    except subprocess.CalledProcessError as error:
        raise Failed("kuberaft does not build") from error
    for line in reversed(built.stdout.splitlines()):
        message = json.loads(line)
        if message.get("executable") and message["target"]["name"] == "kuberaft":
            return Path(message["executable"])
    raise Failed("cargo built no binary called kuberaft")


@contextlib.contextmanager
def fresh_copy(program: str | Path, parent: str) -> Iterator[Path]:
    """Gives a copy that nothing else runs, and that is not in the page cache.

    How a file came into that cache decides how it is mapped. Two identical programs can differ by a tenth in resident memory.
    """
    with tempfile.TemporaryDirectory(prefix="kuberaft-program-", dir=parent) as folder:
        copy = Path(shutil.copy(shutil.which(program) or program, folder))
        evict(folder)
        yield copy


def version(binary):
    """What the binary says its version is: `etcd Version: 3.7.3`, `kuberaft 0.1.0`."""
    if not (found := re.match(r"(?:etcd Version:|kuberaft) (\S+)", output(binary, "--version"))):
        raise Failed(f"{binary} does not tell its version")
    # The program does not know its profile, but Cargo names the folder after it.
    profile = Path(binary).parent.name
    guided = " of `scripts/pgo`" if Path(binary).parent.parent.name == "pgo" else ""
    return f"{found[1]} (`{profile}` build{guided})" if profile in ("dist", "release", "debug") else found[1]


def cpu_model():
    found = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return found[1] if found else os.uname().machine


def file_system(folder):
    """The type of the file system that holds `folder`."""
    folder, best = os.path.realpath(folder), ("", "unknown file system")
    for line in Path("/proc/mounts").read_text().splitlines():
        _, point, kind = line.split()[:3]
        if os.path.commonpath([folder, point]) == point and len(point) >= len(best[0]):
            best = (point, kind)
    return best[1]


# --- what the scripts share ---------------------------------------------------------------------


def alternating(rounds, sides):
    """Each side once in each round. The first one meets the machine in another state, so they take turns."""
    for number in range(rounds):
        for side in sides if number % 2 == 0 else sides[::-1]:
            # Otherwise it pays for what a build or the side before has written or deleted.
            os.sync()
            yield side


def spread(ratios):
    """The median, with the least and the most."""
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def cost(ratios: list[float]) -> str:
    """Like `spread`, but gives no median if the rounds disagree on which side is faster."""
    if min(ratios) <= 1 <= max(ratios):
        return f"inconclusive ({min(ratios):.2f}–{max(ratios):.2f})"
    return spread(ratios)


def machine(folder):
    return f"{os.cpu_count()} cores, {cpu_model()}, Linux {os.uname().release.split('-')[0]}, {file_system(folder)}"


def write_page(name, lines):
    page = ROOT / "bench" / "results" / name
    page.write_text("\n".join([*lines, ""]))
    progress(f"written to {page.relative_to(ROOT)}")


def print_report(lines: list[str]) -> None:
    """Prints the results of a benchmark that has no page in the manual."""
    print("\n".join(lines))


def argument_parser(description, has_rounds=True):
    epilog = "Environment: KUBERAFT names a built kuberaft, ETCD a built etcd. Leave the machine alone meanwhile."
    parser = argparse.ArgumentParser(description=description, epilog=epilog)
    if has_rounds:
        parser.add_argument("--rounds", type=positive, default=5, help="alternating rounds (5)")
    parser.add_argument("--dir", default=os.environ.get("TMPDIR") or "/var/tmp",
                        help="where fresh data is put; a real disk, not tmpfs (TMPDIR or /var/tmp)")  # fmt: skip
    return parser


def run(parser, measure):
    """Calls `measure` with the options, and turns its failure into a message."""
    options = parser.parse_args()
    with script():
        if file_system(options.dir) in ("tmpfs", "ramfs"):
            raise Failed(f"{options.dir} is in memory, where a flush costs nothing; name a disk with --dir")
        measure(options)
