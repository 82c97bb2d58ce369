"""The worker: its life cycle, and the rules for starting jobs."""

import asyncio
import atexit
import contextlib
import math
import os
import signal
import socket
import threading
import time
from collections.abc import Callable, Collection, Iterator
from typing import Self, TypeVar

from . import _signals
from ._async_client import AsyncClient
from ._client import Client
from ._errors import invalid, is_rejection, is_transient
from ._handlers import check_handler, intercept
from ._lease import Lease
from ._leases import PAUSE_S, Leases
from ._log import log
from ._models import Duration
from ._outcomes import RELEASE
from ._poller import Poller
from ._queue import Queue
from ._requests import in_seconds
from ._runner import Runner
from ._threads import spawn
from ._work import Delivery

Handler = TypeVar("Handler", bound=Callable[[Delivery], object])

_CONCURRENCY_MAX = _PREFETCH_MAX = 1000
# The worker stops with an error when it has this many more abandoned handlers than its concurrency.
_ABANDONED_EXTRA_MAX = 100
# The time in which a handler must end after the drain timeout, and after an exit that cannot wait for that.
_DRAIN_GRACE_S, _EXIT_GRACE_S = 3.0, 0.5
# The worker then waits this long for the cluster to take its reports.
_DRAIN_REPORTS_S, _EXIT_REPORTS_S = 5.0, 4.0
# Such an exit waits at most this long for the worker, which leaves it time to log the reports that are lost.
_EXIT_S = 5.0
# A node that hangs must not stop the work again and again, so reports of the occupancy pause after a failure.
_OCCUPANCY_PAUSE_S = 10.0

# The workers that have started and not ended, and the id of the process that runs each.
_running: dict["Worker", int] = {}


