"""The types that calls return."""

import base64
import json
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal, NamedTuple, Self

from ._links import Blocked, ChildCounts, Dependency, Progress
from ._log import log

Json = dict[str, Any]
State = Literal["scheduled", "fired", "completed", "dead_lettered", "cancelled", "aborted"]
Priority = Literal["high", "normal", "low"]

Duration = timedelta | float | str
"""A timedelta, seconds, or text such as `250ms` or `1h30m`."""

ClockChange = Literal["compatible", "earlier", "later", "reject"]

_NO_JITTER = 2**32 - 1


def moment(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def seconds(text: str) -> float:
    return float(text.removesuffix("s"))


def short(name: str, prefix: str) -> Any:
    """Shortens an enum name: `PRIORITY_HIGH` becomes `high`. A newer server may send names that our literals lack."""
    return name.removeprefix(prefix).lower()


def optional(answer: Json, field: str, prefix: str) -> Any:
    """Returns the short name of an enum value, or None if it is unspecified or missing."""
    name = short(answer.get(field, ""), prefix)
    return None if name in ("", "unspecified") else name


@dataclass(frozen=True)
class LocalTime:
    """A wall-clock time that the server resolves: `LocalTime("2030-02-14T09:00", "Asia/Seoul")`.

    The date may be a Korean lunar date: `lunar 2030-08-15T09:00`, or `음력 2030-08-15 09:00`.
    `clock_change` chooses how to resolve a time that a clock change skips or repeats.
    """

    date_time: str
    time_zone: str
    clock_change: ClockChange = "compatible"

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(answer["dateTime"], answer["timeZone"], short(answer["policy"], "LOCAL_TIME_POLICY_"))


@dataclass(frozen=True, kw_only=True)
class RetryPolicy:
    """The retry policy for failed work. Omitted fields take the topic's values."""

    max_attempts: int | None = None
    initial_backoff: Duration | None = None
    max_backoff: Duration | None = None
    multiplier_percent: int | None = None
    jitter_percent: int | None = None

    def __post_init__(self) -> None:
        # The protocol cannot tell these zeros from omitted fields.
        if 0 in (self.max_attempts, self.multiplier_percent):
            log.warning("a max_attempts or multiplier_percent of 0 selects the topic's value; the least are 1 and 100")

    @classmethod
    def _read(cls, answer: Json) -> Self:
        jitter = answer["jitterPercent"]
        return cls(
            max_attempts=answer["maxAttempts"] or None,
            initial_backoff=seconds(answer.get("initialBackoff", "0s")) or None,
            max_backoff=seconds(answer.get("maxBackoff", "0s")) or None,
            multiplier_percent=answer["multiplierPercent"] or None,
            jitter_percent=0 if jitter == _NO_JITTER else jitter or None,
        )


class FencingToken(NamedTuple):
    """A token that increases with each delivery of a trigger. Downstream systems can reject a lower one as stale."""

    epoch: int
    term: int
    counter: int


@dataclass(frozen=True, kw_only=True)
class Receipt:
    """A committed decision about a trigger. `executor` and `attempt` identify the report that caused it, if any.

    `execution` is set for an aborted trigger, and shows whether a worker may have received it.
    """

    outcome: Literal["scheduled", "fired", "completed", "cancelled", "dead_lettered", "retrying", "aborted"]
    partition: int
    log_index: int
    generation: int
    fired: datetime | None
    decided: datetime | None
    executor: str
    attempt: int
    execution: Literal["never_delivered", "may_have_run"] | None = None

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
            execution=optional(answer, "execution", "EXECUTION_"),
        )


@dataclass(frozen=True, kw_only=True)
class Scheduled:
    """A trigger that a majority of its partition's replicas has stored.

    Attributes:
        replayed: An earlier request stored it. It may have run or been cancelled since, so check `state`.
        existed: `if_exists` "keep", "replace" or "restart" found a trigger with this id.
        state: The present state of the trigger. None after `reschedule`.
    """

    id: str
    due: datetime
    generation: int
    replayed: bool
    existed: bool = False
    state: State | None = None

    @classmethod
    def _read(cls, id: str, answer: Json) -> Self:
        return cls(
            id=id,
            due=datetime.fromisoformat(answer["due"]),
            generation=int(answer["generation"]),
            replayed=answer.get("replayed", False),
            existed=answer.get("existed", False),
            state=optional(answer, "state", "TRIGGER_STATE_"),
        )


@dataclass(frozen=True, kw_only=True)
class Debounced:
    """A round of debounced calls. Its trigger fires at `due`. Further calls delay it, at most until `deadline`.

    `waits_for` is the trigger of the previous round, if that has not ended. This round then fires after it.
    """

    trigger_id: str
    due: datetime
    deadline: datetime
    calls: int
    waits_for: str = ""

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            trigger_id=answer["triggerId"],
            due=datetime.fromisoformat(answer["due"]),
            deadline=datetime.fromisoformat(answer["deadline"]),
            calls=answer["calls"],
            waits_for=answer.get("waitsFor", ""),
        )


