"""The types that describe a trigger's links and progress."""

import base64
import json
from dataclasses import dataclass, field
from typing import Any, Literal, Self


@dataclass(frozen=True, kw_only=True)
class Progress:
    """The latest progress of a running attempt. A `total` of 0 means unknown."""

    done: int
    total: int
    message: str

    @classmethod
    def _read(cls, answer: dict[str, Any] | None) -> Self | None:
        if not answer:
            return None
        return cls(done=int(answer["done"]), total=int(answer["total"]), message=answer["message"])


@dataclass(frozen=True, kw_only=True)
class Blocked:
    """The obstacles that keep a trigger from firing.

    Attributes:
        dependencies: The ids of the dependencies that it still waits for.
        children: It waits for `close_children`, or for its children to end.
        key_holders: The ids of the triggers that hold the slots of its concurrency key.
    """

    dependencies: list[str]
    children: bool
    key_holders: list[str]

    @classmethod
    def _read(cls, answer: dict[str, Any] | None) -> Self | None:
        if not answer:
            return None
        return cls(dependencies=answer["dependencies"], children=answer["children"], key_holders=answer["keyHolders"])


@dataclass(frozen=True, kw_only=True)
class ChildCounts:
    """The children of a parent. `failed` counts dead letters, and `cancelled` includes aborted children."""

    closed: bool
    total: int
    pending: int
    completed: int
    failed: int
    cancelled: int

    @classmethod
    def _read(cls, answer: dict[str, Any] | None) -> Self | None:
        if not answer:
            return None
        names = ("closed", "total", "pending", "completed", "failed", "cancelled")
        return cls(**{name: answer[name] for name in names})


@dataclass(frozen=True, kw_only=True)
class Dependency:
    """The result of a trigger that another one depends on.

    Attributes:
        state: None while the dependent waits for it.
        output_omitted: The output is left out, because the dependent's payload and outputs would exceed 64 KiB.
    """

    id: str
    state: Literal["completed", "dead_lettered", "cancelled", "aborted"] | None
    output_omitted: bool
    _output: bytes = field(repr=False)

    @property
    def output(self) -> bytes:
        """The output. Raises `LookupError` if it is omitted."""
        if self.output_omitted:
            raise LookupError(f"the output of {self.id} is omitted because of its size; read it with Client.get")
        return self._output

    @property
    def text(self) -> str:
        """The output, read as UTF-8."""
        return self.output.decode()

    def json(self) -> Any:
        """The output, read as JSON."""
        return json.loads(self.output)

    @classmethod
    def _read(cls, answer: dict[str, Any]) -> Self:
        state = answer["state"].removeprefix("TRIGGER_STATE_").lower()
        return cls(
            id=answer["id"],
            state=None if state == "unspecified" else state,
            output_omitted=answer["outputOmitted"],
            _output=base64.b64decode(answer["output"]),
        )
