"""Measures a cluster that many services share, each with its own topic and workers: first idle, then at 100 jobs/s.

`./dev bench --only services` runs fixed sizes. This script runs any size once, and prints its report.
"""

import argparse
import asyncio
import json
import os
import random
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from statistics import quantiles

sys.dont_write_bytecode = True

import clusters
import nodes
import pollers
from pollers import JOBS_PER_SECOND, Json
from rows import Report, Services

# So many distant triggers create a topic in nearly every partition, as in a cluster that has been in use.
DISTANT_TRIGGERS_PER_TOPIC = 64
BATCH_ITEMS = 1_000
CONNECT_SECONDS = 4
# The default of the client libraries.
POLL_WAIT_MS = 1_000
RECONNECT_SECONDS = 0.25
LOST_POLL_IDS_MAX = 16
BUSY_SECONDS = 10
KILL_AFTER_SECONDS = 3
# A job is missing if it has not run this long after the last due time. This is longer than a lease.
PATIENCE_SECONDS = 40


class Fleet:
    """The workers of all services. They survive the loss of a node, so a job may run twice."""

    def __init__(self, cluster: clusters.Cluster, load: Services) -> None:
        self.cluster = cluster
        self.load = load
        # The time of each job's first run, by its id.
        self.ran_at: dict[str, float] = {}
        self.failed_calls = 0

    def workers(self) -> Iterator[tuple[int, str]]:
        """Yields the number and the topic of each worker."""
        for number in range(self.load.services * self.load.workers_each):
            yield number, f"topic-{number // self.load.workers_each}"

    async def poll(self, number: int, topic: str) -> None:
        """Polls one node, and goes on to the next after an error."""
        worker: Json = {"executor": f"worker-{number}"}
        poll = worker | {"topics": [topic], "max": 16, "handlers": 16}
        outcomes: list[Json] = []
        # The polls without a response. A worker repeats them for a minute, which is the rest of a run.
        lost_poll_ids: list[int] = []
        # Real workers neither start nor renew their polls at the same moment.
        await asyncio.sleep(random.uniform(0, CONNECT_SECONDS))
        wait_ms = random.randint(1, POLL_WAIT_MS)
        for node in count(number):
            with suppress(OSError, EOFError, RuntimeError):
                async with pollers.connect(self.cluster.clients[node % clusters.NODES]) as post:
                    while True:
                        if outcomes:
                            await post("work/complete", worker | {"outcomes": outcomes})
                            outcomes = []
                        poll_id = random.randrange(1, 2**53)
                        ids = {"pollId": poll_id, "lostPollIds": lost_poll_ids[-LOST_POLL_IDS_MAX:]}
                        lost_poll_ids.append(poll_id)
                        polled = await post("work/poll", poll | ids | {"wait": f"{wait_ms}ms"})
                        lost_poll_ids.pop()
                        wait_ms = POLL_WAIT_MS
                        for delivery in polled.get("deliveries", []):
                            self.ran_at.setdefault(delivery["id"], time.time())
                            outcomes.append(pollers.success(delivery))
            self.failed_calls += 1
            await asyncio.sleep(RECONNECT_SECONDS)

    async def start_executors(self, program: Path, log: Path, stack: ExitStack) -> None:
        """Starts a streaming executor for each worker. They post their jobs to this process."""
        receiver = stack.enter_context(closing(await asyncio.start_server(self.receive, "127.0.0.1", 0)))
        output = stack.enter_context(log.with_suffix(".executors.txt").open("w"))
        addresses = ",".join(f"http://{address}" for address in self.cluster.clients)
        url = f"http://127.0.0.1:{receiver.sockets[0].getsockname()[1]}"
        variables = nodes.environment() | {"TOKIO_WORKER_THREADS": "1", "NO_PROXY": "127.0.0.1"}
        for number, topic in self.workers():
            options = [f"--address={addresses}", f"--name=worker-{number}", f"--topic={topic}", f"--http={url}"]
            process = subprocess.Popen([program, *options], env=variables, stdout=output, stderr=output)
            stack.callback(process.wait)
            stack.callback(process.kill)

    async def receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Receives one job, which has no payload."""
        with closing(writer), suppress(OSError, EOFError):
            _, headers = await pollers.read_head(reader)
            self.ran_at.setdefault(headers["bosingak-id"], time.time())
            writer.write(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")

    async def schedule(self, times_by_id: dict[str, Json]) -> None:
        """Schedules jobs on the topics in turn."""
        items = [
            {"id": job, "topic": f"topic-{number % self.load.services}", "when": when}
            for number, (job, when) in enumerate(times_by_id.items())
        ]
        for first in range(0, len(items), BATCH_ITEMS):
            await pollers.schedule_batch(self.cluster, items[first : first + BATCH_ITEMS])

    async def wait_for_runs(self, jobs: set[str]) -> int:
        """Returns the number of these jobs that are missing."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while (missing := len(jobs.difference(self.ran_at))) and time.monotonic() < deadline:
            await asyncio.sleep(0.1)
        return missing

    async def warm_up(self) -> None:
        """Waits until every service has run a job, and the nodes have come to rest."""
        await asyncio.sleep(CONNECT_SECONDS)
        jobs = {f"first-{number}": {"after": "0s"} for number in range(self.load.services)}
        await self.schedule(jobs)
        if missing := await self.wait_for_runs(set(jobs)):
            raise RuntimeError(f"{missing} services have not run their first job")
        await asyncio.sleep(pollers.WARM_UP_SECONDS)

    async def run_jobs(self) -> Report:
        first_due = int(time.time()) + 4
        due = {f"job-{n}": first_due + n / JOBS_PER_SECOND for n in range(BUSY_SECONDS * JOBS_PER_SECOND)}
        await self.schedule({job: {"at": datetime.fromtimestamp(at, UTC).isoformat()} for job, at in due.items()})
        await asyncio.sleep(first_due - time.time())
        running = self.cluster
        if self.load.kills_node:
            await asyncio.sleep(KILL_AFTER_SECONDS)
            os.kill(running.pids[0], signal.SIGKILL)
            running = replace(running, pids=running.pids[1:])
        busy_cores = await pollers.cores_until(running, first_due + BUSY_SECONDS)
        missing = await self.wait_for_runs(set(due))
        # A missing job counts as if it ran now.
        lateness_ms = [1e3 * (self.ran_at.get(job, time.time()) - at) for job, at in due.items()]
        if min(lateness_ms) < 0:
            raise RuntimeError("a job was delivered early")
        return {
            "busy_cores": busy_cores,
            "lateness_p99_ms": quantiles(lateness_ms, n=100, method="inclusive")[98],
            "lateness_max_ms": max(lateness_ms),
            "missing_jobs": missing,
            "failed_calls": self.failed_calls,
            "rss_bytes_max": running.rss_bytes_max(),
        }


