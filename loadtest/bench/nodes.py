"""Three nodes on loopback, with the partitions of `bosingak setup` and the threads that bosingak-loadtest allows."""

import ctypes
import os
import random
import re
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

NODES = 3
PARTITIONS = 16
READY_SECONDS = 30
COUNTED_SECONDS = 10
PEAK = re.compile(r"^VmHWM:\s*(\d+) kB$", re.MULTILINE)
PENDING = re.compile(r"^bosingak_triggers_pending\{.*?partition=\"(\d+)\".*\} (\S+)$", re.MULTILINE)


def environment() -> dict[str, str]:
    """Returns the caller's variables, without those that could configure a node or name another cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("BOSINGAK_", "SPRING_"))}


def free_addresses(count: int) -> list[str]:
    """Returns unused addresses. Their ports are below the range from which outgoing connections take theirs."""
    found = []
    for port in random.sample(range(20_000, 30_000), 1_000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        found.append(f"127.0.0.1:{port}")
        if len(found) == count:
            return found
    raise RuntimeError("too few ports from 20000 to 29999 are free")


@dataclass(frozen=True)
class Cluster:
    """The addresses of running nodes."""

    clients: list[str]
    admins: list[str]
    pids: tuple[int, ...] = ()

    def rss_bytes_max(self) -> int:
        """Returns the largest resident set that any node has had."""
        peaks = (PEAK.findall(Path(f"/proc/{pid}/status").read_text()) for pid in self.pids)
        return max((1024 * int(kilobytes) for found in peaks for kilobytes in found), default=0)

    def processor_seconds(self) -> float:
        """Returns the processor time of all nodes. The ticks in /proc are too coarse for idle nodes."""
        total = 0.0
        for pid in self.pids:
            clock = ctypes.c_int()
            if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
                raise RuntimeError("a node has exited")
            total += time.clock_gettime(clock.value)
        return total

    def pending(self) -> int:
        """Returns the number of triggers that wait for their due time."""
        counts: dict[str, int] = {}
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for address in self.admins:
            with without_proxy.open(f"http://{address}/metrics", timeout=COUNTED_SECONDS) as response:
                for partition, value in PENDING.findall(response.read().decode()):
                    counts[partition] = max(counts.get(partition, 0), int(float(value)))
        return sum(counts.values())

    def expect_pending(self, acknowledged: int) -> None:
        """Fails unless the cluster has exactly this many pending triggers."""
        deadline = time.monotonic() + COUNTED_SECONDS
        while (pending := self.pending()) != acknowledged:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{acknowledged} schedules were acknowledged, but {pending} triggers are pending")
            time.sleep(0.2)


@contextmanager
def cluster(
    program: Path, data: Path, log: Path, partitions: int = PARTITIONS, *, divides_cores: bool = True
) -> Iterator[Cluster]:
    """Starts an empty cluster, and deletes it afterwards. Under full load, its nodes should divide the cores."""
    addresses = free_addresses(3 * NODES)
    clients, peers, admins = addresses[0::3], addresses[1::3], addresses[2::3]
    members = ", ".join(f'"{index + 1}={clients[index]}/{peers[index]}"' for index in range(NODES))
    variables = environment()
    if divides_cores:
        variables["TOKIO_WORKER_THREADS"] = str(max(len(os.sched_getaffinity(0)) // NODES, 1))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=data)))
        output = stack.enter_context(log.open("w"))
        processes = []
        for index in range(NODES):
            config = folder / f"{index}.toml"
            config.write_text(
                f"[node]\nid = {index + 1}\n[cluster]\npartitions = {partitions}\nmembers = [{members}]\n"
                f'[listen]\nclient = "{clients[index]}"\npeers = "{peers[index]}"\nadmin = "{admins[index]}"\n'
            )
            command = [str(program), "serve", f"--config={config}", f"--data={folder}/{index}"]
            command.append(f"--ready-file={folder}/{index}.ready")
            process = stack.enter_context(subprocess.Popen(command, env=variables, stdout=output, stderr=output))
            stack.callback(process.kill)
            processes.append(process)
        deadline = time.monotonic() + READY_SECONDS
        while len(list(folder.glob("*.ready"))) < NODES:
            if time.monotonic() > deadline or any(process.poll() is not None for process in processes):
                raise RuntimeError(f"the nodes did not become ready, see {log.name}")
            time.sleep(0.05)
        yield Cluster(clients, admins, tuple(process.pid for process in processes))
