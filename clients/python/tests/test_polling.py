"""Which jobs a worker starts and when, against a fake node."""

import threading
import unittest
from unittest import mock

from bosingak import Client, Worker
from fake import HANG_UP, Node, delivery
from support import PATIENCE, until


class Jobs:
    """A worker whose jobs run until the test finishes them. Jobs whose id starts with `quick` end at once."""

    def __init__(self, client, **options):
        self.started, self.finish = [], threading.Event()
        self.worker = Worker(client, **options)
        self.worker.handler("t")(self.handle)

    def handle(self, job):
        self.started.append(job.id)
        if not job.id.startswith("quick"):
            self.finish.wait(2 * PATIENCE)

    def __enter__(self):
        self.worker.start()
        return self

    def __exit__(self, *_):
        self.finish.set()
        self.worker.stop()
        self.worker.join()


def await_renewals(node):
    """Waits for two more renewals, in which the worker has had time to do what it should not."""
    count = len(node.extensions)
    until(lambda: len(node.extensions) >= count + 2)


class Polls(unittest.TestCase):
    def test_a_new_worker_asks_only_for_jobs_that_it_can_start(self):
        with Node([delivery("a"), delivery("b")], [delivery("c")]) as node, Jobs(node.client(), concurrency=3) as jobs:
            until(lambda: len(jobs.started) == 3)
            await_renewals(node)
            self.assertEqual([poll["max"] for poll in node.polls], [3, 1])

    def test_a_lost_response_is_named_in_later_polls(self):
        with Node(HANG_UP) as node, self.assertLogs("bosingak"), Jobs(node.client()):
            until(lambda: len(node.polls) >= 3)
        ids = [poll["pollId"] for poll in node.polls[:3]]
        self.assertEqual(len(set(ids)), 3)
        self.assertEqual([poll["lostPollIds"] for poll in node.polls[:3]], [[], ids[:1], ids[:1]])

    def test_a_long_outage_keeps_the_first_and_the_last_lost_polls(self):
        with Node(*[HANG_UP] * 18) as node, self.assertLogs("bosingak"), Jobs(node.client()):
            until(lambda: len(node.polls) > 18)
        ids = [poll["pollId"] for poll in node.polls]
        self.assertEqual(node.polls[18]["lostPollIds"], ids[:8] + ids[10:18])

    def test_a_lack_of_threads_releases_all_jobs_of_the_poll(self):
        no_threads = mock.patch("bosingak._threads.Threads.run", side_effect=RuntimeError("no threads"))
        with Node([delivery("a"), delivery("b")]) as node, no_threads, self.assertLogs("bosingak"):
            self.assertRaisesRegex(RuntimeError, "no threads", Jobs(node.client()).worker.run)
        self.assertEqual(node.kinds(), {"a": "release", "b": "release"})

    def test_a_lower_epoch_is_rejected(self):
        for stale, logged in [([delivery("quick-stale", epoch=1)], "epoch 1 is lower than 9"), ([], "a poll failed")]:
            restored = Node([delivery("quick-1", epoch=9)], HANG_UP, [delivery("quick-2", epoch=9)])
            with self.subTest(logged), restored, Node(stale) as old, self.assertLogs("bosingak") as logs:
                client = Client([restored.address, old.address])
                client._transport._node = 0
                with Jobs(client) as jobs:
                    until(lambda jobs=jobs: "quick-2" in jobs.started)
                self.assertEqual(jobs.started, ["quick-1", "quick-2"])
                self.assertIn(logged, "".join(logs.output))


class Offers(unittest.TestCase):
    def test_one_has_its_place_from_its_claim_until_it_is_reported(self):
        node = Node([delivery(id, offer=True) for id in ("quick-1", "quick-2")])
        node.takes_reports.clear()
        with mock.patch("bosingak._queue._WAIT_MAX_S", 3600), node, Jobs(node.client(), concurrency=1) as jobs:
            until(lambda: jobs.started)
            await_renewals(node)
            claimed = {lease["id"] for one in node.extensions if not one["notStarted"] for lease in one["leases"]}
            node.takes_reports.set()
            self.assertEqual(claimed, {"quick-1"})
            until(lambda: jobs.started == ["quick-1", "quick-2"])

    def test_one_whose_claim_fails_does_not_start(self):
        with Node([delivery("lost", offer=True)], [delivery("quick")]) as node:
            node.lost.add("lost")
            with Jobs(node.client(), concurrency=1) as jobs:
                until(lambda: node.outcomes)
        self.assertEqual(jobs.started, ["quick"])


class Redeliveries(unittest.TestCase):
    def test_one_waits_for_the_running_handler_and_delays_no_other_job(self):
        with Node([delivery("a")], [delivery("a")], [delivery("quick")]) as node, Jobs(node.client()) as jobs:
            until(lambda: node.outcomes)
            await_renewals(node)
            self.assertEqual(jobs.started, ["a", "quick"])
            self.assertTrue(any(one.get("notStarted") for one in node.extensions))
            jobs.finish.set()
            until(lambda: jobs.started == ["a", "quick", "a"])

    def test_it_does_not_start_if_the_earlier_handler_completes_the_trigger(self):
        with Node([delivery("a")], [delivery("a")]) as node, Jobs(node.client(), concurrency=2) as jobs:
            until(lambda: any(one.get("notStarted") for one in node.extensions))
            node.lost.add("a")
            jobs.finish.set()
            until(lambda: node.polls[-1]["max"] == 2)
        self.assertEqual(jobs.started, ["a"])

    def test_a_stop_returns_it_while_it_waits(self):
        with Node([delivery("a")], [delivery("a")]) as node, Jobs(node.client()) as jobs:
            until(node.responses.empty)
            jobs.worker.stop()
            self.assertEqual((until(node.kinds), jobs.started), ({"a": "release"}, ["a"]))

    @mock.patch("bosingak._isolation._HANG_S", 0)
    def test_one_that_runs_alone_also_waits_for_a_handler_that_has_run_for_long(self):
        with Node([delivery("a")], [delivery("a", runAlone=True)]) as node, Jobs(node.client()) as jobs:
            until(lambda: any(one.get("notStarted") for one in node.extensions))
            await_renewals(node)
            self.assertEqual(jobs.started, ["a"])


@mock.patch("bosingak._leases._GRACE_S", 0.1)
class HungHandlers(unittest.TestCase):
    def test_one_that_has_lost_its_lease_frees_its_place_and_does_not_delay_a_stop(self):
        responses = [delivery("hangs", maxRunTime="0.1s")], [delivery("quick")]
        with Node(*responses) as node, self.assertLogs("bosingak"), Jobs(node.client(), concurrency=1) as jobs:
            until(lambda: "quick" in node.outcomes)
            jobs.worker.stop()
            jobs.worker.join()
            self.assertEqual(node.kinds(), {"hangs": "retry", "quick": "success"})

    @mock.patch("bosingak._worker._ABANDONED_EXTRA_MAX", 1)
    def test_too_many_end_the_worker(self):
        with Node([delivery("a")], [delivery("b")]) as node, self.assertLogs("bosingak"):
            node.lost = {"a", "b"}
            with self.assertRaisesRegex(RuntimeError, "2 handlers hang"), Jobs(node.client(), concurrency=1) as jobs:
                until(jobs.worker._ended.is_set)
