"""Reports become the right ratios and verdicts."""

import unittest
from datetime import datetime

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
    "postgres": [{"drain_s": 1.0, "version": "PostgreSQL 15"}],
    "gift-midnight": [
        {
            "throughput_per_s": 1_000,
            "gifts_sent_per_s": 4_000,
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
            "| gifts sent against the baseline | 2.2 | - | - |",
            "| sending | 400 µs (80 %) | 50 µs (10 %) | 50 µs (10 %) | 0 µs (0 %) |",
            "| a burst of 100,000 | 30.0 µs (75 %) | 8.0 µs (20 %) | 2.0 µs (5 %) |",
            "- **Failed:** schedule-batch: exit code 1",
        ):
            self.assertIn(line, page)
