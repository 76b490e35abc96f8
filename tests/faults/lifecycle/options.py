"""The options that choose the sequences."""

import argparse

from harness.commands import positive

from .plan import ACTIONS, NOTHING

# Seeds 4 and 5 have an archive and take longest. In this order, each has one of four workers to itself.
SEEDS = [0, 1, 4, 5, 2, 3]


def seeds(text: str) -> list[int]:
    found: list[int] = []
    for part in text.split(","):
        first, dots, end = part.partition("..")
        found += range(int(first), int(end)) if dots else [int(first)]
    if not found:
        raise argparse.ArgumentTypeError(f"{text} is empty; the end of a range is exclusive")
    return list(dict.fromkeys(found))


def action_names(text: str) -> list[str]:
    names = text.split(",")
    if unknown := [name for name in names if name not in ACTIONS]:
        raise argparse.ArgumentTypeError(f"no action is named {unknown[0]!r}; choose from {', '.join(ACTIONS)}")
    return names


def declare(add) -> None:
    add("--seeds", type=seeds,
        help="lifecycle: such as 7, 3,5 or 0..100, which excludes 100 (default: 0..6, and one for each crossing)")
    add("--steps", type=positive, default=8, help="lifecycle: drawn steps; an archive or standbys add a few (default: 8)")
    add("--actions", type=action_names, metavar="NAME,…",
        help=f"lifecycle: run these steps instead of drawing them; replace steps with `{NOTHING}` to narrow down a failure")
