"""Reports become the right ratios and verdicts."""

import unittest
from datetime import datetime
from xml.etree import ElementTree

import chart
import table
from rows import Reports


def rounds(field: str, *values: float) -> list[dict[str, float]]:
    return [{field: value} for value in values]


REPORTS: Reports = {
    "schedule": rounds("throughput_per_s", 30_000, 20_000, 10_000),
    "schedule-baseline": rounds("throughput_per_s", 16_000),
    "echo": rounds("throughput_per_s", 100_000),
    "etcd": [{"throughput_per_s": 10_000, "batch_items_per_s": 30_000}],
    "burst": [{"drain_s": 2.0, "processor_seconds_burst": {"nodes": 3.0, "executors": 0.8, "generator": 0.2}}],
    "burst-one-node": [{"drain_s": 0.5, "processor_seconds_burst": {"nodes": 0.5, "executors": 0.4, "generator": 0.1}}],
    "gift-midnight-baseline": [{"throughput_per_s": 800, "gifts_sent_per_s": 2_000, "node_us_per_gift_in_total": 400}],
    "postgres": [{"drain_s": 1.0, "version": "PostgreSQL 15"}],
    "gift-midnight": [
        {
            "throughput_per_s": 1_000,
            "gifts_sent_per_s": 4_000,
            "node_us_per_gift_in_total": 500,
            "processors_reserving": {"nodes": 1.0, "executors": 0.5, "providers": 0.25, "generator": 0.25},
            "processors_sending": {"nodes": 1.6, "executors": 0.2, "providers": 0.2, "generator": 0.0},
        }
    ],
}


class Page(unittest.TestCase):
    def test_lines(self) -> None:
        day = datetime(2027, 2, 14)
        page = table.page(REPORTS, ["schedule-batch: exit code 1"], day, day)
        for line in (
            "| 20,000/s (10,000 to 30,000) | 16,000/s (16,000 to 16,000) | 1.25 |",
            "| single calls against etcd's puts | 1.6 | 2.00 | yes |",
            "| single calls against an empty call | 0.4 | 0.20 | **no** |",
            # Fewer seconds are faster.
            "| a burst of 100,000 against the burst in PostgreSQL | 1.4 | 0.50 | **no** |",
            "| the burst on one node against the burst in PostgreSQL | 1.0 | 2.00 | yes |",
            # What was not measured neither holds nor fails.
            "| batches of 100 against etcd's batches | 2.1 | - | - |",
            "| orders of seats against the baseline | 1.2 | - | - |",
            "| 500 µs (500 to 500) | 400 µs (400 to 400) | 0.80 |",
            "| sending | 400 µs (80 %) | 50 µs (10 %) | 50 µs (10 %) | 0 µs (0 %) |",
            "| a burst of 100,000 | 30.0 µs (75 %) | 8.0 µs (20 %) | 2.0 µs (5 %) |",
            "- **Failed:** schedule-batch: exit code 1",
        ):
            self.assertIn(line, page)


class Chart(unittest.TestCase):
    def test_bars_are_proportional_within_a_group(self) -> None:
        root = ElementTree.fromstring(chart.svg(REPORTS))
        widths = [int(bar.attrib["width"]) for bar in root.findall("{*}rect")[1:]]
        # Batches were measured only for etcd. A shorter burst has a longer bar.
        self.assertEqual(widths, [380, 190, 380, 95, 380, 190])
        self.assertIn("200,000", [text.text for text in root.findall("{*}text")])
