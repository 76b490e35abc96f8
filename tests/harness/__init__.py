"""What tests and benchmarks share. A test appends tests/ to `sys.path`; benchmarks have the link bench/harness."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Failed(Exception):
    """A test or benchmark cannot go on. The message is for the user."""
