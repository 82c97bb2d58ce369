"""The delivery that a handler receives, and the exceptions that choose its outcome."""

import contextlib
import math
import os
import reprlib
import threading
import time
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Self

from ._errors import invalid
from ._lease import Lease
from ._log import log
from ._models import Duration, FencingToken, Json, Work, moment, seconds
from ._requests import as_bytes, in_seconds

_DELAY_MIN_S = 0.001
# The protocol cannot carry every number. The server rejects far shorter delays, so this limit changes no outcome.
_DELAY_MAX_S = 36_500 * 86_400.0
_SNOOZE_DEFAULT_S = 1.0
_OUTPUT_BYTES_MAX = 64 << 10
_UNSET: Any = object()


class Retry(Exception):
    """Raise it in a handler to try again. It counts as a failed attempt.

    A delay above 30 days makes a dead letter. One that is not positive, or is no duration, leaves the backoff as it is.

    Args:
        after: Replaces the backoff.
        at_least: Can only lengthen the backoff, or `after`. Use it to pass on the `Retry-After` of another system.
    """

    after: float | None
    at_least: float | None

    def __init__(self, message: str = "", *, after: Duration | None = None, at_least: Duration | None = None) -> None:
        super().__init__(message)
        _assign(self, "after", retry_delay(after))
        _assign(self, "at_least", retry_delay(at_least))


class Snooze(Exception):
    """Raise it in a handler to run again `after` a delay, without using an attempt.

    The delay is at least 1 ms, and one above 30 days makes a dead letter. One that is no duration is one second.
    It counts as a failed attempt after 1,000 snoozes of the trigger.
    """

    after: float

    def __init__(self, message: str = "", *, after: Duration) -> None:
        super().__init__(message)
        _assign(self, "after", snooze_delay(after))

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
        created: The time at which the id was first scheduled. A new or restored cluster can reuse an idempotency key,
            so store this with it.
        traceparent: The W3C trace context of the call that scheduled the trigger, or empty.
        run_alone: It may have crashed a worker, so it runs while no other job runs in the process.
        max_run_time: The topic's limit for one attempt in seconds, if it has one.
    """

    attempt: int
    token: FencingToken
    idempotency_key: str = ""
    created: datetime | None = None
    run_alone: bool = False
    max_run_time: float | None = None
    _lease: Lease = field(repr=False, compare=False)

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
        if lease.lost.is_set() or lease.is_overdue():
            lease.is_watched = True
            raise LeaseLost(lease.describe_loss())

    def progress(self, done: int, total: int | None = None, message: str | None = None) -> None:
        """Sets the progress that `Client.get` shows. It only stores the values; each lease renewal sends the newest.

        The message is cut to 200 characters. In another process than the worker's, the call has no effect.
        """
        self._lease.progress = _whole(done), _whole(total or 0), "" if message is None else str(message)

    def set_output(self, output: bytes | str = _UNSET, *, json: Any = _UNSET) -> None:
        """Sets the output that is stored if the handler returns: bytes, text, or `json`. The last call counts.

        Raises `InvalidError` above 64 KiB.
        """
        if self._lease.pid != os.getpid():
            raise RuntimeError("set_output was called in another process or on a copy; call it in the handler")
        given = {"output": output, "json": json}
        data = as_bytes("output", {name: value for name, value in given.items() if value is not _UNSET})
        if len(data) > _OUTPUT_BYTES_MAX:
            raise invalid("output", f"expected at most {_OUTPUT_BYTES_MAX} bytes, got {len(data)}")
        self._lease.output = data

    @classmethod
    def _read(cls, answer: Json) -> Self:
        name = {part: answer[part] for part in ("id", "generation", "attempt", "token")}
        lease = Lease(name, answer["partition"], seconds(answer["lease"]), time.monotonic())
        lease.is_offer = answer.get("offer", False)
        return cls(
            **cls._fields(answer),
            attempt=answer["attempt"],
            token=lease.key[1],
            idempotency_key=answer["idempotencyKey"],
            created=moment(answer.get("created")),
            run_alone=answer.get("runAlone", False),
            max_run_time=seconds(answer.get("maxRunTime") or "0s") or None,
            _lease=lease,
        )


def _whole(number: float) -> int:
    """Returns 0 for NaN and infinity, because a progress must not fail its job."""
    try:
        return int(number)
    except (ValueError, OverflowError):
        return 0


def retry_delay(given: object) -> float | None:
    """Returns the delay of a retry in seconds. None and 0 both select the backoff."""
    delay = _clamped(given)
    return delay and max(delay, _DELAY_MIN_S)


def snooze_delay(given: object) -> float:
    delay = _clamped(given)
    return _SNOOZE_DEFAULT_S if delay is None else max(delay, _DELAY_MIN_S)


def _clamped(given: Any) -> float | None:
    """Returns a delay in seconds from 0 to the maximum, or None if it is no duration."""
    if given is None:
        return None
    with contextlib.suppress(Exception):
        if isinstance(given, timedelta):
            given = given.total_seconds()
        elif isinstance(given, str):
            # A header such as `Retry-After` has seconds without a unit.
            given = in_seconds("after", given) if given[-1].isalpha() else float(given)
        # Compare first, because a huge integer does not fit into a float.
        if not math.isnan(delay := float(min(max(given, 0), _DELAY_MAX_S))):
            return delay
    log.warning('ignoring a delay: expected a timedelta, seconds, or text such as "5m", got %s', reprlib.repr(given))
    return None


def _assign(error: Exception, name: str, delay: float | None) -> None:
    # A subclass may be a frozen dataclass, or have a read-only property of this name.
    with contextlib.suppress(AttributeError):
        object.__setattr__(error, name, delay)
