"""How a worker sends outputs and progress, against a fake node."""

import base64
import json
import math
import pickle
import threading
import unittest
from collections.abc import Callable
from unittest import mock

from bosingak import Delivery, InvalidError, Worker
from fake import Node, delivery, outcomes
from support import PATIENCE, until


def working(node: Node, handler: Callable[[Delivery], object], concurrency: int = 8) -> Worker:
    worker = Worker(node.client(), concurrency=concurrency)
    worker.handler("t")(handler)
    return worker


def output(node: Node, id: str) -> bytes:
    return base64.b64decode(node.outcomes[id]["success"]["output"])


class Outputs(unittest.TestCase):
    def test_only_set_output_gives_an_output(self) -> None:
        def handler(job: Delivery) -> str:
            if job.id == "json":
                job.set_output("replaced")
                job.set_output(json=None)
                self.assertRaisesRegex(InvalidError, "output", job.set_output, "🔔" * 16_385)
                self.assertRaisesRegex(InvalidError, "output", job.set_output, {"rows": 42})
                self.assertRaises(RuntimeError, pickle.loads(pickle.dumps(job)).set_output, "lost")
            return "ignored"

        node = outcomes(handler, delivery("json"), delivery("none"))
        self.assertEqual((output(node, "json"), node.outcomes["none"]["success"]), (b"null", {}))

    def test_a_rejected_output_makes_a_dead_letter_unless_the_error_is_temporary(self) -> None:
        errors = {
            "invalid": {"status": 400, "reason": "INVALID_FIELD", "detail": "reserved"},
            "sealed": {"status": 409, "reason": "NOT_CONFIGURED", "detail": "no key"},
            "upgrade": {"status": 503, "reason": "UPGRADE_UNFINISHED", "detail": "not yet"},
            "busy": {"status": 429, "reason": "OVERLOADED", "detail": "full"},
        }
        with Node([delivery(id) for id in errors]) as node, self.assertLogs("bosingak"):
            accept = node.complete
            node.complete = lambda body: {
                "results": [
                    {"error": errors.pop(one["id"])}
                    if one["id"] in errors
                    else accept({"outcomes": [one]})["results"][0]
                    for one in body["outcomes"]
                ]
            }
            with working(node, lambda job: job.set_output("kept")):
                until(lambda: len(node.outcomes) == 4)
        self.assertEqual(node.kinds(), {"invalid": "fail", "sealed": "fail", "upgrade": "success", "busy": "success"})
        self.assertIn("no key", node.outcomes["sealed"]["fail"]["error"])

    def test_large_outputs_are_divided_among_reports_in_advance(self) -> None:
        with Node([delivery(f"job-{number}") for number in range(40)]) as node:
            node.takes_reports.clear()
            with working(node, lambda job: job.set_output(bytes(65_536)), concurrency=40) as worker:
                until(lambda: (worker._leases.held, worker._leases.unfinished) == (40, 0))
                node.complete = complete = mock.Mock(wraps=node.complete)
                node.takes_reports.set()
        self.assertEqual((len(node.outcomes), complete.call_count <= 5), (40, True))


class Progress(unittest.TestCase):
    def test_every_renewal_repeats_the_newest_value_in_a_valid_form(self) -> None:
        finish, count = threading.Event(), 450

        def handler(job: Delivery) -> None:
            job.progress(math.nan, math.inf)
            job.progress(-1, 1e30, "\udcff" + "🔔" * 300)
            finish.wait(PATIENCE)

        def times_sent() -> int:
            leases = [lease for body in node.extensions.copy() for lease in body["leases"]]
            return sum(lease.get("progress") == expected for lease in leases)

        expected = {"done": 0, "total": 2**64 - 1, "message": "?" + "🔔" * 199}
        with Node([delivery(f"job-{number}") for number in range(count)]) as node, working(node, handler, count):
            try:
                until(lambda: times_sent() >= 3 * count)
            finally:
                finish.set()
        self.assertNotIn("progress", json.dumps(node.outcomes))
