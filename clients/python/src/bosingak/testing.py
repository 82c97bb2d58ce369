"""Support for an application's tests: a real node with a virtual clock, and deliveries for direct calls of handlers."""

import dataclasses
import math
import os
import re
import shutil
import subprocess
import sysconfig
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from typing import Any
from unittest import mock

import urllib3

from . import AsyncClient, Client, ConfigurationError, Delivery, FencingToken, Worker, _requests
from ._lease import Lease
from ._models import Duration
from ._transport import test_nodes

__all__ = ["DevNode", "make_delivery", "output_of", "start_node"]

# One attempt of a call gets half of this, so an advance may take two minutes.
_CALL_S = 240
_CONNECT_S = 30


class DevNode:
    """A node of `start_node`. Its clock stands still until the test advances it."""

    def __init__(self, address: str, cleanup: ExitStack) -> None:
        self.address = address
        self._cleanup = cleanup
        self.client = self._connect(None)

    def attach(self, client: Client | AsyncClient | Worker) -> None:
        """Sends the calls of an existing client, or of a worker's client, to this node until the node stops."""
        replacement = self._connect(client._transport.namespace)._transport
        self._cleanup.enter_context(mock.patch.multiple(client._transport, **vars(replacement)))

    def start(self, worker: Worker) -> None:
        """Attaches the worker's client, and runs its handlers until the node stops."""
        self.attach(worker)
        namespace = worker._transport.namespace
        # A worker starts only once, but an application has one for all its tests.
        copy = Worker(self._connect(namespace), concurrency=worker._concurrency, drain_timeout=0)
        copy._handlers = worker._handlers
        self._cleanup.enter_context(copy)
        for topic in worker._handlers:
            self.wait_for_worker(topic, namespace)

    def wait_for_worker(self, topic: str, namespace: str | None = None) -> None:
        """Waits until a worker polls the topic. Before that, the clock does not wait for the topic's jobs."""
        client = self._connect(namespace)
        deadline = time.monotonic() + _CONNECT_S
        while not client.call("GET", f"topics/{_requests.segment('topic', topic)}/activity")["executors"]:
            if time.monotonic() > deadline:
                raise TimeoutError(f"no worker polls the topic {topic} at {self.address}")
            time.sleep(0.01)

    def advance(self, target: Duration | datetime = 0) -> None:
        """Moves the clock by a duration or to a time, and returns when the workers have handled all that is due."""
        if isinstance(target, datetime):
            self.client.call("POST", "/v1/clock/advance", {"to": _requests.moment("target", target)})
        else:
            self.client.call("POST", "/v1/clock/advance", {"by": _requests.duration("target", target)})

    def now(self) -> datetime:
        """Returns the time of the virtual clock. A handler gets the time at which an advance has stopped for it."""
        response = urllib3.request("GET", f"http://{self.address}/problems/NOT_FOUND")
        return datetime.fromtimestamp(int(response.headers["bosingak-time"]) / 1000, UTC)

    def _connect(self, namespace: str | None) -> Client:
        return self._cleanup.enter_context(Client(self.address, namespace=namespace, timeout=_CALL_S))


@contextmanager
def start_node(start: datetime | None = None) -> Iterator[DevNode]:
    """Runs an empty node whose clock begins at `start`, or now.

    Meanwhile, every client without an explicit address calls that node, also one that was created earlier.
    """
    command = [_program(), "dev", "--nodes=1", "--port=0", "--clock=virtual", "--set=cluster.partitions=1"]
    if start:
        command += ["--clock-start", _requests.moment("start", start)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as process, ExitStack() as cleanup:
        cleanup.callback(process.terminate)
        for line in process.stdout or ():
            if address := re.search(r"serves: client (\S+)", line):
                break
        else:
            raise ConfigurationError(f"{command[0]} has exited; its reason is on standard error")
        variables = {"BOSINGAK_ADDRESS": address[1], "BOSINGAK_ACCESS": "", "BOSINGAK_API_KEY_FILE": ""}
        cleanup.enter_context(mock.patch.dict(os.environ, variables))
        node = DevNode(address[1], cleanup)
        test_nodes.append(node.client._transport)
        cleanup.callback(test_nodes.remove, node.client._transport)
        yield node


def _program() -> str:
    # An environment that is not activated has its programs outside the PATH.
    packaged = shutil.which("bosingakd", path=sysconfig.get_path("scripts"))
    if program := os.environ.get("BOSINGAKD") or packaged or shutil.which("bosingakd"):
        return program
    raise ConfigurationError("bosingakd was not found; install the wheel bosingak_server, or set BOSINGAKD to its path")


def make_delivery(*, id: str = "test", **fields: Any) -> Delivery:
    """Returns a first attempt that is due now. It takes `payload` or `json`, and any field of `Delivery`."""
    fields["payload"] = _requests.as_bytes("payload", fields)
    fields.pop("json", None)
    token = FencingToken(1, 1, 1)
    now = datetime.now(UTC)
    first = Delivery(
        id=id,
        topic="test",
        due=now,
        created=now,
        generation=1,
        payload=b"",
        labels={},
        shard_key="",
        attempt=1,
        token=token,
        idempotency_key=f"default/{id}/1",
        _lease=Lease({"id": id, "token": token._asdict()}, 0, math.inf, 0),
    )
    return dataclasses.replace(first, **fields)


def output_of(delivery: Delivery) -> bytes:
    """Returns the output that a handler has set."""
    return delivery._lease.output
