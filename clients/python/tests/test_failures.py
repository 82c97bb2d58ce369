"""The outcome, the last error and the log of every shape of exception, for plain and async handlers."""

import asyncio
import contextlib
import io
import itertools
import logging
import math
import pickle
import unittest
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from unittest import mock

from bosingak import GiveUp, Retry, Snooze, Worker
from fake import Node, delivery, outcomes
from support import until

CENTURY = "3153600000.000000s"


@dataclass
class Busy(Retry):
    status: int


@dataclass(frozen=True)
class Frozen(Snooze):
    after: object


@dataclass(frozen=True)
class FrozenWithInit(Retry):
    def __post_init__(self):
        super().__init__("frozen", after=7)


class ComputedDelay(Retry):
    @property
    def after(self):
        return 9


class Hostile:
    """Everything that a subclass can override raises an exception."""

    def __getattribute__(self, *_):
        raise SystemExit("hostile")

    __str__ = __repr__ = __bool__ = __eq__ = __hash__ = __getattribute__


class HostileError(Hostile, Exception):
    pass


class HostileSnooze(Hostile, Snooze):
    pass


class Fatal(BaseException):
    pass


def chain(*errors):
    """Returns the first error, raised from the second, and so on."""
    for outer, inner in itertools.pairwise(errors):
        outer.__cause__ = inner
    return errors[0]


def during(handled, error):
    """Returns the error as if it was raised in the `except` block of another."""
    error.__context__ = handled
    return error


def group(*errors):
    return BaseExceptionGroup("several", errors)


def retry(error, after=None, **more):
    return {"retry": {"error": error, **({"retryAfter": after} if after else {}), **more}}


def snooze(reason, after):
    return {"snooze": {"reason": reason, "after": after}}


def fail(error):
    return {"fail": {"error": error}}


def reported(node, id):
    return {kind: node.outcomes[id][kind] for kind in [node.kinds()[id]]}


@contextlib.contextmanager
def logging_to(handler):
    logger = logging.getLogger("bosingak")
    with mock.patch.object(logger, "handlers", [handler]):
        yield


class Case(unittest.TestCase):
    def check(self, *cases):
        """Raises each exception in both kinds of handler with one slot, and checks its outcome and its log line."""

        def plain(job):
            raise cases[int(job.id)][0]

        async def awaited(job):
            plain(job)

        for handler in [plain, awaited]:
            # As a log file does, this stream rejects lone surrogates.
            log = io.TextIOWrapper(io.BytesIO(), encoding="utf-8")
            with logging_to(logging.StreamHandler(log)):
                node = outcomes(handler, *[delivery(str(number)) for number in range(len(cases))])
            lines = log.buffer.getvalue().decode().splitlines()
            for number, (_, expected) in enumerate(cases):
                with self.subTest(handler.__name__, number=number):
                    self.assertEqual(reported(node, str(number)), expected)
                    if failure := expected.get("retry") or expected.get("fail"):
                        self.assertIn(f"attempt 1 of {number} failed: {failure['error']}", lines)


class Shapes(Case):
    def test_subclasses(self):
        self.check(
            (Busy(503), retry("Busy: 503")),
            (Busy(status=503), retry("Busy")),
            (Frozen("5m"), snooze("Frozen: 5m", "300.000000s")),
            (FrozenWithInit(), retry("FrozenWithInit: frozen", "7.000000s")),
            (ComputedDelay("later"), retry("ComputedDelay: later", "9.000000s")),
            (HostileError(), retry("HostileError")),
            (HostileSnooze(after=5), snooze("HostileSnooze", "1.000000s")),
            (chain(OSError("outer"), HostileError()), retry("OSError: outer; caused by HostileError")),
        )

    def test_base_exceptions(self):
        self.check(
            (SystemExit(3), retry("SystemExit: 3")),
            (KeyboardInterrupt(), retry("KeyboardInterrupt")),
            (asyncio.CancelledError("its own"), retry("CancelledError: its own")),
            (GeneratorExit(), retry("GeneratorExit")),
            (Fatal("x"), retry("Fatal: x")),
        )

    def test_texts(self):
        huge = "x" * 2_000_000
        self.check(
            (OSError("a\udcff\0b"), retry("OSError: a??b")),
            (GiveUp(huge), fail("x" * 1024)),
            (chain(GiveUp(huge), OSError("root")), fail("x" * 999 + "; caused by OSError: root")),
            (chain(GiveUp("no"), Fatal(huge)), fail("no; caused by Fatal: " + "x" * 1003)),
        )


