"""The client for asyncio. It runs the calls of `Client` in threads, so both have the same behaviour."""

import asyncio
import builtins
import contextvars
import functools
import os
import ssl
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from typing import Any, Concatenate, ParamSpec, Self, TypeVar, Unpack

from ._batch import Schedule
from ._calendars import CalendarCalls
from ._client import Client
from ._dead_letters import DeadLetterCalls
from ._executor import DaemonExecutor
from ._interceptor import Call, Interceptor
from ._models import Duration, Event, Scheduled, Trigger
from ._requests import Filter
from ._series import SeriesCalls
from ._threads import spawn
from ._waiter import Waiter

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")

# The number of idle connections that the transport keeps for a node.
_CALLS_MAX = 64
_WAITS_MAX = 1000


class _CallThreads:
    """The threads of one client. The loop's default executor is small, and calls would fill it during an outage."""

    def __init__(self, limit: int, name: str) -> None:
        self._limit, self._name = limit, name
        self._executors: dict[int, Executor] = {}

    async def run(self, call: Callable[[], Result]) -> Result:
        # A forked child has none of its parent's threads.
        if (executor := self._executors.get(os.getpid())) is None:
            executor = self._executors.setdefault(os.getpid(), DaemonExecutor(self._limit, self._name))
        return await asyncio.wrap_future(executor.submit(contextvars.copy_context().run, call))

    def close(self) -> None:
        if executor := self._executors.pop(os.getpid(), None):
            executor.shutdown(wait=False)


class _AsyncCalls:
    def __init__(self, calls: object, threads: _CallThreads) -> None:
        self._calls, self._threads = calls, threads


def _awaitable(
    method: Callable[Concatenate[Any, Arguments], Result],
) -> Callable[Concatenate[_AsyncCalls, Arguments], Coroutine[Any, Any, Result]]:
    @functools.wraps(method)
    async def call(self: _AsyncCalls, /, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
        return await self._threads.run(lambda: method(self._calls, *args, **kwargs))

    return call


def _iterable(
    method: Callable[Concatenate[Any, Arguments], Iterator[Result]],
) -> Callable[Concatenate[_AsyncCalls, Arguments], AsyncIterator[Result]]:
    @functools.wraps(method)
    async def call(self: _AsyncCalls, /, *args: Arguments.args, **kwargs: Arguments.kwargs) -> AsyncIterator[Result]:
        items = method(self._calls, *args, **kwargs)
        while (item := await self._threads.run(lambda: next(items, None))) is not None:
            yield item

    return call


class AsyncSeriesCalls(_AsyncCalls):
    """The calls of `AsyncClient.series`."""

    preview = _awaitable(SeriesCalls.preview)
    put = _awaitable(SeriesCalls.put)
    get = _awaitable(SeriesCalls.get)
    list = _iterable(SeriesCalls.list)
    delete = _awaitable(SeriesCalls.delete)
    run_now = _awaitable(SeriesCalls.run_now)
    pause = _awaitable(SeriesCalls.pause)
    resume = _awaitable(SeriesCalls.resume)
    exclude = _awaitable(SeriesCalls.exclude)
    backfill = _awaitable(SeriesCalls.backfill)


class AsyncCalendarCalls(_AsyncCalls):
    """The calls of `AsyncClient.calendars`."""

    put = _awaitable(CalendarCalls.put)
    add = _awaitable(CalendarCalls.add)
    remove = _awaitable(CalendarCalls.remove)
    get = _awaitable(CalendarCalls.get)
    list = _iterable(CalendarCalls.list)
    delete = _awaitable(CalendarCalls.delete)


class AsyncDeadLetterCalls(_AsyncCalls):
    """The calls of `AsyncClient.dead_letters`."""

    list = _iterable(DeadLetterCalls.list)
    requeue = _awaitable(DeadLetterCalls.requeue)
    drop = _awaitable(DeadLetterCalls.drop)
    preview = _awaitable(DeadLetterCalls.preview)
    apply = _awaitable(DeadLetterCalls.apply)


class AsyncClient(_AsyncCalls):
    """`Client` for asyncio, with the same arguments and calls. Await a call; iterate over a list with `async for`.

    It works in any event loop. Up to 64 calls run at once, and further ones wait. A call that is cancelled after it
    has started may still take effect.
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
        self._client = Client(
            addresses,
            access=access,
            namespace=namespace,
            api_key=api_key,
            tls=tls,
            timeout=timeout,
            interceptors=interceptors,
        )
        super().__init__(self._client, _CallThreads(_CALLS_MAX, "call"))
        self._waits = _CallThreads(_WAITS_MAX, "wait")
        self._transport, self._interceptors = self._client._transport, self._client._interceptors
        self.namespace = self._client.namespace
        self.series = AsyncSeriesCalls(self._client.series, self._threads)
        self.calendars = AsyncCalendarCalls(self._client.calendars, self._threads)
        self.dead_letters = AsyncDeadLetterCalls(self._client.dead_letters, self._threads)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes idle connections and threads. A later call opens new ones."""
        self._client.close()
        self._threads.close()
        self._waits.close()

    async def schedule_many(self, items: Iterable[Schedule]) -> builtins.list[Scheduled]:
        """Like `Client.schedule_many`. It reads the items in the caller's thread, to which a cursor may be bound."""
        return await self._threads.run(functools.partial(self._client.schedule_many, list(items)))

    async def wait(self, id: str, *, timeout: Duration | None = None) -> Trigger:
        """Like `Client.wait`. Waits delay no other calls. Up to 1,000 have a thread each, and more take turns."""
        with self._interceptors.enter_call(Call("wait", id=id)):
            waiter = Waiter(self._transport, id, timeout)
            while (trigger := await self._waits.run(waiter.step)) is None:
                pass
        return trigger

    schedule = _awaitable(Client.schedule)
    debounce = _awaitable(Client.debounce)
    get = _awaitable(Client.get)
    list = _iterable(Client.list)
    cancel = _awaitable(Client.cancel)
    reschedule = _awaitable(Client.reschedule)
    run_now = _awaitable(Client.run_now)
    abort = _awaitable(Client.abort)
    retry_now = _awaitable(Client.retry_now)
    close_children = _awaitable(Client.close_children)
    transact = _awaitable(Client.transact)
    call = _awaitable(Client.call)

    async def watch(
        self, id: str | None = None, *, cursor: str | None = None, **filter: Unpack[Filter]
    ) -> AsyncGenerator[Event, None]:
        """Like `Client.watch`. After a cancellation, the connection closes at the node's next event or heartbeat."""
        events, reading = self._client._watch(id, cursor, filter), threading.Lock()

        def read(result: Future[Event | None]) -> None:
            with reading:
                if result.set_running_or_notify_cancel():
                    try:
                        result.set_result(next(events))
                    except Exception as error:
                        result.set_exception(error)

        def close() -> None:
            with reading:
                events.close()

        # A read can block for a long time, so it must neither occupy a thread of the pool nor delay the exit.
        try:
            while True:
                result: Future[Event | None] = Future()
                spawn(functools.partial(read, result), "watch")
                if event := await asyncio.wrap_future(result):
                    yield event
        finally:
            if reading.locked():
                spawn(close, "watch")
            else:
                close()
