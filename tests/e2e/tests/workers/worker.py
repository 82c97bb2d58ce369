"""The Python worker of the matrix. Arguments: sync|async ENDPOINT TOPIC CONCURRENCY JOB_SECONDS JOURNAL."""

import asyncio
import sys
import time

from bosingak import Client, Delivery, Worker

kind, endpoint, topic, concurrency, seconds, journal = sys.argv[1:]


def record(event: str, delivery: Delivery) -> None:
    with open(journal, "a") as file:
        file.write(f"{event} {delivery.id}\n")


def run_sync(delivery: Delivery) -> None:
    record("start", delivery)
    time.sleep(int(seconds))
    record("end", delivery)


async def run_async(delivery: Delivery) -> None:
    record("start", delivery)
    await asyncio.sleep(int(seconds))
    record("end", delivery)


worker = Worker(Client(endpoint), concurrency=int(concurrency))
worker.handler(topic)(run_sync if kind == "sync" else run_async)
worker.run()
