"""What tests and benchmarks share. pytest finds it through pyproject.toml, and a script through a link in its folder."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Failed(Exception):
    """A test or benchmark cannot go on. The message is for the user."""
