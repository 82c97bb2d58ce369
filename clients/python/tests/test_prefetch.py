"""How many jobs a worker takes in advance, and when it gives them back."""

import collections
import threading
import unittest
from unittest import mock

from bosingak import Client, Delivery, InvalidError, Schedule, Worker
from bosingak._prefetch import Prefetch
from fake import Node, delivery, outcomes
from support import PATIENCE, until
from test_polling import Jobs, await_renewals

# With these, every handler counts as fast and no job waits too long, however loaded the machine is.
fast = mock.patch("bosingak._prefetch._HORIZON_S", 3600)
patient = mock.patch("bosingak._queue._WAIT_MAX_S", 3600)


def backlog(node, ids, **more):
    """Lets the node answer each poll with as many of the ids as it asks for."""
    ids = collections.deque(ids)

    def respond():
        taken = [ids.popleft() for _ in range(min(node.polls[-1]["max"], len(ids)))]
        if ids:
            node.responses.put(respond)
        return [delivery(id, **more) for id in taken]

    node.responses.put(respond)


def quick(count):
    return [f"quick-{number}" for number in range(count)]


class Counts(unittest.TestCase):
    def after(self, run_times, **more):
        prefetch = Prefetch(8, 500)
        prefetch.polled(1, [Delivery._read(delivery("a", **more))])
        for run_time in run_times:
            prefetch.handler_ended(run_time)
        return prefetch

    def test_the_count_follows_run_times_and_sizes(self):
        for run_times, more, count in [
            ([], {}, 0),
            ([0] * 20, {}, 20),
            ([0] * 999, {}, 500),
            ([0.03] * 999, {}, 24),
            ([0.11] * 999, {}, 0),
            ([0] * 999 + [1], {}, 0),
            ([0] * 999, {"payload": "AAAA" * 20_000}, 8),
            ([0] * 999, {"labels": {"a": "x" * 20_000}}, 26),
        ]:
            with self.subTest(run_times=run_times[-1:], more=list(more)):
                self.assertEqual(self.after(run_times, **more).count, count)

    def test_an_idle_worker_and_one_that_has_released_jobs_start_anew(self):
        idle, throttled = self.after([0] * 999), self.after([0] * 999)
        idle.polled(508, [])
        throttled.throttle()
        throttled.handler_ended(0)
        self.assertEqual((idle.count, throttled.count), (0, 0))

    def test_the_option_is_checked(self):
        for wrong in (-1, 1001, "5"):
            self.assertRaisesRegex(InvalidError, "prefetch", Worker, Client(), prefetch=wrong)


