"""The types of arguments, and their conversion to the JSON of requests."""

import base64
import json
import math
import re
import uuid
from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Literal, TypedDict
from urllib.parse import quote

from ._errors import invalid
from ._models import Duration, Json, LocalTime, Priority, RetryPolicy, State

IfExists = Literal["same", "keep", "replace", "restart"]

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}
_PART = r"([0-9]+(?:\.[0-9]+)?)(ms|[smhdw])"
# With its braces, a hyphen and a UUID, it must fit into the 128 characters of an id.
_GENERATED_TAG = r"[!-|~]{1,89}"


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


class LinkedContent(Content, total=False):
    """A trigger's content, and its links. All linked ids and the key must have the tag of the trigger's id.

    Attributes:
        depends_on: One id, or up to 32, of triggers that must complete first.
        ignore_failed_dependencies: It also runs if a dependency is cancelled, is aborted or becomes a dead letter.
        parent: The id of a trigger with `children`, which then waits for this one.
        children: It fires after `Client.close_children`, when all its children have ended.
        wait_for_dead_letters: A child that is a dead letter stays pending until it is requeued or dropped.
        concurrency_key: At most `concurrency_limit` triggers with this key run at once, in order.
        concurrency_limit: 1 to 100; by default 1.
        strict: As a dead letter, it keeps its slot of the key until it is dropped.
    """

    depends_on: str | Sequence[str] | None
    ignore_failed_dependencies: bool
    parent: str | None
    children: bool
    wait_for_dead_letters: bool
    concurrency_key: str | None
    concurrency_limit: int | None
    strict: bool


class BulkFilter(TypedDict, total=False):
    """Keyword arguments that select the triggers of a bulk change. All must match. `due_to` is exclusive."""

    topic: str
    labels: Mapping[str, str]
    due_from: datetime
    due_to: datetime


class Filter(BulkFilter, total=False):
    """Keyword arguments that select triggers. All must match. `due_to` is exclusive.

    `blocked=True` selects those that their links keep from firing. False is no condition.
    """

    state: State | Collection[State]
    blocked: bool


_LINKS = LinkedContent.__annotations__.keys() - Content.__annotations__.keys()


def or_random(id: str | None) -> str:
    # A version 4 UUID contains no timestamp, so this machine's clock does not matter.
    return str(uuid.uuid4()) if id is None else id


def tag(id: str) -> str:
    """Returns the part of an id or a key in braces, or else all of it. Ids with one tag share a partition."""
    inside, closing, _ = id.partition("{")[2].partition("}")
    return inside if inside and closing else id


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


def due(at: datetime | LocalTime | None, after: Duration | None, allow_past: bool) -> Json:
    """Returns the fields of a schedule or a reschedule that concern its due time."""
    fields: Json = {"when": when(at, after)}
    if allow_past:
        fields["allowPast"] = True
    return fields


def schedule(
    topic: str,
    id: str | None,
    at: datetime | LocalTime | None,
    after: Duration | None,
    allow_past: bool,
    if_exists: IfExists,
    given: LinkedContent,
) -> Json:
    body = content(given, LinkedContent.__annotations__)
    if not _LINKS.isdisjoint(given):
        body |= _links(given)
        # An empty list of dependencies counts too, since callers compute that list.
        if at is None and after is None and (is_linked(body) or given.get("depends_on") is not None):
            after = 0
    if id is None:
        id = _random_id(body)
    # The server would replace an empty id with a new random one in each attempt.
    segment("id", id)
    return {"id": id, "topic": topic, **due(at, after, allow_past), "ifExists": if_exists, **body}


def is_linked(body: Json) -> bool:
    return not body.keys().isdisjoint(("dependsOn", "parent", "children", "concurrency"))


def _random_id(body: Json) -> str:
    if "parent" in body:
        field, linked = "parent", body["parent"]
    elif "dependsOn" in body:
        field, linked = "depends_on", body["dependsOn"][0]
    elif "concurrency" in body:
        field, linked = "concurrency_key", body["concurrency"]["key"]
    else:
        return or_random(None)
    if not re.fullmatch(_GENERATED_TAG, name := tag(linked)):
        expected = 'a tag of up to 89 printable ASCII characters without spaces or "}", from which to generate an id'
        raise invalid(field, f"expected {expected}, got {name!r}")
    return f"{{{name}}}-{or_random(None)}"


