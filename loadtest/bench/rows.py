"""What is measured, and the floors."""

from dataclasses import dataclass
from typing import Any

Report = dict[str, Any]
# By the name of the row: one report for each round.
Reports = dict[str, list[Report]]

BURST_COUNT = 100_000
# The number format and the unit of each field that is a time. All other fields are rates.
TIME_FORMATS = {"drain_s": (".2f", " s"), "node_us_per_gift_in_total": (",.0f", " µs")}


@dataclass(frozen=True)
class Row:
    """One call of bosingak-loadtest."""

    name: str
    work: str
    command: str
    # A format string over the report, for rows that run once.
    shown: str = ""
    has_baseline: bool = False

    @property
    def baseline(self) -> str:
        return f"{self.name}-baseline"


@dataclass(frozen=True)
class Figure:
    """A number of a row's reports. Times are better when they are shorter."""

    work: str
    row: Row
    field: str = "throughput_per_s"

    @property
    def is_time(self) -> bool:
        return self.field in TIME_FORMATS


@dataclass(frozen=True)
class Floor:
    """How many times as fast a figure is to be as another, or as the baseline."""

    figure: Figure
    other: Figure | None
    least: float


BURST_COMMAND = f"burst --count {BURST_COUNT} --executors 4 --lead 7"

ECHO = Row("echo", "an empty call", "echo --seconds 8")
ETCD = Row("etcd", "etcd", "etcd --seconds 8")
SINGLE = Row("schedule", "single calls", "schedule --seconds 8", has_baseline=True)
STREAM = Row("schedule-stream", "a stream", "schedule-stream --seconds 8", has_baseline=True)
BATCH = Row("schedule-batch", "batches of 100", "schedule-batch --seconds 8", has_baseline=True)
BURST = Row("burst", "a burst of 100,000", BURST_COMMAND, has_baseline=True)
BURST_ALONE = Row("burst-one-node", "the burst on one node", f"{BURST_COMMAND} --spawn 1")
BURST_POLLED = Row("burst-polled", "the burst, polled over HTTP", f"{BURST_COMMAND} --polled")
POSTGRES = Row("postgres", "the burst in PostgreSQL", "SKIP LOCKED")
GIFTS = Row("gift-midnight", "gifts", "gift-midnight --count 20000 --ceiling", has_baseline=True)
SEATS = Row("seats", "orders of seats", "seat-churn --partitions 1 --count 50000", has_baseline=True)

BURSTS = (BURST, BURST_ALONE, BURST_POLLED)
COMPARED = (ECHO, ETCD, SINGLE, STREAM, BATCH, *BURSTS, POSTGRES, GIFTS, SEATS)

FIGURES = {row.name: Figure(row.work, row) for row in (SINGLE, STREAM, BATCH)} | {
    "burst": Figure(BURST.work, BURST, "drain_s"),
    "burst-one-node": Figure(BURST_ALONE.work, BURST_ALONE, "drain_s"),
    "burst-polled": Figure(BURST_POLLED.work, BURST_POLLED, "drain_s"),
    "reserved": Figure("gifts reserved", GIFTS),
    "sent": Figure("gifts sent", GIFTS, "gifts_sent_per_s"),
    "gift-time": Figure("nodes' time to prepare, send and settle a gift", GIFTS, "node_us_per_gift_in_total"),
    "seats": Figure(SEATS.work, SEATS),
    "echo": Figure(ECHO.work, ECHO),
    "etcd": Figure("etcd's puts", ETCD),
    "etcd-batch": Figure("etcd's batches", ETCD, "batch_items_per_s"),
    "postgres": Figure(POSTGRES.work, POSTGRES, "drain_s"),
}

FLOORS = tuple(
    Floor(FIGURES[figure], FIGURES[other] if other else None, least)
    for figure, other, least in (
        ("schedule", "etcd", 1.6),
        ("schedule", "echo", 0.4),
        ("schedule-stream", "echo", 1.4),
        ("schedule-batch", "etcd-batch", 2.1),
        ("burst", "postgres", 1.4),
        ("burst-one-node", "postgres", 1.0),
        ("sent", None, 2.2),
        ("gift-time", None, 1.0),
        ("reserved", None, 1.2),
        ("seats", None, 1.2),
        ("schedule", None, 1.0),
        ("schedule-stream", None, 1.0),
        ("schedule-batch", None, 1.0),
    )
)

