"""Executes the steps of one scenario for one driver."""

import re
import time
from collections import Counter, defaultdict

from failure import Failure, until
from proxy import Proxy
from scenarios import compare, resolve, show
from server import TOPIC, Server

# The fields of commands that a step may omit. The timeout is long, because the machine may be overloaded.
DEFAULTS = {
    "connect": {"timeout": 30},
    "wait": {"timeout": 50},
    "list": {"topic": TOPIC},
    "work": {"topic": TOPIC, "concurrency": 8, "handler": "succeed", "scripts": {}},
}
LINKS = {"depends_on", "parent", "children", "concurrency_key"}


class Run:
    """A driver with its own namespace and proxy."""

    def __init__(self, cluster, driver, namespace):
        self.driver, self.proxy = driver, Proxy(cluster)
        self._cluster, self._namespace = cluster, namespace
        self._server = Server(cluster, namespace)
        self._results = {"driver": {"name": driver.name}}
        self._has_worker = False

    async def start(self):
        """Connects the client with the access file."""
        await self.driver.prepare()
        self._proxy_addresses = await self.proxy.open()
        check(await self._client("connect"), {})

    async def stop_worker(self):
        if self._has_worker:
            for op in ["release", "stop", "join"]:
                check(await self._client(op), {})

    async def execute(self, step):
        step = step.for_driver(self.driver.name)
        arguments, expected = resolve(step.arguments, self._results), resolve(step.expected, self._results)

        async def attempt():
            start = time.monotonic()
            result = await self._act(step.target, step.op, arguments) or {}
            check(result | {"seconds": time.monotonic() - start}, expected)
            return result

        self._results[step.name] = await (until(attempt) if step.repeats else attempt())

    async def _act(self, target, op, arguments):
        match target:
            case "client":
                return await self._client(op, **arguments)
            case "worker":
                return await getattr(self, f"_worker_{op}")(**arguments)
            case "server":
                return await getattr(self._server, op)(**arguments)
            case "proxy":
                return getattr(self.proxy, op)(**arguments)
        raise ValueError(f"expected client, worker, server, proxy or nodes, got {target!r}")

    async def _client(self, op, background=False, **arguments):
        """Sends a command and returns the reply. With `background`, a later step `client.result` gets the reply."""
        if op == "connect":
            arguments = self._connection(**arguments)
        if op == "schedule":
            arguments = schedule(**arguments)
        if op in ("schedule_many", "transact"):
            arguments = {"items": [schedule(**fields) for item in arguments["items"] for fields in repeated(**item)]}
        if op in ("work", "join"):
            self._has_worker = op == "work"
        if op != "result":
            self.driver.send({"op": op} | DEFAULTS.get(op, {}) | arguments)
        return None if background else await self.driver.receive()

    async def _worker_crash(self, after: str = "") -> None:
        """Kills the driver with its worker as soon as its log contains `after`, and starts a new driver."""

        async def check_log() -> None:
            compare("\n".join(self.driver.log_lines()), {"contains": after})

        await until(check_log)
        await self.driver.kill()
        self._has_worker = False
        await self.driver.prepare()
        check(await self._client("connect"), {})

    async def _worker_log(self, about):
        """Returns the lines of the log that contain an id."""
        return {"text": "\n".join(line for line in self.driver.log_lines() if about in line)}

    async def _worker_order(self):
        """Returns the place of each trigger's first delivery among all deliveries of the worker, counted from 1."""
        places = {}
        for place, delivery in enumerate((await self._client("deliveries"))["deliveries"], 1):
            places.setdefault(delivery["id"], place)
        return {"places": places}

    async def _worker_keys(self):
        """Returns for each tag the most handlers that ran at once, and the ids in the order of their starts."""
        running, peaks, starts = Counter(), Counter(), defaultdict(list)
        for line in self.driver.log_lines():
            if found := re.search(r"delivery (?:\d+ )?of (\S*\{(\S+)\}\S*) (starts|ends)$", line):
                id, tag, event = found.groups()
                running[tag] += 1 if event == "starts" else -1
                peaks[tag] = max(peaks[tag], running[tag])
                if event == "starts":
                    starts[tag].append(id)
        return {"peaks": dict(peaks), "starts": dict(starts)}

    def _connection(self, proxy=False, **settings):
        if proxy:
            access = {"addresses": self._proxy_addresses, "api_key": self._cluster.api_key}
        else:
            access = {"access": str(self._cluster.access)}
        return {"namespace": self._namespace} | access | settings


def schedule(**fields):
    """Adds the defaults of a schedule. One with a link has no time, and is therefore due now."""
    needs_time = "at" not in fields and LINKS.isdisjoint(fields)
    return {"topic": TOPIC} | ({"after": 3600} if needs_time else {}) | fields


def repeated(count=None, **fields):
    """Returns `count` schedules. Their numbers, from 0, are appended to the id if there is one."""
    if count is None:
        return [fields]
    return [fields | ({"id": f"{fields['id']}{number}"} if "id" in fields else {}) for number in range(count)]


def check(result, expected):
    if "error" in result and result["error"] != expected.get("error"):
        raise Failure(f"expected {expected.get('error', 'no error')}, got {show.repr(result)}")
    compare(result, expected)
