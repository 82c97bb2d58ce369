"""Takes work from any node, runs handlers in threads, keeps the leases, and reports."""

import asyncio
import inspect
import os
import queue
import signal
import socket
import threading
import time
from collections.abc import Callable
from typing import Self, TypeVar

from ._client import Client
from ._errors import BosingakError, UnavailableError, invalid, of_problem
from ._models import Json
from ._requests import duration
from ._transport import log
from ._work import Delivery, GiveUp, Lease, LeaseLost, Retry, key_of

Handler = TypeVar("Handler", bound=Callable[[Delivery], object])

# A poll is never broken off, because its deliveries would be lost. So this is how long a stop can take.
_POLL_WAIT_S = 1.0
# A new leader waits 500 ms to hear of the leases that are held.
_RENEW_EVERY_S = 0.25
_RENEW_TIMEOUT_S = 3.0
_PAUSE_S = 0.1
_CONCURRENCY_MAX = 1000
_ERROR_CHARS_MAX = 1024
# With the longest errors, they stay within the 1 MiB of a request.
_REPORTS_MAX = 64


class Worker:
    """Runs a handler for each delivery of its topics, at least once.

    A handler that returns completes the trigger. An exception has it tried again; see also `Retry` and `GiveUp`.
    The worker outlasts any outage of the cluster. It ends with an error only if its polls are refused.

    Args:
        client: Its key needs the role `executor`.
        name: Shown in receipts. By default the host name and the process id.
        concurrency: How many handlers run at once, each in a thread: 1 to 1,000.
    """

    def __init__(self, client: Client, *, name: str | None = None, concurrency: int = 8) -> None:
        if not isinstance(concurrency, int) or not 1 <= concurrency <= _CONCURRENCY_MAX:
            raise invalid("concurrency", f"expected 1 to {_CONCURRENCY_MAX}, got {concurrency!r}")
        self._transport, self._name, self._concurrency = client._transport, name, concurrency
        self._handlers: dict[str, Callable[[Delivery], object]] = {}
        self._deliveries: queue.SimpleQueue[Delivery | None] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None
        self._error: Exception | None = None
        self._is_stopping = False
        self._ended = threading.Event()
        # Guards the two below, and tells of their changes.
        self._changed = threading.Condition()
        # A lease is held from its delivery until its outcome is reported.
        self._held: set[Lease] = set()
        self._outcomes: dict[Lease, Json] = {}

    def handler(self, topic: str) -> Callable[[Handler], Handler]:
        """Decorates the handler of a topic. An `async def` runs in an event loop of its own for each delivery."""
        if not isinstance(topic, str):
            raise TypeError('expected a topic, as in @worker.handler("send-mail")')

        def register(handler: Handler) -> Handler:
            if self._thread:
                raise RuntimeError("handlers are added before the worker starts")
            if topic in self._handlers:
                raise invalid("topic", f"expected one handler for {topic!r}, got a second")
            self._handlers[topic] = handler
            return handler

        return register

    def run(self) -> None:
        """Works until `stop` is called, or SIGINT or SIGTERM comes. A second signal does not wait for handlers."""
        is_main = threading.current_thread() is threading.main_thread()
        before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM) if is_main}

        def restore() -> None:
            for number, handler in before.items():
                signal.signal(number, handler)

        def on_signal(*_: object) -> None:
            restore()
            self.stop()

        for number in before:
            signal.signal(number, on_signal)
        try:
            self.start()
            self.join()
        finally:
            restore()

    def start(self) -> None:
        """Starts working in the background. A worker starts once."""
        if self._thread:
            raise RuntimeError("the worker was started before")
        if not self._handlers:
            raise RuntimeError('the worker has no handler; add one with @worker.handler("TOPIC")')
        self._name = self._name or f"{socket.gethostname()}-{os.getpid()}"
        self._thread = _spawn(self._work)

    def stop(self) -> None:
        """Takes no more work. It returns at once, and can be called from handlers and signal handlers."""
        self._is_stopping = True

    def join(self) -> None:
        """Waits until the worker has stopped and reported all its work. Raises the error that ended it, if any."""
        # In steps, because a signal does not interrupt an endless wait on every system.
        while self._thread and not self._ended.wait(_PAUSE_S):
            pass
        if self._error:
            raise self._error

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self.join()

    def _work(self) -> None:
        try:
            for task in [self._renew_leases, self._report_outcomes, *[self._run_handlers] * self._concurrency]:
                _spawn(task)
            self._take_work()
        except Exception as error:
            log.error("the worker stops: %s", error)
            self._error, self._is_stopping = error, True
        with self._changed:
            self._changed.wait_for(lambda: not self._held)
            self._ended.set()
            self._changed.notify_all()
        for _ in range(self._concurrency):
            self._deliveries.put(None)

    def _take_work(self) -> None:
        is_reached = True
        while not self._is_stopping:
            with self._changed:
                room = self._changed.wait_for(lambda: self._concurrency - len(self._held), _PAUSE_S)
            if not room or self._is_stopping:
                continue
            try:
                answer = self._call(
                    "poll", {"topics": list(self._handlers), "max": room, "wait": f"{_POLL_WAIT_S}s"}, wait=_POLL_WAIT_S
                )
            except BosingakError as error:
                if not _may_pass(error):
                    raise
                if is_reached:
                    log.warning("no node gives work; the worker goes on trying: %s", error)
                is_reached = False
                time.sleep(_PAUSE_S)
                continue
            if not is_reached:
                log.info("the worker has reached the cluster again")
            is_reached = True
            for delivery in map(Delivery._read, answer["deliveries"]):
                with self._changed:
                    self._held.add(delivery._lease)
                self._deliveries.put(delivery)

    def _run_handlers(self) -> None:
        while delivery := self._deliveries.get():
            outcome = _outcome(self._handlers[delivery.topic], delivery)
            with self._changed:
                self._outcomes[delivery._lease] = outcome
                self._changed.notify_all()

    def _renew_leases(self) -> None:
        while not self._ended.wait(_RENEW_EVERY_S):
            now = time.monotonic()
            with self._changed:
                leases = {lease.key: lease for lease in self._held if not lease.is_lost}
            if not leases:
                continue
            try:
                body = {"leases": [lease.name for lease in leases.values()]}
                answer = self._call("extend", body, timeout=_RENEW_TIMEOUT_S)
            except Exception as error:
                log.debug("leases were not renewed: %s", error)
                continue
            for name in answer["extended"]:
                leases[key_of(name)].renewed = now
            for name in answer["lost"]:
                leases[key_of(name)].is_lost = True

    def _report_outcomes(self) -> None:
        reported = time.monotonic()
        while True:
            with self._changed:
                if not self._outcomes:
                    self._changed.wait_for(lambda: self._outcomes or self._ended.is_set())
                    reported = time.monotonic()
                if self._ended.is_set():
                    return
                batch = dict(list(self._outcomes.items())[:_REPORTS_MAX])
            again = self._report(batch)
            if len(again) < len(batch):
                reported = time.monotonic()
            with self._changed:
                for lease in batch:
                    outcome = self._outcomes.pop(lease)
                    if lease in again:
                        # To the end of the line, so that one partition without a leader holds up no others.
                        self._outcomes[lease] = outcome
                    else:
                        self._held.remove(lease)
                if self._is_stopping and time.monotonic() - reported >= self._transport.timeout:
                    log.warning("%d outcomes were not reported; their work will come again", len(self._outcomes))
                    self._held -= self._outcomes.keys()
                    self._outcomes.clear()
                self._changed.notify_all()
            if len(again) == len(batch):
                time.sleep(_PAUSE_S)

    def _report(self, batch: dict[Lease, Json]) -> set[Lease]:
        """Reports outcomes, and returns those to report again."""
        outcomes = [{**lease.name, "partition": lease.partition, **outcome} for lease, outcome in batch.items()]
        try:
            results = self._call("complete", {"outcomes": outcomes})["results"]
        except Exception as error:
            if _may_pass(error):
                return set(batch)
            log.error("%d outcomes were refused; their work will come again: %s", len(batch), error)
            return set()
        again = set()
        for lease, result in zip(batch, results, strict=True):
            if problem := result.get("error"):
                if _may_pass(of_problem(problem)):
                    again.add(lease)
                else:
                    log.error("the outcome of %s was refused: %s", lease.name["id"], problem["detail"])
            elif result["verdict"] not in ("OUTCOME_VERDICT_ACCEPTED", "OUTCOME_VERDICT_ALREADY_DECIDED"):
                log.warning("the outcome of %s came too late, and changed nothing", lease.name["id"])
        return again

    def _call(self, verb: str, body: Json, *, timeout: float | None = None, wait: float = 0) -> Json:
        return self._transport.call(
            "POST", f"work/{verb}", {"executor": self._name, **body}, timeout=timeout, wait=wait
        )