def _links(given: LinkedContent) -> Json:
    """Returns the fields of the links that are used."""
    body: Json = {}
    if (depends_on := given.get("depends_on")) is not None and (ids := _dependencies(depends_on)):
        body["dependsOn"] = ids
    # The server rejects the flag without dependencies, but a computed list may be empty.
    if given.get("ignore_failed_dependencies") and (depends_on is None or "dependsOn" in body):
        body["ignoreFailedDependencies"] = True
    if (parent := given.get("parent")) is not None:
        segment("parent", parent)
        body["parent"] = parent
    if given.get("children"):
        body["children"] = {"waitForDeadLetters": given.get("wait_for_dead_letters", False)}
    elif given.get("wait_for_dead_letters"):
        raise invalid("wait_for_dead_letters", "expected it only with children=True")
    key, limit, strict = given.get("concurrency_key"), given.get("concurrency_limit"), given.get("strict", False)
    if key is not None:
        segment("concurrency_key", key)
        # The server would read 0 as its default.
        if limit == 0:
            raise invalid("concurrency_limit", "expected 1 to 100, got 0")
        body["concurrency"] = {"key": key, "limit": limit, "strict": strict}
    elif limit is not None or strict:
        raise invalid("strict" if strict else "concurrency_limit", "expected it only with concurrency_key")
    return body


def _dependencies(given: Any) -> list[str]:
    ids: list[Any] = list(given) if isinstance(given, Iterable) and not isinstance(given, str | bytes) else [given]
    for id in ids:
        segment("depends_on", id)
    # The order of a set differs between processes, and the server recognizes a duplicate request by its content.
    return sorted(ids) if isinstance(given, Set) else ids


def retryable_schedule(
    topic: str,
    id: str | None,
    at: datetime | LocalTime | None,
    after: Duration | None,
    allow_past: bool,
    if_exists: IfExists,
    request_id: str | None,
    given: LinkedContent,
) -> Json:
    """Returns a schedule with the ids by which the server recognizes its retries."""
    if if_exists in ("replace", "restart"):
        if id is None:
            raise invalid("id", f"expected the id of the trigger to {if_exists}")
        return {**schedule(topic, id, at, after, allow_past, if_exists, given), "requestId": or_random(request_id)}
    if request_id is not None:
        raise invalid("request_id", 'expected it only with if_exists "replace" or "restart"; pass it as id')
    return schedule(topic, id, at, after, allow_past, if_exists, given)


def content(given: Mapping[str, Any], known: Collection[str] = Content.__annotations__) -> Json:
    refuse_unknown(given, known)
    body: Json = {
        "payload": base64.b64encode(as_bytes("payload", given)).decode(),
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


def flag(is_set: bool | None) -> str | None:
    """Returns a query parameter that is omitted unless it is set."""
    return "true" if is_set else None


def query(given: Filter) -> Json:
    refuse_unknown(given, Filter.__annotations__)
    state, start, end = given.get("state") or [], given.get("due_from"), given.get("due_to")
    labels = given.get("labels") or {}
    if any("=" in str(key) for key in labels):
        raise invalid("labels", 'expected keys without "=", which a filter cannot express')
    return {
        "topic": given.get("topic"),
        "state": [state] if isinstance(state, str) else list(state),
        "label": [f"{key}={value}" for key, value in labels.items()],
        "dueFrom": start and moment("due_from", start),
        "dueTo": end and moment("due_to", end),
        "blocked": flag(given.get("blocked")),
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


def json_text(value: object) -> str:
    """Returns the text for a value that has no JSON type. As a number, a `Decimal` would lose digits."""
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, uuid.UUID | Decimal):
        return str(value)
    raise TypeError(f"{type(value).__name__} is not JSON serializable")


# With sorted keys, equal values have equal bytes. The server recognizes a duplicate request by them.
_JSON = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=True, default=json_text)


def as_bytes(field: str, given: Mapping[str, Any]) -> bytes:
    """Returns the bytes of the argument `field`, or else of the argument `json`."""
    if "json" in given:
        if field in given:
            raise invalid(field, f"expected one of {field} and json, got both")
        try:
            return _JSON.encode(given["json"]).encode()
        except (TypeError, ValueError) as error:
            raise invalid("json", f"expected a value that JSON can hold: {error}") from None
    payload = given.get(field, b"")
    if not isinstance(payload, str | bytes | bytearray | memoryview):
        raise invalid(field, f"expected bytes or text, got {type(payload).__name__}; json= takes other values")
    return payload.encode() if isinstance(payload, str) else bytes(payload)


def refuse_unknown(given: Mapping[str, object], known: Collection[str]) -> None:
    for name in given:
        if name not in known:
            raise TypeError(f"unexpected keyword argument {name!r}")
