"""The commands that a page of the documentation prints, in their order."""

import collections
import itertools
import os
import re
import textwrap
from collections.abc import Iterator

ROOT = os.path.normpath(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))
# This section of the README needs a cluster, so the row `readme` of tests/kubernetes/e2e runs it.
ON_KUBERNETES = "Install on Kubernetes"
# And the row `readme_walk` runs this one.
WALK = "Try it on Kubernetes"
# The row `guide` runs these pages in this order, each from the named section to its end.
GUIDE = {"docs/kubernetes.md": "Install", "docs/backup.md": "Scheduled backups"}
# machines.py runs this one.
THREE_MACHINES = "docs/install.md"
# The sections of the index whose commands are run.
TASKS = ["Start", "Install", "Move from etcd", "Operate", "Protect data", "Repair"]
# Any other fenced block counts as commands, so that a new spelling of "shell" cannot hide one.
NOT_COMMANDS = {"go", "json", "rust", "text", "toml", "yaml"}
HEADING_OR_BLOCK = re.compile(r"^#+ ([^\n]*)|^ *(<!-- needs: [^\n]+ -->\n *)?```(\w*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
# One line, or a line with its here-document.
COMMAND = re.compile(r"^[^\n]*<<(\w+)\n.*?^\1$|^[^\n]+", re.DOTALL | re.MULTILINE)

Block = collections.namedtuple("Block", "section commands")


def read(page):
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        return file.read()


def task_pages():
    """The README, and the pages that the index lists under an operator's tasks."""
    shelves = dict(shelf.split("\n", 1) for shelf in read("docs/README.md").split("\n## ")[1:])
    listed = re.findall(r"\]\(([^)#]+\.md)", "".join(shelves[task] for task in TASKS))
    return list(dict.fromkeys(["README.md", *(os.path.normpath(f"docs/{page}") for page in listed)]))


def shell_blocks(page: str) -> Iterator[tuple[str, str]]:
    """Each fenced block of shell commands, with the heading above it. `page` is relative to the repository.

    Skips a block that directly follows `<!-- needs: WHAT -->`, which marks commands that no test can run.
    """
    section = ""
    for heading, needs, language, text in HEADING_OR_BLOCK.findall(read(page)):
        if heading:
            section = heading
        elif language not in NOT_COMMANDS and not needs:
            yield section, textwrap.dedent(text)


def blocks(page: str) -> Iterator[Block]:
    """The same blocks, split into commands."""
    for section, text in shell_blocks(page):
        yield Block(section, [found[0] for found in COMMAND.finditer(text.replace("\\\n", ""))])


def local_blocks(page: str) -> Iterator[Block]:
    """The blocks that do not belong to the Kubernetes guide."""
    return itertools.takewhile(lambda block: block.section != GUIDE.get(page), blocks(page))


def guide_blocks() -> Iterator[Block]:
    """The blocks of the Kubernetes guide."""
    for page in GUIDE:
        yield from list(blocks(page))[len(list(local_blocks(page))):]


def mentions(page):
    """The words after `kuberaft` in each command of the page, whether in a sentence or in a block."""
    text = read(page).replace("\\\n", "")
    fenced = "".join(text.split("```")[1::2])
    in_blocks = re.findall(r"(?:(?:^ *|-- |\| )kuberaft|^cargo run --) ([^|#\n]+)", fenced, re.MULTILINE)
    in_prose = [span for span in "".join(text.split("```")[::2]).split("`")[1::2] if span.startswith("kuberaft ")]
    return [command.split() for command in in_blocks] + [span.split()[1:] for span in in_prose]


def entry(table, command):
    """The key of the table with which the command begins, or `None`."""
    return next((start for start in table if command.startswith(start)), None)
