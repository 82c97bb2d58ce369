"""The runs that `./dev bench` makes."""

from dataclasses import dataclass
from typing import Any

Report = dict[str, Any]
# By the name of the row: one report for each round.
Reports = dict[str, list[Report]]


@dataclass(frozen=True)
class Row:
    """One run on servers of its own."""

    name: str
    # The arguments of bosingak-loadtest. Without them, a module of this folder runs the row.
    command: str = ""
    # Whether it measures another product, and so has no baseline.
    is_peer: bool = False
    # Whether it runs with the slower disk and network of delays.py.
    is_delayed: bool = False

    @property
    def baseline(self) -> str:
        return f"{self.name}-baseline"


@dataclass(frozen=True)
class LightLoad:
    """Workers that all poll the same topics, while few jobs fall due."""

    workers: int
    topics: int
    partitions: int = 16
    measures_idle: bool = False


@dataclass(frozen=True)
class Services:
    """Services that each have their own topic and workers."""

    services: int
    workers_each: int
    streams: bool = False
    kills_node: bool = False


@dataclass(frozen=True)
class Scenario:
    """A row that runs once, and is compared only with its baseline."""

    name: str
    work: str
    command: str
    # A format string over the report.
    shown: str

    @property
    def row(self) -> Row:
        return Row(self.name, self.command)


# The number that `bosingak setup` chooses.
PARTITIONS = "--partitions 16"
CALLS = f"schedule {PARTITIONS} --unrouted"
# As in etcd, there is one Raft group, and all calls go to its leader.
ONE_PARTITION = "schedule --partitions 1"
# The callers only reserve the gifts. So many of them shorten the run.
GIFTS = f"gift-midnight {PARTITIONS} --ceiling --concurrency 1024"
BURST_COUNT = 100_000

