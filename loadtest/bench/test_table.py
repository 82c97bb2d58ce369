"""Reports become the right ratios, verdicts and bars."""

import re
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

import chart
import java_table
import pollers
import rows
import services
import table
from folder import Folder
from rows import Report, Reports

MIB = 2**20


def calls(rate: float, memory: int = 100 * MIB) -> Report:
    return {"throughput_per_s": rate, "rss_bytes_max": memory}


def client(worked: float) -> Report:
    rates = {"worked_per_s": worked, "scheduled_per_s": 20_000, "scheduled_in_a_loop_per_s": 500}
    return rates | {"worker_rss_bytes_max": 100 * MIB}


def gifts(count: int, notified_s: float, searches: int) -> Report:
    return calls(1_000) | {
        "count": count,
        "drain_s": count / 4_000,
        "gifts_sent_per_s": 4_000,
        "news_of_sending_told_after_s": notified_s,
        "provider_searches": searches,
        "memory_bytes_of_an_executor": 50 * MIB,
        "node_us_per_gift_preparing": 140,
        "node_us_per_gift_settling": 290,
        "processors_reserving": {"nodes": 1.0, "executors": 0.5, "providers": 0.25, "generator": 0.25},
        "processors_sending": {"nodes": 1.6, "executors": 0.2, "providers": 0.2, "generator": 0.0},
    }


REPORTS: Reports = {
    "calls-256": [calls(30_000, 130 * MIB), calls(20_000, 130 * MIB), calls(10_000)],
    "calls-256-baseline": [calls(16_000)],
    "etcd-256": [calls(10_000)],
    "calls-1": [{"latency_ms": {"p50": 1.0}}],
    "calls-1-baseline": [{"latency_ms": {"p50": 2.0}}],
    "etcd-batch": [calls(30_000)],
    "burst": [
        {
            "count": 100_000,
            "drain_s": 2.0,
            "rss_bytes_max": MIB,
            "processor_seconds_burst": {"nodes": 3.0, "executors": 0.8, "generator": 0.2},
        }
    ],
    "postgres": [{"count": 100_000, "drain_s": 1.0, "version": "PostgreSQL 15"}],
    "typescript": [client(30_000)],
    "bullmq": [client(12_000)],
    "gifts-20000": [gifts(20_000, 8, 0)],
    "gifts-150000": [gifts(150_000, 120, searches) for searches in (0, 7, 0)],
}


class Page(unittest.TestCase):
    def test_lines(self) -> None:
        page = table.page(REPORTS, ["batch.1: exit code 1"])
        for line in (
            "| 3 | 20,000/s (10,000 to 30,000) | 16,000/s | 1.25 |",
            "| single calls, 256 callers ÷ etcd's puts, 256 callers | at least 1.1 | 2.00 | yes |",
            "| a burst of 100,000 ÷ the burst in PostgreSQL | at least 1.1 | 0.50 | **no** |",
            "| the TypeScript worker ÷ BullMQ's worker | at least 3 | 2.50 | **no** |",
            # Times and memory have upper bounds.
            "| one caller's latency, p50 ÷ the baseline | at most 1 | 0.50 | yes |",
            "| memory of a node under single calls, 256 callers ÷ the baseline | at most 1.1 | 1.30 | **no** |",
            "÷ 20,000 gifts: time per gift until then | at most 1.3 | 2.00 | **no** |",
            # The median would hide the searches of one round.
            "| 150,000 gifts: searches of the provider | at most 0 | 7 | **no** |",
            "| 20,000 gifts: searches of the provider | at most 0 | 0 | yes |",
            "| `gifts-20000`, sending | 400 µs (80 %) | 50 µs (10 %) | 50 µs (10 %) | 0 µs (0 %) |",
            "| `burst` | 30.0 µs (75 %) | 8.0 µs (20 %) | 2.0 µs (5 %) |",
            "- **Failed:** batch.1: exit code 1",
        ):
            self.assertIn(line, page)
        # A floor without its figures neither holds nor fails.
        self.assertNotIn("16 callers", page)

    def test_light_loads_are_compared_with_each_other_and_with_the_baseline(self) -> None:
        cores = {"light-3": 0.2, "light-300": 0.3, "light-30": 0.25, "light-30-baseline": 1.0}
        common = {"idle_cores": 0.1, "lateness_p50_ms": 2, "lateness_p99_ms": 5, "rss_bytes_max": MIB}
        page = table.page({name: [common | {"busy_cores": busy}] for name, busy in cores.items()}, [])
        self.assertIn("÷ 3 workers, 16 partitions: the nodes at 100 jobs/s | at most 1.3 | 1.50 | **no** |", page)
        self.assertIn("the nodes at 100 jobs/s ÷ the baseline | at most 1.1 | 0.25 | yes |", page)

    def test_many_services_are_compared_with_one_and_may_miss_no_job(self) -> None:
        one = {"idle_cores": 0.1, "busy_cores": 0.5, "lateness_p99_ms": 5, "lateness_max_ms": 9, "missing_jobs": 0}
        page = table.page({"services-1": [one], "services-300": [one | {"idle_cores": 0.3, "missing_jobs": 1}]}, [])
        self.assertIn("÷ 1 x 900 polling workers: the idle nodes | at most 2 | 3.00 | **no** |", page)
        self.assertIn("| 300 x 3 polling workers: missing jobs | at most 0 | 1 | **no** |", page)

    def test_a_quiet_team_is_late_by_its_own_figures_and_not_by_its_neighbours(self) -> None:
        quiet = {"quiet_latency_ms": {"p50": 7}, "quiet_lateness_ms": {"p50": 9, "p99": 1_200}}
        page = table.page({"beside-searches": [calls(50) | quiet | {"lateness_ms": {"p99": 3}}]}, [])
        self.assertIn("beside searches: its calls, p50 | `beside-searches` | 1 | 7.00 ms |", page)
        self.assertIn("beside searches: its lateness, p99 | at most 1000 | 1200.00 | **no** |", page)

    def test_a_scenario_is_followed_by_its_baseline(self) -> None:
        page = table.page({"routed": [calls(900)], "routed-baseline": [calls(800)]}, [])
        self.assertRegex(page, r"its leader \|.*\| 900/s \|\n.*its leader \(baseline\) \|.*\| 800/s \|")

    def test_delayed_syncs_do_not_describe_the_machine(self) -> None:
        syncs = {"calls-16": 0.2, "calls-delayed": 2.2, "etcd-delayed": 2.2}
        reports: Reports = {name: [{"file_system": "ext4", "sync_p50_ms": ms}] for name, ms in syncs.items()}
        self.assertIn("a sync takes 0.20 ms", table.machine(reports))

    def test_a_narrow_miss_is_not_rounded_to_its_bound(self) -> None:
        page = table.page({"calls-256": [calls(1_098)], "etcd-256": [calls(1_000)]}, [])
        self.assertIn("| at least 1.1 | 1.098 | **no** |", page)


