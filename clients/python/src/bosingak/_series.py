"""Series: recurring work."""

import base64
import builtins
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import Any, Literal, Self, TypedDict, Unpack

from . import _requests
from ._errors import invalid
from ._interceptor import Interceptors, intercepted
from ._models import ClockChange, Duration, Json, Priority, RetryPolicy, optional, seconds, short
from ._requests import Template, or_random, segment
from ._transport import Transport


class Rule(TypedDict, total=False):
    """Keyword arguments for the schedule of a series: one of `cron`, `every` and `rrule`.

    `cron` needs `time_zone`. `rrule` also needs `start`, a local time such as `2030-01-01T18:00`. `day_off` is the
    policy for the days of `calendars` and of `weekend`, which is a list, or a text such as `SAT,SUN` or `NONE`.
    """

    cron: str
    every: Duration
    rrule: str
    time_zone: str
    start: str
    clock_change: ClockChange
    dialect: Literal["unix", "spring", "quartz"]
    calendars: Sequence[str]
    day_off: Literal["skip", "next", "previous"]
    weekend: str | Sequence[str]


class RuleAndTemplate(Rule, Template, total=False):
    """The schedule of a series, and the content of its triggers."""


@dataclass(frozen=True, kw_only=True)
class Occurrence:
    """One date of a rule. `not_run` is the reason if it does not run. `note` explains a day off or a clock change."""

    local_time: str
    due: datetime
    not_run: Literal["missed", "overlap", "excluded", "clock_change", "refused", "day_off"] | None
    note: str

    @classmethod
    def _read(cls, answer: Json) -> Self:
        reason = short(answer["notRun"], "NOT_RUN_REASON_")
        return cls(
            local_time=answer["localTime"],
            due=datetime.fromisoformat(answer["due"]),
            not_run=None if reason == "unspecified" else reason,
            note=answer["note"],
        )


@dataclass(frozen=True, kw_only=True)
class Series:
    """A series and its status. `every` is in seconds. `not_run` has the last 32 occurrences that did not run.

    `description` is the rule in words, and `upcoming` has the next three occurrences that will run. `waiting` is the
    occurrence that "buffer_one" holds back. `not_run_counts` has the number of skipped occurrences for each reason.
    """

    id: str
    cron: str | None
    every: float | None
    rrule: str | None
    time_zone: str
    topic: str
    payload: bytes
    labels: dict[str, str]
    version: int
    state: Literal["active", "paused", "ended"]
    next: Occurrence | None
    last_trigger_id: str
    runs: int
    not_run: list[Occurrence]
    excluded: list[str]
    skipped_in_a_row: int = 0
    dialect: Literal["unix", "spring", "quartz"] | None = None
    calendars: list[str] = field(default_factory=list)
    day_off: Literal["skip", "next", "previous"] | None = None
    weekend: str = ""
    description: str = ""
    warnings: list[str] = field(default_factory=list)
    upcoming: list[Occurrence] = field(default_factory=list)
    start: str = ""
    clock_change: ClockChange = "compatible"
    missed: Literal["latest", "none", "all"] = "latest"
    overlap: Literal["skip", "buffer_one", "allow"] = "skip"
    shard_key: str = ""
    priority: Priority = "normal"
    retry: RetryPolicy | None = None
    unreadable: bool = False
    waiting: Occurrence | None = None
    not_run_counts: dict[str, int] = field(default_factory=dict)

    @classmethod
    def _read(cls, answer: Json) -> Self:
        status, template = answer["status"], answer["trigger"]
        counts = dict(status.get("counts", {}))
        runs = int(counts.pop("ran", 0))
        return cls(
            id=answer["id"],
            cron=answer.get("cron"),
            every=seconds(answer["every"]) if "every" in answer else None,
            rrule=answer.get("rrule"),
            time_zone=answer["timeZone"],
            topic=template["topic"],
            payload=base64.b64decode(template["payload"]),
            labels=template["labels"],
            version=int(status["version"]),
            state=short(status["state"], "SERIES_STATE_"),
            next=Occurrence._read(status["next"]) if status.get("next") else None,
            last_trigger_id=status["lastTriggerId"],
            runs=runs,
            not_run=[Occurrence._read(one) for one in status["notRun"]],
            excluded=status["excluded"],
            skipped_in_a_row=status.get("skippedInARow", 0),
            dialect=optional(answer, "cronDialect", "CRON_DIALECT_"),
            calendars=answer.get("calendars", []),
            day_off=optional(answer, "dayOff", "DAY_OFF_"),
            weekend=answer.get("weekend", ""),
            description=status.get("description", ""),
            warnings=status.get("warnings", []),
            upcoming=[Occurrence._read(one) for one in status.get("upcoming", [])],
            start=answer["start"],
            clock_change=optional(answer, "clockChange", "LOCAL_TIME_POLICY_") or "compatible",
            missed=optional(answer, "missed", "MISSED_") or "latest",
            overlap=optional(answer, "overlap", "OVERLAP_") or "skip",
            shard_key=template["shardKey"],
            priority=optional(template, "priority", "PRIORITY_") or "normal",
            retry=RetryPolicy._read(template["retry"]) if template.get("retry") else None,
            unreadable=template.get("unreadable", False),
            waiting=Occurrence._read(status["waiting"]) if status.get("waiting") else None,
            not_run_counts={re.sub("[A-Z]", r"_\g<0>", name).lower(): int(count) for name, count in counts.items()},
        )


