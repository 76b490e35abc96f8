"""Waiting for a condition, and work that goes on meanwhile."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from . import Failed


def poll[T](attempt: Callable[[], T | None], timeout_s: float, pause_s: float | None = None) -> T | None:
    """Returns the first result that is true, or None after the timeout. By default, pauses start short and grow."""
    deadline = time.monotonic() + timeout_s
    backoff_s = 0.01
    while not (result := attempt()):
        if time.monotonic() > deadline:
            return None
        time.sleep(backoff_s if pause_s is None else pause_s)
        backoff_s = min(backoff_s * 1.3, 0.15)
    return result


def until[T](what: str, attempt: Callable[[], T | None], timeout_s: float = 120, *, pause_s: float | None = None,
          retry: tuple[type[Exception], ...] = (), check: Callable[[], object] = lambda: None,
          why: Callable[[], object] | None = None) -> T:
    """Like `poll`, but raises `Failed` after the timeout, with the result of `why` or else the last error.

    An attempt may raise the errors in `retry`. `check` runs before each attempt, and raises if waiting is pointless.
    """
    last_error = ""

    def guarded() -> T | None:
        nonlocal last_error
        check()
        try:
            return attempt()
        except retry as error:
            last_error = str(error)
            return None

    if result := poll(guarded, timeout_s, pause_s):
        return result
    raise Failed(f"not within {timeout_s:g} s: {what}\n{why() if why else last_error}".rstrip())


@contextlib.contextmanager
def repeating(action: Callable[[], object], pause_s: float) -> Iterator[None]:
    """Within it, a thread runs `action` again and again. An error stops the thread, and is raised at the end."""
    done = threading.Event()

    def repeat() -> None:
        while not done.is_set():
            action()
            done.wait(pause_s)

    with ThreadPoolExecutor(1) as pool:
        thread = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        thread.result()


def timed(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began
