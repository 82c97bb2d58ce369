"""Background threads, and waits that end as soon as one of them fails."""

import threading
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

PAUSE_SECONDS = 0.25
WAIT_SECONDS_MAX = 300

_failures: list[Exception] = []


def spawn(task: Callable[[], None]) -> threading.Thread:
    def run() -> None:
        try:
            task()
        except Exception as error:
            _failures.append(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def repeat(step: Callable[[], None]) -> None:
    def loop() -> None:
        while True:
            step()
            time.sleep(PAUSE_SECONDS)

    spawn(loop)


def wait_for(what: str, condition: Callable[[], T | None]) -> T:
    """Returns the first true result of the condition. Raises the error of any background thread."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while True:
        result = condition()
        if _failures:
            raise _failures[0]
        if result:
            return result
        if time.monotonic() > deadline:
            raise TimeoutError(f"gave up waiting for {what}")
        time.sleep(PAUSE_SECONDS)