def _spawn(task: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=task, name=f"bosingak{task.__name__}", daemon=True)
    thread.start()
    return thread


def _may_pass(error: Exception) -> bool:
    return isinstance(error, UnavailableError) or (isinstance(error, BosingakError) and error.status >= 500)


def _outcome(handler: Callable[[Delivery], object], delivery: Delivery) -> Json:
    try:
        result = handler(delivery)
        if inspect.iscoroutine(result):
            asyncio.run(result)
    except Retry as error:
        return {"retry": {"error": _told(error), "retryAfter": duration("after", error.after)}}
    except GiveUp as error:
        log.warning("%s is given up: %s", delivery.id, error)
        return {"fail": {"error": _told(error)}}
    except LeaseLost as error:
        log.warning("%s", error)
        return {"retry": {"error": _told(error)}}
    # Also SystemExit: it would end only this thread, and the lease would be renewed for ever.
    except BaseException as error:
        log.exception("attempt %d of %s failed", delivery.attempt, delivery.id)
        return {"retry": {"error": _told(f"{type(error).__name__}: {error}")}}
    return {"success": {}}


def _told(error: object) -> str:
    # File names can bring lone surrogates into a message, and JSON with those is refused.
    return str(error).encode(errors="replace").decode()[:_ERROR_CHARS_MAX]
