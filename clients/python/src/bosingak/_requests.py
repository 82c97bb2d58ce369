"""The types of arguments, and their conversion to the JSON of requests."""

import base64
import json
import math
import re
import uuid
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta
from typing import Any, Literal, TypedDict
from urllib.parse import quote

from ._errors import invalid
from ._models import Duration, Json, LocalTime, Priority, RetryPolicy, State

IfExists = Literal["same", "keep", "replace", "restart"]

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}
_PART = r"([0-9]+(?:\.[0-9]+)?)(ms|[smhdw])"


class Template(TypedDict, total=False):
    """Keyword arguments for a trigger's content. The payload is `payload` or `json`, at most 64 KiB."""

    payload: bytes | str
    json: Any
    labels: Mapping[str, str]
    shard_key: str
    priority: Priority
    retry: RetryPolicy


class Content(Template, total=False):
    """A trigger's content, how late it may start, and the W3C trace context that its deliveries carry."""

    skip_when_later_than: Duration
    traceparent: str | None


class BulkFilter(TypedDict, total=False):
    """Keyword arguments that select the triggers of a bulk change. All must match. `due_to` is exclusive."""

    topic: str
    labels: Mapping[str, str]
    due_from: datetime
    due_to: datetime


class Filter(BulkFilter, total=False):
    """Keyword arguments that select triggers. All must match. `due_to` is exclusive."""

    state: State | Collection[State]


def or_random(id: str | None) -> str:
    # A version 4 UUID contains no timestamp, so this machine's clock does not matter.
    return str(uuid.uuid4()) if id is None else id


def segment(field: str, name: str) -> str:
    """Encodes a name as one segment of a URL path."""
    if not isinstance(name, str) or not name:
        raise invalid(field, f"expected text that is not empty, got {name!r}")
    return quote(name, safe="")


def in_seconds(field: str, length: Duration) -> float:
    if isinstance(length, timedelta):
        total: object = length.total_seconds()
    elif isinstance(length, str) and re.fullmatch(f"(?:{_PART})+", length):
        total = sum(float(number) * _UNITS[unit] for number, unit in re.findall(_PART, length))
    else:
        total = length
    if not isinstance(total, int | float) or not 0 <= total < math.inf:
        raise invalid(field, f'expected a timedelta or seconds from 0 up, or text such as "5m", got {length!r}')
    return total


def duration(field: str, length: Duration | None) -> str | None:
    return None if length is None else f"{in_seconds(field, length):.6f}s"


def moment(field: str, at: datetime | str) -> str:
    if isinstance(at, str):
        return at
    if not isinstance(at, datetime) or at.utcoffset() is None:
        raise invalid(field, f"expected a datetime with a time zone, such as datetime.now(UTC), got {at!r}")
    return at.isoformat()


def when(at: datetime | LocalTime | None, after: Duration | None) -> Json:
    if (at is None) == (after is None):
        raise invalid("when", "expected one of at and after; after=0 means now")
    if at is None:
        return {"after": duration("after", after)}
    if isinstance(at, LocalTime):
        return {"local": {"dateTime": at.date_time, "timeZone": at.time_zone, "policy": at.clock_change}}
    return {"at": moment("at", at)}


def schedule(
    topic: str, id: str, at: datetime | LocalTime | None, after: Duration | None, if_exists: IfExists, given: Content
) -> Json:
    # The server would replace an empty id with a new random one in each attempt.
    segment("id", id)
    return {"id": id, "topic": topic, "when": when(at, after), "ifExists": if_exists, **content(given)}


def retryable_schedule(
    topic: str,
    id: str | None,
    at: datetime | LocalTime | None,
    after: Duration | None,
    if_exists: IfExists,
    request_id: str | None,
    given: Content,
) -> Json:
    """Returns a schedule with the ids by which the server recognizes its retries."""
    if if_exists in ("replace", "restart"):
        if id is None:
            raise invalid("id", f"expected the id of the trigger to {if_exists}")
        return {**schedule(topic, id, at, after, if_exists, given), "requestId": or_random(request_id)}
    if request_id is not None:
        raise invalid("request_id", 'expected it only with if_exists "replace" or "restart"; pass it as id')
    return schedule(topic, or_random(id), at, after, if_exists, given)


def content(given: Mapping[str, Any], known: Collection[str] = Content.__annotations__) -> Json:
    refuse_unknown(given, known)
    body: Json = {
        "payload": base64.b64encode(_payload(given)).decode(),
        "labels": dict(given.get("labels") or {}),
        "shardKey": given.get("shard_key"),
        "priority": given.get("priority"),
    }
    if retry := given.get("retry"):
        body["retry"] = {
            "maxAttempts": retry.max_attempts,
            "initialBackoff": duration("retry.initial_backoff", retry.initial_backoff),
            "maxBackoff": duration("retry.max_backoff", retry.max_backoff),
            "multiplierPercent": retry.multiplier_percent,
            "jitterPercent": retry.jitter_percent,
        }
    if late := duration("skip_when_later_than", given.get("skip_when_later_than")):
        body["late"] = {"skipWhenLaterThan": late}
    if traceparent := given.get("traceparent"):
        body["traceparent"] = traceparent
    return body


def query(given: Filter) -> Json:
    refuse_unknown(given, Filter.__annotations__)
    state, start, end = given.get("state") or [], given.get("due_from"), given.get("due_to")
    return {
        "topic": given.get("topic"),
        "state": [state] if isinstance(state, str) else list(state),
        "label": [f"{key}={value}" for key, value in (given.get("labels") or {}).items()],
        "dueFrom": start and moment("due_from", start),
        "dueTo": end and moment("due_to", end),
    }


def bulk_filter(given: BulkFilter) -> Json:
    refuse_unknown(given, BulkFilter.__annotations__)
    start, end = given.get("due_from"), given.get("due_to")
    return {
        "topic": given.get("topic"),
        "labels": dict(given.get("labels") or {}),
        "dueFrom": start and moment("due_from", start),
        "dueTo": end and moment("due_to", end),
    }


def _payload(given: Mapping[str, Any]) -> bytes:
    if "json" in given:
        if "payload" in given:
            raise invalid("payload", "expected one of payload and json, got both")
        try:
            # With sorted keys, equal values have equal bytes. The server recognizes a duplicate request by them.
            text = json.dumps(given["json"], ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=True)
            return text.encode()
        except (TypeError, ValueError) as error:
            raise invalid("json", f"expected a value that JSON can hold: {error}") from None
    payload = given.get("payload", b"")
    if not isinstance(payload, str | bytes | bytearray | memoryview):
        raise invalid("payload", f"expected bytes or text, got {type(payload).__name__}; json= takes other values")
    return payload.encode() if isinstance(payload, str) else bytes(payload)


def refuse_unknown(given: Mapping[str, object], known: Collection[str]) -> None:
    for name in given:
        if name not in known:
            raise TypeError(f"unexpected keyword argument {name!r}")