RATE = "{throughput_per_s:,.0f}/s"
LATENCY = "p50 {latency_ms[p50]:.1f} ms, p99 {latency_ms[p99]:.1f} ms"
SALE = "--partitions 1 --compare --seconds 4"

ONCE = (
    Row("one-caller", "single calls, one at a time", "schedule --seconds 4 --concurrency 1", LATENCY),
    Row("tls", "single calls over TLS", "schedule --seconds 8 --tls", RATE),
    Row(
        "minute",
        "batches for a minute",
        "schedule-batch --seconds 60",
        RATE + ", {peak_10s_per_s:,.0f}/s in the best 10 s; {bytes_written_per_trigger:,.0f} bytes written for each",
    ),
    Row(
        "lateness",
        "lateness at 50 triggers a second",
        "lateness --seconds 15",
        "p50 {lateness_ms[p50]:.1f} ms, p99 {lateness_ms[p99]:.1f} ms",
    ),
    Row(
        "failover",
        "from `kill -9` in a burst to the next completion",
        "failover --kills 5",
        "p50 {failover_ms[p50]:,.0f} ms, at most {failover_ms[max]:,.0f} ms",
    ),
    Row(
        "growth",
        "a million pending against none",
        "growth --seconds 6",
        "schedules {schedule_ratio:.2f}, burst {burst_ratio:.2f} as fast; restart in {restart_s:.1f} s",
    ),
    Row(
        "growth-ten-million",
        "ten million pending against none, on one node",
        "growth --seconds 6 --spawn 1 --pending 10000000",
        "processor time: schedules {schedule_cpu_ratio:.2f}, cancels {cancel_cpu_ratio:.2f},"
        " burst {burst_cpu_ratio:.2f} times as much; restart in {restart_s:.1f} s",
    ),
    Row(
        "series",
        "100,000 daily series with one moment",
        "series --count 100000 --lead 25",
        "{puts_per_s:,.0f} puts/s; all work done after {drain_s:.1f} s",
    ),
    Row(
        "valentine",
        "midnight of 14 February: gifts are sent while 289 a second are reserved",
        "valentine --factor 50 --seconds 10 --ceiling",
        "{gifts_sent_per_s:,.0f} sent/s; all 7.5 million would take {whole_midnight_would_take_s:,.0f} s",
    ),
    Row(
        "reservation",
        "reserving and paying for a gift, with 64 callers",
        "gift-midnight --partitions 16 --count 10000",
        "p99 {latency_ms[p99]:,.0f} ms, at {throughput_per_s:,.0f} a second",
    ),
    Row(
        "reservation-at-midnight",
        "reserving for 30 s from a midnight at which 20,000 gifts are due",
        "valentine --partitions 16 --seconds 30",
        "p50 {latency_ms[p50]:,.0f} ms, p99 {latency_ms[p99]:,.0f} ms, at {reservations_per_s_meant:,.0f} a second",
    ),
    Row(
        "flash-sale",
        "10,000 orders for 400 coupons",
        "flash-sale --partitions 16",
        "all answered in {seconds:.2f} s; accepted orders p95 {latency_ms[p95]:.1f} ms, p99 {latency_ms[p99]:.1f} ms;"
        " rejected ones p99 {latency_ms_of_refusals[p99]:.1f} ms",
    ),
    Row(
        "coupon-rush",
        "a million requests for 100,000 coupons",
        f"coupon-rush {SALE}",
        "orders {orders_to_schedule:.2f} of `schedule`, refusals {refusals_to_echo:.2f} of `echo`",
    ),
    Row(
        "ticket-opening",
        "a million users line up for 100,000 seats",
        "ticket-opening --partitions 1",
        "all answered in {seconds_until_all_are_answered:.0f} s;"
        " {position_reads_per_s:,.0f} position polls a second, with {joins:,} users in the line",
    ),
    Row(
        "seat-churn",
        "200,000 orders of seats, 95 % unpaid",
        f"seat-churn {SALE}",
        "orders {orders_to_schedule:.2f} of `schedule`",
    ),
    Row(
        "sale-failover",
        "from `kill -9` in a sale to the next order",
        "sale-failover --kills 5 --seconds 3",
        "p50 {first_order_after_a_kill_ms[p50]:,.0f} ms, at most {first_order_after_a_kill_ms[max]:,.0f} ms",
    ),
)
