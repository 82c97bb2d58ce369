"""Kinds of handlers, their event loop, and the signal of a lost lease."""

import asyncio
import functools
import pickle
import sys
import unittest

from bosingak import Client, InvalidError, Snooze, Worker
from fake import Node, delivery
from support import PATIENCE, until


def generator(_):
    yield


async def async_generator(_):
    yield


class Generating:
    def __call__(self, _):
        yield


def outcomes(handler, *deliveries, lost=()):
    """Runs the deliveries one after another, and returns the node that has their outcomes."""
    with Node(*[[one] for one in deliveries]) as node:
        node.lost.update(lost)
        worker = Worker(node.client(), concurrency=1)
        worker.handler("t")(handler)
        with worker:
            until(lambda: len(node.outcomes) == len(deliveries))
    return node


class Generators(unittest.TestCase):
    def test_generator_functions_are_rejected(self):
        for handler in [generator, async_generator, Generating(), Generating().__call__]:
            for form in [handler, functools.partial(handler)]:
                with self.subTest(form):
                    self.assertRaisesRegex(TypeError, "yield", Worker(Client()).handler("t"), form)

    def test_a_returned_generator_is_a_failure(self):
        async def awaited(job):
            return generator(job)

        for handler in [lambda job: generator(job), lambda job: async_generator(job), awaited]:
            with self.subTest(handler), self.assertLogs("bosingak"):
                self.assertIn("generator", outcomes(handler, delivery("a")).outcomes["a"]["retry"]["error"])


class EventLoops(unittest.TestCase):
    def test_all_deliveries_share_one_loop_that_outlasts_their_failures(self):
        loops = set()

        async def handle(job):
            loops.add(asyncio.get_running_loop())
            if job.id == "exits":
                sys.exit(3)
            if job.id == "cancels":
                raise asyncio.CancelledError

        with self.assertLogs("bosingak"):
            node = outcomes(handle, *map(delivery, ["first", "exits", "cancels", "last"]))
        self.assertEqual(node.kinds(), {"first": "success", "exits": "retry", "cancels": "retry", "last": "success"})
        self.assertEqual([loop.is_closed() for loop in loops], [True])

    def test_a_cancelled_run_finishes_its_jobs_in_the_loop_of_the_application(self):
        async def main(node):
            worker, started, finish = Worker(node.client()), asyncio.Queue(), asyncio.Event()

            @worker.handler("t")
            async def handle(_):
                started.put_nowait(asyncio.get_running_loop())
                await finish.wait()

            running = asyncio.create_task(worker.run_async())
            self.assertIs(await started.get(), asyncio.get_running_loop())
            running.cancel()
            await asyncio.to_thread(until, worker._is_stopping)
            finish.set()
            await asyncio.wait([running])
            self.assertTrue(running.cancelled())

        with Node([delivery("a")]) as node:
            asyncio.run(asyncio.wait_for(main(node), PATIENCE))
        self.assertEqual(node.kinds(), {"a": "success"})


class LostLeases(unittest.TestCase):
    def test_a_handler_that_stops_early_does_not_complete_its_job(self):
        async def waits(_):
            await asyncio.Event().wait()

        async def suppresses(job):
            try:
                await waits(job)
            except asyncio.CancelledError:
                return

        for handler in [waits, suppresses, lambda job: job.lease_lost.wait(), lambda job: until(job.check_lease)]:
            with self.subTest(handler), self.assertLogs("bosingak"):
                node = outcomes(handler, delivery("aborted"), delivery("slow", maxRunTime="0.1s"), lost=["aborted"])
                self.assertIn("aborted, or", node.outcomes["aborted"]["retry"]["error"])
                self.assertIn("maximum run time", node.outcomes["slow"]["retry"]["error"])

    def test_a_handler_that_finishes_without_noticing_reports_its_success(self):
        node = outcomes(lambda job: job._lease.lost.wait(), delivery("a"), lost=["a"])
        self.assertEqual(node.kinds(), {"a": "success"})


class Values(unittest.TestCase):
    def test_deliveries_and_snoozes_can_pass_between_processes(self):
        async def handle(job):
            self.assertEqual(pickle.loads(pickle.dumps(job)), job)
            raise pickle.loads(pickle.dumps(Snooze("busy", after=2)))

        snooze = outcomes(handle, delivery("a")).outcomes["a"]["snooze"]
        self.assertEqual(snooze, {"reason": "busy", "after": "2.000000s"})

    def test_a_snooze_has_bounds(self):
        for after in [0, "25h"]:
            self.assertRaises(InvalidError, Snooze, after=after)
