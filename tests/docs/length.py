#!/usr/bin/env python3
"""Checks that the manual stays short, and describes only this version."""

import re
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORDS_MAX = 55_000
UPGRADE_PAGE = ROOT / "docs/compatibility.md"


def main() -> None:
    appendix = (ROOT / "docs/README.md").read_text(encoding="utf-8").partition("\n## Appendix\n")[2]
    generated = {(ROOT / "docs" / page).resolve() for page in re.findall(r"\]\(([^)]+\.md)\)", appendix)}
    texts = {page: page.read_text(encoding="utf-8") for page in {ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *generated}}

    version = tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]["version"]
    releases = set(re.findall(r"(?m)^## \[(.*?)\]", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"))) - {version}
    for page, text in sorted(texts.items()):
        # An IP address or another program's version may contain the same digits.
        named = releases & set(re.findall(r"(?<![\w.])\d+\.\d+\.\d+(?!\.?\d)", text))
        if named and page != UPGRADE_PAGE:
            sys.exit(f"{page.relative_to(ROOT)} names {min(named)}: that belongs in the changelog or in {UPGRADE_PAGE.name}")

    words = sum(len(text.split()) for page, text in texts.items() if page not in generated)
    if words > WORDS_MAX:
        sys.exit(f"the manual has {words:,} words, and may have {WORDS_MAX:,}")
    print(f"ok: the README and the manual have {words:,} words without the appendix")


if __name__ == "__main__":
    main()
