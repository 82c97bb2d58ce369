"""The client, and its calls about triggers."""

import builtins
import contextlib
import math
import os
import re
import ssl
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Literal, Self, Unpack

from . import _access, _batch, _requests
from ._batch import Schedule
from ._calendars import CalendarCalls
from ._dead_letters import DeadLetterCalls
from ._errors import (
    ConfigurationError,
    UnavailableError,
    invalid,
    of_problem,
    require_complete,
)
from ._interceptor import Call, Interceptor, Interceptors, intercepted, only_topic
from ._links import ChildCounts
from ._models import Debounced, Duration, Event, Json, LocalTime, Receipt, Scheduled, Trigger, moment
from ._requests import Content, Filter, IfExists, LinkedContent, or_random, segment
from ._series import SeriesCalls
from ._transaction import Transacted, Transaction
from ._transport import Transport
from ._waiter import Waiter

_REWATCH_PAUSE_S = 0.1


class Client:
    """A client for one namespace of a cluster. Threads can share a client, and it survives a fork.

    After a transient failure, a call is retried at other nodes, with a request id that makes it idempotent.
    Every call can raise a `BosingakError`.

    Args:
        addresses: The nodes, as a list or separated by commas. Without this and `access`, the variables
            BOSINGAK_ACCESS, BOSINGAK_ADDRESS and BOSINGAK_API_KEY_FILE are used, or else 127.0.0.1:7300.
        access: An access file with addresses, API key and certificates. Other arguments override it.
        namespace: By default BOSINGAK_NAMESPACE, or else `default`.
        api_key: `ID.SECRET`.
        tls: For certificates that are neither in an access file nor trusted by the system.
        timeout: The time limit of a call in seconds, including all retries.
        interceptors: Hooks around its calls, and around the handlers of its workers. The first is the outermost.
    """

    def __init__(
        self,
        addresses: str | Sequence[str] | None = None,
        *,
        access: str | os.PathLike[str] | None = None,
        namespace: str | None = None,
        api_key: str | None = None,
        tls: ssl.SSLContext | None = None,
        timeout: float = 10,
        interceptors: Iterable[Interceptor] = (),
    ) -> None:
        if not isinstance(timeout, int | float) or not 0 < timeout < math.inf:
            raise ConfigurationError(f"timeout: expected seconds above 0, got {timeout!r}")
        self.namespace = namespace or os.environ.get("BOSINGAK_NAMESPACE") or "default"
        self._transport = Transport(_access.resolve(addresses, access, api_key, tls), self.namespace, timeout)
        self._interceptors = Interceptors(interceptors)
        self.series = SeriesCalls(self._transport, self._interceptors)
        self.calendars = CalendarCalls(self._transport, self._interceptors)
        self.dead_letters = DeadLetterCalls(self._transport, self._interceptors)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes idle connections. A later call opens new ones."""
        self._transport.close()

    def schedule(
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
    ) -> Scheduled:
        """Schedules a trigger `at` a time or `after` a delay. A random id is generated if none is given.

        A past time fires at once. One more than 30 days ago raises `InvalidError`, unless `allow_past` is set.

        With a link (see `LinkedContent`), the time defaults to now, and a random id has the link's tag.

        `if_exists` decides what happens when a trigger already has the id:

        - "same": the same request gets the first response. Other content raises `AlreadyExistsError`. A trigger that
          was stopped, or that has run and is asked for at a future time, raises `AlreadyEndedError`, or
          `AlreadyFiredError` while it runs or retries.
        - "keep": nothing changes, whatever the content. Raises `AlreadyExistsError` if the trigger is in another topic.
        - "replace": replaces the trigger. Raises `AlreadyFiredError` or `AlreadyEndedError` when it is too late,
          and `AlreadyExistsError` if the trigger is in another topic.
        - "restart": like "replace", but starts a new trigger if the old one has ended, is a dead letter or waits for a
          retry.

        The last two need an `id`. Their retries are recognized by `request_id`, which is random by default.
        """
        body = _requests.retryable_schedule(topic, id, at, after, allow_past, if_exists, request_id, content)
        try:
            return Scheduled._read(body["id"], self._create(Call("schedule", topic, body["id"]), "triggers", body))
        except UnavailableError as error:
            error.request_id = body.get("requestId") or body["id"]
            raise

    def schedule_many(self, items: Iterable[Schedule]) -> builtins.list[Scheduled]:
        """Schedules any number of triggers with few calls, and returns their results in order.

        It reads all items before it sends one. Each succeeds or fails by itself, and those of one id apply in order.
        If an item fails, it raises `BatchError`, whose `results` have the result or the error of each item.

        Transient failures are retried. When the timeout passes without progress, all remaining items fail with an
        `UnavailableError`; pass the same objects again to retry them.
        """
        return _batch.schedule_many(self._transport, self._interceptors, items)

    def debounce(
        self,
        topic: str,
        *,
        id: str,
        quiet: Duration,
        max_wait: Duration | None = None,
        request_id: str | None = None,
        **content: Unpack[Content],
    ) -> Debounced:
        """Merges calls with the same id into one trigger, which has the content of the newest call.

        It is due `quiet` after the newest call, and at most `max_wait` after the first: by default ten times `quiet`.
        """
        body = {
            "topic": topic,
            "quiet": _requests.duration("quiet", quiet),
            "maxWait": _requests.duration("max_wait", max_wait),
            **_requests.content(content),
        }
        path = f"debounce/{segment('id', id)}"
        return Debounced._read(self._create(Call("debounce", topic, id), path, body, or_random(request_id)))

    @intercepted("get")
    def get(self, id: str, *, with_history: bool = False) -> Trigger:
        """Returns the current state of a trigger. Raises `NotFoundError` if there is none, or its retention is over.

        `with_history` adds its `history`, and the content that it has kept after its end.
        """
        query = {"withHistory": _requests.flag(with_history)}
        return Trigger._read(self._transport.call("GET", f"triggers/{segment('id', id)}", query=query))

    @intercepted("wait")
    def wait(self, id: str, *, timeout: Duration | None = None) -> Trigger:
        """Returns a trigger as soon as it has ended or become a dead letter, so check its `state`.

        The wait outlasts any outage of the cluster. Raises `WaitTimeoutError` after `timeout`; None is unlimited.
        """
        waiter = Waiter(self._transport, id, timeout)
        while (trigger := waiter.step()) is None:
            pass
        return trigger

    def list(
        self,
        *,
        page_size: int = 100,
        with_history: bool = False,
        running: bool = False,
        retrying: bool = False,
        newest_first: bool = False,
        on_progress: Callable[[datetime | None], object] | None = None,
        **filter: Unpack[Filter],
    ) -> Iterator[Trigger]:
        """Iterates over matching triggers by partition, topic, priority and due time. Pages are read as needed.

        Labels find ended triggers too, unless `state` excludes them. If the list may lack a match, it raises
        `IncompleteListError` after its last trigger.

        Args:
            with_history: As for `get`. A search by label without `state` implies it.
            running: Selects the triggers that a worker holds now, in order of time. It implies `with_history`.
            retrying: Selects the triggers that have failed or were snoozed, and will run again, in order of time.
            newest_first: Orders by time, with the latest first.
            on_progress: Is called between pages. A list with history in order of time passes the time that it has
                reached, and others pass None.
        """
        query = {
            "pageSize": page_size,
            "withHistory": _requests.flag(with_history),
            "running": _requests.flag(running),
            "retrying": _requests.flag(retrying),
            "order": "time_descending" if newest_first else None,
            **_requests.query(filter),
        }

        def after_page(page: Json) -> None:
            if page["nextPageToken"]:
                if on_progress:
                    on_progress(moment(page.get("coverage", {}).get("reached")))
            elif with_history or running or "coverage" in page:
                require_complete(page)

        return map(Trigger._read, self._transport.pages("triggers", query, "triggers", after_page))

    @intercepted("cancel")
    def cancel(self, id: str, *, expected_generation: int | None = None, request_id: str | None = None) -> Receipt:
        """Cancels a trigger. Raises `AlreadyFiredError` or `AlreadyEndedError` when it is too late."""
        return Receipt._read(self._change(id, "cancel", {}, expected_generation, request_id)["receipt"])

    @intercepted("reschedule")
    def reschedule(
        self,
        id: str,
        *,
        at: datetime | LocalTime | None = None,
        after: Duration | None = None,
        allow_past: bool = False,
        expected_generation: int | None = None,
        request_id: str | None = None,
    ) -> Scheduled:
        """Changes a trigger's due time, and gives it a new generation. Raises the same errors as `cancel`."""
        body = _requests.due(at, after, allow_past)
        return Scheduled._read(id, self._change(id, "reschedule", body, expected_generation, request_id))

    @intercepted("run_now")
    def run_now(self, id: str, *, expected_generation: int | None = None, request_id: str | None = None) -> Receipt:
        """Makes a scheduled trigger due now, and gives it a new generation. Raises the same errors as `cancel`."""
        return Receipt._read(self._change(id, "run-now", {}, expected_generation, request_id)["receipt"])

    @intercepted("abort")
    def abort(self, id: str, *, expected_generation: int | None = None, request_id: str | None = None) -> Receipt:
        """Stops a trigger that waits for a worker or a retry, or is running. One that has not fired is cancelled.

        The receipt's `execution` shows whether the work may have run. Raises `AlreadyEndedError` when it is too late.
        """
        return Receipt._read(self._change(id, "abort", {}, expected_generation, request_id)["receipt"])

    @intercepted("retry_now")
    def retry_now(self, id: str, *, expected_generation: int | None = None, request_id: str | None = None) -> Receipt:
        """Ends the wait of a trigger for its next attempt, and returns the receipt of the last failed attempt.

        Raises `ConflictError` with the reason NOT_RETRYING if it has neither failed nor been snoozed.
        """
        return Receipt._read(self._change(id, "retry-now", {}, expected_generation, request_id)["receipt"])

    @intercepted("close_children")
    def close_children(
        self, id: str, *, expected_generation: int | None = None, request_id: str | None = None
    ) -> ChildCounts | None:
        """Lets a parent fire once all its children have ended. Returns their counts, or None if it has ended."""
        answer = self._change(id, "close-children", {}, expected_generation, request_id)
        return ChildCounts._read(answer.get("childCounts"))

    def transact(
        self, transaction: Transaction, *, request_id: str | None = None, traceparent: str | None = None
    ) -> Transacted:
        """Applies all operations of the transaction, or none. `traceparent` applies to schedules that have none.

        Raises the error of the first operation that fails. Its `metadata["operation"]` is the position, from 0.
        """
        operations = tuple(transaction._operations)
        body = {"operations": operations, "traceparent": traceparent}
        call = Call("transact", only_topic(one["schedule"]["topic"] for one in operations if "schedule" in one))
        return Transacted._read(operations, self._create(call, "transact", body, or_random(request_id)))

    @intercepted("call")
    def call(
        self,
        method: Literal["GET", "POST", "PUT", "PATCH", "DELETE"],
        path: str,
        body: Json | None = None,
        *,
        request_id: str | None = None,
    ) -> Json:
        """Makes any other call of the HTTP API, and returns its JSON unchanged.

        `path` is relative to the namespace, unless it begins with a slash. After an attempt with an unknown outcome, a
        POST or a PATCH is repeated only if it has a `request_id`.
        """
        if not re.fullmatch("[!-~]+", path):
            raise invalid("path", f"expected a URL-encoded path, got {path!r}")
        if method not in ("GET", "DELETE"):
            body = body or {}
        elif body is not None:
            raise invalid("body", f"expected none with {method}")
        is_idempotent = method in ("GET", "PUT", "DELETE") or bool(request_id)
        return self._transport.call(method, path, body, request_id=request_id, is_idempotent=is_idempotent)

    def watch(
        self, id: str | None = None, *, cursor: str | None = None, **filter: Unpack[Filter]
    ) -> Generator[Event, None, None]:
        """Yields the matching triggers, and then every change, forever. `cursor` resumes after an earlier event.

        If its node fails, the watch continues at another. If the missed events are unavailable, it restarts with
        `listed` and `synced`. Raises `UnavailableError` when no node answers within the timeout.
        """
        with contextlib.closing(self._watch(id, cursor, filter)) as events:
            yield from (event for event in events if event)

    def _watch(self, id: str | None, cursor: str | None, filter: Filter) -> Generator[Event | None, None, None]:
        """Also yields None at each heartbeat and reconnection, so that the caller can close an idle watch."""
        query = {"id": id, **_requests.query(filter)}
        while True:
            with contextlib.closing(self._transport.events("watch", {**query, "cursor": cursor or None})) as events:
                for message in events:
                    if message is None:
                        yield None
                        continue
                    name, data = message
                    if name != "problem":
                        event = Event._read(data)
                        cursor = event.cursor
                        yield event
                        continue
                    error = of_problem(data)
                    if not isinstance(error, UnavailableError) and error.reason != "STALE_CURSOR":
                        raise error
            yield None
            time.sleep(_REWATCH_PAUSE_S)

    def _create(self, call: Call, path: str, body: Json, request_id: str | None = None) -> Json:
        """Makes a call that schedules, with the trace context of the interceptors unless it has its own."""

        def send(traceparent: str | None) -> Json:
            if traceparent and not body.get("traceparent"):
                body["traceparent"] = traceparent
            return self._transport.call("POST", path, body, request_id=request_id)

        return self._interceptors.run(call, send)

    def _change(self, id: str, verb: str, body: Json, generation: int | None, request_id: str | None) -> Json:
        return self._transport.change(f"triggers/{segment('id', id)}/{verb}", body, generation, request_id)
