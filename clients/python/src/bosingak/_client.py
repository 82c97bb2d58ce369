"""The calls about triggers."""

import contextlib
import math
import os
import ssl
import time
import uuid
from collections.abc import Generator, Iterator, Sequence
from datetime import datetime
from typing import Self, Unpack

from . import _access, _requests
from ._errors import ConfigurationError, UnavailableError, of_problem
from ._models import Debounced, Event, Json, Receipt, Scheduled, Trigger
from ._requests import Content, Duration, Filter, LocalTime, segment
from ._series import SeriesCalls
from ._transport import Transport

_REWATCH_PAUSE_S = 0.1


class Client:
    """Calls to one namespace of a cluster. Threads can share a client, and it survives a fork.

    A call that fails for a passing reason is repeated at other nodes, with an id that makes it count once.
    Every call can raise a `BosingakError`.

    Args:
        addresses: The nodes, as a list or separated by commas. Without this and `access`, the variables
            BOSINGAK_ACCESS, BOSINGAK_ADDRESS and BOSINGAK_API_KEY_FILE count, or else 127.0.0.1:7300.
        access: An access file with addresses, API key and certificates. Other arguments override it.
        namespace: By default BOSINGAK_NAMESPACE, or else `default`.
        api_key: `ID.SECRET`.
        tls: For certificates that are neither in an access file nor trusted by the system.
        timeout: Seconds that a call may take over all its tries.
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
    ) -> None:
        if not isinstance(timeout, int | float) or not 0 < timeout < math.inf:
            raise ConfigurationError(f"timeout: expected seconds above 0, got {timeout!r}")
        self.namespace = namespace or os.environ.get("BOSINGAK_NAMESPACE") or "default"
        self._transport = Transport(_access.resolve(addresses, access, api_key, tls), self.namespace, timeout)
        self.series = SeriesCalls(self._transport)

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
        **content: Unpack[Content],
    ) -> Scheduled:
        """Schedules a trigger `at` a time or `after` a delay. An id is drawn if none is given.

        The same request with the same id gets the first answer. Other content raises `AlreadyExistsError`.
        """
        id = _or_drawn(id)
        # An empty id would have the server draw another one for each try.
        segment("id", id)
        body = {"id": id, "topic": topic, "when": _requests.when(at, after), **_requests.content(content)}
        try:
            return Scheduled._read(id, self._transport.call("POST", "triggers", body))
        except UnavailableError as error:
            error.request_id = id
            raise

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
        return Debounced._read(self._transport.call("POST", path, body, request_id=_or_drawn(request_id)))

    def get(self, id: str) -> Trigger:
        """The trigger as it is now. Raises `NotFoundError` if there is none, or its retention is over."""
        return Trigger._read(self._transport.call("GET", f"triggers/{segment('id', id)}"))

    def list(self, *, page_size: int = 100, **filter: Unpack[Filter]) -> Iterator[Trigger]:
        """All triggers that match, in order of partition, topic, priority and due time. Pages are read as needed."""
        query = {"pageSize": page_size, **_requests.query(filter)}
        return map(Trigger._read, self._transport.pages("triggers", query, "triggers"))

    def cancel(self, id: str, *, expected_generation: int | None = None, request_id: str | None = None) -> Receipt:
        """Cancels a trigger. Raises `AlreadyFiredError` or `AlreadyEndedError` when it is too late."""
        return Receipt._read(self._change(id, "cancel", {}, expected_generation, request_id)["receipt"])

    def reschedule(
        self,
        id: str,
        *,
        at: datetime | LocalTime | None = None,
        after: Duration | None = None,
        expected_generation: int | None = None,
        request_id: str | None = None,
    ) -> Scheduled:
        """Moves a trigger, as a new generation. It fails as `cancel` does."""
        body = {"when": _requests.when(at, after)}
        return Scheduled._read(id, self._change(id, "reschedule", body, expected_generation, request_id))

    def watch(
        self, id: str | None = None, *, cursor: str | None = None, **filter: Unpack[Filter]
    ) -> Generator[Event, None, None]:
        """The triggers that match, then every change, without end. `cursor` continues after an earlier event.

        When its node dies the watch continues at another. If that cannot tell what was missed, it begins anew with
        `listed` and `synced`. Raises `UnavailableError` when no node answers within the timeout.
        """
        query = {"id": id, **_requests.query(filter)}
        while True:
            with contextlib.closing(self._transport.events("watch", {**query, "cursor": cursor or None})) as events:
                for name, data in events:
                    if name != "problem":
                        event = Event._read(data)
                        cursor = event.cursor
                        yield event
                        continue
                    error = of_problem(data)
                    if not isinstance(error, UnavailableError) and error.reason != "STALE_CURSOR":
                        raise error
            time.sleep(_REWATCH_PAUSE_S)

    def _change(self, id: str, verb: str, body: Json, generation: int | None, request_id: str | None) -> Json:
        path, body = f"triggers/{segment('id', id)}/{verb}", {**body, "expectedGeneration": generation}
        return self._transport.call("POST", path, body, request_id=_or_drawn(request_id))


def _or_drawn(id: str | None) -> str:
    # Version 4 has no time in it, so the clock of this machine does not matter.
    return str(uuid.uuid4()) if id is None else id