CALLS_256 = Row("calls-256", f"{CALLS} --concurrency 256 --seconds 5")
CALLS_16 = Row("calls-16", f"{CALLS} --concurrency 16 --seconds 5")
CALLS_1 = Row("calls-1", f"{CALLS} --concurrency 1 --seconds 3")
CALLS_TLS = Row("calls-tls", f"{CALLS_256.command} --tls")
ONE_PARTITION_256 = Row("one-partition-256", f"{ONE_PARTITION} --concurrency 256 --seconds 5")
ONE_PARTITION_16 = Row("one-partition-16", f"{ONE_PARTITION} --concurrency 16 --seconds 5")
ONE_PARTITION_1 = Row("one-partition-1", f"{ONE_PARTITION} --concurrency 1 --seconds 3")
ETCD_256 = Row("etcd-256", "etcd --concurrency 256 --seconds 5", is_peer=True)
ETCD_16 = Row("etcd-16", "etcd --concurrency 16 --seconds 5", is_peer=True)
ETCD_1 = Row("etcd-1", "etcd --concurrency 1 --seconds 3", is_peer=True)
CALLS_DELAYED = Row("calls-delayed", CALLS_16.command, is_delayed=True)
ETCD_DELAYED = Row("etcd-delayed", ETCD_16.command, is_delayed=True, is_peer=True)
ETCD_DELAYED_ANY_MEMBER = Row("etcd-delayed-any-member", f"{ETCD_16.command} --unrouted", is_delayed=True, is_peer=True)
BATCH = Row("batch", f"schedule-batch {PARTITIONS} --seconds 4")
ETCD_BATCH = Row("etcd-batch", "etcd-batch --seconds 4", is_peer=True)
STREAM = Row("stream", f"schedule-stream {PARTITIONS} --seconds 4")
BURST = Row("burst", f"burst {PARTITIONS} --count {BURST_COUNT} --lead 7")
POSTGRES = Row("postgres", is_peer=True)
BURST_POLLED = Row("burst-polled", f"{BURST.command} --polled")
KEY = Row("key")
LIGHT_3 = Row("light-3")
LIGHT_30 = Row("light-30")
LIGHT_300 = Row("light-300")
LIGHT_64_PARTITIONS = Row("light-64-partitions")
LIGHT_LOADS = {
    LIGHT_3: LightLoad(workers=3, topics=1),
    LIGHT_300: LightLoad(workers=300, topics=30),
    LIGHT_30: LightLoad(workers=30, topics=30, measures_idle=True),
    LIGHT_64_PARTITIONS: LightLoad(workers=30, topics=30, partitions=64, measures_idle=True),
}
SERVICES = {
    Row("services-1"): Services(1, workers_each=900),
    Row("services-300"): Services(300, workers_each=3),
    Row("services-1000-kill"): Services(1_000, workers_each=3, kills_node=True),
    Row("services-300-streams-kill"): Services(300, workers_each=1, streams=True, kills_node=True),
}
PYTHON = Row("python")
DRAMATIQ = Row("dramatiq", is_peer=True)
TYPESCRIPT = Row("typescript")
BULLMQ = Row("bullmq", is_peer=True)
# These have the names of their rows in java_table.py.
JAVA_20, JAVA_100, RUST = Row("java-burst-20"), Row("java-burst-100"), Row("rust-burst")
DB_SCHEDULER_20, DB_SCHEDULER_100 = Row("db-scheduler-20", is_peer=True), Row("db-scheduler-100", is_peer=True)
QUIET_TEAM = f"quiet-team {PARTITIONS} --neighbour"
# The load of the quiet team's neighbour in each row.
NEIGHBOURS = {
    Row("beside-payloads", f"{QUIET_TEAM} payloads"): "large payloads",
    Row("beside-small-jobs", f"{QUIET_TEAM} small-jobs"): "small jobs",
    Row("beside-searches", f"{QUIET_TEAM} searches"): "searches",
    Row("beside-retry-storm", f"{QUIET_TEAM} retry-storm"): "a retry storm",
    Row("beside-burst", f"{QUIET_TEAM} burst"): "a burst",
}
FEW_GIFTS = Row("gifts-20000", f"{GIFTS} --count 20000")
MANY_GIFTS = Row("gifts-150000", f"{GIFTS} --count 150000")
MIDNIGHT = Row("reservation-at-midnight", f"valentine {PARTITIONS} --count 150000 --seconds 60 --concurrency 1024")

# The rows of each round, by group. Rows that are compared are neighbours, so that they find the same machine.
COMPARED = {
    "calls": (
        *(CALLS_TLS, CALLS_256, ETCD_256, ONE_PARTITION_256),
        *(CALLS_16, ETCD_16, ONE_PARTITION_16),
        *(CALLS_1, ETCD_1, ONE_PARTITION_1),
    ),
    "delayed": (CALLS_DELAYED, ETCD_DELAYED, ETCD_DELAYED_ANY_MEMBER),
    "batches": (BATCH, ETCD_BATCH, STREAM),
    "bursts": (BURST, POSTGRES, BURST_POLLED, KEY),
    "light": tuple(LIGHT_LOADS),
    "services": tuple(SERVICES),
    "clients": (PYTHON, DRAMATIQ, TYPESCRIPT, BULLMQ, DB_SCHEDULER_20, JAVA_20, RUST, JAVA_100, DB_SCHEDULER_100),
    "teams": tuple(NEIGHBOURS),
    "gifts": (FEW_GIFTS, MANY_GIFTS),
    "midnight": (MIDNIGHT,),
}

RATE = "{throughput_per_s:,.0f}/s"
DRAIN = "{drain_s:.2f} s"
SALE = "--partitions 1 --compare --seconds 4"

