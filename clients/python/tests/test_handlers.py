"""Kinds of handlers, their event loop and context, and the signal of a lost lease."""

import asyncio
import contextlib
import contextvars
import functools
import pickle
import sys
import unittest

from bosingak import Client, LeaseLost, Snooze, Worker
from fake import Node, delivery, outcomes
from support import PATIENCE, until


def generator(_):
    yield


async def async_generator(_):
    yield


class Generating:
    def __call__(self, _):
        yield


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

    def test_a_loop_that_cannot_create_a_task_fails_the_job(self):
        loops = []

        async def sabotage():
            loops.append(asyncio.get_running_loop())
            loops[0].set_task_factory(refuse)

        def refuse(loop, coroutine, **_):
            loop.set_task_factory(None)
            coroutine.close()
            raise OSError("no tasks")

        with self.assertLogs("bosingak"):
            node = outcomes(lambda _: loops[0].create_future() if loops else sabotage(), delivery("a"), delivery("b"))
        self.assertEqual(node.outcomes["b"]["retry"], {"error": "OSError: no tasks"})


class Contexts(unittest.TestCase):
    def test_a_job_does_not_see_the_variables_of_other_jobs(self):
        user, seen = contextvars.ContextVar("user"), []

        def plain(job):
            seen.append(user.get(None))
            user.set(job.id)

        async def awaited(job):
            await asyncio.sleep(0)
            plain(job)

        async def main(node):
            user.set("application")
            worker = Worker(node.client(), concurrency=1)
            worker.handler("t")(lambda job: plain(job) if job.id.startswith("plain") else awaited(job))
            async with worker:
                await asyncio.to_thread(until, lambda: len(seen) == 5)

        with Node(*[[delivery(id)] for id in ["plain-1", "plain-2", "plain-3", "async-1", "async-2"]]) as node:
            asyncio.run(main(node))
        # A plain function runs in another thread, where the objects of the application's loop must not be used.
        self.assertEqual(seen, [None, None, None, "application", "application"])


class LostLeases(unittest.TestCase):
    def test_a_handler_that_stops_early_does_not_complete_its_job(self):
        async def waits(_):
            await asyncio.Event().wait()

        async def suppresses(job):
            try:
                await waits(job)
            except asyncio.CancelledError:
                return

        def checks(job):
            until(job.check_lease)

        def catches(job):
            with contextlib.suppress(LeaseLost):
                checks(job)

        for handler in [waits, suppresses, lambda job: job.lease_lost.wait(), checks, catches]:
            with self.subTest(handler), self.assertLogs("bosingak"):
                node = outcomes(handler, delivery("aborted"), delivery("slow", maxRunTime="0.1s"), lost=["aborted"])
                self.assertIn("the trigger was aborted", node.outcomes["aborted"]["retry"]["error"])
                self.assertIn("maximum run time", node.outcomes["slow"]["retry"]["error"])

    def test_a_handler_that_finishes_without_noticing_reports_its_success(self):
        with self.assertLogs("bosingak") as logs:
            node = outcomes(lambda job: job._lease.lost.wait(), delivery("a", maxRunTime="0.1s"))
        self.assertRegex("\n".join(logs.output), "of a finished late: .*maximum run time")
        self.assertEqual(node.kinds(), {"a": "success"})


class Values(unittest.TestCase):
    def test_deliveries_and_snoozes_can_pass_between_processes(self):
        async def handle(job):
            self.assertEqual(pickle.loads(pickle.dumps(job)), job)
            raise pickle.loads(pickle.dumps(Snooze("busy", after=2)))

        snooze = outcomes(handle, delivery("a")).outcomes["a"]["snooze"]
        self.assertEqual(snooze, {"reason": "busy", "after": "2.000000s"})
