"""How a sequence logs its steps, waits, and fails."""

from collections.abc import Callable
from datetime import UTC, datetime
from enum import Enum
from typing import TypeVar

from harness.wait import poll

T = TypeVar("T")


class Promise(Enum):
    NOTHING_LOST = "nothing is lost"
    EXIT_CODE = "exit code 0 is true"
    READY = "ready is true"
    ONE_CURRENT = "one cluster is current"
    METRICS = "the archiver's metrics are true"
    NEVER_STUCK = "never stuck"
    NO_PANIC = "no panic"


class Violation(Exception):
    def __init__(self, promise: Promise, what: str) -> None:
        super().__init__(f"{promise.value}: {what}")


def note(text: str) -> None:
    """Logs a line, with the time in the zone of the nodes' logs."""
    print(f"{datetime.now(UTC):%H:%M:%S.%f}"[:-3], text, flush=True)


class Waiter:
    def __init__(self, patience_s: float) -> None:
        self.patience_s = patience_s

    def until(self, what: str, attempt: Callable[[], T | None]) -> T:
        """Returns the first result that is true. Running out of patience is the only verdict that involves time."""
        if result := poll(attempt, self.patience_s):
            return result
        raise Violation(Promise.NEVER_STUCK, f"waited {self.patience_s} s until {what}")
