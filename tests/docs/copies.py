#!/usr/bin/env python3
"""Checks that what the docs repeat equals its source: the README's figures, and the example of the Rust client."""

import argparse
import difflib
import re
import statistics
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The README's name of a workload, and its load and clients in bench/results/etcd.md.
WORKLOADS = {
    "Writes, 64 clients": ("writes", "64"),
    "Writes of 4 KiB, 64 clients": ("writes of 4 KiB", "64"),
    "Writes of 1 MiB, 64 clients": ("writes of 1 MiB", "64"),
    "Writes in a load like that of Kubernetes": ("Kubernetes", "256"),
    "Linearizable reads, 64 clients": ("reads", "64"),
}
# The same for the rate and the figure in bench/results/everyday.md.
EVERYDAY = {
    "CPU of all members, % of a core": ("100", "CPU"),
    "Resident memory of all members, MiB": ("100", "Resident memory"),
    "Anonymous memory of all members, MiB": ("100", "Anonymous memory"),
}
# The same for the figure at 100 writes/s in bench/results/distance.md.
ZONES = {
    "Write at the leader, median, ms": "Write at the leader",
    "Write at a follower, median, ms": "Write at a follower",
    "From a write to its watch event, median, ms": "From a write to its event",
    "Linearizable read at the leader, median, ms": "Linearizable read at the leader",
    "Linearizable read at a follower, median, ms": "Linearizable read at a follower",
}


def read(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def find(pattern: str, path: str) -> re.Match[str]:
    return re.search(pattern, read(path), re.MULTILINE | re.IGNORECASE) or sys.exit(f"nothing in {path} matches {pattern}")


def cells(line: str) -> list[str]:
    return [cell.strip(" *") for cell in line.split("|")[1:-1]]


def row(page: str, beginning: str) -> list[str]:
    """Returns the cells of the first row with this beginning, which is a pattern."""
    return cells(find(rf"^\| {beginning}.*", f"bench/results/{page}")[0])


def conclusive(ratio: str, name: str, page: str) -> str:
    """Returns a ratio without its range. The README has no room for ranges, so all rounds must agree on its figures."""
    if not re.match(r"[\d.]+ \(", ratio):
        sys.exit(f'bench/results/{page} has "{ratio}" for "{name}", and the README may show nothing inconclusive: '
                 "measure again, or choose another figure")
    return ratio.split(maxsplit=1)[0]


def distance() -> list[str]:
    """Returns the table for zones, and the line for regions."""
    # Each part of that page names its own builds.
    version = find(r"\(`(?:dist|release)` build\) and etcd (\d+\.\d+\.\d+).*\n\n\| between", "bench/results/distance.md")[1]
    lines = [f"| Between zones, at 100 writes/s with watchers | kuberaft | etcd {version} |", "| --- | ---: | ---: |"]
    for name, figure in ZONES.items():
        ours, theirs, ratio = row("distance.md", rf"zones \| 100 writes/s \| {figure}")[3:]
        conclusive(ratio, name, "distance.md")
        lines.append(f"| {name} | {ours} | {theirs} |")

    # The round trip sets these times for both stores, so a tie is the expected result.
    def regions(figure: str) -> str:
        ours, theirs, _ = row("distance.md", rf"regions \| 100 writes/s \| {figure}")[3:]
        return f"{float(ours):.0f} ms (etcd: {float(theirs):.0f})"

    return [*lines, "", f"Between regions, with a round trip of 40 ms, a write takes {regions('Write at the leader')} at the "
            f"leader and {regions('Write at a follower')} at a follower. A linearizable read at a follower takes "
            f"{regions('Linearizable read at a follower')}."]


def features() -> str:
    """Returns the range of all features, so that the README cannot show only the best ones."""
    page = "bench/results/features.md"
    rows = [cells(line) for line in re.findall(r"^\| .* \| \d+ \| .*", read(page), re.MULTILINE)]
    rates = {name: float(rate.split()[0]) for name, _clients, _ours, _theirs, rate, _cpu in rows}
    slowest, fastest = min(rates, key=rates.__getitem__), max(rates, key=rates.__getitem__)
    return (f"Over [{len(rates)} features]({page}) of etcd's API, kuberaft's rate is from **{rates[slowest]:.1f} to "
            f"{rates[fastest]:,.0f} times** etcd's, with a median of {statistics.median(rates.values()):.1f}. "
            f'The smallest lead is in the row "{slowest}".')


def figures() -> str:
    # The README says which build these are of.
    for page in ("everyday.md", "etcd.md"):
        find(r"\(`dist` build\)", f"bench/results/{page}")
    compared = "bench/results/etcd.md"
    columns = [name.lower() for name in row("etcd.md", r"load \| clients")]
    version = find(r"etcd (\d+\.\d+\.\d+)", compared)[1]
    lines = [features(), "", *distance()]
    lines += ["", f"| On loopback, at 100 writes/s with TLS and watchers | kuberaft | etcd {version} |", "| --- | ---: | ---: |"]
    for name, (rate, figure) in EVERYDAY.items():
        found = row("everyday.md", rf"{rate} \| {figure}")
        conclusive(found[4], name, "everyday.md")
        lines.append(f"| {name} | {found[2]} | {found[3]} |")

    header = f"| On loopback and saturated, with values of 128 bytes unless noted | Per second | Ratio to etcd {version} |"
    lines += ["", header, "| --- | ---: | ---: |"]
    for name, (load, clients) in WORKLOADS.items():
        line = find(rf"^\| {load} \| {clients} \| etcd .*\n(.*\| kuberaft .*)", compared)[1]
        ours = dict(zip(columns, cells(line), strict=True))
        ratio = conclusive(ours["ratio"], name, "etcd.md")
        lines.append(f"| {name} | {ours['per second']} | {ratio} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="rewrite the copies from their sources")
    options = parser.parse_args()
    copies = {"README.md": figures(), "docs/develop/rust-client.md": f"```rust\n{read('examples/store.rs')}```"}
    for page, wanted in copies.items():
        copy = find(r"(?s)^<!-- Copied by [^\n]*-->\n\n(.*?)\n\n<!-- End of the copy\. -->", page)
        if options.update:
            (ROOT / page).write_text(copy.string[: copy.start(1)] + wanted + copy.string[copy.end(1) :], encoding="utf-8")
        elif copy[1] != wanted:
            difference = difflib.unified_diff(copy[1].splitlines(), wanted.splitlines(), page, "its source", lineterm="")
            sys.exit("\n".join([*difference, f"{page} is outdated: run tests/docs/copies.py --update"]))
    print(f"ok: {' and '.join(copies)} agree with their sources")


if __name__ == "__main__":
    main()
