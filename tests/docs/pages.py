"""The commands that a page of the documentation prints, in their order."""

import collections
import os
import re
import textwrap

ROOT = os.path.normpath(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))
# This section of the README needs a cluster, so tests/e2e runs it.
ON_KUBERNETES = "Install on Kubernetes"
HEADING_OR_BLOCK = re.compile(r"^#+ ([^\n]*)|^ *(<!-- needs: [^\n]+ -->\n *)?```(\w*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)

Block = collections.namedtuple("Block", "section commands")


def blocks(page):
    """Each fenced block of shell commands, with the heading above it. `page` is relative to the repository.

    Skips a block that directly follows `<!-- needs: WHAT -->`, which marks commands that no test can run.
    """
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        parts = HEADING_OR_BLOCK.findall(file.read())
    section = ""
    for heading, needs, language, text in parts:
        if heading:
            section = heading
        elif language in ("", "sh", "bash") and not needs:
            yield Block(section, [line for line in textwrap.dedent(text).replace("\\\n", "").splitlines() if line])


def entry(table, command):
    """The key of the table with which the command begins, or `None`."""
    return next((start for start in table if command.startswith(start)), None)
