"""Jobs that run alone in the process, and the reports of the occupancy, against a fake node."""

import multiprocessing
import threading
import unittest
from unittest import mock

from fake import Node, delivery
from support import PATIENCE, until
from test_polling import Jobs, await_renewals

WANTED, DRAIN = "IDLE_DEMAND_WANTED", "IDLE_DEMAND_DRAIN"
IDLE, BUSY = "OCCUPANCY_IDLE", "OCCUPANCY_BUSY"


class Demanding(Node):
    """Gives one of the ids in `alone` for each idle report. A report fails if `on_report` returns False."""

    def __init__(self, *responses, demand=WANTED):
        super().__init__(*responses)
        self.demand, self.alone, self.reports = demand, [], []
        self.on_report = lambda: True

    def poll(self, body):
        if "occupancy" not in body:
            return super().poll(body) | ({"idleDemand": WANTED} if self.alone and body["reportsOccupancy"] else {})
        self.reports.append(body)
        if not self.on_report():
            return None
        gives = self.alone and body["occupancy"] == IDLE
        deliveries = [delivery(self.alone.pop(0), offer=True, runAlone=True)] if gives else []
        return {"deliveries": deliveries} | ({"idleDemand": self.demand} if self.alone else {})


def run_a_quick_job():
    with Node([delivery("quick")]) as node, Jobs(node.client()):
        assert until(node.kinds) == {"quick": "success"}


@mock.patch("bosingak._isolation._BUSY_EVERY_S", 0.01)
@mock.patch("bosingak._poller._OCCUPANCY_TIMEOUT_S", 2 * PATIENCE)
class Reports(unittest.TestCase):
    def test_a_job_of_another_worker_makes_the_process_busy(self):
        with Node([delivery("long")]) as other, Jobs(other.client()) as long, Demanding() as node, Jobs(node.client()):
            until(lambda: long.started and len(node.polls) > 1)
            self.assertEqual(node.reports, [])
            node.alone.append("quick")
            self.assertEqual(until(lambda: node.reports)[0]["occupancy"], BUSY)
            run_a_quick_job()
            long.finish.set()
            self.assertEqual(until(node.kinds), {"quick": "success"})

    @mock.patch("bosingak._isolation._HANG_S", 0)
    def test_a_handler_that_hangs_is_ignored_if_another_is_free(self):
        for concurrency, occupancy in [(1, BUSY), (2, IDLE)]:
            with self.subTest(concurrency), Demanding([delivery("hangs")]) as node:
                node.alone.append("quick")
                with Jobs(node.client(), concurrency=concurrency):
                    self.assertEqual(until(lambda: node.reports)[0]["occupancy"], occupancy)

    def test_nothing_starts_while_an_idle_report_is_unanswered(self):
        answer = threading.Event()
        with Demanding() as node, Node(lambda: until(lambda: node.reports) and [delivery("quick")]) as other:
            node.on_report = lambda: answer.wait(PATIENCE)
            with Jobs(other.client()), Jobs(node.client()):
                until(lambda: other.polls)
                node.alone.append("quick")
                kinds = until(other.kinds)
                answer.set()
        self.assertEqual(kinds, {"quick": "release"})

    @mock.patch("bosingak._isolation._POLL_OWED_S", PATIENCE)
    def test_ordinary_work_runs_between_two_jobs_except_in_a_drain(self):
        for demand, order in [(WANTED, ["a", "quick", "b"]), (DRAIN, ["a", "b", "quick"])]:
            with self.subTest(demand), Demanding(demand=demand) as node, Jobs(node.client()) as jobs:
                node.alone += "ab"
                until(lambda: jobs.started and jobs.worker._queue.isolation.is_poll_owed())
                node.responses.put([delivery("quick")])
                jobs.finish.set()
                until(lambda: len(jobs.started) == 3)
                self.assertEqual(jobs.started, order)

    def test_two_workers_that_drain_take_turns(self):
        with Demanding([delivery("long")], demand=DRAIN) as first, Demanding(demand=DRAIN) as second:
            first.on_report = second.on_report = lambda: until(lambda: first.reports and second.reports)
            with Jobs(first.client()) as jobs, Jobs(second.client()):
                until(lambda: jobs.started)
                first.alone += ["quick-1", "quick-2"]
                second.alone += ["quick-3", "quick-4"]
                until(lambda: len(first.reports) > 1 and len(second.reports) > 1)
                jobs.finish.set()
                until(lambda: list((first.kinds() | second.kinds()).values()) == ["success"] * 5)

    @mock.patch("bosingak._worker._OCCUPANCY_PAUSE_S", 3600)
    def test_a_failure_ends_a_drain_and_pauses_the_reports(self):
        with Demanding([delivery("long")], demand=DRAIN) as node:
            node.alone.append("a")
            node.on_report = lambda: len(node.reports) == 1
            with Jobs(node.client()):
                until(lambda: sum(bool(poll["lostPollIds"]) for poll in node.polls) > 2)
        self.assertEqual([report["pollId"] for report in node.reports[1:]], node.polls[-1]["lostPollIds"])


class RunAlone(unittest.TestCase):
    def test_it_waits_for_other_jobs_and_its_run_time_does_not_count(self):
        fetched = [delivery("ordinary"), *(delivery(id, runAlone=True) for id in ("quick-1", "quick-2"))]
        with Node([delivery("other")], fetched) as node, Jobs(node.client()) as jobs:
            until(lambda: len(node.outcomes) == 2)
            await_renewals(node)
            self.assertEqual((jobs.started, len(node.polls)), (["other"], 2))
            self.assertEqual(node.kinds(), {"ordinary": "release", "quick-2": "release"})
            until(lambda: any(one.get("notStarted") and "quick-1" in str(one) for one in node.extensions))
            jobs.finish.set()
            until(lambda: node.kinds().get("quick-1") == "success")

    def test_a_stop_releases_it_while_it_waits(self):
        with Node([delivery("other")], [delivery("alone", runAlone=True)]) as node, Jobs(node.client()) as jobs:
            until(lambda: any(one.get("notStarted") for one in node.extensions))
            jobs.worker.stop()
            until(lambda: node.outcomes)
        self.assertEqual((jobs.started, node.kinds()), (["other"], {"other": "success", "alone": "release"}))

    def test_it_does_not_start_after_an_abort(self):
        with Node([delivery("other")], [delivery("alone", runAlone=True)], [delivery("quick")]) as node:
            node.lost.add("alone")
            with Jobs(node.client()) as jobs:
                until(lambda: "quick" in node.outcomes)
        self.assertEqual(jobs.started, ["other", "quick"])

    @mock.patch("bosingak._isolation._HANG_S", 0.2)
    def test_jobs_that_hang_do_not_block_the_worker(self):
        responses = [delivery("other")], [delivery("alone", runAlone=True)], [delivery("quick")]
        with Node(*responses) as node, Jobs(node.client()):
            until(lambda: "quick" in node.outcomes)

    def test_it_does_not_delay_a_forked_child(self):
        with Node([delivery("alone", runAlone=True)]) as node, Jobs(node.client()) as jobs:
            until(lambda: jobs.started and node.extensions)
            child = multiprocessing.get_context("fork").Process(target=run_a_quick_job, daemon=True)
            child.start()
            child.join(PATIENCE)
        self.assertEqual(child.exitcode, 0)
