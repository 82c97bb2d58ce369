"""Schedules many triggers with few calls."""

import collections
import copy
import itertools
import json
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Unpack

from . import _requests
from ._errors import BatchError, BosingakError, InvalidError, PermissionDeniedError, UnavailableError, of_problem
from ._interceptor import Call, Interceptors, only_topic
from ._models import Duration, LocalTime, Scheduled
from ._requests import IfExists, LinkedContent
from ._transport import BODY_BYTES_MAX, Transport, backoffs

_ITEMS_MAX = 1000
_ENVELOPE = b'{"items":[%b]}'


class Schedule:
    """An item for `Client.schedule_many`, with the arguments of `Client.schedule`. Invalid ones raise `InvalidError`.

    It keeps its random ids, so sending the same object again is a retry, and creates no second trigger.
    """

    __slots__ = ("_body", "_id", "_is_linked", "_is_traced", "_request_id", "_topic")

    def __init__(
        self,
        topic: str,
        *,
        id: str | None = None,
        at: datetime | LocalTime | None = None,
        after: Duration | None = None,
        allow_past: bool = False,
        if_exists: IfExists = "same",
        request_id: str | None = None,
        **content: Unpack[LinkedContent],
    ) -> None:
        body = _requests.retryable_schedule(topic, id, at, after, allow_past, if_exists, request_id, content)
        self._topic, self._body = str(topic), json.dumps(body).encode()
        self._id: str = body["id"]
        self._request_id: str = body.get("requestId") or self._id
        self._is_linked = _requests.is_linked(body)
        self._is_traced = "traceparent" in body

    @property
    def id(self) -> str:
        """The id of the trigger."""
        return self._id

    def __repr__(self) -> str:
        return f"Schedule({self._topic!r}, id={self._id!r})"


@dataclass(slots=True)
class _Item:
    """A request with the result of its last attempt."""

    request: Schedule
    body: bytes
    result: Scheduled | BosingakError
    is_unknown: bool = False

    @property
    def is_open(self) -> bool:
        return isinstance(self.result, UnavailableError)

    def fail(self, error: BosingakError) -> None:
        self.result = error
        self.is_unknown |= isinstance(error, UnavailableError) and error.outcome_unknown

    def final_result(self) -> Scheduled | BosingakError:
        if not isinstance(self.result, UnavailableError):
            return self.result
        # The items of a call share its error.
        error = copy.copy(self.result)
        error.outcome_unknown, error.request_id = self.is_unknown, self.request._request_id
        return error


def schedule_many(transport: Transport, interceptors: Interceptors, requests: Iterable[Schedule]) -> list[Scheduled]:
    requests = list(requests)
    for place, request in enumerate(requests):
        if not isinstance(request, Schedule):
            raise TypeError(f"item {place}: expected a bosingak.Schedule, got {type(request).__name__}")
    call = Call("schedule_many", only_topic(request._topic for request in requests))
    return interceptors.run(call, lambda traceparent: _schedule(transport, requests, traceparent))


def _schedule(transport: Transport, requests: list[Schedule], traceparent: str | None) -> list[Scheduled]:
    unsent = UnavailableError("the item was not sent, because the cluster was unavailable for an earlier one")
    items = [_Item(request, request._body, unsent) for request in requests]
    if traceparent:
        # The bodies are encoded already, so the field replaces their closing brace.
        end = f', "traceparent": {json.dumps(traceparent)}}}'.encode()
        for item in items:
            if not item.request._is_traced:
                item.body = item.body[:-1] + end
    for batch in _batches(items):
        if not _decide(transport, batch):
            break
    return _require_all_scheduled([item.final_result() for item in items])


def _require_all_scheduled(results: list[Scheduled | BosingakError]) -> list[Scheduled]:
    scheduled = [result for result in results if isinstance(result, Scheduled)]
    for index, result in enumerate(results):
        if isinstance(result, BosingakError):
            failed_count = len(results) - len(scheduled)
            error = BatchError(f"{failed_count} of {len(results)} items failed, first item {index}: {result}")
            error.results = tuple(results)
            raise error from result
    return scheduled


def _batches(items: list[_Item]) -> Iterator[list[_Item]]:
    """Splits items by the limits of a call. Those of one id go into successive calls, so retries keep their order."""
    seen: dict[str, int] = {}
    # The last round of each tag, if that is not the first. An item with links must not pass earlier ones of its tag.
    last: dict[str, int] = {}
    rounds = collections.defaultdict(list)
    for item in items:
        id = item.request._id
        number = seen.get(id, 0) + 1
        if number > 1 or (last and item.request._is_linked):
            tag = _requests.tag(id)
            last[tag] = latest = max(number, last.get(tag, 1))
            number = latest if item.request._is_linked else number
        seen[id] = number
        rounds[number].append(item)
    for distinct in rounds.values():
        batch: list[_Item] = []
        size = len(_ENVELOPE)
        for item in distinct:
            length = len(item.body) + 1
            if batch and (len(batch) == _ITEMS_MAX or size + length > BODY_BYTES_MAX):
                yield batch
                batch, size = [], len(_ENVELOPE)
            batch.append(item)
            size += length
        yield batch


def _decide(transport: Transport, batch: list[_Item]) -> bool:
    """Sends the items until all are decided. Returns False if the timeout has passed without any progress."""
    deadline, pauses = time.monotonic() + transport.timeout, backoffs()
    has_waited_for_quota = False
    while True:
        try:
            _send(transport, batch)
        except BosingakError as error:
            if len(parts := _split(batch, error)) > 1:
                return all(_decide(transport, part) for part in parts)
            for item in batch:
                item.fail(error)
        undecided = [item for item in batch if item.is_open]
        if not undecided:
            return True
        if len(undecided) < len(batch):
            deadline, has_waited_for_quota = time.monotonic() + transport.timeout, False
        batch = undecided
        errors = [item.result for item in batch if isinstance(item.result, BosingakError)]
        pause = max(next(pauses), *(error.retry_after or 0 for error in errors))
        if not has_waited_for_quota and any(error.reason == "QUOTA_EXCEEDED" for error in errors):
            # Our own last call may have overdrawn the rate quota for longer than the timeout.
            deadline, has_waited_for_quota = deadline + pause, True
        if time.monotonic() + pause >= deadline:
            return False
        time.sleep(pause)


def _send(transport: Transport, batch: list[_Item]) -> None:
    body = _ENVELOPE % b",".join(item.body for item in batch)
    # A retry gets the whole timeout too, because a batch that has timed out once would not succeed in less.
    node, answer = transport.post_once("batch/schedule", body, transport.timeout, 0)
    for item, result in zip(batch, answer["results"], strict=True):
        if problem := result.get("problem"):
            item.fail(of_problem(problem))
        else:
            item.result = Scheduled._read(item.request._id, result["response"])
    if any(item.is_open for item in batch):
        # The node may be cut off from some leaders.
        transport.leave(node)


def _split(batch: list[_Item], error: BosingakError) -> list[list[_Item]]:
    """Returns the parts in which to send a rejected batch, so that one item does not fail the others."""
    if isinstance(error, PermissionDeniedError):
        if any(item.request._is_linked for item in batch):
            # Links need the order of the items.
            return [list(run) for _, run in itertools.groupby(batch, lambda item: item.request._topic)]
        by_topic = collections.defaultdict(list)
        for item in batch:
            by_topic[item.request._topic].append(item)
        return list(by_topic.values())
    if isinstance(error, InvalidError) and "namespace" not in error.fields and len(batch) > 1:
        return [batch[: len(batch) // 2], batch[len(batch) // 2 :]]
    return [batch]