SCENARIOS = (
    Scenario("routed", "single calls, each sent to its leader", f"schedule {PARTITIONS} --seconds 5", RATE),
    Scenario("echo", "empty calls to servers that do no work", "echo --seconds 5", RATE),
    Scenario("burst-one-node", "the burst on one node", f"{BURST.command} --spawn 1", DRAIN),
    Scenario(
        "minute",
        "batches for a minute",
        "schedule-batch --seconds 60",
        RATE + ", {peak_10s_per_s:,.0f}/s in the best 10 s; {bytes_written_per_trigger:,.0f} bytes written for each",
    ),
    Scenario(
        "lateness",
        "lateness at 50 triggers a second",
        f"lateness {PARTITIONS} --seconds 15",
        "p50 {lateness_ms[p50]:.1f} ms, p99 {lateness_ms[p99]:.1f} ms",
    ),
    Scenario(
        "failover",
        "from `kill -9` in a burst to the next completion",
        f"failover {PARTITIONS} --kills 5",
        "p50 {failover_ms[p50]:,.0f} ms, at most {failover_ms[max]:,.0f} ms",
    ),
    Scenario(
        "growth",
        "a million pending against none",
        "growth --seconds 6",
        "schedules {schedule_ratio:.2f}, burst {burst_ratio:.2f} as fast; restart in {restart_s:.1f} s",
    ),
    Scenario(
        "growth-ten-million",
        "ten million pending against none, on one node",
        "growth --seconds 6 --spawn 1 --pending 10000000",
        "processor time: schedules {schedule_cpu_ratio:.2f}, cancels {cancel_cpu_ratio:.2f},"
        " burst {burst_cpu_ratio:.2f} times as much; restart in {restart_s:.1f} s",
    ),
    Scenario(
        "series",
        "100,000 daily series with one moment",
        "series --count 100000 --lead 25",
        "{puts_per_s:,.0f} puts/s; all work done after {drain_s:.1f} s",
    ),
    Scenario(
        "valentine",
        "midnight of 14 February: gifts are sent while 289 a second are reserved",
        "valentine --factor 50 --seconds 10 --ceiling",
        "{gifts_sent_per_s:,.0f} sent/s; all 750,000 would take {whole_midnight_would_take_s:,.0f} s",
    ),
    Scenario(
        "reservation",
        "reserving and paying for a gift, with 64 callers",
        "gift-midnight --partitions 16 --count 10000",
        "p99 {latency_ms[p99]:,.0f} ms, at {throughput_per_s:,.0f} a second",
    ),
    Scenario(
        "flash-sale",
        "10,000 orders for 400 coupons",
        "flash-sale --partitions 16",
        "all answered in {seconds:.2f} s; accepted orders p95 {latency_ms[p95]:.1f} ms, p99 {latency_ms[p99]:.1f} ms;"
        " rejected ones p99 {latency_ms_of_refusals[p99]:.1f} ms",
    ),
    Scenario(
        "coupon-rush",
        "a million requests for 100,000 coupons",
        f"coupon-rush {SALE}",
        "orders {orders_to_schedule:.2f} of `schedule`, refusals {refusals_to_echo:.2f} of `echo`",
    ),
    Scenario(
        "ticket-opening",
        "a million users line up for 100,000 seats",
        "ticket-opening --partitions 1",
        "all answered in {seconds_until_all_are_answered:.0f} s;"
        " {position_reads_per_s:,.0f} position polls a second, with {joins:,} users in the line",
    ),
    Scenario(
        "seat-churn",
        "200,000 orders of seats, 95 % unpaid",
        f"seat-churn {SALE}",
        "orders {orders_to_schedule:.2f} of `schedule`",
    ),
    Scenario(
        "sale-failover",
        "from `kill -9` in a sale to the next order",
        "sale-failover --kills 5 --seconds 3",
        "p50 {first_order_after_a_kill_ms[p50]:,.0f} ms, at most {first_order_after_a_kill_ms[max]:,.0f} ms",
    ),
)

GROUPS = COMPARED | {"scenarios": tuple(scenario.row for scenario in SCENARIOS)}


def named(name: str) -> tuple[Row, ...]:
    """Returns the rows of a group, one row, or none if the name is unknown."""
    return GROUPS.get(name) or tuple(row for group in GROUPS.values() for row in group if row.name == name)
