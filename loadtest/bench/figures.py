"""The numbers that are read from the reports, and their floors."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from operator import itemgetter
from statistics import median

import rows
from rows import Report, Reports, Row


@dataclass(frozen=True)
class Unit:
    """A number format, and the text after the number."""

    form: str
    text: str


RATE = Unit(",.0f", "/s")
SECONDS = Unit(".2f", " s")
MILLISECONDS = Unit(".2f", " ms")
MICROSECONDS = Unit(",.0f", " µs")
MEBIBYTES = Unit(",.0f", " MiB")
CORES = Unit(".3f", " cores")
COUNT = Unit(",.0f", "")


@dataclass(frozen=True)
class Figure:
    """A number that each report of a row has. Rates are better when they are larger, all others when smaller."""

    work: str
    row: Row
    read: Callable[[Report], float] = itemgetter("throughput_per_s")
    unit: Unit = RATE

    def values(self, reports: Reports) -> list[float]:
        """Returns the number of each round."""
        return [self.read(report) for report in reports.get(self.row.name, [])]

    def median(self, reports: Reports) -> float | None:
        values = self.values(reports)
        return median(values) if values else None

    def ratio_to(self, other: "Figure", reports: Reports) -> float | None:
        """Divides the two medians."""
        ours, theirs = self.median(reports), other.median(reports)
        return ours / theirs if ours is not None and theirs else None

    @property
    def baseline(self) -> "Figure":
        return replace(self, work="the baseline", row=Row(self.row.baseline))


@dataclass(frozen=True)
class Floor:
    """A bound for the ratio of two medians. Without a second figure, it bounds the largest value of any round."""

    figure: Figure
    other: Figure | None
    bound: float

    @property
    def is_lower_bound(self) -> bool:
        return self.figure.unit is RATE

    def measured(self, reports: Reports) -> float | None:
        if self.other is None:
            return max(self.figure.values(reports), default=None)
        return self.figure.ratio_to(self.other, reports)

    def holds(self, measured: float) -> bool:
        return measured >= self.bound if self.is_lower_bound else measured <= self.bound

    def shown(self, measured: float) -> str:
        """Returns the number as text. It has more digits if rounding would change the verdict."""
        if self.other is None:
            return f"{measured:{self.figure.unit.form}}"
        return f"{measured:.2f}" if self.holds(round(measured, 2)) == self.holds(measured) else f"{measured:.3f}"


def burst(work: str, row: Row) -> Figure:
    return Figure(work, row, lambda it: it["count"] / it["drain_s"])


def latency(work: str, row: Row) -> Figure:
    return Figure(work, row, lambda it: it["latency_ms"]["p50"], MILLISECONDS)


def memory(work: str, row: Row, field: str = "rss_bytes_max") -> Figure:
    return Figure(work, row, lambda it: it[field] / 2**20, MEBIBYTES)


def gifts(name: str, row: Row) -> dict[str, Figure]:
    notified = "news_of_sending_told_after_s"
    figures = {
        "reserved": Figure("reservations", row),
        "sent": Figure("last gift sent after", row, itemgetter("drain_s"), SECONDS),
        "notified": Figure("last notification after", row, itemgetter(notified), SECONDS),
        "each": Figure("time per gift until then", row, lambda it: 1e6 * it[notified] / it["count"], MICROSECONDS),
        "searches": Figure("searches of the provider", row, itemgetter("provider_searches"), COUNT),
    }
    count = int(row.command.split()[-1])
    return {f"{name}-{key}": replace(it, work=f"{count:,} gifts: {it.work}") for key, it in figures.items()}


def light(row: Row, load: rows.LightLoad) -> dict[str, Figure]:
    figures = {
        "busy": Figure("the nodes at 100 jobs/s", row, itemgetter("busy_cores"), CORES),
        "p50": Figure("lateness, p50", row, itemgetter("lateness_p50_ms"), MILLISECONDS),
        "p99": Figure("lateness, p99", row, itemgetter("lateness_p99_ms"), MILLISECONDS),
    }
    if load.measures_idle:
        figures["idle"] = Figure("the idle nodes", row, itemgetter("idle_cores"), CORES)
    setup = f"{load.workers} workers, {load.partitions} partitions"
    return {f"{row.name}-{key}": replace(it, work=f"{setup}: {it.work}") for key, it in figures.items()}


def services(row: Row, load: rows.Services) -> dict[str, Figure]:
    figures = {
        "idle": Figure("the idle nodes", row, itemgetter("idle_cores"), CORES),
        "busy": Figure("the nodes at 100 jobs/s", row, itemgetter("busy_cores"), CORES),
        "p99": Figure("lateness, p99", row, itemgetter("lateness_p99_ms"), MILLISECONDS),
        "max": Figure("lateness, maximum", row, itemgetter("lateness_max_ms"), MILLISECONDS),
        "missing": Figure("missing jobs", row, itemgetter("missing_jobs"), COUNT),
    }
    setup = f"{load.services:,} x {load.workers_each} {'streaming' if load.streams else 'polling'} workers"
    if load.kills_node:
        setup += ", a node killed"
    return {f"{row.name}-{key}": replace(it, work=f"{setup}: {it.work}") for key, it in figures.items()}


def quiet_team(row: Row, neighbour: str) -> dict[str, Figure]:
    figures = {
        "call": Figure("its calls, p50", row, lambda it: it["quiet_latency_ms"]["p50"], MILLISECONDS),
        "p50": Figure("its lateness, p50", row, lambda it: it["quiet_lateness_ms"]["p50"], MILLISECONDS),
        "p99": Figure("its lateness, p99", row, lambda it: it["quiet_lateness_ms"]["p99"], MILLISECONDS),
        "neighbour": Figure("the neighbour's rate", row),
    }
    setup = f"a quiet team beside {neighbour}"
    return {f"{row.name}-{key}": replace(it, work=f"{setup}: {it.work}") for key, it in figures.items()}


def midnight(work: str, read: Callable[[Report], float], unit: Unit) -> Figure:
    return Figure(f"midnight with the default executor: {work}", rows.MIDNIGHT, read, unit)


FIGURES = {
    "calls-256": Figure("single calls, 256 callers", rows.CALLS_256),
    "calls-tls": Figure("single calls over TLS, 256 callers", rows.CALLS_TLS),
    "one-partition-256": Figure("single calls to one partition's leader, 256 callers", rows.ONE_PARTITION_256),
    "etcd-256": Figure("etcd's puts, 256 callers", rows.ETCD_256),
    "calls-16": Figure("single calls, 16 callers", rows.CALLS_16),
    "one-partition-16": Figure("single calls to one partition's leader, 16 callers", rows.ONE_PARTITION_16),
    "etcd-16": Figure("etcd's puts, 16 callers", rows.ETCD_16),
    "calls-1": latency("one caller's latency, p50", rows.CALLS_1),
    "one-partition-1": latency("one caller's latency at one partition's leader, p50", rows.ONE_PARTITION_1),
    "etcd-1": latency("one caller's latency in etcd, p50", rows.ETCD_1),
    "calls-delayed": Figure("single calls, 16 callers, slower disk and network", rows.CALLS_DELAYED),
    "etcd-delayed": Figure("etcd's puts, 16 callers, slower disk and network", rows.ETCD_DELAYED),
    "etcd-delayed-any-member": Figure("the same puts, sent to any member", rows.ETCD_DELAYED_ANY_MEMBER),
    "batch": Figure("batches of 100", rows.BATCH),
    "etcd-batch": Figure("etcd's batches of 100", rows.ETCD_BATCH),
    "stream": Figure("streams", rows.STREAM),
    "burst": burst(f"a burst of {rows.BURST_COUNT:,}", rows.BURST),
    "postgres": burst("the burst in PostgreSQL", rows.POSTGRES),
    "burst-polled": burst("the burst, polled over HTTP", rows.BURST_POLLED),
    "key": Figure("the jobs of one concurrency key", rows.KEY),
    **{name: figure for row, load in rows.LIGHT_LOADS.items() for name, figure in light(row, load).items()},
    **{name: figure for row, load in rows.SERVICES.items() for name, figure in services(row, load).items()},
    "python-worker": Figure("the Python worker", rows.PYTHON, itemgetter("worked_per_s")),
    "dramatiq-worker": Figure("Dramatiq's worker", rows.DRAMATIQ, itemgetter("worked_per_s")),
    "python-many": Figure("Python's `schedule_many`", rows.PYTHON, itemgetter("scheduled_per_s")),
    "python-loop": Figure("Python's `schedule` in a loop", rows.PYTHON, itemgetter("scheduled_in_a_loop_per_s")),
    "dramatiq-loop": Figure("Dramatiq's `send` in a loop", rows.DRAMATIQ, itemgetter("scheduled_per_s")),
    "typescript-worker": Figure("the TypeScript worker", rows.TYPESCRIPT, itemgetter("worked_per_s")),
    "bullmq-worker": Figure("BullMQ's worker", rows.BULLMQ, itemgetter("worked_per_s")),
    "typescript-many": Figure("TypeScript's `scheduleMany`", rows.TYPESCRIPT, itemgetter("scheduled_per_s")),
    "bullmq-many": Figure("BullMQ's `addBulk`", rows.BULLMQ, itemgetter("scheduled_per_s")),
    "typescript-loop": Figure(
        "TypeScript's `schedule` in a loop", rows.TYPESCRIPT, itemgetter("scheduled_in_a_loop_per_s")
    ),
    "bullmq-loop": Figure("BullMQ's `add` in a loop", rows.BULLMQ, itemgetter("scheduled_in_a_loop_per_s")),
    "java-20": burst("the Java worker, 20 threads", rows.JAVA_20),
    "java-100": burst("the Java worker, 100 threads", rows.JAVA_100),
    "db-scheduler-20": burst("db-scheduler, 20 threads", rows.DB_SCHEDULER_20),
    "db-scheduler-100": burst("db-scheduler, 100 threads", rows.DB_SCHEDULER_100),
    "rust": burst("a polling Rust worker", rows.RUST),
    **{name: figure for row, load in rows.NEIGHBOURS.items() for name, figure in quiet_team(row, load).items()},
    **gifts("few", rows.FEW_GIFTS),
    **gifts("many", rows.MANY_GIFTS),
    "midnight-p50": midnight("reservations, p50", lambda it: it["latency_ms"]["p50"], MILLISECONDS),
    "midnight-p99": midnight("reservations, p99", lambda it: it["latency_ms"]["p99"], MILLISECONDS),
    "midnight-sent": midnight("last gift sent after", itemgetter("drain_s"), SECONDS),
    "midnight-notified": midnight("slowest notification", itemgetter("slowest_notification_after_its_gift_s"), SECONDS),
}

MEMORY = (
    memory("a node under single calls, 256 callers", rows.CALLS_256),
    memory("a node under single calls, 16 callers", rows.CALLS_16),
    memory("a node under batches", rows.BATCH),
    memory("a node under streams", rows.STREAM),
    memory("a node in the burst", rows.BURST),
    memory("a node under light load, 300 workers", rows.LIGHT_300),
    memory("a node at midnight with the default executor", rows.MIDNIGHT),
    memory("a node with 20,000 gifts", rows.FEW_GIFTS),
    memory("a node with 150,000 gifts", rows.MANY_GIFTS),
    memory("an executor with 20,000 gifts", rows.FEW_GIFTS, "memory_bytes_of_an_executor"),
    memory("an executor with 150,000 gifts", rows.MANY_GIFTS, "memory_bytes_of_an_executor"),
    memory("the Python worker's process", rows.PYTHON, "worker_rss_bytes_max"),
    memory("Dramatiq's process", rows.DRAMATIQ, "worker_rss_bytes_max"),
    memory("the TypeScript worker's process", rows.TYPESCRIPT, "worker_rss_bytes_max"),
    memory("BullMQ's process", rows.BULLMQ, "worker_rss_bytes_max"),
)

FLOORS = (
    *(
        Floor(FIGURES[figure], FIGURES[other], bound)
        for figure, other, bound in (
            ("calls-256", "etcd-256", 1.1),
            ("calls-16", "etcd-16", 0.9),
            ("calls-delayed", "etcd-delayed-any-member", 0.9),
            ("burst", "postgres", 1.1),
            ("python-worker", "dramatiq-worker", 2),
            ("python-many", "dramatiq-loop", 5),
            ("typescript-worker", "bullmq-worker", 3),
            ("light-300-busy", "light-3-busy", 1.3),
            ("services-300-idle", "services-1-idle", 2),
            ("services-300-busy", "services-1-busy", 1.5),
            ("services-300-p99", "services-1-p99", 3),
            ("many-each", "few-each", 1.3),
        )
    ),
    *(Floor(FIGURES[figure], None, 0) for figure in ("few-searches", "many-searches")),
    *(Floor(FIGURES[f"{row.name}-missing"], None, 0) for row in rows.SERVICES),
    *(Floor(FIGURES[f"{row.name}-max"], None, 10_000) for row, load in rows.SERVICES.items() if load.kills_node),
    *(Floor(FIGURES[f"{row.name}-p99"], None, 1_000) for row in rows.NEIGHBOURS),
    Floor(FIGURES["midnight-p99"], None, 500),
    Floor(FIGURES["midnight-sent"], None, 60),
    Floor(FIGURES["midnight-notified"], None, 30),
    *(
        Floor(FIGURES[figure], FIGURES[figure].baseline, bound)
        for bound, figures in (
            (1, ("calls-1", "calls-16", "batch", "stream")),
            (0.9, ("calls-256", "burst", "burst-polled", "key")),
            (1.1, ("light-30-busy", "light-30-idle", "light-64-partitions-idle")),
            (2, ("light-30-p99", "midnight-p99")),
        )
        for figure in figures
    ),
    *(Floor(figure, figure.baseline, 1.1) for figure in MEMORY if not figure.row.is_peer),
)