class Wrappers(Case):
    def test_the_outermost_signal_of_a_chain_decides(self):
        a, b = OSError("a"), OSError("b")
        long = [Fatal(number) for number in range(5000)]
        self.check(
            (
                chain(OSError(), Retry("busy", after=2), Fatal("root")),
                retry("busy; caused by Fatal: root", "2.000000s"),
            ),
            (chain(SystemExit(), OSError(), Snooze("wait", after=2)), snooze("wait", "2.000000s")),
            (chain(Retry("again"), GiveUp("no")), retry("again; caused by GiveUp: no")),
            (chain(a, b, a), retry("OSError: a; caused by OSError: b")),
            (chain(*[Fatal() for _ in range(5000)], GiveUp("deep")), fail("deep")),
            (chain(*long), retry("; caused by ".join(f"Fatal: {number}" for number in (0, 1, 2, 4999)))),
        )

    def test_an_implicit_context_is_named_and_decides_nothing(self):
        self.check(
            (during(GiveUp("no"), OSError("cleanup")), retry("OSError: cleanup; caused by GiveUp: no")),
            (during(OSError("refused"), Retry()), retry("Retry; caused by OSError: refused")),
            (chain(during(OSError("hidden"), Retry("busy")), None), retry("busy")),
        )

    def test_the_strongest_signal_of_a_group_decides(self):
        wait = Snooze("wait", after=9)
        self.check(
            (group(wait, Retry("busy"), group(GiveUp("no"))), fail("no; also Snooze: wait; also Retry: busy")),
            (group(wait, Retry("busy")), retry("busy; also Snooze: wait")),
            (group(Retry("a", after=1), Retry("b", at_least=2)), retry("b; also Retry: a", "2.000000s", atLeast=True)),
            (
                chain(OSError(), group(Fatal("x"), wait)),
                retry("Fatal: x; also Snooze: wait", "9.000000s", atLeast=True),
            ),
            (group(group(wait), HostileError()), retry("HostileError; also Snooze: wait", "9.000000s", atLeast=True)),
            (group(wait, Fatal("x"), Retry("busy")), retry("busy; also Snooze: wait; also Fatal: x")),
            (group(chain(OSError("x"), wait)), snooze("wait; also OSError: x", "9.000000s")),
            (chain(Snooze("all", after=9), group(Fatal("x"))), snooze(mock.ANY, "9.000000s")),
            (group(OSError("x")), retry("ExceptionGroup: several (1 sub-exception); caused by OSError: x")),
        )

    def test_wrappers_of_the_standard_library(self):
        async def give_up():
            raise GiveUp("no")

        async def handle(job):
            if job.id == "group":
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(asyncio.Event().wait())
                    tasks.create_task(give_up())
            # This context manager assigns to the exception, which a frozen one rejects with another exception.
            with logging_to(logging.NullHandler()):
                raise Frozen(2)

        with self.assertLogs("bosingak"):
            node = outcomes(handle, delivery("group"), delivery("frozen"))
        self.assertEqual(reported(node, "group"), fail("no"))
        self.assertEqual(reported(node, "frozen"), snooze("Frozen: 2", "2.000000s"))