@dataclass(frozen=True, kw_only=True)
class Work:
    """The fields that a trigger and its deliveries share.

    `dependencies` is in the order of `depends_on`. `child_counts` is set for a parent, until it ends.
    `requested_due` is the due time of the request, if that was in the past or links have delayed the trigger.
    """

    id: str
    topic: str
    due: datetime
    generation: int
    payload: bytes
    labels: dict[str, str]
    shard_key: str
    traceparent: str = ""
    dependencies: tuple[Dependency, ...] = ()
    child_counts: ChildCounts | None = None
    requested_due: datetime | None = None

    @property
    def text(self) -> str:
        """The payload, read as UTF-8."""
        return self.payload.decode()

    def json(self) -> Any:
        """The payload, read as JSON."""
        return json.loads(self.payload)

    def dependency(self, id: str) -> Dependency:
        """Returns the result of one of `depends_on`. Raises `LookupError` for any other id."""
        for dependency in self.dependencies:
            if dependency.id == id:
                return dependency
        raise LookupError(f"{self.id} has no dependency {id}")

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
            "traceparent": answer.get("traceparent", ""),
            "dependencies": tuple(map(Dependency._read, answer.get("dependencies", ()))),
            "child_counts": ChildCounts._read(answer.get("childCounts")),
            "requested_due": moment(answer.get("requestedDue")),
        }


@dataclass(frozen=True, kw_only=True)
class FailedAttempt:
    """A failure of a trigger. `number` counts all its failures from 1, while `attempt` restarts after a requeue."""

    number: int
    attempt: int
    time: datetime
    executor: str
    error: str
    dead_lettered: bool

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            number=answer["number"],
            attempt=answer["attempt"],
            time=datetime.fromisoformat(answer["time"]),
            executor=answer["executor"],
            error=answer["error"],
            dead_lettered=answer["deadLettered"],
        )


@dataclass(frozen=True, kw_only=True)
class RunningAttempt:
    """An attempt that a worker has held at least `since` this time. Its handler may not have started yet."""

    attempt: int
    executor: str
    since: datetime

    @classmethod
    def _read(cls, answer: Json) -> Self:
        since = datetime.fromisoformat(answer["since"])
        return cls(attempt=answer["attempt"], executor=answer["executor"], since=since)


@dataclass(frozen=True, kw_only=True)
class TriggerHistory:
    """The failures of a trigger, and its running attempt.

    Attributes:
        kept: The content that the trigger's own fields have. It is "full" until the trigger ends.
        failures: The first failure and the latest nine, oldest first.
    """

    kept: Literal["none", "labels", "full"]
    failures: tuple[FailedAttempt, ...]
    running: RunningAttempt | None

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            kept=short(answer["kept"], "HISTORY_LEVEL_"),
            failures=tuple(map(FailedAttempt._read, answer["failures"])),
            running=RunningAttempt._read(answer["running"]) if answer.get("running") else None,
        )


@dataclass(frozen=True, kw_only=True)
class HistoryGap:
    """The ended triggers of a topic whose labels were not kept.

    An empty `topic` means all topics. `ended_before` is None if no labels are kept now either.
    """

    topic: str
    ended_before: datetime | None

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(topic=answer["topic"], ended_before=moment(answer.get("endedBefore")))


@dataclass(frozen=True, kw_only=True)
class Trigger(Work):
    """A piece of work with a due time.

    `failures` counts the failed attempts. `delivered` is true while a worker holds it; watches do not report this.
    `unreadable` is true if the payload is encrypted with a key that the node lacks. `payload` is then empty.
    `retry` has durations in seconds.

    `output` is set when the trigger completes, `progress` while an attempt runs, and `blocked` while its links keep it
    from firing. `blocks_others` marks a dead letter that other triggers wait for. The links have the names of the
    arguments of `Client.schedule`. `history` is set only if the call asks for it.
    """

    state: State
    delivered: bool
    unreadable: bool
    priority: Priority
    failures: int
    last_error: str
    retry_at: datetime | None
    receipt: Receipt | None
    local_time: LocalTime | None = None
    retry: RetryPolicy | None = None
    skip_when_later_than: float | None = None
    output: bytes = b""
    progress: Progress | None = None
    blocked: Blocked | None = None
    blocks_others: bool = False
    depends_on: tuple[str, ...] = ()
    ignore_failed_dependencies: bool = False
    parent: str | None = None
    children: bool = False
    wait_for_dead_letters: bool = False
    concurrency_key: str | None = None
    concurrency_limit: int | None = None
    strict: bool = False
    history: TriggerHistory | None = None

    @property
    def output_text(self) -> str:
        """The output, read as UTF-8."""
        return self.output.decode()

    def output_json(self) -> Any:
        """The output, read as JSON."""
        return json.loads(self.output)

    @classmethod
    def _read(cls, answer: Json) -> Self:
        children, concurrency = answer.get("children") or {}, answer.get("concurrency") or {}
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
            local_time=LocalTime._read(answer["localTime"]) if answer.get("localTime") else None,
            retry=RetryPolicy._read(answer["retry"]) if answer.get("retry") else None,
            skip_when_later_than=seconds(answer.get("late", {}).get("skipWhenLaterThan", "0s")) or None,
            output=base64.b64decode(answer.get("output", "")),
            progress=Progress._read(answer.get("progress")),
            blocked=Blocked._read(answer.get("blocked")),
            blocks_others=answer.get("blocksOthers", False),
            depends_on=tuple(answer.get("dependsOn", ())),
            ignore_failed_dependencies=answer.get("ignoreFailedDependencies", False),
            parent=answer.get("parent") or None,
            children=bool(children),
            wait_for_dead_letters=children.get("waitForDeadLetters", False),
            concurrency_key=concurrency.get("key"),
            concurrency_limit=concurrency.get("limit"),
            strict=concurrency.get("strict", False),
            history=TriggerHistory._read(answer["history"]) if answer.get("history") else None,
        )


@dataclass(frozen=True, kw_only=True)
class Event:
    """An event of a watch: `listed` for each trigger that matches, `synced` without a trigger, then `changed`."""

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
