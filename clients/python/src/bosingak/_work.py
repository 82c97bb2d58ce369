"""The delivery that a handler receives, and the exceptions that choose its outcome."""

import threading
import time
from dataclasses import dataclass, field
from typing import Self

from ._errors import invalid
from ._lease import Lease
from ._models import FencingToken, Json, Work, seconds
from ._requests import Duration, in_seconds

_DELAY_MAX_S = 86_400
_SNOOZE_MIN_S = 0.001


class Retry(Exception):
    """Raise it in a handler to try again `after` a delay of at most 24 hours. It counts as a failed attempt."""

    def __init__(self, message: str = "", *, after: Duration | None = None) -> None:
        super().__init__(message)
        self.after = None if after is None else in_seconds("after", after)
        if self.after and self.after > _DELAY_MAX_S:
            raise invalid("after", f"expected at most 24 hours, got {after!r}")


class Snooze(Exception):
    """Raise it in a handler to run again `after` 1 ms to 24 hours, without using an attempt.

    It counts as a failed attempt after 1,000 snoozes of the trigger, and on servers before 0.3.0.
    """

    def __init__(self, message: str = "", *, after: Duration) -> None:
        super().__init__(message)
        self.after = in_seconds("after", after)
        if not _SNOOZE_MIN_S <= self.after <= _DELAY_MAX_S:
            raise invalid("after", f"expected 1 ms to 24 hours, got {after!r}")

    def __reduce__(self) -> tuple[object, ...]:
        # The default calls the constructor without `after`, which breaks a process pool whose child raises this.
        return Snooze.__new__, (type(self), *self.args), self.__dict__


class GiveUp(Exception):
    """Raise it in a handler to make the trigger a dead letter at once."""


class LeaseLost(Exception):
    """The exception that `Delivery.check_lease` raises. Let it propagate out of the handler."""


@dataclass(frozen=True, kw_only=True)
class Delivery(Work):
    """One attempt at a trigger, counted from 1. All attempts have the same `id` and `generation`.

    Attributes:
        idempotency_key: The same for all attempts, also after a requeue. Pass it to downstream systems.
        traceparent: The W3C trace context of the call that scheduled the trigger, or empty.
        run_alone: Two or more of its leases have expired, so the worker runs it while no other job runs.
        max_run_time: The topic's limit for one attempt in seconds, if it has one.
    """

    attempt: int
    token: FencingToken
    idempotency_key: str = ""
    run_alone: bool = False
    max_run_time: float | None = None
    _lease: Lease = field(repr=False, compare=False)
    _can_release: bool = field(default=False, repr=False, compare=False)

    @property
    def lease_lost(self) -> threading.Event:
        """An event that is set when the handler should stop, for example because the trigger was aborted.

        If a handler uses this event and returns after it is set, the trigger is not completed.
        """
        self._lease.is_watched = True
        return self._lease.lost

    def check_lease(self) -> None:
        """Raises `LeaseLost` if `lease_lost` is set, or if no node has renewed the lease in time.

        Long handlers call it between steps.
        """
        lease = self._lease
        lease.check_deadline()
        if lease.lost.is_set() or time.monotonic() > lease.renewed + lease.length:
            raise LeaseLost(lease.describe_loss())

    @classmethod
    def _read(cls, answer: Json) -> Self:
        name = {part: answer[part] for part in ("id", "generation", "attempt", "token")}
        lease = Lease(name, answer["partition"], seconds(answer["lease"]), time.monotonic())
        return cls(
            **cls._fields(answer),
            attempt=answer["attempt"],
            token=lease.key[1],
            idempotency_key=answer.get("idempotencyKey") or f"{answer['namespace']}/{name['id']}/{name['generation']}",
            run_alone=answer.get("runAlone", False),
            max_run_time=seconds(answer.get("maxRunTime") or "0s") or None,
            _lease=lease,
            # The key and the outcome "release" were both added in 0.3.0.
            _can_release=bool(answer.get("idempotencyKey")),
        )