class Delays(Case):
    def test_a_delay_is_clamped(self):
        # The delay, and what a retry and a snooze send. A retry without a delay waits for the backoff.
        cases = [
            *[(low, None, "0.001000s") for low in (0, -5, -math.inf, timedelta(days=-1))],
            *[(high, CENTURY, CENTURY) for high in (math.inf, 10**400, "9000w", timedelta.max)],
            ("45d", "3888000.000000s", "3888000.000000s"),
            *[(unreadable, None, "1.000000s") for unreadable in (math.nan, None, "soon", [1])],
            *[(seconds, "120.000000s", "120.000000s") for seconds in ("120", Decimal(120), "2m")],
            (1e-9, "0.001000s", "0.001000s"),
        ]
        with self.assertLogs("bosingak") as logs:
            retries = [(Retry("x", after=given), retry("x", sent)) for given, sent, _ in cases]
            snoozes = [(Snooze("x", after=given), snooze("x", sent)) for given, _, sent in cases]
        self.assertIn("'soon'", "".join(logs.output))
        self.check(*retries, *snoozes)

    def test_a_delay_that_is_assigned_later_is_clamped(self):
        late = Retry("x")
        late.after = math.inf
        self.check((late, retry("x", CENTURY)))

    def test_at_least(self):
        self.check(
            (pickle.loads(pickle.dumps(Retry("x", at_least="30"))), retry("x", "30.000000s", atLeast=True)),
            (Retry("x", at_least="2d"), retry("x", "172800.000000s", atLeast=True)),
            (Retry("x", at_least=0), retry("x")),
            (Retry("x", after=5, at_least=30), retry("x", "30.000000s")),
            (Retry("x", after=50, at_least=30), retry("x", "50.000000s")),
        )


class Reports(unittest.TestCase):
    def test_a_rejected_outcome_does_not_affect_the_others(self):
        errors = {"fails": Retry("x", after=2), "bad": GiveUp("poison"), "waits": Snooze("x", after=2)}

        def handle(job):
            if job.id in errors:
                raise errors[job.id]

        with Node([delivery("first")]) as node, self.assertLogs("bosingak") as logs:
            node.rejected = {"poison"}
            node.takes_reports.clear()
            worker = Worker(node.client())
            worker.handler("t")(handle)
            with worker:
                # The report of the first job waits, so the others share the next one.
                until(lambda: worker._leases._outcomes)
                node.responses.put([delivery(id) for id in [*errors, "good"]])
                until(lambda: len(worker._leases._outcomes) == 5)
                node.takes_reports.set()
        self.assertEqual(node.kinds(), {"first": "success", "fails": "retry", "waits": "snooze", "good": "success"})
        self.assertEqual(reported(node, "fails"), retry("x", "2.000000s"))
        self.assertIn("the outcome of bad was rejected", "".join(logs.output))

    def test_a_malformed_response_ends_neither_reports_nor_renewals(self):
        with Node([delivery("a")], [delivery("b")]) as node:
            malformed = [{"results": []}]
            node.extend = lambda body: node.extensions.append(body) or {"unexpected": True}
            node.complete = lambda body: malformed.pop() if malformed else Node.complete(node, body)
            worker = Worker(node.client(), concurrency=1, prefetch=0)
            worker.handler("t")(lambda _: until(lambda: len(node.extensions) >= 2))
            worker.start()
            self.addCleanup(worker.stop)
            until(lambda: node.kinds() == {"a": "success", "b": "success"})
            worker.stop()
            worker.join()

    @mock.patch("bosingak._leases._GRACE_S", 0.1)
    def test_a_logging_handler_that_raises_changes_nothing(self):
        def handle(job):
            if job.id == "hangs":
                until(lambda: "last" in node.outcomes)
            raise OSError

        for raised in [ValueError, SystemExit]:
            broken = logging.Handler()
            broken.emit = mock.Mock(side_effect=raised)
            responses = [[delivery(id)] for id in ["fails", "hangs", "last"]]
            with self.subTest(raised), Node(*responses) as node, logging_to(broken):
                node.lost.add("hangs")
                node.complete = lambda body: {
                    "results": [{"verdict": "OUTCOME_VERDICT_SUPERSEDED"} for _ in Node.complete(node, body)["results"]]
                }
                worker = Worker(node.client(), concurrency=1, prefetch=0)
                worker.handler("t")(handle)
                worker.start()
                self.addCleanup(worker.stop)
                until(lambda: len(node.outcomes) == 3)
                worker.stop()
                worker.join()
