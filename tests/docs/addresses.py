#!/usr/bin/env python3
"""Checks that the pages and anchors which alerts, messages and the chart link to exist, for this version and the last release.

Those links lead to GitHub, which has no redirects. So an address needs a file and a heading.
"""

import argparse
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RELEASED = Path(__file__).with_name("released-addresses.txt")
SHIPPED = ["src", "crates", "charts", "k8s", "systemd", "ui/src", "Dockerfile"]
# Tests, and the generator of reference pages, whose links the site checks.
NOT_SHIPPED = [":!*/tests/*.rs", ":!*/tests.rs", ":!src/cli/reference.rs"]
# A path in the repository, a runbook of an alert, or a string relative to docs/, as in the catalog of findings.
ADDRESS = re.compile(r'(?:docs/|(?=RUNBOOKS/)|"(?!docs/))((?:RUNBOOKS/)?[a-z][a-z0-9/-]*\.md(?:#[\w-]+)?)')


def linked(*commit: str) -> Iterator[str]:
    """Yields the addresses, relative to docs/, in a commit or else in the work tree."""
    command = ["git", "grep", "-Ih", r"\.md", *commit, "--", *SHIPPED, *NOT_SHIPPED]
    text = subprocess.check_output(command, cwd=ROOT, encoding="utf-8")
    # The chart replaces these with the addresses next to them in runbooks.sed.
    replaced = re.findall(r"(?m)^s\|(RUNBOOKS/[^|]+)", text)
    for address in ADDRESS.findall(text):
        if address not in replaced:
            yield address.replace("RUNBOOKS", "runbooks")


def exists(address: str) -> bool:
    name, _, anchor = address.partition("#")
    page = ROOT / "docs" / name
    if not page.is_file():
        return False
    prose = "".join(page.read_text(encoding="utf-8").split("```")[::2])
    headings = re.findall(r"^#+ (.*)", prose, re.MULTILINE)
    return not anchor or anchor in {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", metavar="COMMIT", help=f"first write the addresses of a release to {RELEASED.name}")
    options = parser.parse_args()
    if options.record:
        RELEASED.write_text("".join(f"{address}\n" for address in sorted(set(linked(options.record)))), encoding="utf-8")
    addresses = {*RELEASED.read_text(encoding="utf-8").split(), *linked()}
    if missing := sorted(address for address in addresses if not exists(address)):
        sys.exit(f"the program or the chart links to these addresses, which docs/ lacks: {', '.join(missing)}")
    print(f"ok: the {len(addresses)} addresses in alerts, messages and the chart exist")


if __name__ == "__main__":
    main()
