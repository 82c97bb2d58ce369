"""What a handler gets, and how it says what became of it."""

import time
from dataclasses import dataclass, field
from typing import Self

from ._errors import invalid
from ._models import FencingToken, Json, Work, seconds
from ._requests import Duration, in_seconds

_RETRY_AFTER_MAX_S = 86_400


class Retry(Exception):
    """Raise it in a handler to try again `after` a delay of at most 24 hours. It counts as a failed attempt."""

    def __init__(self, message: str = "", *, after: Duration | None = None) -> None:
        super().__init__(message)
        self.after = None if after is None else in_seconds("after", after)
        if self.after and self.after > _RETRY_AFTER_MAX_S:
            raise invalid("after", f"expected at most 24 hours, got {after!r}")


class GiveUp(Exception):
    """Raise it in a handler to make the trigger a dead letter at once."""


class LeaseLost(Exception):
    """`Delivery.check_lease` raises it. Let it leave the handler."""


@dataclass(eq=False)
class Lease:
    """The right to work on one delivery. Moments are monotonic seconds."""

    name: Json
    partition: int
    length: float
    renewed: float
    is_lost: bool = False

    @property
    def key(self) -> tuple[str, FencingToken]:
        return key_of(self.name)


def key_of(name: Json) -> tuple[str, FencingToken]:
    """What tells the lease of a delivery from all others."""
    return name["id"], FencingToken(*(int(name["token"][part]) for part in FencingToken._fields))


@dataclass(frozen=True, kw_only=True)
class Delivery(Work):
    """One attempt at a trigger, counted from 1. All attempts have the same `id` and `generation`."""

    attempt: int
    token: FencingToken
    _lease: Lease = field(repr=False, compare=False)

    def check_lease(self) -> None:
        """Raises `LeaseLost` if another worker may have this work by now. Long handlers call it between steps."""
        lease = self._lease
        if lease.is_lost or time.monotonic() > lease.renewed + lease.length:
            raise LeaseLost(f"the lease of {self.id} was lost")

    @classmethod
    def _read(cls, answer: Json) -> Self:
        name = {part: answer[part] for part in ("id", "generation", "attempt", "token")}
        lease = Lease(name, answer["partition"], seconds(answer["lease"]), time.monotonic())
        return cls(**cls._fields(answer), attempt=answer["attempt"], token=lease.key[1], _lease=lease)
