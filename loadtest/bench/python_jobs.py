"""One step of clients.py, in a process of its own: `python_jobs.py SIDE STEP ADDRESSES COUNT`.

It prints its figures as JSON. Both libraries have their default settings, which include 8 threads. A worker's time
lasts from its start until the last completion is stored.
"""

import json
import re
import sys
import threading
import time
from pathlib import Path
from typing import Any

TOPIC = "jobs"
PAYLOAD = "x" * 200
WORK_SECONDS = 45
# The number of single calls that are timed for comparison. No worker takes their jobs.
LOOP_COUNT = 500


class Tally:
    """The ids of the jobs that have reached some point, and the time of the last one."""

    def __init__(self, count: int) -> None:
        self.count, self.full, self.ended = count, threading.Event(), 0.0
        self.ids: list[str] = []

    def add(self, id: str) -> None:
        self.ids.append(id)
        if len(self.ids) >= self.count:
            self.ended = time.time()
            self.full.set()

    def check(self, what: str) -> None:
        if not len(self.ids) == len(set(self.ids)) == self.count:
            got = f"{len(self.ids)} and {len(set(self.ids))} different ones"
            sys.exit(f"expected each of {self.count} jobs to be {what} once, got {got}")


def worker_figures(count: int, seconds: float) -> dict[str, Any]:
    # The peak of `getrusage` would include that of the parent process.
    [peak_kb] = re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())
    return {"worked_per_s": count / seconds, "worker_rss_bytes_max": int(peak_kb) * 1024}


def with_bosingak(step: str, addresses: str, count: int) -> dict[str, Any]:
    import bosingak

    client = bosingak.Client(addresses)
    ran, completed = Tally(count), Tally(count)
    began = time.time()
    if step == "schedule":
        client.schedule_many(bosingak.Schedule(TOPIC, after=0, payload=PAYLOAD) for _ in range(count))
        seconds = time.time() - began
        began = time.time()
        for _ in range(LOOP_COUNT):
            client.schedule(TOPIC, after="1h", payload=PAYLOAD)
        return {"scheduled_per_s": count / seconds, "scheduled_in_a_loop_per_s": LOOP_COUNT / (time.time() - began)}
    worker = bosingak.Worker(client)
    worker.handler(TOPIC)(lambda delivery: ran.add(delivery.id))
    with worker:
        ran.full.wait(WORK_SECONDS)
    ran.check("run")
    ended = ran.ended
    for trigger in client.list(topic=TOPIC, state="completed"):
        if trigger.receipt and trigger.receipt.decided:
            completed.add(trigger.id)
            ended = max(ended, trigger.receipt.decided.timestamp())
    completed.check("completed")
    return worker_figures(count, ended - began)


def with_dramatiq(step: str, address: str, count: int) -> dict[str, Any]:
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=f"redis://{address}")
    ran, completed = Tally(count), Tally(count)
    actor = dramatiq.actor(lambda id, _payload: ran.add(id), actor_name=TOPIC, broker=broker)
    began = time.time()
    if step == "schedule":
        for number in range(count):
            actor.send(str(number), PAYLOAD)
        seconds = time.time() - began
        version = f"Dramatiq {dramatiq.__version__} on Redis {broker.client.info()['redis_version']}"
        return {"scheduled_per_s": count / seconds, "version": version}
    acknowledgements = dramatiq.Middleware()
    acknowledgements.after_ack = lambda _broker, message: completed.add(message.args[0])
    broker.add_middleware(acknowledgements)
    worker = dramatiq.Worker(broker)
    worker.start()
    completed.full.wait(WORK_SECONDS)
    worker.stop()
    ran.check("run")
    completed.check("completed")
    return worker_figures(count, completed.ended - began)


if __name__ == "__main__":
    side, step, addresses, count = sys.argv[1:]
    print(json.dumps({"bosingak": with_bosingak, "dramatiq": with_dramatiq}[side](step, addresses, int(count))))
