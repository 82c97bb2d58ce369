"""What the cluster answers."""

import base64
import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, NamedTuple, Self

Json = dict[str, Any]
State = Literal["scheduled", "fired", "completed", "dead_lettered", "cancelled"]
Priority = Literal["high", "normal", "low"]


def moment(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def seconds(text: str) -> float:
    return float(text.removesuffix("s"))


def short(name: str, prefix: str) -> Any:
    """`PRIORITY_HIGH` is `high`. A newer server may send names that our literals lack."""
    return name.removeprefix(prefix).lower()


class FencingToken(NamedTuple):
    """Grows with every delivery of a trigger. Systems downstream can refuse what comes with a smaller one."""

    epoch: int
    term: int
    counter: int


@dataclass(frozen=True, kw_only=True)
class Receipt:
    """What the log decided about a trigger. `executor` and `attempt` are of the report that decided, if one did."""

    outcome: Literal["scheduled", "fired", "completed", "cancelled", "dead_lettered", "retrying"]
    partition: int
    log_index: int
    generation: int
    fired: datetime | None
    decided: datetime | None
    executor: str
    attempt: int

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            outcome=short(answer["outcome"], "OUTCOME_"),
            partition=answer["partition"],
            log_index=int(answer["logIndex"]),
            generation=int(answer["generation"]),
            fired=moment(answer.get("fired")),
            decided=moment(answer.get("decided")),
            executor=answer["executor"],
            attempt=answer["attempt"],
        )


@dataclass(frozen=True, kw_only=True)
class Scheduled:
    """A trigger that a majority of nodes has stored. `replayed`: an earlier request stored it."""

    id: str
    due: datetime
    generation: int
    replayed: bool

    @classmethod
    def _read(cls, id: str, answer: Json) -> Self:
        return cls(
            id=id,
            due=datetime.fromisoformat(answer["due"]),
            generation=int(answer["generation"]),
            replayed=answer.get("replayed", False),
        )


@dataclass(frozen=True, kw_only=True)
class Debounced:
    """A round of debounced calls. Its trigger is `due` unless another call comes, and by the `deadline` at most."""

    trigger_id: str
    due: datetime
    deadline: datetime
    calls: int

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            trigger_id=answer["triggerId"],
            due=datetime.fromisoformat(answer["due"]),
            deadline=datetime.fromisoformat(answer["deadline"]),
            calls=answer["calls"],
        )


@dataclass(frozen=True, kw_only=True)
class Work:
    """What a trigger and its deliveries have in common."""

    id: str
    topic: str
    due: datetime
    generation: int
    payload: bytes
    labels: dict[str, str]
    shard_key: str

    @property
    def text(self) -> str:
        """The payload, read as UTF-8."""
        return self.payload.decode()

    def json(self) -> Any:
        """The payload, read as JSON."""
        return json.loads(self.payload)

    @staticmethod
    def _fields(answer: Json) -> Json:
        return {
            "id": answer["id"],
            "topic": answer["topic"],
            "due": datetime.fromisoformat(answer["due"]),
            "generation": int(answer["generation"]),
            "payload": base64.b64decode(answer["payload"]),
            "labels": answer["labels"],
            "shard_key": answer["shardKey"],
        }


@dataclass(frozen=True, kw_only=True)
class Trigger(Work):
    """A piece of work with a due time.

    `failures` counts the attempts that did not end well. `delivered` says that a worker holds it; watches do not know.
    `unreadable` says that the payload is sealed with a key that the node lacks, and so is empty here.
    """

    state: State
    delivered: bool
    unreadable: bool
    priority: Priority
    failures: int
    last_error: str
    retry_at: datetime | None
    receipt: Receipt | None

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            **cls._fields(answer),
            state=short(answer["state"], "TRIGGER_STATE_"),
            priority=short(answer["priority"], "PRIORITY_"),
            delivered=answer["delivered"],
            unreadable=answer.get("unreadable", False),
            failures=answer["attempt"],
            last_error=answer["lastError"],
            retry_at=moment(answer.get("retryAt")),
            receipt=Receipt._read(answer["receipt"]) if answer.get("receipt") else None,
        )


@dataclass(frozen=True, kw_only=True)
class Event:
    """One step of a watch: `listed` for each trigger that matches, `synced` without a trigger, then `changed`."""

    kind: Literal["listed", "synced", "changed"]
    trigger: Trigger | None
    cursor: str

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            kind=short(answer["kind"], "WATCH_EVENT_KIND_"),
            trigger=Trigger._read(answer["trigger"]) if answer.get("trigger") else None,
            cursor=answer["cursor"],
        )
