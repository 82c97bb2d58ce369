"""The lease of one delivery."""

import os
import threading
import time
from collections.abc import Callable
from typing import Self

from ._models import FencingToken, Json

# A shorter wait for a handler is negligible beside a maximum run time, which is at least a second.
_LATE_S = 0.01
# The protocol's limits for the numbers of a progress, and for the characters of its message.
_PROGRESS_MAX, _MESSAGE_MAX = 2**64 - 1, 200


class Lease:
    """The right to work on one delivery. Timestamps are monotonic seconds."""

    def __init__(self, name: Json, partition: int, length: float, renewed: float) -> None:
        self.name, self.partition, self.length, self.renewed = name, partition, length, renewed
        self.key = key_of(name)
        self.id = self.key[0]
        # When the handler started. Until then, when the delivery arrived.
        self.since = renewed
        # The job waits for a free handler, for its turn to run alone, or for an earlier handler of its trigger.
        self.is_waiting = True
        # A crash uses no attempt of an offer until the worker has claimed it, which it does with the next renewal.
        self.is_offer = False
        self.is_claiming = False
        # The job has started late, and the server still counts the wait towards its maximum run time.
        self.needs_restart = False
        # The end of the topic's maximum run time.
        self.deadline: float | None = None
        self.lost = threading.Event()
        self.lost_at: float | None = None
        self.lost_reason = "its lease has expired"
        # The worker has signalled the handler because it is stopping. It still holds the lease on the server.
        self.is_interrupted = False
        # The server has rejected a report that contained the outcome.
        self.was_rejected = False
        # The handler receives the signal, so a return after it may leave the work unfinished.
        self.is_watched = False
        self.on_lost: Callable[[], None] | None = None
        # The handler's output, and its latest progress: done, total and message.
        self.output = b""
        self.progress: tuple[int, int, str] | None = None
        # The worker's process, or 0 in a copy of the lease.
        self.pid = os.getpid()

    def __reduce__(self) -> tuple[type[Self], tuple[Json, int, float, float], Json]:
        # Handlers pass deliveries to process pools, and an Event cannot be pickled.
        return type(self), (self.name, self.partition, self.length, self.renewed), {"pid": 0}

    def with_progress(self) -> Json:
        """Returns the name of the lease with its progress, made valid so that no value can cost the renewal."""
        if self.progress is None:
            return self.name
        done, total, message = self.progress
        done, total = (min(max(number, 0), _PROGRESS_MAX) for number in (done, total))
        message = message[:_MESSAGE_MAX].encode(errors="replace").decode()
        return {**self.name, "progress": {"done": done, "total": total, "message": message}}

    def start(self, max_run_time: float | None) -> None:
        now = time.monotonic()
        self.needs_restart = bool(max_run_time) and now > self.since + _LATE_S
        self.is_waiting, self.since = False, now
        self.deadline = self.since + max_run_time if max_run_time else None

    def lose(self, reason: str, *, is_interrupted: bool = False) -> None:
        """Signals the handler that it should stop."""
        if self.lost.is_set():
            return
        self.lost_reason, self.lost_at, self.is_interrupted = reason, time.monotonic(), is_interrupted
        self.lost.set()
        # The handler may end meanwhile, which clears the callback.
        if on_lost := self.on_lost:
            on_lost()

    def is_overdue(self) -> bool:
        """Returns whether no node has renewed the lease in time."""
        return time.monotonic() > self.renewed + self.length

    def check_deadline(self) -> None:
        if self.deadline is not None and time.monotonic() >= self.deadline:
            self.lose("it has reached the topic's maximum run time")

    def describe_loss(self) -> str:
        return f"the lease of {self.id} was lost: {self.lost_reason}"


def key_of(name: Json) -> tuple[str, FencingToken]:
    """Returns the key that distinguishes the lease of a delivery from all others."""
    token = name["token"]
    return name["id"], FencingToken(int(token["epoch"]), int(token["term"]), int(token["counter"]))
