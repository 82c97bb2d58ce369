"""The examples of the README, in their order. The comment behind a print says what it prints."""

import contextlib
import importlib.metadata
import importlib.resources
import io
import os
import re
import sqlite3
import subprocess
import sys
import unittest
from pathlib import Path

from bosingak import Client
from support import PATIENCE, ask, in_state

REPOSITORY = Path(__file__).resolve().parents[3]


def examples(page: str) -> list[str]:
    return re.findall(r"```python\n(.*?)```", (REPOSITORY / page).read_text(encoding="utf-8"), re.DOTALL)


# test_applications.py runs the files of the Django project.
EXAMPLES = [one for one in examples("clients/python/README.md") if not one.startswith("# shop/")]


class Readme(unittest.TestCase):
    def test_the_wheel_is_typed_and_brings_one_library(self):
        needed = [one for one in importlib.metadata.requires("bosingak") if "extra ==" not in one]
        self.assertEqual([re.match(r"\w+", one)[0] for one in needed], ["urllib3"])
        self.assertTrue((importlib.resources.files("bosingak") / "py.typed").is_file())

    def test_examples(self):
        self.assertGreaterEqual(len(EXAMPLES), 7)
        names = {}
        for example in EXAMPLES:
            if example.startswith("# worker.py"):
                printed = self.run_worker(example, "welcome-42")
            else:
                with contextlib.redirect_stdout(io.StringIO()) as output:
                    exec(example, names)
                printed = output.getvalue()
            self.assertEqual(printed.splitlines(), re.findall(r"print\(.*\)  # (.*)", example), example)

    def test_the_worker_of_the_front_page(self) -> None:
        Client().schedule("mail", id="welcome-1", after=0, payload="kim@example.com")
        self.assertIn("mail to kim@example.com\n", self.run_worker(examples("README.md")[0], "welcome-1"))

    def test_the_examples_of_the_workflows_guide_are_one_program(self) -> None:
        program = "\n".join(examples("docs/guides/workflows.md"))
        variables = os.environ | {"BOSINGAK_NAMESPACE": "workflows-guide"}
        printed = subprocess.check_output([sys.executable, "-c", program], env=variables, text=True, timeout=PATIENCE)
        self.assertEqual(printed.splitlines(), re.findall(r"print\(.*\)  # (.*)", program))

    def test_the_worker_of_the_events_guide_stores_each_order_event_once(self) -> None:
        topic = "order-events"
        items = [{"id": "coffee", "stock": 2, "topic": topic}]
        times = {"opensAt": "2020-01-01T00:00:00Z", "closesAt": "2090-01-01T00:00:00Z"}
        ask("PUT", "sales/noon", {"items": items, **times})
        ask("POST", "sales/noon/orders", {"id": "order-1", "itemId": "coffee", "userId": "kim"})
        ask("POST", "sales/noon/orders", {"id": "order-2", "itemId": "coffee", "userId": "lee"})
        ask("POST", "sales/noon/orders/order-1/cancel", {"reason": "not wanted"})

        client = Client()
        events = [client.get(trigger.id) for trigger in client.list(topic=topic)]
        duplicates = [client.schedule(topic, after=0, json=event.json()) for event in events]
        of_item = client.schedule(topic, after=0, json={"event": "item.dates_changed", "saleId": "noon"})
        trigger_ids = [trigger.id for trigger in [*events, *duplicates, of_item]]
        self.run_worker(examples("docs/commerce/events.md")[0], *trigger_ids)

        with contextlib.closing(sqlite3.connect("shop.db")) as database:
            rows = database.execute("SELECT order_id, event FROM order_event ORDER BY order_id, version").fetchall()
        expected = [("order-1", "order.completed"), ("order-1", "order.cancelled"), ("order-2", "order.completed")]
        self.assertEqual(rows, expected)

    def run_worker(self, example: str, *trigger_ids: str) -> str:
        with subprocess.Popen([sys.executable, "-c", example], stdout=subprocess.PIPE, text=True) as process:
            try:
                for trigger_id in trigger_ids:
                    in_state(Client(), trigger_id, "completed")
            finally:
                process.terminate()
            printed, _ = process.communicate(timeout=PATIENCE)
        self.assertEqual(process.returncode, 0)
        return printed
