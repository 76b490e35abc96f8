"""The cases that follow from the table in docs/limits.md."""

import re
from typing import NamedTuple

from .. import ROOT
from .loads import LOADS, Load
from .protocols import Protocol

PAGE = ROOT / "docs/limits.md"
HEADING = "## What a client can hold"
REPLICATED = ("keys", "leases", "outcomes")
IN_BYTES = ("streams", "stream_messages", "request_bodies", "responses", "compacted_rows", "translations", "watchers",
            "audit_queue")


class Case(NamedTuple):
    load: Load
    user: str
    protocols: tuple[Protocol, ...]

    @property
    def name(self) -> str:
        return f"{self.load.name}/{self.user}/{'+'.join(protocol.name for protocol in self.protocols)}"

    @property
    def is_long(self) -> bool:
        return self.load.is_long or self.is_entitled and any(protocol in self.load.slow for protocol in self.protocols)

    @property
    def is_entitled(self) -> bool:
        """Whether the user can take the resource at all."""
        return self.user == self.load.users[0] or self.load.is_public


def resources() -> list[str]:
    section = PAGE.read_text().partition(f"\n{HEADING}\n")[2].partition("\n## ")[0]
    return re.findall(r"^\| `(\w+)` \|", section, re.MULTILINE)


def mismatches() -> list[str]:
    listed, loaded = set(resources()), {load.resource for load in LOADS}
    found = [f"the resource `{name}` has no load in tests/harness/tenants/loads.py" for name in sorted(listed - loaded)]
    if unlisted := sorted(loaded - listed):
        found.append(f'docs/limits.md has no row under "{HEADING}" for {", ".join(unlisted)}')
    return found


def combined(load: Load) -> list[Case]:
    """A case for each user, with all protocols at once."""
    return [Case(load, user, load.protocols) for user in load.users]


def separate(load: Load) -> list[Case]:
    """The same, but the first user must fill the resource with each protocol alone."""
    first, *others = combined(load)
    return [first._replace(protocols=(protocol,)) for protocol in load.protocols] + others
