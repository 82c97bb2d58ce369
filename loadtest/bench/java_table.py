"""The rows of `./dev bench java`, and their table."""

from dataclasses import dataclass, field

from rows import Report

# Threads, and the fewest and most jobs per thread that db-scheduler holds. Its documentation's benchmark uses these.
POOLS = ((100, 2, 6), (20, 4, 20))
# The rows that compare the Java worker with a Rust worker. Both poll over HTTP.
WORKERS = ("rust-burst", *(f"java-burst-{threads}" for threads, _, _ in POOLS))


@dataclass(frozen=True)
class Size:
    """The amount of work."""

    warm_up_seconds: int
    seconds: int
    burst: int
    # The time that the Rust client gets to store the burst.
    lead_seconds: int
    commits: int


FULL = Size(warm_up_seconds=10, seconds=6, burst=50_000, lead_seconds=5, commits=400)
SMOKE = Size(warm_up_seconds=1, seconds=1, burst=200, lead_seconds=3, commits=10)


@dataclass(frozen=True)
class Row:
    """One run of a JVM or of bosingak-loadtest."""

    name: str
    scenario: str
    # System properties of the JVM, or options of bosingak-loadtest.
    settings: dict[str, int] = field(default_factory=dict)
    is_rust: bool = False
    # Options of bosingak-loadtest that have no value.
    flags: tuple[str, ...] = ()


def rows(size: Size) -> list[Row]:
    """Returns the rows in the order of running. Rows that are compared are neighbours."""
    rate = {"warmUpSeconds": size.warm_up_seconds, "seconds": size.seconds}
    burst = {"count": size.burst}
    one_worker = {"executors": 1, "lead": size.lead_seconds}
    found = [
        Row("java-batch", "schedule", rate | {"threads": 32, "batch": 100}),
        Row("rust-batch", "schedule-batch", {"seconds": size.seconds, "concurrency": 32, "batch": 100}, is_rust=True),
        Row("java-single", "schedule", rate | {"threads": 256, "batch": 1}),
        Row("rust-single", "schedule", {"seconds": size.seconds, "concurrency": 256}, is_rust=True),
        Row("outbox", "outbox", {"count": size.commits}),
        Row("rust-burst", "burst", burst | one_worker, is_rust=True, flags=("--polled",)),
    ]
    for threads, lower, upper in POOLS:
        pool = burst | {"threads": threads}
        found.append(Row(f"java-burst-{threads}", "worker", pool))
        found.append(Row(f"db-scheduler-{threads}", "db-scheduler", pool | {"lower": lower, "upper": upper}))
    return found


def figure(report: Report | None) -> str:
    """Returns the main result of a report."""
    if report is None:
        return "-"
    if report.get("drain_s"):
        return f"{report['drain_s']:.2f} s ({speed(report):,.0f}/s)"
    if "throughput_per_s" in report:
        return f"{speed(report):,.0f}/s"
    return "p50 {p50:.1f} ms, p99 {p99:.1f} ms".format(**report["latency_ms"])


def speed(report: Report) -> float:
    return float(report["count"] / report["drain_s"] if report.get("drain_s") else report["throughput_per_s"])


def middle(rounds: list[Report]) -> Report:
    """Returns the round with the median result. Of two in the middle, it is the slower one."""

    def merit(report: Report) -> float:
        has_speed = report.get("drain_s") or "throughput_per_s" in report
        return speed(report) if has_speed else -float(report["latency_ms"]["p50"])

    return sorted(rounds, key=merit)[(len(rounds) - 1) // 2]


def table(size: Size, reports: dict[str, Report], problems: list[str]) -> str:
    """Returns the results as Markdown. A row that has failed shows dashes."""

    def ratio(ours: str, other: str) -> str:
        if ours in reports and other in reports and speed(reports[other]) > 0:
            return f"{speed(reports[ours]) / speed(reports[other]):.2f}"
        return "-"

    def line(work: str, java: str, rust: str = "", peer: str = "") -> str:
        shown = [figure(reports.get(name)) for name in (java, rust, peer)]
        return "| " + " | ".join([work, shown[0], shown[1], ratio(java, rust), shown[2], ratio(java, peer)]) + " |"

    lines = [
        "| work | Java | Rust | Java's speed to Rust's | db-scheduler | Java's speed to db-scheduler's |",
        "| --- | --- | --- | --- | --- | --- |",
        line("single calls, 256 callers", "java-single", "rust-single"),
        line("batches of 100, 32 callers", "java-batch", "rust-batch"),
    ]
    for threads, _, _ in sorted(POOLS):
        work = f"a burst of {size.burst:,}, {threads} threads"
        lines.append(line(work, f"java-burst-{threads}", "rust-burst", f"db-scheduler-{threads}"))
    lines.append(line("outbox, from commit to scheduled", "outbox"))
    if problems:
        lines += ["", *(f"- **Failed:** {problem}" for problem in problems)]
    return "\n".join(lines) + "\n"