@fast
class Waiting(unittest.TestCase):
    @patient
    def test_fast_jobs_need_few_polls_and_start_in_order(self):
        with Node() as node:
            backlog(node, quick(2000))
            with Jobs(node.client(), concurrency=1) as jobs:
                until(lambda: len(node.outcomes) == 2000)
                self.assertLess(len(node.polls), 200)
        self.assertEqual(jobs.started, quick(2000))

    @patient
    def test_async_handlers_need_no_thread_and_many_can_fail_at_their_call(self):
        async def succeeds(_):
            pass

        async def takes_no_delivery():
            pass

        with mock.patch("bosingak._threads.Threads.run") as run:
            self.assertEqual(outcomes(succeeds, delivery("a")).kinds(), {"a": "success"})
        run.assert_not_called()
        with Node([delivery(id) for id in quick(500)]) as node, self.assertLogs("bosingak"):
            worker = Worker(node.client(), concurrency=1)
            worker.handler("t")(takes_no_delivery)
            with worker:
                until(lambda: len(node.outcomes) == 500)
        self.assertEqual(set(node.kinds().values()), {"retry"})

    @patient
    def test_polls_continue_during_a_report_up_to_the_limit(self):
        for prefetch in (0, 50):
            with self.subTest(prefetch), Node() as node:
                node.takes_reports.clear()
                backlog(node, quick(99))
                with Jobs(node.client(), prefetch=prefetch) as jobs:
                    until(lambda jobs=jobs, held=8 + prefetch: len(jobs.started) >= held)
                    await_renewals(node)
                    started = len(jobs.started)
                    node.takes_reports.set()
                self.assertEqual(started, 8 + prefetch)

    def test_jobs_behind_slow_ones_are_released_and_the_polls_end(self):
        with Node() as node:
            backlog(node, [*quick(100), *map(str, range(900))])
            with Jobs(node.client(), concurrency=2) as jobs:
                until(lambda: "release" in node.kinds().values() and jobs.worker._leases.held == 2)
                await_renewals(node)
                polls = len(node.polls)
                await_renewals(node)
                self.assertEqual(len(node.polls), polls)
                self.assertEqual(sum(id.isdigit() for id in jobs.started), 2)
        self.assertFalse({id for id, kind in node.kinds().items() if kind == "release"} & set(jobs.started))

    @patient
    @mock.patch("bosingak._queue._RELEASE_WAIT_S", 3600)
    def test_no_job_overtakes_a_released_one(self):
        def release_during_the_poll():
            until(lambda: "a" in jobs.started)
            node.takes_reports.clear()
            with jobs.worker._leases.changed:
                jobs.worker._queue._release()
            jobs.finish.set()
            return [delivery("c")]

        with Node() as node, Jobs(node.client(), concurrency=1) as jobs:
            node.responses.put([delivery(id) for id in [*quick(10), "a", "b"]])
            node.responses.put(release_during_the_poll)
            until(lambda: {lease.id for lease in list(jobs.worker._leases._outcomes)} >= {"a", "b", "c"})
            polls = len(node.polls)
            await_renewals(node)
            polls_during_the_report = len(node.polls) - polls
            node.takes_reports.set()
        self.assertEqual((node.kinds()["b"], node.kinds()["c"], polls_during_the_report), ("release", "release", 0))

    @patient
    def test_a_stop_releases_them(self):
        with Node([delivery("a"), delivery("b")]) as node, Jobs(node.client(), concurrency=1) as jobs:
            until(lambda: jobs.started)
            jobs.worker.stop()
            self.assertEqual(until(node.kinds), {"b": "release"})
        self.assertEqual(jobs.started, ["a"])

    @patient
    def test_one_does_not_start_after_an_abort(self):
        with Node([delivery("a"), delivery("aborted"), delivery("quick")]) as node:
            node.lost.add("aborted")
            with Jobs(node.client(), concurrency=1) as jobs:
                await_renewals(node)
                await_renewals(node)
                jobs.finish.set()
                until(lambda: "quick" in node.outcomes)
        self.assertEqual((jobs.started, set(node.outcomes)), (["a", "quick"], {"a", "quick"}))

    @patient
    def test_the_wait_does_not_count_towards_the_maximum_run_time(self):
        def handle(job):
            if job.id == "a":
                await_renewals(node)
            else:
                node.extensions.clear()
                until(lambda: False in restarts("b"))

        def restarts(id):
            """Returns whether each renewal of the job has restarted its run time."""
            return [one["notStarted"] for one in node.extensions if id in [lease["id"] for lease in one["leases"]]]

        with Node([delivery("a"), delivery("b", maxRunTime="3600s")]) as node:
            worker = Worker(node.client(), concurrency=1)
            worker.handler("t")(handle)
            with worker:
                until(lambda: "b" in node.outcomes)
        self.assertEqual(node.kinds()["b"], "success")
        self.assertEqual((restarts("b")[0], restarts("b")[-1]), (True, False))


class Workers(unittest.TestCase):
    @fast
    def test_another_worker_gets_released_jobs_in_their_first_attempt(self):
        client = Client()
        client.schedule_many(Schedule("turns-slow", after=0) for _ in range(300))
        ran, finish = [], threading.Event()

        def turn_slow(job):
            ran.append(job)
            if len(ran) > 100:
                finish.wait(2 * PATIENCE)

        first, second = Worker(client, concurrency=1), Worker(client)
        first.handler("turns-slow")(turn_slow)
        second.handler("turns-slow")(ran.append)
        with first:
            until(lambda: len(ran) > 100)
            with second:
                self.addCleanup(finish.set)
                until(lambda: len(ran) >= 300)
            finish.set()
        self.assertEqual((len(ran), len({job.id for job in ran}), {job.attempt for job in ran}), (300, 300, {1}))

    def test_a_report_of_many_long_errors_fits_into_a_request(self):
        def fail(_):
            raise OSError("\N{BELL}" * 2000)

        with Node([delivery(str(number)) for number in range(200)]) as node, self.assertLogs("bosingak") as logs:
            node.takes_reports.clear()
            worker = Worker(node.client(), concurrency=200)
            worker.handler("t")(fail)
            with worker:
                until(lambda: len(worker._leases._outcomes) == 200)
                leases = list(worker._leases._outcomes)
                node.takes_reports.set()
        self.assertEqual((len(node.outcomes), len(logs.output)), (200, 200))
        self.assertFalse(any(lease.was_rejected for lease in leases))
