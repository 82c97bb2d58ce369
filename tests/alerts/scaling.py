"""Checks that workers which follow bosingak_topic_handlers_needed are ready for a burst, and stop after it.

Two clusters get the same burst. One is scaled as the manual's KEDA example says, and the other by its backlog.
Prometheus must be on the PATH.
"""

import argparse
import math
import re
import shlex
import shutil
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from nodes import Process, wait_until
from processes import ROOT, TOPIC, Cluster, Machine, Monitoring

JOB_SECONDS = 2
TARGET_SECONDS = 30
# The time that a new worker needs to start. It is below the target, so that scaling by the backlog has a chance.
START_SECONDS = 25
NOTICE_SECONDS = 60
EARLY_JOBS = 4
BURST_JOBS = 300
# With fewer handlers, the last job cannot start within the target.
HANDLERS_NEEDED = math.ceil(BURST_JOBS / (TARGET_SECONDS // JOB_SECONDS + 1))


def from_manual(key: str) -> str:
    """Returns a value of the KEDA example."""
    [value] = re.findall(rf"^ +{key}: ([^#\n]+)", (ROOT / "docs/operations/scaling-workers.md").read_text(), re.M)
    return str(value).strip('" ')


CONCURRENCY = int(from_manual("threshold"))
WORKERS_MIN = int(from_manual("minReplicaCount"))
WORKERS_MAX = int(from_manual("maxReplicaCount"))
GAUGE_QUERY = from_manual("query").replace('"mail"', f'"{TOPIC}"')
# It asks for twice the handlers that the largest recent backlog needs.
BACKLOG_QUERY = f"""{2 * JOB_SECONDS / TARGET_SECONDS} *
    sum(max_over_time(bosingak_topic_triggers{{cluster="backlog", topic="{TOPIC}", state="fired"}}[40s]))"""


class Autoscaler:
    """Keeps the number of handlers that a query asks for."""

    def __init__(self, cluster: Cluster, monitoring: Monitoring, query: str) -> None:
        self.cluster = cluster
        self.monitoring = monitoring
        self.query = query
        self.job_starts = cluster.machine.folder / f"{cluster.name}.starts"
        self.workers: list[Process] = []
        self.pending_start_times = [0.0] * WORKERS_MIN
        self.peak_handlers = 0
        self.value: float | None = None

    def step(self) -> None:
        value = self.monitoring.value(self.query)
        if value != self.value:
            print(time.strftime("%T"), f"{self.cluster.name}: {value} handlers wanted", flush=True)
        self.value = value
        if value is not None:
            self.resize(min(max(math.ceil(value / CONCURRENCY), WORKERS_MIN), WORKERS_MAX))
        while self.pending_start_times and self.pending_start_times[0] <= time.monotonic():
            self.pending_start_times.pop(0)
            job = f"date +%s.%N >> {shlex.quote(str(self.job_starts))}; sleep {JOB_SECONDS}"
            self.workers.append(self.cluster.start_worker("--exec", job, concurrency=CONCURRENCY))

    def resize(self, wanted: int) -> None:
        self.peak_handlers = max(self.peak_handlers, wanted * CONCURRENCY)
        while len(self.workers) > wanted:
            self.workers.pop().terminate()
        missing = wanted - len(self.workers)
        self.pending_start_times = (self.pending_start_times + [time.monotonic() + START_SECONDS] * missing)[:missing]

    def last_job_start(self) -> float:
        return max(map(float, self.job_starts.read_text().split()))


def play_burst(machine: Machine) -> list[str]:
    """Returns the expectations that were not met."""
    clusters = [Cluster(machine, "bosingak", nodes=3, partitions=3), Cluster(machine, "backlog", nodes=1, partitions=3)]
    monitoring = Monitoring(machine, clusters, notifies=False)
    by_gauge = Autoscaler(clusters[0], monitoring, GAUGE_QUERY)
    by_backlog = Autoscaler(clusters[1], monitoring, BACKLOG_QUERY)

    def scale_until(what: str, condition: Callable[[], bool]) -> None:
        def step() -> bool:
            by_gauge.step()
            by_backlog.step()
            return condition()

        wait_until(what, step)

    def have_completed(count: int) -> bool:
        return all(cluster.completed() == count for cluster in clusters)

    for cluster in clusters:
        cluster.run_cli("topic", "update", TOPIC, "--target", f"{TARGET_SECONDS}s")
        cluster.schedule([time.time()] * EARLY_JOBS, prefix="early")
    wait_until("the verdict has the topic", lambda: monitoring.query('bosingak_verdict_problems{cluster="bosingak"}'))
    before_first_job = monitoring.value(GAUGE_QUERY)
    scale_until("the first jobs have shown the speed", lambda: have_completed(EARLY_JOBS) and by_gauge.value == 0)

    due = time.time() + NOTICE_SECONDS
    for cluster in clusters:
        cluster.schedule([due] * BURST_JOBS)
    scale_until("the gauge has started workers", lambda: len(by_gauge.workers) > WORKERS_MIN)
    cli_agrees = f"HANDLERS NEEDED  {by_gauge.value:.0f}\n" in clusters[0].run_cli("topic", "get", TOPIC)
    scale_until("the burst is complete", lambda: have_completed(EARLY_JOBS + BURST_JOBS))
    scale_until("the count falls", lambda: by_gauge.value == 0 and len(by_gauge.workers) == WORKERS_MIN)

    print(f"the burst needs {HANDLERS_NEEDED} handlers for its target of {TARGET_SECONDS} s")
    for name, scaler in [("gauge", by_gauge), ("backlog", by_backlog)]:
        print(f"by the {name}: up to {scaler.peak_handlers} handlers, and {scaler.last_job_start() - due:.1f} s late")
    expectations = {
        "an unknown speed gives no value": before_first_job is None,
        "topic get shows the gauge's value": cli_agrees,
        "the gauge meets the target": by_gauge.last_job_start() <= due + TARGET_SECONDS,
        "the gauge asks for at most twice the need": by_gauge.peak_handlers <= 2 * HANDLERS_NEEDED,
        "the backlog asks for enough handlers": by_backlog.peak_handlers >= HANDLERS_NEEDED,
        "the backlog misses the target": by_backlog.last_job_start() > due + TARGET_SECONDS,
    }
    return [expectation for expectation, is_met in expectations.items() if not is_met]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True, help="the folder with bosingakd and bosingak")
    programs = parser.parse_args().programs.resolve()
    folder = Path(tempfile.mkdtemp(prefix="bosingak-scaling-"))
    print(f"logs are in {folder}, which is kept after a failure", flush=True)
    with Machine(programs, folder) as machine:
        unmet = play_burst(machine)
    if unmet:
        sys.exit("\n".join(f"expected that {expectation}" for expectation in unmet))
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