class Chart(unittest.TestCase):
    def test_bars_are_proportional_within_a_panel(self) -> None:
        root = ElementTree.fromstring(chart.svg(REPORTS))
        widths = [int(bar.attrib["width"]) for bar in root.findall("{*}g/{*}rect")]
        # Single calls, one caller, the burst, etcd's batches, and scheduling and working in TypeScript.
        self.assertEqual(widths, [200, 100, 200, 100, 200, 200, 200, 200, 200, 80])
        self.assertIn("50,000/s", [text.text for text in root.findall("{*}g/{*}text")])


class Rows(unittest.TestCase):
    def test_each_name_has_one_meaning(self) -> None:
        names = [*rows.GROUPS, *(row.name for group in rows.GROUPS.values() for row in group)]
        self.assertEqual(len(names), len(set(names)))
        self.assertEqual([len(rows.named(name)) for name in ("calls", "calls-16", "call")], [10, 1, 0])

    def test_the_java_benchmark_has_the_rows_that_are_borrowed(self) -> None:
        names = {row.name for row in java_table.rows(java_table.FULL)}
        borrowed = (rows.JAVA_20, rows.JAVA_100, rows.RUST, rows.DB_SCHEDULER_20, rows.DB_SCHEDULER_100)
        self.assertLessEqual({row.name for row in borrowed}, names)

    def test_workers_poll_as_often_as_the_spring_starter(self) -> None:
        starter = Path(__file__).parents[2] / "clients/java/bosingak-spring-boot-starter/README.md"
        [seconds] = re.findall(r"poll-wait` \| `(\d+)s`", starter.read_text(encoding="utf-8"))
        self.assertEqual({pollers.POLL_WAIT_MS, services.POLL_WAIT_MS}, {1_000 * int(seconds)})


class Folders(unittest.TestCase):
    def test_a_later_call_adds_rounds_and_keeps_failures(self) -> None:
        with tempfile.TemporaryDirectory() as path:
            first, later = Folder(Path(path)), Folder(Path(path))
            first.keep(first.next_round("batch"), calls(1))
            first.keep_failure(first.next_round("batch"), "exit code 1")
            later.keep(later.next_round("batch"), calls(2))
            self.assertEqual(later.reports(), {"batch": [calls(1), calls(2)]})
            self.assertEqual(later.problems(), ["batch.2: exit code 1"])

    def test_a_damaged_report_is_named(self) -> None:
        with tempfile.TemporaryDirectory() as path:
            Path(path, "burst.1.json").write_text("{")
            self.assertRaisesRegex(RuntimeError, "burst.1.json", Folder(Path(path)).reports)