@dataclass(frozen=True, kw_only=True)
class SeriesRun:
    """The result of `series.run_now`. `trigger_id` is the new trigger if it started, or else the unfinished one."""

    result: Literal["started", "buffered", "skipped"]
    trigger_id: str
    replayed: bool

    @classmethod
    def _read(cls, answer: Json) -> Self:
        return cls(
            result=short(answer["result"], "RUN_NOW_RESULT_"),
            trigger_id=answer["triggerId"],
            replayed=answer["replayed"],
        )


class SeriesCalls:
    """The calls of `Client.series`. Only `delete` with `abort_pending` affects work that is already scheduled."""

    def __init__(self, transport: Transport, interceptors: Interceptors) -> None:
        self._transport, self._interceptors = transport, interceptors

    @intercepted("series.preview")
    def preview(
        self,
        id: str | None = None,
        *,
        since: datetime | str | None = None,
        count: int = 10,
        **rule: Unpack[Rule],
    ) -> builtins.list[Occurrence]:
        """Returns the next dates of a rule or of the series `id`, from now or from `since`. Stores nothing."""
        _requests.refuse_unknown(rule, Rule.__annotations__)
        body = {
            "id": id,
            "series": _rule(rule) if rule or id is None else None,
            "fromTime": since and _requests.moment("since", since),
            "count": count,
        }
        return [Occurrence._read(one) for one in self._transport.call("POST", "series/preview", body)["occurrences"]]

    @intercepted("series.put")
    def put(
        self,
        id: str,
        topic: str,
        *,
        missed: Literal["latest", "none", "all"] = "latest",
        overlap: Literal["skip", "buffer_one", "allow"] = "skip",
        expected_version: int | None = None,
        traceparent: str | None = None,
        **settings: Unpack[RuleAndTemplate],
    ) -> Series:
        """Creates or changes a series. The call is idempotent, so it can run at every deployment.

        `missed` is the policy for occurrences during an outage of the cluster or the workers. `overlap` is the policy
        for those that are due while a worker runs the previous job.
        """
        template = {name: value for name, value in settings.items() if name not in Rule.__annotations__}
        body = {
            **_rule(settings),
            "missed": missed,
            "overlap": overlap,
            "trigger": {"topic": topic, **_requests.content(template, Template.__annotations__)},
            "expectedVersion": expected_version,
            "traceparent": traceparent,
        }
        return Series._read(self._transport.call("PUT", _path(id), body))

    @intercepted("series.get")
    def get(self, id: str) -> Series:
        """Returns the current state of a series. Raises `NotFoundError` if there is none."""
        return Series._read(self._transport.call("GET", _path(id)))

    def list(self, *, page_size: int = 100) -> Iterator[Series]:
        """Iterates over all series of the namespace. Pages are read as needed."""
        return map(Series._read, self._transport.pages("series", {"pageSize": page_size}, "series"))

    @intercepted("series.delete")
    def delete(self, id: str, *, abort_pending: bool = False) -> None:
        """Removes the series, if there is one. `abort_pending` also aborts its unfinished work, such as retries."""
        self._transport.call("DELETE", _path(id), query={"abortPending": _requests.flag(abort_pending)})

    @intercepted("series.run_now")
    def run_now(self, id: str, *, request_id: str | None = None) -> SeriesRun:
        """Runs the work once, now, under the overlap policy and even while paused. The schedule does not change."""
        answer = self._transport.call("POST", f"{_path(id)}/run-now", {}, request_id=or_random(request_id))
        return SeriesRun._read(answer)

    @intercepted("series.pause")
    def pause(self, id: str) -> Series:
        """Stops the series until it is resumed."""
        return self._change(id, "pause", {})

    @intercepted("series.resume")
    def resume(self, id: str, *, catch_up: bool = False) -> Series:
        """Resumes from now. With `catch_up`, it resumes from the pause, and applies the `missed` policy."""
        return self._change(id, "resume", {"catchUp": catch_up})

    @intercepted("series.exclude")
    def exclude(self, id: str, occurrence: datetime | date | str, *, undo: bool = False) -> Series:
        """Excludes one future occurrence, by its local time or timestamp, or a whole day. `undo` includes it again."""
        if isinstance(occurrence, date) and not isinstance(occurrence, datetime):
            occurrence = occurrence.isoformat()
        return self._change(id, "exclude", {"localTime": _requests.moment("occurrence", occurrence), "undo": undo})

    @intercepted("series.backfill")
    def backfill(self, id: str, name: str, *, since: datetime | str, before: datetime | str) -> int:
        """Schedules the work of past occurrences now, and returns their number. Idempotent for each `name`."""
        body = {
            "name": name,
            "fromTime": _requests.moment("since", since),
            "toTime": _requests.moment("before", before),
        }
        answer = self._transport.call("POST", f"{_path(id)}/backfill", body)
        return int(answer["scheduled"] + answer["existed"])

    def _change(self, id: str, verb: str, body: Json) -> Series:
        return Series._read(self._transport.call("POST", f"{_path(id)}/{verb}", body)["series"])


def _path(id: str) -> str:
    if id == "preview":
        raise invalid("id", 'expected another id than "preview"')
    return f"series/{segment('id', id)}"


def _rule(given: Mapping[str, Any]) -> Json:
    if sum(given.get(name) is not None for name in ("cron", "every", "rrule")) != 1:
        raise invalid("rule", "expected one of cron, every and rrule")
    if isinstance(calendars := given.get("calendars"), str):
        raise invalid("calendars", f"expected a list of ids, got {calendars!r}")
    if isinstance(weekend := given.get("weekend"), list | tuple):
        weekend = ",".join(weekend) or "NONE"
    return {
        "cron": given.get("cron"),
        "every": _requests.duration("every", given.get("every")),
        "rrule": given.get("rrule"),
        "timeZone": given.get("time_zone"),
        "start": given.get("start"),
        "clockChange": given.get("clock_change"),
        "cronDialect": given.get("dialect"),
        "calendars": calendars if calendars is None else list(calendars),
        "dayOff": given.get("day_off"),
        "weekend": weekend,
    }
