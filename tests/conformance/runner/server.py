"""Prepares and reads triggers over HTTP, so that a client's results are checked independently of that client."""

import uuid
from collections import Counter
from datetime import datetime
from urllib.parse import quote

from failure import Failure, until

# The topic of every step that names none.
TOPIC = "jobs"
BATCH_MAX = 1000


class Server:
    """One namespace. Its public methods are the steps `server.*`."""

    def __init__(self, cluster, namespace):
        self._cluster, self._namespace = cluster, namespace

    async def set_limits(self, **limits):
        """Changes the topic. The fields are those of `TopicLimits` in JSON."""
        await self._call("PATCH", f"topics/{TOPIC}", {"limits": limits})

    async def wait(self, seconds):
        """Lets time pass on the cluster's own clock."""
        id = uuid.uuid4().hex
        await self.schedule(ids=[id], after=seconds, topic="timer")

        async def check():
            if (await self.get(id))["state"] != "FIRED":
                raise Failure("the timer has not fired")

        await until(check)

    async def schedule(
        self, count=0, ids=(), prefix=TOPIC, after=0, topic=TOPIC, restart=False, priority=None, labels=None
    ):
        """Schedules `ids`, and `count` more named PREFIX-0, PREFIX-1 and so on. `restart` reuses ended ids."""
        ids = [*ids, *(f"{prefix}-{number}" for number in range(count))]

        async def send(items):
            for result in (await self._call("POST", "batch/schedule", {"items": items}))["results"]:
                if "problem" in result:
                    raise Failure(result["problem"])

        fields = {"topic": topic, "when": {"after": f"{after}s"}}
        if labels:
            fields["labels"] = labels
        if priority:
            fields["priority"] = priority
        if restart:
            fields |= {"ifExists": "restart", "requestId": "restart"}
        items = [{"id": id, **fields} for id in ids]
        for start in range(0, len(ids), BATCH_MAX):
            await until(lambda start=start: send(items[start : start + BATCH_MAX]))
        return {"ids": ids}

    async def take(self):
        """Polls like a worker that then crashes, and returns the result of `list`. Repeat it until leases expire."""
        poll = {"executor": "crashes", "topics": [TOPIC], "max": 1, "wait": "0.5s"}
        await self._call("POST", "work/poll", poll)
        return await self.list()

    async def report(self, occupancy: str) -> dict[str, object]:
        """Reports an occupancy like another worker. Returns the server's demand, and the ids that it delivers."""
        poll = {"executor": "other", "topics": [TOPIC], "max": 1, "acceptsOffers": True, "reportsOccupancy": True}
        response = await self._call("POST", "work/poll", poll | {"occupancy": f"OCCUPANCY_{occupancy}"})
        return {
            "demand": response.get("idleDemand", "").removeprefix("IDLE_DEMAND_"),
            "ids": [delivery["id"] for delivery in response["deliveries"]],
        }

    async def report_until_spared(self) -> None:
        """Reports like another busy worker, until the server has chosen the driver's worker for an overdue job."""

        async def check() -> None:
            await self.wait(2)
            demand = (await self.report("BUSY"))["demand"]
            if demand == "DRAIN":
                # The server chooses again after five seconds without a report.
                await self.wait(5)
            if demand != "WANTED":
                raise Failure(f"the other worker got the demand {demand!r}")

        await until(check)

    async def probe(self, seconds: int) -> dict[str, object]:
        """Schedules a new job, and returns it after this time."""
        id = uuid.uuid4().hex
        await self.schedule(ids=[id])
        await self.wait(seconds)
        return await self.get(id)

    async def retry_now(self, id):
        await self._call("POST", f"triggers/{quote(id, safe='')}/retry-now", {"requestId": uuid.uuid4().hex})

    async def cancel(self, id):
        await self._call("POST", f"triggers/{quote(id, safe='')}/cancel", {"requestId": uuid.uuid4().hex})

    async def requeue(self, id):
        await self._call("POST", f"dead-letters/{quote(id, safe='')}/requeue", {"requestId": uuid.uuid4().hex})

    async def drop(self, id):
        await self._call("POST", f"dead-letters/{quote(id, safe='')}/drop", {"requestId": uuid.uuid4().hex})

    async def get(self, id):
        return summarize(await self._call("GET", f"triggers/{quote(id, safe='')}"))

    async def list(self):
        """Returns all triggers but timers, and their numbers by state and by the attempt that decided it."""
        triggers, token = [], None
        while token != "":
            page = await self._call("GET", "triggers?pageSize=1000" + (f"&pageToken={quote(token)}" if token else ""))
            triggers += [summarize(trigger) for trigger in page["triggers"] if trigger["topic"] != "timer"]
            token = page["nextPageToken"]
        return {
            "ids": [trigger["id"] for trigger in triggers],
            "triggers": {trigger["id"]: trigger for trigger in triggers},
            "leases": sum(trigger["delivered"] for trigger in triggers),
            "states": dict(Counter(trigger["state"] for trigger in triggers)),
            "attempts": dict(Counter(str(trigger["attempt"]) for trigger in triggers)),
        }

    async def _call(self, method, path, body=None):
        return await self._cluster.call(method, f"/v1/namespaces/{self._namespace}/{path}", body)


def summarize(trigger):
    retry_at = trigger.get("retryAt")
    delay = retry_at and (datetime.fromisoformat(retry_at) - datetime.fromisoformat(trigger["due"])).total_seconds()
    return {
        "id": trigger["id"],
        "state": trigger["state"].removeprefix("TRIGGER_STATE_"),
        "generation": trigger["generation"],
        "delivered": trigger["delivered"],
        "payload": trigger["payload"],
        "output": trigger["output"],
        "progress": trigger.get("progress"),
        "attempt": (trigger.get("receipt") or {}).get("attempt", 0),
        "failures": trigger["attempt"],
        "last_error": trigger["lastError"],
        "retry_delay": delay,
    }
