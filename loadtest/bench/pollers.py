"""Loads with simple workers, which poll over HTTP, complete what they got, and poll again."""

import asyncio
import json
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from statistics import quantiles
from typing import Any

import clusters
import rows
from rows import LightLoad, Report

Json = dict[str, Any]

JOBS_PER_SECOND = 100
# The time in which a new cluster comes to rest, and the workers connect.
WARM_UP_SECONDS = 5
# The default interval of the canaries, so that the idle time includes one for each partition.
IDLE_SECONDS = 10
BUSY_SECONDS = 5
# The default of the client libraries.
POLL_WAIT_MS = 1_000
KEY_JOBS = 500
RUN_SECONDS_MAX = 60
OUTCOME_FIELDS = ("id", "generation", "attempt", "token", "partition")


async def read_head(reader: asyncio.StreamReader) -> tuple[str, dict[str, str]]:
    """Returns the first line and the headers of an HTTP message, in lower case."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().rstrip("\r\n").splitlines()
    return first, dict(line.split(": ", 1) for line in lines)


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[Callable[[str, Json], Awaitable[Json]]]:
    """Yields a function that posts to a path of the default namespace, over one connection."""
    reader, writer = await asyncio.open_connection(*address.split(":"))

    async def post(path: str, message: Json) -> Json:
        body = json.dumps(message)
        writer.write(
            f"POST /v1/namespaces/default/{path} HTTP/1.1\r\nhost: {address}\r\n"
            f"content-type: application/json\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode()
        )
        status, headers = await read_head(reader)
        response: Json = json.loads(await reader.readexactly(int(headers["content-length"])))
        if status.split()[1] != "200":
            raise RuntimeError(f"{path}: {status}: {response}")
        return response

    try:
        yield post
    finally:
        writer.close()


async def schedule_batch(cluster: clusters.Cluster, items: list[Json]) -> None:
    async with connect(cluster.clients[0]) as post:
        response = await post("batch/schedule", {"items": items})
    if problems := [result["problem"] for result in response["results"] if "problem" in result]:
        raise RuntimeError(f"{len(problems)} jobs were rejected: {problems[0]}")


def success(delivery: Json) -> Json:
    return {field: value for field, value in delivery.items() if field in OUTCOME_FIELDS} | {"success": {}}


class Jobs:
    """The jobs of one run. It fails if one is delivered early or twice, or is not completed."""

    def __init__(self, cluster: clusters.Cluster, topics: int) -> None:
        self.cluster = cluster
        self.topics = [f"topic-{number}" for number in range(topics)]
        # The due time of each job that has not been delivered, by its id.
        self.waiting: dict[str, float] = {}
        self.lateness_ms: list[float] = []
        self.unfinished = 0
        self.all_completed = asyncio.Event()

    async def schedule(self, due_times: list[float], key: str = "") -> None:
        """Schedules a job for each time, on the topics in turn, and with this concurrency key."""
        items = []
        for number, due in enumerate(due_times):
            at = datetime.fromtimestamp(due, UTC).isoformat(timespec="milliseconds")
            item: Json = {"id": f"job-{number}", "topic": self.topics[number % len(self.topics)], "when": {"at": at}}
            if key:
                item |= {"id": f"job-{number}-{{{key}}}", "concurrency": {"key": key}}
            self.waiting[item["id"]] = datetime.fromisoformat(at).timestamp()
            items.append(item)
        self.unfinished += len(items)
        await schedule_batch(self.cluster, items)

    @asynccontextmanager
    async def workers(self, count: int) -> AsyncIterator[None]:
        """Runs workers, spread over the nodes. Leaving the block waits until all jobs are completed."""
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self.work(number)) for number in range(count)]
            yield
            await self.all_completed.wait()
            for task in tasks:
                task.cancel()

    async def work(self, number: int) -> None:
        worker = {"executor": f"worker-{number}"}
        # Real workers do not renew their polls at the same moment.
        wait_ms = random.randint(1, POLL_WAIT_MS)
        async with connect(self.cluster.clients[number % clusters.NODES]) as post:
            while True:
                polled = await post("work/poll", worker | {"topics": self.topics, "max": 16, "wait": f"{wait_ms}ms"})
                wait_ms = POLL_WAIT_MS
                if outcomes := [self.run(delivery) for delivery in polled.get("deliveries", [])]:
                    completed = await post("work/complete", worker | {"outcomes": outcomes})
                    self.record_results(completed["results"])

    def run(self, delivery: Json) -> Json:
        """Records a delivery, and returns its outcome."""
        now = time.time()
        due = self.waiting.pop(delivery["id"], None)
        if due is None or now < due:
            raise RuntimeError(f"{delivery['id']} was delivered {'twice' if due is None else 'early'}")
        self.lateness_ms.append(1e3 * (now - due))
        return success(delivery)

    def record_results(self, results: list[Json]) -> None:
        if rejected := [result for result in results if not result["verdict"].endswith("ACCEPTED")]:
            raise RuntimeError(f"a completion was rejected: {rejected[0]}")
        self.unfinished -= len(results)
        if self.unfinished == 0:
            self.all_completed.set()


async def cores_until(cluster: clusters.Cluster, end: float) -> float:
    """Returns the mean number of cores that the nodes use from now until a time."""
    began = time.time()
    if began >= end:
        raise RuntimeError("the machine is too slow: a measurement began after its planned end")
    used_before = cluster.processor_seconds()
    await asyncio.sleep(end - began)
    return (cluster.processor_seconds() - used_before) / (time.time() - began)


async def light_load(cluster: clusters.Cluster, load: LightLoad) -> Report:
    jobs = Jobs(cluster, load.topics)
    warm = time.time() + WARM_UP_SECONDS
    first_due = warm + (IDLE_SECONDS if load.measures_idle else 0)
    await jobs.schedule([first_due + number / JOBS_PER_SECOND for number in range(BUSY_SECONDS * JOBS_PER_SECOND)])
    report: Report = {}
    async with jobs.workers(load.workers):
        await asyncio.sleep(warm - time.time())
        if load.measures_idle:
            report["idle_cores"] = await cores_until(cluster, first_due)
        report["busy_cores"] = await cores_until(cluster, first_due + BUSY_SECONDS)
    percentiles = quantiles(jobs.lateness_ms, n=100, method="inclusive")
    return report | {"lateness_p50_ms": percentiles[49], "lateness_p99_ms": percentiles[98]}


async def one_key(cluster: clusters.Cluster) -> Report:
    """Measures jobs that are due together, and that one concurrency key lets run one after another."""
    jobs = Jobs(cluster, topics=1)
    due = time.time() + 1
    async with jobs.workers(clusters.NODES):
        await jobs.schedule([due] * KEY_JOBS, key="shop")
    return {"throughput_per_s": KEY_JOBS / (time.time() - due)}


def measure(row: rows.Row, programs: Path, data: Path, log: Path) -> Report:
    """Measures `rows.KEY`, or a row of `rows.LIGHT_LOADS`."""
    load = rows.LIGHT_LOADS.get(row)
    partitions = load.partitions if load else clusters.PARTITIONS
    with clusters.started(programs / "bosingakd", data, log, partitions, divides_cores=load is None) as cluster:
        measurement = light_load(cluster, load) if load else one_key(cluster)
        try:
            report = asyncio.run(asyncio.wait_for(measurement, RUN_SECONDS_MAX))
        except* TimeoutError:
            raise RuntimeError(f"some jobs were not completed within {RUN_SECONDS_MAX} s") from None
        except* (OSError, RuntimeError, EOFError) as failures:
            raise RuntimeError(f"{failures.exceptions[0]}, see {log.name}") from failures
        return report | {"rss_bytes_max": cluster.rss_bytes_max()}
