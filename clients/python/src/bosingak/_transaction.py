"""Transactions: changes to several triggers that are applied together or not at all."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Self, Unpack

from . import _requests
from ._models import Duration, Json, LocalTime, Receipt, Scheduled
from ._requests import IfExists, LinkedContent


class Transaction:
    """A list of operations for `Client.transact`. Each method adds one, like the client's call of the same name.

    A transaction has 1 to 32 operations. All ids have the same tag in braces, as in `pay-{order-1}` and
    `ship-{order-1}`, and no id occurs twice.
    """

    def __init__(self) -> None:
        self._operations: list[Json] = []

    def schedule(
        self,
        topic: str,
        *,
        id: str,
        at: datetime | LocalTime | None = None,
        after: Duration | None = None,
        allow_past: bool = False,
        if_exists: IfExists = "same",
        **content: Unpack[LinkedContent],
    ) -> Self:
        _requests.segment("id", id)
        return self._add("schedule", _requests.schedule(topic, id, at, after, allow_past, if_exists, content))

    def cancel(self, id: str, *, expected_generation: int | None = None) -> Self:
        return self._add("cancel", {"id": id, "expectedGeneration": expected_generation})

    def reschedule(
        self,
        id: str,
        *,
        at: datetime | LocalTime | None = None,
        after: Duration | None = None,
        allow_past: bool = False,
        expected_generation: int | None = None,
    ) -> Self:
        due = _requests.due(at, after, allow_past)
        return self._add("reschedule", {"id": id, **due, "expectedGeneration": expected_generation})

    def run_now(self, id: str, *, expected_generation: int | None = None) -> Self:
        return self._add("runNow", {"id": id, "expectedGeneration": expected_generation})

    def _add(self, kind: str, request: Json) -> Self:
        self._operations.append({kind: request})
        return self


@dataclass(frozen=True, kw_only=True)
class Transacted:
    """The results of a transaction, in the order of its operations. `replayed`: an earlier request applied it."""

    results: list[Scheduled | Receipt]
    replayed: bool

    @classmethod
    def _read(cls, operations: Sequence[Json], answer: Json) -> Self:
        results: list[Scheduled | Receipt] = []
        for operation, result in zip(operations, answer["results"], strict=True):
            [(kind, request)] = operation.items()
            if kind in ("schedule", "reschedule"):
                results.append(Scheduled._read(request["id"], result[kind]))
            else:
                results.append(Receipt._read(result[kind]["receipt"]))
        return cls(results=results, replayed=answer["replayed"])
