"""The lease of one delivery."""

import threading
import time
from collections.abc import Callable
from typing import Self

from ._models import FencingToken, Json


class Lease:
    """The right to work on one delivery. Timestamps are monotonic seconds."""

    def __init__(self, name: Json, partition: int, length: float, renewed: float) -> None:
        self.name, self.partition, self.length, self.renewed = name, partition, length, renewed
        self.key = key_of(name)
        # When the handler started. Until then, when the delivery arrived.
        self.since = renewed
        # The job waits for its turn to run alone.
        self.is_waiting = False
        # The end of the topic's maximum run time.
        self.deadline: float | None = None
        self.lost = threading.Event()
        self.lost_at: float | None = None
        self.lost_reason = "its lease has expired"
        # The handler receives the signal, so a return after it may leave the work unfinished.
        self.is_watched = False
        self.on_lost: Callable[[], None] | None = None

    def __reduce__(self) -> tuple[type[Self], tuple[Json, int, float, float]]:
        # Handlers pass deliveries to process pools, and an Event cannot be pickled.
        return type(self), (self.name, self.partition, self.length, self.renewed)

    def start(self, max_run_time: float | None) -> None:
        self.is_waiting, self.since = False, time.monotonic()
        self.deadline = self.since + max_run_time if max_run_time else None

    def lose(self, reason: str) -> None:
        """Signals the handler that it should stop."""
        if self.lost.is_set():
            return
        self.lost_reason, self.lost_at = reason, time.monotonic()
        self.lost.set()
        if self.on_lost:
            self.on_lost()

    def check_deadline(self) -> None:
        if self.deadline is not None and time.monotonic() >= self.deadline:
            self.lose("it has reached the topic's maximum run time")

    def describe_loss(self) -> str:
        return f"the lease of {self.name['id']} was lost: {self.lost_reason}"


def key_of(name: Json) -> tuple[str, FencingToken]:
    """Returns the key that distinguishes the lease of a delivery from all others."""
    return name["id"], FencingToken(*(int(name["token"][part]) for part in FencingToken._fields))