class Worker:
    """Runs a handler for each delivery of its topics, at least once.

    A handler that returns completes the trigger. An exception causes a retry; see also `Retry`, `Snooze` and `GiveUp`.
    The worker outlasts any outage of the cluster. It ends with an error only if its polls are rejected, or if too many
    handlers hang.

    Args:
        client: Its key needs the role `executor` or `application`.
        name: Shown in receipts. By default the host name and the process id.
        concurrency: How many handlers run at once: 1 to 1,000.
        drain_timeout: How long running handlers may continue after a stop. Then they are interrupted, and their jobs
            go to other workers without using an attempt. None is unlimited.
        prefetch: The most jobs, 0 to 1,000, that the worker holds beyond `concurrency`: those that wait for a fast
            handler, and those that are being reported. A crash uses an attempt of each, but never the last one.
    """

    def __init__(
        self,
        client: Client | AsyncClient,
        *,
        name: str | None = None,
        concurrency: int = 8,
        drain_timeout: Duration | None = "1h",
        prefetch: int = _PREFETCH_MAX,
    ) -> None:
        if not isinstance(concurrency, int) or not 1 <= concurrency <= _CONCURRENCY_MAX:
            raise invalid("concurrency", f"expected 1 to {_CONCURRENCY_MAX}, got {concurrency!r}")
        if not isinstance(prefetch, int) or not 0 <= prefetch <= _PREFETCH_MAX:
            raise invalid("prefetch", f"expected 0 to {_PREFETCH_MAX}, got {prefetch!r}")
        self._transport, self._name, self._concurrency, self._prefetch = client._transport, name, concurrency, prefetch
        self._drain_timeout = None if drain_timeout is None else in_seconds("drain_timeout", drain_timeout)
        self._interceptors = client._interceptors
        self._handlers: dict[str, Callable[[Delivery], object]] = {}
        self._thread: threading.Thread | None = None
        self._occupancy_thread: threading.Thread | None = None
        self._occupancy_from = 0.0
        self._error: Exception | None = None
        self._stopped_at: float | None = None
        self._exit_at = self._give_up_at = math.inf
        self._ended = threading.Event()

    def handler(self, topic: str) -> Callable[[Handler], Handler]:
        """Decorates the handler of a topic. A plain function runs in a thread, and an `async def` in an event loop.

        Raises `TypeError` for a function that contains `yield`.
        """
        if not isinstance(topic, str):
            raise TypeError('expected a topic, as in @worker.handler("send-mail")')

        def register(handler: Handler) -> Handler:
            check_handler(handler)
            if self._thread:
                raise RuntimeError("handlers are added before the worker starts")
            if topic in self._handlers:
                raise invalid("topic", f"expected one handler for {topic!r}, got a second")
            self._handlers[topic] = intercept(handler, self._interceptors)
            return handler

        return register

    def run(self) -> None:
        """Runs until `stop` is called, or SIGINT or SIGTERM arrives. A second signal interrupts the handlers."""
        with _signals.stop_on([signal.SIGINT, signal.SIGTERM], self.stop, self._on_second_signal):
            self.start()
            self.join()

    async def run_async(self) -> None:
        """Like `run`, but `async def` handlers run in the current event loop.

        It also stops when it is cancelled, which `asyncio.run` does on Ctrl-C. A second cancellation interrupts the
        handlers. It leaves SIGTERM to the application if that has a handler for it.
        """
        is_free = signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
        with _signals.stop_on([signal.SIGTERM] if is_free else [], self.stop, self._on_second_signal):
            async with self:
                await self._wait_for_end()

    def start(self) -> None:
        """Starts working in the background. A worker starts once. All `async def` handlers share one new event loop."""
        self._start(None)

    def stop(self) -> None:
        """Starts no more work. It returns at once, and can be called from handlers and signal handlers."""
        if self._stopped_at is None:
            self._stopped_at = time.monotonic()

    def join(self) -> None:
        """Waits until the worker has stopped and reported all its work. Raises the error that ended it, if any."""
        try:
            # Wait in short intervals, because on some systems a signal does not interrupt a wait without a timeout.
            while self._thread and not self._ended.wait(PAUSE_S):
                pass
        except BaseException:
            # Before a stop, the caller may still catch the exception and stop gracefully.
            if self._is_stopping():
                self._interrupt("the application no longer waits for the worker")
                self._wait_for_reports()
            raise
        if self._error:
            raise self._error

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self.join()

    async def __aenter__(self) -> Self:
        """Starts working in the background. `async def` handlers run in the current event loop."""
        self._start(asyncio.get_running_loop())
        # A loop that shuts down cancels all its tasks. This one tells that apart from the failure of a handler.
        self._sentinel = asyncio.create_task(self._interrupt_if_cancelled(), name="bosingak-worker")
        return self

    async def __aexit__(self, *_: object) -> None:
        self.stop()
        try:
            await self._interrupt_if_cancelled()
        finally:
            self._sentinel.cancel()
        self.join()

    async def _wait_for_end(self) -> None:
        while not self._ended.is_set():
            await asyncio.sleep(PAUSE_S)

    async def _interrupt_if_cancelled(self) -> None:
        """Waits until the worker has ended."""
        try:
            await self._wait_for_end()
        except asyncio.CancelledError:
            self._interrupt("the worker's task was cancelled")
            while not self._ended.is_set() and time.monotonic() < self._exit_at:
                await asyncio.sleep(PAUSE_S)
            raise

    def _on_second_signal(self) -> None:
        self._interrupt("the process has received a second signal")
        self._wait_for_reports()

    def _interrupt(self, reason: str) -> None:
        """Stops without waiting for the drain timeout."""
        self.stop()
        self._exit_at = min(self._exit_at, time.monotonic() + _EXIT_S)
        if self._thread:
            self._interrupt_handlers(reason, _EXIT_GRACE_S, _EXIT_REPORTS_S)

    def _interrupt_handlers(self, reason: str, grace: float, reports: float) -> None:
        self._give_up_at = min(self._give_up_at, time.monotonic() + grace + reports)
        self._leases.interrupt(reason, grace)

    def _wait_for_reports(self) -> None:
        self._ended.wait(self._exit_at - time.monotonic())

    def _is_stopping(self) -> bool:
        return self._stopped_at is not None

    def _start(self, loop: asyncio.AbstractEventLoop | None) -> None:
        if self._thread:
            raise RuntimeError("the worker was started before")
        if not self._handlers:
            raise RuntimeError('the worker has no handler; add one with @worker.handler("TOPIC")')
        name = self._name or f"{socket.gethostname()}-{os.getpid()}"
        self._poller = Poller(self._transport, name, list(self._handlers), self._concurrency)
        self._leases = Leases(self._transport, name, self._is_stopping)
        self._queue = Queue(self._leases, self._concurrency, self._prefetch, self._start_handler, self._is_stopping)
        self._runner = Runner(loop, self._interrupt)
        self._thread = spawn(self._work, "worker")

    def _work(self) -> None:
        _running[self] = os.getpid()
        polls = None
        try:
            self._leases.start(self._queue.advance)
            # During an outage a poll takes the client's whole timeout, which must not delay the drain.
            polls = spawn(self._poll, "poll")
        except Exception as error:
            self._fail(error)
        try:
            self._drain(polls)
            self._leases.close()
            self._runner.close()
        finally:
            self._queue.isolation.close()
            del _running[self]
            self._ended.set()

    def _poll(self) -> None:
        try:
            self._take_work()
        except Exception as error:
            self._fail(error)
        if self._occupancy_thread:
            self._occupancy_thread.join()

    def _fail(self, error: Exception) -> None:
        log.error("the worker stops: %s", error)
        self._error = error
        self.stop()

    def _take_work(self) -> None:
        has_connected = False
        is_reached = True
        while not self._is_stopping():
            if (abandoned := self._leases.abandoned) >= self._concurrency + _ABANDONED_EXTRA_MAX:
                raise RuntimeError(f"{abandoned} handlers hang after losing their leases; restart the process")
            room = self._queue.wait_for_room()
            if not room or self._is_stopping():
                continue
            try:
                deliveries, demand = self._poller.poll(room, waits=not self._queue.isolation.is_poll_owed())
            except Exception as error:
                # Settings that have worked are not wrong. A proxy without a node behind it may send its own page.
                if is_rejection(error) or not (has_connected or is_transient(error)):
                    raise
                if is_reached:
                    log.warning("a poll failed; the worker keeps trying: %s", error)
                is_reached = False
                time.sleep(PAUSE_S)
                continue
            if not is_reached:
                log.info("the worker has reached the cluster again")
            is_reached = has_connected = True
            self._admit(deliveries, room)
            is_reporting = self._occupancy_thread and self._occupancy_thread.is_alive()
            if demand and not is_reporting and time.monotonic() >= self._occupancy_from:
                self._occupancy_thread = spawn(self._report_occupancy, "occupancy")

    def _report_occupancy(self) -> None:
        """Reports until no job waits to run alone."""
        isolation = self._queue.isolation
        try:
            while not self._is_stopping():
                if occupancy := self._leases.wait_for(lambda _: isolation.begin_report()):
                    deliveries, demand = self._poller.poll(1, waits=False, occupancy=occupancy)
                    self._admit(deliveries, 0)
                    isolation.end_report(demand)
                    self._queue.advance()
                    if not demand:
                        break
        except Exception as error:
            log.debug("the occupancy was not reported: %s", error)
            self._occupancy_from = time.monotonic() + _OCCUPANCY_PAUSE_S
        isolation.end_report(None)

    def _admit(self, deliveries: list[Delivery], asked: int) -> None:
        if time.monotonic() >= self._give_up_at:
            return
        superseding = self._leases.supersede([delivery._lease for delivery in deliveries])
        self._queue.add([delivery for delivery in deliveries if delivery._lease not in superseding], asked=asked)
        for delivery in deliveries:
            if delivery._lease in superseding:
                self._run_later(delivery)

    def _run_later(self, delivery: Delivery) -> None:
        """Runs the job after the earlier handler of its trigger has ended or was abandoned. Polls continue."""
        self._leases.hold(delivery._lease)
        with self._releasing_on_error(delivery._lease):
            spawn(lambda: self._queue_after_earlier(delivery), "wait")

    def _queue_after_earlier(self, delivery: Delivery) -> None:
        """Queues a job when the other jobs of its trigger are reported."""
        lease = delivery._lease

        def can_start(held: Collection[Lease]) -> bool:
            return lease.lost.is_set() or not any(one.id == lease.id and one is not lease for one in held)

        while not self._is_stopping() and not self._leases.wait_for(can_start):
            pass
        # Renew now, so that the job gets the whole lease and the whole maximum run time.
        self._leases.renew([lease], not_started=True)
        if lease.lost.is_set():
            self._leases.forget(lease)
        else:
            self._queue.add([delivery])

    def _start_handler(self, delivery: Delivery) -> None:
        with self._releasing_on_error(delivery._lease):
            self._runner.start(self._handlers[delivery.topic], delivery, lambda one: self._queue.finish(delivery, one))

    @contextlib.contextmanager
    def _releasing_on_error(self, lease: Lease) -> Iterator[None]:
        try:
            yield
        except RuntimeError as error:
            # The system has no more threads.
            self._leases.finish(lease, RELEASE)
            self._fail(error)

    def _drain(self, polls: threading.Thread | None) -> None:
        """Advances the queue until the polls have ended and all jobs are reported, or the time for that is over."""
        timeout = math.inf if self._drain_timeout is None else self._drain_timeout
        while time.monotonic() < self._give_up_at:
            self._queue.advance()
            if polls and polls.is_alive():
                polls.join(PAUSE_S)
            elif self._leases.wait_for(lambda held: not held):
                return
            if self._stopped_at is not None and time.monotonic() >= self._stopped_at + timeout:
                reason = "the worker has stopped, and its drain timeout has passed"
                self._interrupt_handlers(reason, _DRAIN_GRACE_S, _DRAIN_REPORTS_S)


@atexit.register
def _interrupt_all() -> None:
    # A forked child has none of its parent's threads.
    workers = [worker for worker, pid in _running.copy().items() if pid == os.getpid()]
    for worker in workers:
        worker._interrupt("the process exits")
    for worker in workers:
        worker._wait_for_reports()
