"""Reads the differences from the last release that the replays allow. tests/replay/README.md has the rules."""

import tomllib

from . import ROOT, Failed

EXCUSES = ROOT / "tests/replay/excuses.toml"
# src/cli/documented reads `commands` itself.
KINDS = {"results", "chart", "commands"}
# Fewer words could be in any changelog.
QUOTE_WORDS_MIN = 4


def changelog_section() -> str:
    """Returns what CHANGELOG.md says about this version, as one line."""
    version = tomllib.loads((ROOT / "Cargo.toml").read_text("utf-8"))["workspace"]["package"]["version"]
    _, _, rest = (ROOT / "CHANGELOG.md").read_text("utf-8").partition(f"\n## [{version}]")
    return " ".join(rest.partition("\n## ")[0].split())


def read_excuses(kind: str) -> dict[str, list[str]]:
    """Returns the entries of one kind from all excuses. Fails if any excuse lacks its upgrade step in the changelog."""
    section = changelog_section()
    entries: dict[str, list[str]] = {}
    for excuse in tomllib.loads(EXCUSES.read_text("utf-8")).get("excuse", []):
        quote = " ".join(excuse.pop("upgrade_step", "").split())
        if len(quote.split()) < QUOTE_WORDS_MIN or quote not in section:
            raise Failed(f"{EXCUSES.name}: an upgrade_step must quote at least {QUOTE_WORDS_MIN} words of this version's "
                         f"section in CHANGELOG.md, and '{quote}' does not")
        if not excuse or excuse.keys() - KINDS:
            raise Failed(f"{EXCUSES.name}: '{quote}' needs one of {sorted(KINDS)}, and has {sorted(excuse)}")
        # One result may differ for two reasons.
        for name, values in excuse.get(kind, {}).items():
            entries.setdefault(name, []).extend(values)
    return entries