async def run(fleet: Fleet, programs: Path, log: Path) -> Report:
    distant = range(fleet.load.services * DISTANT_TRIGGERS_PER_TOPIC)
    await fleet.schedule({f"distant-{number}": {"after": "30d"} for number in distant})
    async with asyncio.TaskGroup() as group:
        with ExitStack() as stack:
            if fleet.load.streams:
                await fleet.start_executors(programs / "bosingak-executor", log, stack)
            else:
                for number, topic in fleet.workers():
                    stack.callback(group.create_task(fleet.poll(number, topic)).cancel)
            await fleet.warm_up()
            idle_cores = await pollers.cores_until(fleet.cluster, time.time() + pollers.IDLE_SECONDS)
            return {"idle_cores": idle_cores} | await fleet.run_jobs()


def measure(load: Services, programs: Path, data: Path, log: Path) -> Report:
    # Each worker has a connection.
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    with clusters.started(programs / "bosingakd", data, log, divides_cores=False) as cluster:
        try:
            return asyncio.run(run(Fleet(cluster, load), programs, log))
        except* (OSError, RuntimeError, EOFError) as failures:
            raise RuntimeError(f"{failures.exceptions[0]}, see {log.name}") from failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("programs", type=Path, help="a folder with bosingakd, and for --streams with bosingak-executor")
    add("services", type=int, help="at most 1,024")
    add("workers", type=int, help="the number of workers of each service")
    add("--streams", action="store_true", help="start an executor process for each worker, instead of polling")
    add("--kill", action="store_true", help="kill a node while the jobs fall due")
    add("--data", type=Path, default="/var/tmp", metavar="DIR", help="for the nodes and their log (default: /var/tmp)")
    given = parser.parse_args()
    if min(given.services, given.workers) < 1:
        parser.error("services and workers: expected at least 1")
    load = Services(given.services, given.workers, streams=given.streams, kills_node=given.kill)
    report = measure(load, given.programs.resolve(), given.data, given.data / "bosingak-services.txt")
    print(json.dumps(report))
    return 1 if report["missing_jobs"] else 0


if __name__ == "__main__":
    # An exception lets the servers be stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        sys.exit(main())
    except (OSError, RuntimeError) as failure:
        sys.exit(f"error: {failure}")
