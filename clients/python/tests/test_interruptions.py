"""Jobs that a stopping worker interrupts, against a fake node. test_processes.py has the exits of the process."""

import asyncio
import threading
import unittest
from unittest import mock

from bosingak import Client, GiveUp, Worker
from fake import Node, delivery
from support import PATIENCE, until


class Interruptions(unittest.TestCase):
    def test_a_handler_that_ends_after_the_drain_timeout_uses_no_attempt(self):
        async def translates():
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                raise GiveUp("cancelled") from None

        def cleans_up(job):
            job.lease_lost.wait()
            # Its lease must not expire meanwhile, because that would use an attempt.
            count = len(node.extensions)
            until(lambda: len(node.extensions) >= count + 2)
            renewed.set()

        handlers = {
            "translates": lambda _: translates(),
            "checks": lambda job: until(job.check_lease),
            "cleans-up": cleans_up,
            "finishes": lambda job: job._lease.lost.wait(),
        }
        started, renewed = [], threading.Event()
        with Node(list(map(delivery, handlers))) as node, self.assertLogs("bosingak") as logs:
            worker = Worker(node.client(), drain_timeout=0)
            worker.handler("t")(lambda job: started.append(job) or handlers[job.id](job))
            with worker:
                until(lambda: len(started) == len(handlers))
        self.assertEqual(node.kinds(), {**dict.fromkeys(handlers, "snooze"), "finishes": "success"})
        self.assertEqual(node.outcomes["checks"]["snooze"]["after"], "0.001s")
        self.assertEqual(node.outcomes["checks"]["snooze"]["cause"], "SNOOZE_CAUSE_INTERRUPTED")
        self.assertRegex("\n".join(logs.output), "of checks .*drain timeout")
        self.assertTrue(renewed.is_set())

    @mock.patch.multiple("bosingak._worker", _DRAIN_GRACE_S=0.1, _DRAIN_REPORTS_S=0.1)
    def test_an_outage_delays_neither_the_interruption_nor_the_end(self):
        def handle(job):
            started.set()
            job.lease_lost.wait()

        started, is_over = threading.Event(), threading.Event()
        with Node([delivery("a")], lambda: is_over.wait() and []) as node, self.assertLogs("bosingak") as logs:
            node.complete = lambda _: None
            worker = Worker(Client(node.address, timeout=3600), drain_timeout=0)
            worker.handler("t")(handle)
            worker.start()
            try:
                until(lambda: started.is_set() and len(node.polls) == 2)
                worker.stop()
                until(worker._ended.is_set)
            finally:
                is_over.set()
                del node.complete
            until(node.kinds)
        self.assertRegex("\n".join(logs.output), "(?m)were not reported.*: a$")

    def test_a_job_is_reported_after_the_thread_of_its_cancelled_handler(self):
        def block(job):
            started.set()
            job._lease.lost.wait()
            count = len(node.extensions)
            until(lambda: node.outcomes or len(node.extensions) >= count + 2)
            reported.append(node.kinds())

        started, reported = threading.Event(), []
        with Node([delivery("a")]) as node, self.assertLogs("bosingak"):
            worker = Worker(node.client(), drain_timeout=0)
            worker.handler("t")(lambda job: asyncio.to_thread(block, job))
            with worker:
                until(started.is_set)
        self.assertEqual((reported, node.kinds()), ([{}], {"a": "snooze"}))

    def test_a_loop_that_shuts_down_cancels_a_handler_only_once(self):
        steps = []

        async def handle(_):
            steps.append("started")
            try:
                await asyncio.Event().wait()
            finally:
                for _ in range(10):
                    await asyncio.sleep(0)
                steps.append("cleaned up")

        async def main(worker):
            await worker.__aenter__()
            await asyncio.to_thread(until, lambda: steps)

        with Node([delivery("a")]) as node, self.assertLogs("bosingak"):
            worker = Worker(node.client())
            worker.handler("t")(handle)
            self.addCleanup(worker.stop)
            asyncio.run(main(worker))
            self.assertEqual(until(node.kinds), {"a": "snooze"})
        self.assertEqual(steps, ["started", "cleaned up"])

    def test_a_second_cancellation_reports_before_it_propagates(self):
        async def main(node):
            worker, started = Worker(node.client()), asyncio.Event()

            @worker.handler("t")
            async def handle(_):
                started.set()
                await asyncio.Event().wait()

            running = asyncio.create_task(worker.run_async())
            await started.wait()
            running.cancel()
            await asyncio.to_thread(until, worker._is_stopping)
            running.cancel()
            await asyncio.wait([running])
            self.assertEqual((running.cancelled(), node.kinds()), (True, {"a": "snooze"}))

        with Node([delivery("a")]) as node, self.assertLogs("bosingak"):
            asyncio.run(asyncio.wait_for(main(node), PATIENCE))

    def test_ctrl_c_inside_a_handler_reaches_the_application(self):
        async def handle(_):
            raise KeyboardInterrupt

        with Node([delivery("a")]) as node, self.assertLogs("bosingak"):
            worker = Worker(node.client())
            worker.handler("t")(handle)
            self.assertRaises(KeyboardInterrupt, asyncio.run, asyncio.wait_for(worker.run_async(), PATIENCE))
            self.assertEqual(until(node.kinds), {"a": "snooze"})

    def test_a_closed_loop_stops_the_worker(self):
        with Node() as node, self.assertLogs("bosingak"):
            worker, loop = Worker(node.client()), asyncio.new_event_loop()
            worker.handler("t")(lambda _: loop.create_future())
            self.addCleanup(worker.stop)
            loop.set_exception_handler(lambda *_: None)
            loop.run_until_complete(worker.__aenter__())
            loop.close()
            node.responses.put([delivery("a")])
            self.assertEqual(until(node.kinds), {"a": "snooze"})
            worker.join()
