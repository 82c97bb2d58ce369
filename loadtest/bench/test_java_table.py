"""The table of the Java benchmark compares the right reports."""

import unittest

import java_table
from rows import Report

REPORTS: dict[str, Report] = {
    "java-batch": {"throughput_per_s": 30_000},
    "rust-batch": {"throughput_per_s": 50_000, "drain_s": 0.0, "count": 7},
    "rust-single": {"throughput_per_s": 12_000},
    "rust-burst": {"drain_s": 0.5, "count": 50_000},
    "java-burst-100": {"drain_s": 2.0, "count": 50_000},
    "db-scheduler-100": {"drain_s": 10.0, "count": 50_000},
    "outbox": {"latency_ms": {"p50": 3.0, "p99": 12.0}, "count": 400},
}


class Table(unittest.TestCase):
    def test_ratios_and_failed_rows(self) -> None:
        lines = java_table.table(java_table.FULL, REPORTS, ["java-single: exit code 1"]).splitlines()
        for line in (
            "| batches of 100, 32 callers | 30,000/s | 50,000/s | 0.60 | - | - |",
            "| single calls, 256 callers | - | 12,000/s | - | - | - |",
            "| a burst of 50,000, 100 threads | 2.00 s (25,000/s) | 0.50 s (100,000/s) | 0.25 "
            "| 10.00 s (5,000/s) | 5.00 |",
            "| outbox, from commit to scheduled | p50 3.0 ms, p99 12.0 ms | - | - | - | - |",
            "- **Failed:** java-single: exit code 1",
        ):
            self.assertIn(line, lines)

    def test_the_middle_round(self) -> None:
        bursts: list[Report] = [{"drain_s": seconds, "count": 10} for seconds in (3.0, 1.0, 2.0)]
        self.assertEqual(java_table.middle(bursts)["drain_s"], 2.0)
        self.assertEqual(java_table.middle(bursts[:2])["drain_s"], 3.0)
        delays: list[Report] = [{"latency_ms": {"p50": p50}} for p50 in (4.0, 5.0)]
        self.assertEqual(java_table.middle(delays)["latency_ms"]["p50"], 5.0)
